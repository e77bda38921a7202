//! Restating: a round writes old live records to the log again, so that the entries that first carried them can be
//! purged.

use super::Restating;
use super::decide::RoundBuilder;
use super::view::is_expired;
use crate::formats::batch::BATCH_HEADER_BYTES;
use crate::state::hold::Hold;
use crate::state::record::{Live, Record};

impl RoundBuilder<'_> {
    /// Restates old records at the start of the entry. If a request of this round changes one of them, its record comes
    /// later and wins.
    ///
    /// An expired hold is ended instead. That advances the snapshot index just as well, and saves restating a hold that
    /// the sweep would soon end. An expired hold with waiters is skipped: the later phases end it, and hand its locks
    /// on in queue order.
    pub(super) fn restate(&mut self, restating: Restating) {
        let table = self.view.table();
        // Half of the entry is reserved for requests.
        let bytes_end = BATCH_HEADER_BYTES + restating.bytes_max.min(self.arbiter.limits.batch_full_bytes / 2);
        let mut left_to_the_sweep = 0;
        let old = table.by_statement().take_while(|(stated_at, ..)| *stated_at <= restating.upto);
        for (_, lock, fence) in old {
            // The table does not show yet that an entry in flight has stated this hold. One that is only renewed in
            // flight is not skipped: it might always be, and would then keep the whole log.
            let Some(hold) = self.view.hold(lock, fence).filter(|_| !self.view.is_stated_in_flight(lock, fence)) else {
                continue;
            };
            let bytes = self.filled_bytes() + usize::try_from(Record::restated_bytes(hold)).unwrap_or(usize::MAX);
            if bytes > bytes_end && self.entry.records() > 0 {
                break;
            }
            left_to_the_sweep += usize::from(!self.restate_or_end(hold.clone()));
            // Stop after skipping more holds than one sweep ends. Otherwise every round would scan all of them again
            // until they are gone.
            if left_to_the_sweep > self.arbiter.limits.sweep_max {
                break;
            }
        }
        self.head_records = self.entry.records();
    }

    /// Returns false if the hold was skipped, because it has expired and has waiters.
    fn restate_or_end(&mut self, hold: Hold) -> bool {
        if !is_expired(&hold, self.now.lease) {
            self.view.replace(&hold, &hold);
            self.entry.push(&Record::Restate(Live::Hold(hold)));
            self.restated += 1;
        } else if !self.is_waited_for(&hold) {
            self.end_expired(hold);
        } else {
            return false;
        }
        true
    }
}
