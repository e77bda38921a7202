//! The list of locks on a terminal: trouble first, and then the longest held.

use std::cmp::Reverse;
use std::collections::HashMap;

use lockstead_client::api::{HeldLock, WaitedForBody, WaitingAnswer};
use lockstead_core::units::in_words;
use lockstead_flock::Hold;

use crate::holders::queues::{count_in_words, is_urgent, tone};
use crate::holders::{details, file_locks, labels, sharing};
use crate::output::{Cell, Column, Screen, Tone, ago, counted, listing, quoted};

const COLUMNS: [Column; 6] = [
    Column::essential("lock"),
    Column::essential("state"),
    Column::optional("holder", 4).shortened_to(24),
    Column::optional("granted", 3),
    Column::optional("expires", 1),
    Column::optional("fence", 2),
];

/// A lock with what is wrong with it.
struct Listed<'a> {
    lock: &'a HeldLock,
    queue: Option<&'a WaitedForBody>,
    /// How one of its holders has lost it.
    lost: Option<&'static str>,
}

impl Listed<'_> {
    /// Its queue, unless that has only standbys.
    fn urgent_queue(&self) -> Option<&WaitedForBody> {
        self.queue.filter(|queue| is_urgent(queue))
    }
}

/// One row for each lock, and the totals. `locks` must be sorted by age.
pub(super) fn in_short(screen: Screen, locks: &[HeldLock], waiting: &WaitingAnswer) -> String {
    let locks = trouble_first(locks, waiting);
    let rows: Vec<_> = locks.iter().map(row).collect();
    format!("{}\n{}", listing(screen, COLUMNS, &rows), totals(screen, &locks))
}

/// One block for each lock, and the totals. `locks` must be sorted by age.
pub(super) fn in_full(screen: Screen, locks: &[HeldLock], waiting: &WaitingAnswer) -> String {
    let locks = trouble_first(locks, waiting);
    let blocks = locks.iter().map(|Listed { lock, queue, .. }| {
        let waits = queue.map(|queue| {
            let text = format!("{}, the first for {}", count_in_words(queue), in_words(queue.longest_wait_ms));
            format!("\n  {}", screen.paint(tone(queue), &text))
        });
        let name = screen.paint(Tone::Heading, &quoted(&lock.name));
        format!("{name}{}\n{}", waits.unwrap_or_default(), details::of_holders(screen, &lock.name, &lock.held))
    });
    blocks.chain([totals(screen, &locks)]).collect::<Vec<_>>().join("\n\n")
}

/// One row for each file lock.
pub(super) fn of_files(screen: Screen, holds: &[Hold]) -> String {
    let columns = [
        Column::essential("lock"),
        Column::optional("holder", 3).shortened_to(32),
        Column::optional("granted", 2),
        Column::optional("fence", 1),
    ];
    let row = |hold: &Hold| {
        let [holder, granted] = [file_locks::holder(hold), ago(&hold.metadata.acquired_at)];
        [Cell::name(&hold.name), holder.into(), granted.into(), hold.fence.to_string().into()]
    };
    listing(screen, columns, &holds.iter().map(row).collect::<Vec<_>>())
}

/// The locks that are waited for, the longest wait first. Then those that were lost, and then all others.
fn trouble_first<'a>(locks: &'a [HeldLock], waiting: &'a WaitingAnswer) -> Vec<Listed<'a>> {
    let queues: HashMap<_, _> = waiting.locks.iter().map(|queue| (queue.name.as_str(), queue)).collect();
    let listed = locks.iter().map(|lock| {
        let lost = lock.held.holders.iter().find_map(|holder| holder.body.cooldown.as_ref().map(labels::how_lost));
        Listed { lock, queue: queues.get(lock.name.as_str()).copied(), lost }
    });
    let mut listed: Vec<_> = listed.collect();
    listed.sort_by_key(|it| (Reverse(it.urgent_queue().map(|queue| queue.longest_wait_ms)), it.lost.is_none()));
    listed
}

fn row(Listed { lock, queue, lost }: &Listed<'_>) -> [Cell; 6] {
    let oldest = lock.held.holders.first().map(|holder| &holder.body);
    let only = oldest.filter(|_| lock.held.holder_count == 1);
    let state = match (lost, queue) {
        (Some(lost), Some(queue)) => Cell::new(Tone::Trouble, format!("{lost}, {}", count_in_words(queue))),
        (Some(lost), None) => Cell::new(Tone::Trouble, *lost),
        (None, _) if lock.paused.is_some() => Cell::new(Tone::Warning, "held, paused"),
        (None, Some(queue)) => Cell::new(tone(queue), count_in_words(queue)),
        (None, None) if only.is_some_and(|holder| holder.done) => Cell::new(Tone::Plain, "done"),
        (None, None) if only.is_some_and(|holder| holder.released) => Cell::new(Tone::Plain, "released"),
        (None, None) => Cell::new(Tone::Plain, "held"),
    };
    let [holder, granted, expires, fence] = [
        only.map(|it| labels::with_script(it.owner.as_deref(), &it.metadata)).or_else(|| sharing::summary(&lock.held)),
        oldest.map(|holder| ago(&holder.acquired_at)),
        only.map(|holder| format!("in {}", in_words(holder.expires_in_ms))),
        only.map(|holder| holder.fence.0.to_string()),
    ]
    .map(|text| text.unwrap_or_default().into());
    [Cell::name(&lock.name), state, holder, granted, expires, fence]
}

/// The last line. It repeats the trouble, because the top of a long list has scrolled away.
fn totals(screen: Screen, locks: &[Listed<'_>]) -> String {
    let troubles = [
        (Tone::Warning, locks.iter().filter(|it| it.urgent_queue().is_some()).count(), "waited for"),
        (Tone::Trouble, locks.iter().filter(|it| it.lost.is_some()).count(), "broken or expired"),
    ];
    let troubles = troubles.into_iter().filter(|(_, count, _)| *count > 0);
    let troubles = troubles.map(|(tone, count, what)| screen.paint(tone, &format!("{count} {what}")));
    screen.wrap(&[counted(locks.len(), "lock")].into_iter().chain(troubles).collect::<Vec<_>>().join(", "))
}
