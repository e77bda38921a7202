//! The queue of the releases and cancels that no node has answered, and that no caller waits for. They are repeated in the
//! background, because no lock expires during an outage. A task that is dropped leaves its lock to expire.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::cleanup::cancel::CleanupCancel;
use crate::protocol::error::CallError;
use crate::retry::json::plan;
use crate::retry::nodes::Nodes;
use crate::retry::send::Plan;
use crate::transport::batch_reply::Kind;
use crate::transport::exchange::Call;

const TASKS_MAX: usize = 10_000;
const AT_ONCE_MAX: usize = 8;
/// How long a task is tried before it makes room for the next one.
const TURN: Duration = Duration::from_secs(30);
/// The pause after a turn. Some failures end it at once, such as a wrong certificate.
const PAUSE: Duration = Duration::from_secs(1);
const AGE_MAX: Duration = Duration::from_hours(1);

pub(crate) enum CleanupTask {
    Cancel(Box<CleanupCancel>),
    /// It stays the same even after `other_use`, whose number may be that of a later caller.
    Release(Call),
}

/// The bounds on the cleanup tasks of one client. Each of them ends with its runtime.
#[derive(Debug)]
pub(crate) struct CleanupQueue {
    places: Arc<Semaphore>,
    turns: Semaphore,
}

impl Default for CleanupQueue {
    fn default() -> Self {
        Self { places: Arc::new(Semaphore::new(TASKS_MAX)), turns: Semaphore::new(AT_ONCE_MAX) }
    }
}

impl CleanupTask {
    /// Repeats the task until a node answers, unless the client has too many.
    pub(crate) fn start(self, queue: &Arc<CleanupQueue>, nodes: &Nodes) {
        let Ok(place) = Arc::clone(&queue.places).try_acquire_owned() else { return };
        let queue = Arc::clone(queue);
        let nodes = nodes.with_timeout(TURN);
        tokio::spawn(async move {
            // Boxed, so that a task that waits for its turn is small.
            let repeating = async {
                while let Ok(_turn) = queue.turns.acquire().await
                    && Box::pin(self.try_once(&nodes)).await.is_err_and(|error| error.is_unanswered())
                {
                    sleep(PAUSE).await;
                }
            };
            let _left_to_expire = timeout(AGE_MAX, repeating).await;
            drop(place);
        });
    }

    async fn try_once(&self, nodes: &Nodes) -> Result<(), CallError> {
        match self {
            Self::Cancel(cancel) => cancel.send(nodes).await,
            Self::Release(call) => {
                nodes.retry_loop().until_decided(|_| Plan { kind: Some(Kind::Release), ..plan(call) }).await.map(drop)
            }
        }
    }
}
