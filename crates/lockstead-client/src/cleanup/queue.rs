//! Chores: the releases and cancels that no node has answered, and that no caller waits for. They are repeated in the
//! background, because no lock expires during an outage. A chore that is dropped leaves its lock to expire.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::cleanup::cancel::Leftovers;
use crate::protocol::error::CallError;
use crate::retry::json::plan;
use crate::retry::nodes::Nodes;
use crate::retry::send::Plan;
use crate::transport::batch_reply::Kind;
use crate::transport::exchange::Call;

const CHORES_MAX: usize = 10_000;
const AT_ONCE_MAX: usize = 8;
/// How long a chore is tried before it makes room for the next one.
const TURN: Duration = Duration::from_secs(30);
/// The pause after a turn. Some failures end it at once, such as a wrong certificate.
const PAUSE: Duration = Duration::from_secs(1);
const AGE_MAX: Duration = Duration::from_hours(1);

pub(crate) enum Chore {
    Cancel(Box<Leftovers>),
    /// It stays the same even after `other_use`, whose number may be that of a later caller.
    Release(Call),
}

/// The bounds on the chores of one client. Each chore is a task, which ends with its runtime.
#[derive(Debug)]
pub(crate) struct Chores {
    places: Arc<Semaphore>,
    turns: Semaphore,
}

impl Default for Chores {
    fn default() -> Self {
        Self { places: Arc::new(Semaphore::new(CHORES_MAX)), turns: Semaphore::new(AT_ONCE_MAX) }
    }
}

impl Chore {
    /// Repeats the chore until a node answers, unless the client has too many.
    pub(crate) fn start(self, chores: &Arc<Chores>, nodes: &Nodes) {
        let Ok(place) = Arc::clone(&chores.places).try_acquire_owned() else { return };
        let chores = Arc::clone(chores);
        let nodes = nodes.with_timeout(TURN);
        tokio::spawn(async move {
            // Boxed, so that a chore that waits for its turn is small.
            let repeating = async {
                while let Ok(_turn) = chores.turns.acquire().await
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
            Self::Cancel(leftovers) => leftovers.remove(nodes).await,
            Self::Release(call) => {
                nodes.tries().until_decided(|_| Plan { kind: Some(Kind::Release), ..plan(call) }).await.map(drop)
            }
        }
    }
}
