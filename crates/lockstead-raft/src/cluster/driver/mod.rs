//! The I/O around the view of the peers.

mod losses;
mod probes;
mod reach;

pub(crate) use self::probes::{keep_polling, keep_probing, keep_probing_with_padding, learn_cluster_time};
pub(crate) use self::reach::{Unanswered, can_take_over, dial, others_can_elect};
