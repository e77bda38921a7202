//! The bytes of a history, which are the same in a node's file and between nodes.
//!
//! They are: magic (7), version (1), CRC-32 of all other bytes (4), bincode of [`Head`], and the history as
//! `lockstead_core::history` encodes it.

use lockstead_core::{ClusterId, WallTime, encoding};
use serde::{Deserialize, Serialize};

use crate::storage::feed::HistoryView;
use crate::storage::store::Seal;

const MAGIC: &[u8; 7] = b"LOCKHIS";
const SEAL: Seal = Seal { version: 1, version_at: 7, crc_at: 8 };
const SEALED_FROM: usize = 12;

/// The place of a history in the log.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Head {
    /// The cluster whose log it is.
    pub(super) cluster: ClusterId,
    /// It has the ends up to this log index.
    pub(super) upto: u64,
    /// Whether its node was still asking others for holds that it had missed.
    pub(super) has_gap: bool,
    /// No end was missed after this time.
    pub(super) complete_since: WallTime,
}

pub(super) fn encode(cluster: ClusterId, view: &HistoryView) -> Vec<u8> {
    let mut bytes = [&MAGIC[..], &[0; SEALED_FROM - MAGIC.len()]].concat();
    let head = Head { cluster, upto: view.upto, has_gap: view.gap.is_some(), complete_since: view.complete_since() };
    encoding::encode_onto(&mut bytes, &head);
    view.history.encode_onto(&mut bytes, &view.latest);
    SEAL.put(&mut bytes);
    bytes
}

/// Returns the head, and the encoded history behind it.
pub(super) fn decode(bytes: &[u8]) -> Result<(Head, &[u8]), String> {
    let rest = bytes.get(SEALED_FROM..).filter(|_| bytes.starts_with(MAGIC)).ok_or("it is no history")?;
    SEAL.check(bytes).map_err(|why| why.to_string())?;
    let (head, used) = encoding::decode_first(rest)?;
    Ok((head, &rest[used..]))
}
