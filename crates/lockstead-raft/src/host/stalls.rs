//! Stalls of single tasks, for the simulator.
//!
//! On a real machine a thread can lose its CPU at any moment, while other threads go on. The simulator has one thread,
//! so a task has to stand aside by itself: when it is woken, and at points where a race would matter most.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::ready;
use std::time::Duration;

use tokio::time::sleep;

/// The source of a host's stalls. The default has none.
#[derive(Clone, Default)]
pub struct Stalls(pub Option<Arc<DrawStall>>);

type DrawStall = dyn Fn(StallPoint) -> Option<Duration> + Send + Sync;

/// The step before which a task may stall.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StallPoint {
    /// Any step of a task that was woken.
    Wakeup,
    /// A new leader's raise of older data to the floor.
    Raise,
    /// The leader's decision of a round.
    Decision,
    /// The proposal of that round's entry.
    Proposal,
    /// The application of an entry.
    Apply,
}

impl Stalls {
    /// Lets the calling task stall, or returns at once.
    pub(crate) async fn before(&self, point: StallPoint) {
        if let Some(length) = self.draw(point) {
            Box::pin(sleep(length)).await;
        }
    }

    /// Runs a task that may stall whenever it is woken.
    pub async fn around<F: Future>(self, task: F) -> F::Output {
        let (mut task, mut stall) = (pin!(task), None);
        poll_fn(|context| {
            stall = stall.take().or_else(|| Some(Box::pin(sleep(self.draw(StallPoint::Wakeup)?))));
            if let Some(stall) = &mut stall {
                ready!(stall.as_mut().poll(context));
            }
            stall = None;
            task.as_mut().poll(context)
        })
        .await
    }

    fn draw(&self, point: StallPoint) -> Option<Duration> {
        self.0.as_ref()?(point)
    }
}
