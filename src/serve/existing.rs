//! The wait of an empty node that has `--existing-cluster`. Its data may be on a volume that is not mounted yet.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use lockstead_raft::Replica;
use tokio::time::sleep;
use tracing::warn;

use super::members::start_over;
use crate::output::{Exit, Failure};

const POLL: Duration = Duration::from_millis(50);

/// Says why the node waits, and runs `entering`. If a volume is mounted meanwhile, the node starts over on that one.
/// Otherwise it would write its new identity over the one on the volume.
pub(super) async fn wait(
    replica: &Replica,
    data_dir: &Path,
    entering: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let shown = data_dir.display();
    if !replica.knows_members() {
        warn!(
            "the data directory {shown} belongs to no cluster, and --existing-cluster forbids creating one. This node \
             waits to join. If it had data, check that its volume is mounted. For a first install, leave the option out"
        );
    }
    let inode = || data_dir.metadata().ok().map(|metadata| (metadata.dev(), metadata.ino()));
    let first = inode();
    let replaced = async {
        while inode().is_none_or(|now| Some(now) == first) {
            sleep(POLL).await;
        }
    };
    tokio::select! {
        biased;
        () = replaced => {}
        entered = entering => return entered,
    }
    warn!("{shown} is another directory now, as after a mount: starting over");
    start_over();
    // An orderly stop could write to the directory.
    Exit::Internal.now()
}
