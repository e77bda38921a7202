//! The live holds in the order of their deadlines, and in that of their statements.
//!
//! The replay at a start changes each hold many times, while nobody reads the orders. So they are built when they are
//! first read, and only kept up to date from then on.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use crate::base::units::{Fence, LeaseTime};

/// What orders a hold: its fence, its deadline, and the log index of its newest statement.
pub(super) type Keys = (Fence, LeaseTime, u64);

#[derive(Clone, Debug, Default)]
pub(super) struct Orders(OnceLock<Built>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Built {
    pub(super) deadlines: BTreeSet<(LeaseTime, Fence)>,
    pub(super) statements: BTreeSet<(u64, Fence)>,
}

impl Orders {
    /// Only the first call walks `holds`, which has all live holds.
    pub(super) fn read(&self, holds: impl Iterator<Item = Keys> + Clone) -> &Built {
        self.0.get_or_init(|| Built {
            deadlines: holds.clone().map(|(fence, deadline, _)| (deadline, fence)).collect(),
            statements: holds.map(|(fence, _, stated_at)| (stated_at, fence)).collect(),
        })
    }

    pub(super) fn insert(&mut self, (fence, deadline, stated_at): Keys) {
        let Some(built) = self.0.get_mut() else { return };
        built.deadlines.insert((deadline, fence));
        built.statements.insert((stated_at, fence));
    }

    pub(super) fn remove(&mut self, (fence, deadline, stated_at): Keys) {
        let Some(built) = self.0.get_mut() else { return };
        built.deadlines.remove(&(deadline, fence));
        built.statements.remove(&(stated_at, fence));
    }

    pub(super) fn retime(&mut self, fence: Fence, before: LeaseTime, deadline: LeaseTime) {
        let Some(built) = self.0.get_mut() else { return };
        built.deadlines.remove(&(before, fence));
        built.deadlines.insert((deadline, fence));
    }

    /// Whether each order lists this many holds.
    pub(super) fn have(&self, holds: usize) -> bool {
        self.0.get().is_none_or(|built| built.deadlines.len() == holds && built.statements.len() == holds)
    }
}
