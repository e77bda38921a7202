//! One script cache for the whole cluster. Behind a load balancer, a client loads a script at one node and runs it at another.
//!
//! `SCRIPT LOAD` sends a script to the other nodes, so it outlasts the node that loaded it. A node that lacks a script asks
//! the others for it, so it also knows those of `EVAL`, and those from before its start.

use std::sync::Arc;

use lockstead_raft::ScriptCall;

use super::budgets::Budgets;
use super::command::Command;
use super::failure::Failure;
use super::scripts::{Scripts, sha_of};
use crate::node::Locks;

const SHA_BYTES: usize = 40;
/// The most scripts that one command asks the others for. `SCRIPT EXISTS` denies further ones, and its client loads them.
const FETCHED_MAX: usize = 16;

/// Lets the other nodes use this cache.
pub(super) fn offer(node: &impl Locks, scripts: Arc<Scripts>) {
    node.offer_scripts(move |call| {
        match call {
            ScriptCall::Keep(source) => drop(scripts.load(&source)),
            ScriptCall::Find(sha) => return scripts.find(&sha).map(|script| script.source().to_vec()),
            ScriptCall::Flush => scripts.forget_all(),
        }
        None
    });
}

/// The hashes in a command whose scripts this node lacks.
pub(super) fn lacking<'a>(scripts: &'a Scripts, command: &'a Command) -> impl Iterator<Item = &'a [u8]> {
    let named = match (command.name.as_str(), &command.arguments[..]) {
        ("evalsha", [sha, ..]) => std::slice::from_ref(sha),
        ("script", [action, shas @ ..]) if action.eq_ignore_ascii_case(b"exists") => shas,
        _ => &[],
    };
    named.iter().map(Vec::as_slice).filter(|sha| sha.len() == SHA_BYTES && scripts.find(sha).is_none())
}

/// The caches of all nodes, as one of them reaches them.
pub(super) struct Sharing<'a, N> {
    pub(super) node: &'a N,
    pub(super) scripts: &'a Scripts,
    pub(super) budgets: &'a Budgets,
}

impl<N: Locks> Sharing<'_, N> {
    /// Gets the scripts that a command names, as far as another node has them.
    pub(super) async fn fetch_for(&self, command: &Command) {
        let shas: Vec<_> = lacking(self.scripts, command).take(FETCHED_MAX).collect();
        for sha in shas {
            let Ok(_permit) = self.budgets.script_call_permit().await else { return };
            // After a restart, all connections lack the same script. The first of them gets it.
            if self.scripts.find(sha).is_none()
                && let Some(source) = self.node.call_script_caches(ScriptCall::Find(sha.to_vec())).await
            {
                drop(self.scripts.load(&source));
            }
        }
    }

    /// `SCRIPT LOAD`. Returns the SHA-1.
    pub(super) async fn load(&self, source: &[u8]) -> Result<Vec<u8>, Failure> {
        let is_new = self.scripts.find(&sha_of(source)).is_none();
        let (_, sha) = self.scripts.load(source)?;
        if is_new && let Ok(_permit) = self.budgets.script_call_permit().await {
            self.node.call_script_caches(ScriptCall::Keep(source.to_vec())).await;
        }
        Ok(sha)
    }

    /// `SCRIPT FLUSH`.
    pub(super) async fn flush(&self) -> Result<(), Failure> {
        let _permit = self.budgets.script_call_permit().await?;
        self.node.call_script_caches(ScriptCall::Flush).await;
        self.scripts.forget_all();
        Ok(())
    }
}
