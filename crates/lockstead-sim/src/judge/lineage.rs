//! The checks of a cluster's beginning: what it inherits from a lost one, and when it may first grant a lock.

use lockstead_core::{Fence, Hold, NodeId, Residue, Table};

use super::{Judge, Log, position, short};
use crate::report::Rule;
use crate::trace::{fail, now};

/// What a restored or recovered cluster owes to the lost one.
pub(super) struct Inheritance {
    /// The state of the backup or the survivor, as the judge knows it.
    residue: Residue,
    /// The highest fencing token that was ever committed, which that state may lack.
    last_fence: Fence,
    /// The true time until which old holders may still be running.
    no_grant_before: u64,
}

impl Judge {
    /// The committed table after an entry.
    pub(crate) fn table_at(&self, index: u64) -> &Table {
        &self.log.tables[position(index)]
    }

    /// Forgets a lost cluster, none of whose nodes or clients may still run. The next one must begin with `residue`, and
    /// grant nothing for `hold_off_ms` of true time.
    pub(crate) fn expect_lineage(&mut self, founder: NodeId, residue: Residue, hold_off_ms: u64) {
        let last_fence = self.log.residue.last_fence.max(residue.last_fence);
        *self = Self::new(self.plan.clone(), founder);
        self.inheritance = Some(Inheritance { residue, last_fence, no_grant_before: now() + hold_off_ms });
    }

    /// Checks the first table of a restored or recovered cluster, and takes in its records.
    pub(super) fn inherit(&mut self, table: &Table) {
        let Some(Inheritance { residue, last_fence, .. }) = &self.inheritance else { return };
        let found = table.residue();
        let same = [
            (found.keys == residue.keys, "API keys"),
            (found.jobs == residue.jobs, "jobs"),
            (found.notes == residue.notes, "notes"),
            (found.level == residue.level, "level"),
            (found.ttl_max_ms == residue.ttl_max_ms, "longest TTL"),
            (found.delay_max_ms == residue.delay_max_ms, "longest delay"),
        ];
        if let Some((_, part)) = same.iter().find(|(is_same, _)| !is_same) {
            fail(Rule::Agreement, None, format!("the new cluster differs from the lost one in its {part}"));
        }
        if found.last_fence < *last_fence {
            let text = format!("the new cluster begins at {}, below {}", found.last_fence.0, last_fence.0);
            fail(Rule::RisingFences, None, text);
        }
        self.jobs.inherit(table.jobs());
        self.notes.inherit(table.notes());
    }

    /// Checks that a cluster is old enough for a grant.
    pub(super) fn check_may_grant(&self, hold: &Hold) {
        let founders = self.log.residue.founders;
        if founders > 0 {
            let text = format!("{} is granted before most of the {founders} founders vote", short(hold.fence));
            fail(Rule::Durable, Some(&hold.lock), text);
        }
        if let Some(inheritance) = self.inheritance.as_ref().filter(|it| now() < it.no_grant_before) {
            let early_ms = inheritance.no_grant_before - now();
            let text = format!("{} is granted {early_ms} ms before the hold-off ends", short(hold.fence));
            fail(Rule::Exclusion, Some(&hold.lock), text);
        }
    }
}

impl Log {
    /// Whether a hold-off was still in force after an entry.
    pub(super) fn was_held_off(&self, since: u64) -> bool {
        self.tables[position(since)].hold_off_end().is_some()
    }
}
