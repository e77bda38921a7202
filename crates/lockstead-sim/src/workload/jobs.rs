//! An administrator of jobs, who declares, pauses, resets and forgets them while hosts run them.

use lockstead_core::jobs::{JobAction, JobChange, JobSetting};
use lockstead_core::{BreakReason, Caller, Op};

use super::client::Client;
use super::lock;
use super::wish::JOBS;

impl Client {
    pub(super) async fn keep_changing_jobs(self) {
        while self.pause(100..=3_000).await {
            let lock = lock(self.dice.pick(&JOBS));
            let set = |setting| self.ask(None, &Caller::Trusted, Op::SetJob(lock.clone(), setting));
            match self.dice.within(1..=3) {
                1 => {
                    let due = self.due(self.dice.pick(&["* * * * *", "*/2 * * * *"]));
                    set(JobSetting::Declare(Box::new(due), self.dice.pick(&[None, Some(60_000)]))).await;
                }
                2 => {
                    set(JobSetting::Pause(BreakReason::parse("a test").expect("a short reason"))).await;
                    self.pause(1..=1_000).await;
                    while set(JobSetting::Resume).await.is_none() && self.pause(1..=200).await {}
                }
                _ => {
                    let last_start = self.world.judge.lock().table().jobs().get(&lock).map(|job| job.last_start.fence);
                    if let Some(fence) = last_start {
                        let action = self.dice.pick(&[JobAction::Reset, JobAction::Forget]);
                        self.ask(None, &Caller::Trusted, Op::Job(JobChange { lock, fence, action })).await;
                    }
                }
            }
        }
    }
}
