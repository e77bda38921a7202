//! What a drain says once more, so that the entries that said it first can go.

use super::Restating;
use super::decide::RoundBuilder;
use super::view::is_expired;
use crate::record::{BATCH_HEADER_BYTES, Hold, Live, Record};

impl RoundBuilder<'_> {
    /// Restates old records at the head of the batch: what a later request makes of one of them follows, and wins.
    ///
    /// A hold past its deadline is ended instead. That moves the label just as well, takes fewer bytes, and once
    /// only; restated, it would be dropped by a sweep soon after all the same. One for whose lock somebody waits is
    /// left to the requests and the sweep of this drain, since whoever gets the lock next is theirs to say.
    pub(super) fn restate(&mut self, restating: Restating) {
        let table = self.view.table();
        // Half of the batch is left for requests.
        let bytes_end = BATCH_HEADER_BYTES + restating.bytes_max.min(self.arbiter.limits.batch_full_bytes / 2);
        let mut left_to_the_sweep = 0;
        let old = table.by_statement().take_while(|(stated_at, ..)| *stated_at <= restating.upto);
        for (_, lock, fence) in old {
            let Some(hold) = self.view.hold(lock, fence) else { continue };
            let bytes = self.entry.len_bytes() + usize::try_from(Record::restated_bytes(hold)).unwrap_or(usize::MAX);
            if bytes > bytes_end && self.entry.records() > 0 {
                break;
            }
            left_to_the_sweep += usize::from(!self.restate_or_end(hold.clone()));
            // More than one sweep takes are not looked through again for each of the batches that drop them.
            if left_to_the_sweep > self.arbiter.limits.sweep_max {
                break;
            }
        }
        self.head_records = self.entry.records();
    }

    /// Whether the batch now restates or ends the hold.
    fn restate_or_end(&mut self, hold: Hold) -> bool {
        if !is_expired(&hold, self.now.lease) {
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
