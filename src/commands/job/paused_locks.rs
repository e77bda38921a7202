//! The warning that a job can't run because its lock is paused. A job's record doesn't show that.

use std::collections::HashSet;

use lockstead_client::{Client, Freshness};
use tokio::time::timeout;

use crate::holders::blockers::LOOK_UP_TIME_MAX;
use crate::holders::notes::{locks_with, pause_line};
use crate::output::{Reader, quoted, say};

/// Warns of each of these jobs whose lock is paused, if a node tells that soon. Their names begin with `prefix`.
pub(super) async fn warn<'a>(client: &Client, prefix: &str, jobs: impl IntoIterator<Item = &'a str>) {
    let jobs: HashSet<_> = jobs.into_iter().collect();
    let listing = locks_with(client, "pause", prefix, Freshness::Linearizable);
    let Ok(Ok(page)) = timeout(LOOK_UP_TIME_MAX, listing).await else { return };
    for lock in page.locks.iter().filter(|lock| jobs.contains(lock.name.as_str())) {
        let Some(pause) = &lock.paused else { continue };
        let name = quoted(&lock.name);
        let pause = pause_line(pause, Reader::of_messages());
        say(&format!("warning: the job {name} can't run, because its lock was {pause}. See `lockstead resume`"));
    }
}
