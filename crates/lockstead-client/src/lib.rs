//! A client of a Lockstead cluster: locks between programs on different machines.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//!
//! use lockstead_client::Client;
//!
//! let client = Client::connect("http://10.0.0.1:7401,http://10.0.0.2:7401,http://10.0.0.3:7401")?;
//!
//! // Runs while the lock is held, and is stopped if that is lost.
//! client.with_lock("jobs/nightly", |fence| async move { println!("working with fence {fence}") }).await?;
//!
//! // The same by hand.
//! let guard = client.lock("jobs/nightly").wait(Duration::from_secs(10)).label("why", "report").acquire().await?;
//! tokio::select! {
//!     () = guard.lost() => println!("somebody else may have it now"),
//!     () = tokio::time::sleep(Duration::from_secs(60)) => guard.release().await?,
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A [`Guard`] renews its lock by itself. [`Lock`] has the calls for those who keep the token themselves, and
//! [`blocking`] the same for programs without `async`. Whatever the lock protects should refuse a fence lower than the
//! highest it has seen: no lock can stop a program that was paused and goes on as if nothing had happened.
//!
//! A lock is exclusive unless you say otherwise:
//!
//! ```no_run
//! # async fn example(client: lockstead_client::Client) -> Result<(), lockstead_client::AcquireError> {
//! // At most 4 at a time.
//! let slot = client.lock("encoders").limit(4).acquire().await?;
//!
//! // Any number of readers. A writer takes the same lock without `shared`, and is alone.
//! let reader = client.lock("catalog").shared().acquire().await?;
//!
//! // Two accounts at once: both or neither, so there is no deadlock.
//! let both = client.lock("accounts/7").also("accounts/9").acquire().await?;
//! assert_eq!(both.names(), ["accounts/7", "accounts/9"]);
//! # Ok(())
//! # }
//! ```
//!
//! A scheduled job succeeds once per period, on whichever host comes first:
//!
//! ```no_run
//! # async fn backup(fence: u64) -> std::io::Result<()> { Ok(()) }
//! # async fn example(client: lockstead_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//!
//! use lockstead_client::{JobError, NotAcquired};
//!
//! let nightly = client.lock("jobs/nightly").schedule("0 3 * * *").wait(Duration::from_hours(2));
//! match nightly.run_job(|run| backup(run.fence)).await {
//!     Err(JobError::NotAcquired(NotAcquired::Held(why))) => println!("not here: {why}"),
//!     result => result?,
//! }
//! # Ok(())
//! # }
//! ```
//!
//! [`Client::watch`] follows a lock that others hold, such as that of an elected leader.
//!
//! A [`Client`] sends each call to the leader, once it has seen that the leader's address works from here. If a node has
//! no majority, or is silent for a second, it also tries the next one, until the call's time is over. Whatever a proxy
//! says in place of a node is retried too. A [`CallError`] means that no usable answer came.
//!
//! It logs through `tracing`: retries at the level debug, failing renewals and lost locks as warnings.
//!
//! `Client::connect("file:///var/lock/app")` takes the locks of one machine instead, in files of that directory. Only
//! guards of single, exclusive locks work with them.
//!
//! Invariants:
//! 1. All tries of one acquire carry the same request id; its retries say how long it has waited.
//! 2. A [`Lease`] counts from before the answered try was sent, on the clock that ran further, minus a margin.
//! 3. An owner is never made up.
//! 4. A change of the members that may have taken effect is not sent again.
//! 5. A client talks to one cluster: the first whose id it hears. Another one at a given endpoint is an error. It
//!    hears it before it sends what may wait; of what may not, an answer that was lost leaves it unheard.
//! 6. A guard that is lost is never held again, and one that is released or dropped sends no renewal.

mod acquire;
mod asker;
mod backoff;
mod batches;
pub mod blocking;
mod client;
mod clock;
mod compat;
mod credentials;
mod endpoint;
mod error;
mod exchange;
mod files;
mod guard;
mod hold;
mod jobs;
mod keep;
mod keys;
mod lease;
mod lock;
mod members;
mod not_acquired;
mod operate;
mod outcome;
mod process;
mod random;
mod request;
mod route;
mod run_job;
mod schedule;
mod share;
mod sse;
mod terms;
mod tries;
mod troubles;
mod upgrade;
mod verdict;
mod watch;
mod zone;

pub use client::{Client, ClientConfig};
pub use clock::Moment;
pub use compat::{GetOutcome, MemberChange, MemberTerms};
pub use credentials::{Credentials, Key};
pub use endpoint::{Endpoint, EndpointError};
pub use error::{AcquireError, CallError, Refusal, ReleaseError, RenewError, RunError};
pub use files::directory_of;
pub use guard::Guard;
pub use hold::LostReason;
pub use keys::NewKey;
pub use lease::Lease;
pub use lock::Lock;
pub use lockstead_api as api;
pub use lockstead_api::Secret;
pub use not_acquired::{InTheWay, NotAcquired};
pub use outcome::{AcquireOutcome, BreakOutcome, Granted, Held, ReleaseOutcome, RenewOutcome, Renewed, Reply};
pub use request::{Acquire, Claim, Freshness, Renew, Wait};
pub use run_job::{JobError, JobRun, Unconfirmed};
pub use schedule::{AlreadyDone, JobInTheWay};
pub use terms::AcquireTerms;
pub use watch::{EventKind, Watch, WatchEvent};
pub use zone::host_zone;
