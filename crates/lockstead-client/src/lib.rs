//! A client of a Lockstead cluster: locks between programs on different machines.
//!
//! [`Client::connect`] makes a client, and [`Client::lock`] names a lock. Then there is one call for each need:
//!
//! | you need | call | the lock is renewed and released by |
//! |---|---|---|
//! | [a guard](#a-guard) | [`Lock::acquire`] | the [`Guard`] |
//! | [a closure](#a-closure) | [`Lock::run`] | the call |
//! | [a scheduled job](#a-scheduled-job) | [`Lock::run_job`] | the call |
//! | [a bare token](#a-bare-token) | [`Lock::try_acquire`] | you |
//!
//! These calls need Tokio. [`blocking`] is for programs without `async`.
//!
//! No lock can stop a program that was paused and goes on as if nothing had happened. So send the fencing token
//! ([`Guard::fence`]) with every write, and let the resource refuse a lower one than the highest it has seen.
//!
//! # A guard
//!
//! ```no_run
//! # async fn save(fence: u64) {}
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//!
//! use lockstead_client::Client;
//!
//! let client = Client::connect("http://10.0.0.1:7401,http://10.0.0.2:7401,http://10.0.0.3:7401")?;
//!
//! let guard = client.lock("accounts/7").wait(Duration::from_secs(10)).acquire().await?;
//! tokio::select! {
//!     () = guard.lost() => println!("somebody else may have the lock now"),
//!     () = save(guard.fence()) => guard.release().await?,
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # A closure
//!
//! The work runs while the lock is held, and is cancelled if the lock is lost.
//!
//! ```no_run
//! # async fn deploy(fence: u64) {}
//! # async fn example(client: lockstead_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! client.lock("deploy/web").run(|fence| deploy(fence)).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # A scheduled job
//!
//! The job succeeds at most once per period, on whichever host comes first. The client starts no timer.
//!
//! ```no_run
//! # async fn backup(fence: u64) -> std::io::Result<()> { Ok(()) }
//! # async fn example(client: lockstead_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//!
//! use lockstead_client::JobError;
//!
//! let nightly = client.lock("jobs/nightly").schedule("0 3 * * *").wait(Duration::from_hours(2));
//! match nightly.run_job(|run| backup(run.fence)).await {
//!     Err(JobError::NotAcquired(why)) if why.already_done().is_some() => println!("{why}"),
//!     result => result?,
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # A bare token
//!
//! Another process can renew or release the lock with the token. Renew it before [`Granted::valid_for`] is over.
//!
//! ```no_run
//! # async fn example(client: lockstead_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! let cart = client.lock("carts/17");
//! let token = cart.try_acquire().await?.token();
//! cart.renew(&token).await?;
//! cart.release(&token).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Errors
//!
//! [`AcquireError`] says why a lock was not taken. The error of a closure or a job also says how its work has ended.
//!
//! ```no_run
//! # async fn example(client: lockstead_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use lockstead_client::AcquireError;
//!
//! match client.lock("deploy/web").acquire().await {
//!     Ok(guard) => guard.release().await?,
//!     Err(AcquireError::Held(held)) => println!("try again later: {held}"),
//!     // The cluster is full or can't be reached, or the request is wrong.
//!     Err(error) => return Err(error.into()),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Other kinds of lock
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
//! [`Client::watch`] follows a lock that others hold, such as that of an elected leader.
//!
//! `Client::connect("file:///var/lock/app")` takes the locks of one machine instead, in files of that directory. Only
//! guards of single, exclusive locks work with them.
//!
//! # Retries and logs
//!
//! A [`Client`] sends each call to the leader, once it has seen that the leader's address works from here. If a node has
//! no quorum, or is silent for a second, the client also tries the next one, until the call's time is over. It retries
//! after a proxy's error too.
//!
//! If the cluster can't keep up, the client holds new acquires back, and sends them in order. A caller that is still held
//! back shortly before its time is over gets [`CallError::NoQuorum`], which then says "nothing was sent".
//!
//! An acquire that has a try without a definite answer is cancelled when it returns, so that no late copy takes the lock. A
//! cancel or a guard's release that no node answers is repeated in the background, for up to an hour. This ends with the
//! runtime, so it never delays the program's exit.
//!
//! It logs through `tracing`: retries at the level debug, failing renewals and lost locks as warnings. These say why
//! a lock was lost, if a node knows. A thread of their own passes these events to the subscriber, so one that blocks holds
//! up no renewal.
//!
//! # Invariants
//!
//! 1. All tries of one acquire carry the same request id. Its retries say how long it has waited.
//! 2. A [`Lease`] counts from before the answered try was sent, on the clock that ran further, minus a margin.
//! 3. The client never makes up an owner.
//! 4. A change of the members that may have taken effect is not sent again.
//! 5. A client talks to one cluster: the first whose id it gets in a response. Another cluster at a given endpoint is an
//!    error. The client asks for the id before it sends a request that may wait. Other requests are sent at once, so the
//!    id stays unknown if their response is lost.
//! 6. A guard that is lost is never held again, and one that is released or dropped sends no renewal.
//! 7. A request id that the caller has chosen is never cancelled, and a lost guard never releases its token.

// This comes first, so that the documentation of `Client` begins with `connect`.
mod calls;

mod acquire;
mod admin;
mod admission;
pub mod blocking;
mod cleanup;
mod guard;
mod jobs;
mod platform;
mod protocol;
mod registry;
mod renewer;
mod retry;
mod route;
mod transport;
mod watch;

pub use admin::backup::Backup;
pub use admin::keys::NewKey;
pub use calls::client::{Client, ClientConfig};
#[cfg(unix)]
pub use calls::files::directory_of;
pub use calls::lock::Lock;
pub use guard::guard::Guard;
pub use jobs::run::{JobError, JobRun};
pub use lockstead_api as api;
pub use lockstead_api::Secret;
pub use platform::clock::Moment;
pub use platform::endpoint::{Endpoint, EndpointError};
#[cfg(windows)]
pub use platform::os::directory_of;
pub use platform::zone::{host_zone, host_zone_rule};
/// Another name of [`AcquireError`], which reads better inside [`JobError::NotAcquired`].
#[doc(no_inline)]
pub use protocol::error::AcquireError as NotAcquired;
pub use protocol::error::{AcquireError, CallError, Refusal, ReleaseError, RenewError, RunError, Unconfirmed};
pub use protocol::in_the_way::InTheWay;
pub use protocol::lease::Lease;
pub use protocol::outcome::{BreakOutcome, Granted, ReleaseOutcome, RenewOutcome, Renewed, Reply};
pub use protocol::request::{Acquire, Claim, Freshness, Renew, Wait};
pub use protocol::schedule::{AlreadyDone, JobInTheWay};
pub use protocol::terms::AcquireTerms;
pub use registry::status::LostReason;
pub use transport::credentials::{Credentials, Key};
pub use watch::watcher::{EventKind, Watch, WatchEvent};
