//! The public API of `lockstead_client` in all releases. `freeze_api.py` appends to it. It only has to compile.

use lockstead_api::AcquireAnswer;
use lockstead_api::BreakAnswer;
use lockstead_api::BreakBody;
use lockstead_api::ClusterAnswer;
use lockstead_api::ErrorBody;
use lockstead_api::ErrorCode;
use lockstead_api::GetAnswer;
use lockstead_api::HolderBody;
use lockstead_api::KeysAnswer;
use lockstead_api::ListAnswer;
use lockstead_api::MemberAnswer;
use lockstead_api::MemberRequest;
use lockstead_api::RenewAnswer;
use lockstead_api::WaitingAnswer;
use lockstead_client::Acquire;
use lockstead_client::AcquireError;
use lockstead_client::AcquireOutcome;
use lockstead_client::BreakOutcome;
use lockstead_client::CallError;
use lockstead_client::Claim;
use lockstead_client::Client;
use lockstead_client::ClientConfig;
use lockstead_client::Credentials;
use lockstead_client::Endpoint;
use lockstead_client::EndpointError;
use lockstead_client::Freshness;
use lockstead_client::GetOutcome;
use lockstead_client::Granted;
use lockstead_client::Guard;
use lockstead_client::Held;
use lockstead_client::Key;
use lockstead_client::Lease;
use lockstead_client::Lock;
use lockstead_client::Moment;
use lockstead_client::NewKey;
use lockstead_client::Refusal;
use lockstead_client::ReleaseError;
use lockstead_client::ReleaseOutcome;
use lockstead_client::Renew;
use lockstead_client::RenewError;
use lockstead_client::RenewOutcome;
use lockstead_client::Renewed;
use lockstead_client::Reply;
use lockstead_client::RunError;
use lockstead_client::Secret;
use lockstead_client::Wait;
use lockstead_client::directory_of;
use rustls::pki_types::ServerName;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fmt;
use std::fmt::Debug;
use std::hash::Hash;
use std::path::Path;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::bytes::Bytes;

fn added_in_4c4eb8b() {
    {
        fn has<T: Clone + Debug + Send + Sync + Unpin>() {}
        has::<ClientConfig>();
    }
    let _ = |timeout: Duration, credentials: Credentials| ClientConfig { timeout, credentials };
    {
        fn has<T: Clone + Debug + Send + Sync + Unpin>() {}
        has::<Client>();
    }
    {
        fn has<
            T: Clone + Copy + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Send + Sync + Unpin,
        >() {
        }
        has::<Moment>();
    }
    {
        fn has<T: Clone + Default + Send + Sync + Unpin>() {}
        has::<Credentials>();
    }
    {
        fn has<T: Clone + Debug + Send + Sync + Unpin>() {}
        has::<Key>();
    }
    let _: fn(Secret) -> _ = Key::Secret;
    let _: fn(PathBuf) -> _ = Key::File;
    let _ = |it| match it {
        Key::Secret { .. } | Key::File { .. } => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Hash + Send + Sync + Unpin>() {}
        has::<Endpoint>();
    }
    {
        fn has<T: Clone + Debug + PartialEq + Eq + std::error::Error + Send + Sync + Unpin>() {}
        has::<EndpointError>();
    }
    let _ = |text: String, why: String| EndpointError { text, why };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + std::error::Error + Send + Sync + Unpin>() {}
        has::<AcquireError>();
    }
    let _: fn(Held) -> _ = AcquireError::Held;
    let _: fn(String) -> _ = AcquireError::LimitExceeded;
    let _: fn(CallError) -> _ = AcquireError::Call;
    let _ = |it| match it {
        AcquireError::Held { .. } | AcquireError::LimitExceeded { .. } | AcquireError::Call { .. } => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + std::error::Error + Send + Sync + Unpin>() {}
        has::<RenewError>();
    }
    let _: fn(CallError) -> _ = RenewError::Call;
    let _ = |it| match it {
        RenewError::NotHolder | RenewError::Call { .. } => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + std::error::Error + Send + Sync + Unpin>() {}
        has::<ReleaseError>();
    }
    let _: fn(CallError) -> _ = ReleaseError::Call;
    let _ = |it| match it {
        ReleaseError::NotHolder | ReleaseError::Call { .. } => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + std::error::Error + Send + Sync + Unpin>() {}
        has::<RunError>();
    }
    let _: fn(AcquireError) -> _ = RunError::NotAcquired;
    let _ = |it| match it {
        RunError::NotAcquired { .. } | RunError::Lost => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + std::error::Error + Send + Sync + Unpin>() {}
        has::<CallError>();
    }
    let _ = |last: String| CallError::Unreachable { last };
    let _ = |last: String| CallError::NoQuorum { last };
    let _ = |request_id: Option<String>, last: String| CallError::OutcomeUnknown { request_id, last };
    let _: fn(Refusal) -> _ = CallError::BadRequest;
    let _ = |endpoint: String, expected: String, found: String| CallError::OtherCluster { endpoint, expected, found };
    let _ = |endpoint: String, why: String| CallError::NotUnderstood { endpoint, why };
    let _: fn(String) -> _ = CallError::File;
    let _: fn(String) -> _ = CallError::NoRandomness;
    let _ = |it| match it {
        CallError::Unreachable { .. }
        | CallError::NoQuorum { .. }
        | CallError::OutcomeUnknown { .. }
        | CallError::BadRequest { .. }
        | CallError::OtherCluster { .. }
        | CallError::NotUnderstood { .. }
        | CallError::File { .. }
        | CallError::NoRandomness { .. } => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Refusal>();
    }
    let _ = |status: u16, body: ErrorBody, raw: Bytes| Refusal { status, body, raw };
    {
        fn has<T: Debug + Send + Sync + Unpin>() {}
        has::<Guard>();
    }
    {
        fn has<T: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<NewKey>();
    }
    let _ = |name: String, allow: Vec<String>, expires_in: Option<Duration>, locks_max: Option<u64>| NewKey {
        name,
        allow,
        expires_in,
        locks_max,
    };
    {
        fn has<
            T: Clone + Copy + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Send + Sync + Unpin,
        >() {
        }
        has::<Lease>();
    }
    {
        fn has<T: Clone + Debug + Send + Sync + Unpin>() {}
        has::<Lock>();
    }
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Reply<u8>>();
    }
    let _ = |outcome: u8, body: Bytes| Reply { outcome, body };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<AcquireOutcome>();
    }
    let _: fn(Granted) -> _ = AcquireOutcome::Granted;
    let _: fn(Held) -> _ = AcquireOutcome::Held;
    let _ = |what: String, limit: u64, current: u64, message: String| AcquireOutcome::LimitExceeded {
        what,
        limit,
        current,
        message,
    };
    let _ = |it| match it {
        AcquireOutcome::Granted { .. } | AcquireOutcome::Held { .. } | AcquireOutcome::LimitExceeded { .. } => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Granted>();
    }
    let _ = |answer: AcquireAnswer, lease: Lease, request_id: String| Granted { answer, lease, request_id };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Held>();
    }
    let _ = |holders: Vec<HolderBody>, queue_len: u64, hold_off_ms: u64, is_done: bool| Held {
        holders,
        queue_len,
        hold_off_ms,
        is_done,
    };
    {
        fn has<T: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<ReleaseOutcome>();
    }
    let _ = |it| match it {
        ReleaseOutcome::Released | ReleaseOutcome::NotHolder => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<BreakOutcome>();
    }
    let _: fn(BreakAnswer) -> _ = BreakOutcome::Broken;
    let _ = |it| match it {
        BreakOutcome::Broken { .. } | BreakOutcome::Over | BreakOutcome::NotHolder => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<RenewOutcome>();
    }
    let _: fn(Renewed) -> _ = RenewOutcome::Renewed;
    let _ = |it| match it {
        RenewOutcome::Renewed { .. } | RenewOutcome::NotHolder => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Renewed>();
    }
    let _ = |answer: RenewAnswer, lease: Lease| Renewed { answer, lease };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<GetOutcome>();
    }
    let _: fn(GetAnswer) -> _ = GetOutcome::Held;
    let _ = |it| match it {
        GetOutcome::Held { .. } | GetOutcome::NotHeld => (),
    };
    {
        fn has<T: Clone + Copy + Debug + Default + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Wait>();
    }
    let _: fn(Duration) -> _ = Wait::UpTo;
    let _ = |it| match it {
        Wait::No | Wait::UpTo { .. } | Wait::Forever => (),
    };
    {
        fn has<T: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Acquire>();
    }
    let _ =
        |name: String,
         ttl: Option<Duration>,
         wait: Wait,
         owner: Option<String>,
         request_id: Option<String>,
         delay: Duration,
         metadata: BTreeMap<String, String>,
         unless_done: bool| Acquire { name, ttl, wait, owner, request_id, delay, metadata, unless_done };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Renew>();
    }
    let _ = |name: String, claim: Claim, ttl: Option<Duration>, done: bool| Renew { name, claim, ttl, done };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Claim>();
    }
    let _: fn(Secret) -> _ = Claim::Token;
    let _: fn(String) -> _ = Claim::Owner;
    let _ = |it| match it {
        Claim::Token { .. } | Claim::Owner { .. } => (),
    };
    {
        fn has<T: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<Freshness>();
    }
    let _ = |it| match it {
        Freshness::Linearizable | Freshness::Stale => (),
    };
    {
        fn call(address: &str) -> Result<Option<PathBuf>, EndpointError> {
            directory_of(address)
        }
    }
    {
        fn has<T: Default>() {}
        has::<ClientConfig>();
    }
    {
        fn call(endpoints: &str) -> Result<Client, EndpointError> {
            Client::connect(endpoints)
        }
    }
    {
        fn call(endpoints: Vec<Endpoint>, config: ClientConfig) -> Client {
            Client::new(endpoints, config)
        }
    }
    {
        fn call(it: &Client) -> &[Endpoint] {
            Client::endpoints(it)
        }
    }
    {
        async fn call(it: &Client, request: &Acquire) -> Result<Reply<AcquireOutcome>, CallError> {
            Client::acquire(it, request).await
        }
    }
    {
        async fn call(it: &Client, name: &str, token: impl Into<Secret>) -> Result<Reply<ReleaseOutcome>, CallError> {
            Client::release(it, name, token).await
        }
    }
    {
        async fn call(it: &Client, request: &Renew) -> Result<Reply<RenewOutcome>, CallError> {
            Client::renew(it, request).await
        }
    }
    {
        async fn call(it: &Client, name: &str, freshness: Freshness) -> Result<Reply<GetOutcome>, CallError> {
            Client::get(it, name, freshness).await
        }
    }
    {
        async fn call(it: &Client) -> Result<Reply<ClusterAnswer>, CallError> {
            Client::cluster(it).await
        }
    }
    {
        async fn call(it: &Client) -> Result<Bytes, CallError> {
            Client::backup(it).await
        }
    }
    {
        async fn call(it: &Client, endpoint: &Endpoint, time_max: Duration) -> Result<Reply<ClusterAnswer>, CallError> {
            Client::cluster_at(it, endpoint, time_max).await
        }
    }
    {
        async fn call(
            it: &Client,
            endpoint: &Endpoint,
            time_max: Duration,
        ) -> Result<Reply<Option<String>>, CallError> {
            Client::unready_at(it, endpoint, time_max).await
        }
    }
    {
        fn call() -> Moment {
            Moment::now()
        }
    }
    {
        fn call(it: Moment, earlier: Moment) -> Duration {
            Moment::since(it, earlier)
        }
    }
    {
        fn call(
            nodes: &[Endpoint],
            ca: Option<&Path>,
            certificate: Option<&Path>,
            key: Option<Key>,
        ) -> Result<Credentials, EndpointError> {
            Credentials::read(nodes, ca, certificate, key)
        }
    }
    {
        fn call(nodes: &[Endpoint]) -> Result<Credentials, EndpointError> {
            Credentials::from_env(nodes)
        }
    }
    {
        fn call(tls: Arc<rustls::ClientConfig>, node_name: ServerName<'static>) -> Credentials {
            Credentials::of_a_node(tls, node_name)
        }
    }
    {
        fn has<T: fmt::Debug>() {}
        has::<Credentials>();
    }
    {
        fn call(it: &Endpoint) -> &str {
            Endpoint::authority(it)
        }
    }
    {
        fn call(it: &Endpoint) -> &str {
            Endpoint::host(it)
        }
    }
    {
        fn call(it: &Endpoint) -> bool {
            Endpoint::is_tls(it)
        }
    }
    {
        fn call(it: Endpoint) -> Endpoint {
            Endpoint::over_tls(it)
        }
    }
    {
        fn has<T: FromStr>() {}
        has::<Endpoint>();
    }
    {
        fn has<T: fmt::Display>() {}
        has::<Endpoint>();
    }
    {
        fn call(it: &Refusal) -> ErrorCode {
            Refusal::code(it)
        }
    }
    {
        fn call(it: &Refusal) -> String {
            Refusal::message(it)
        }
    }
    {
        fn call(it: &Guard) -> u64 {
            Guard::fence(it)
        }
    }
    {
        fn call(it: &Guard) -> bool {
            Guard::is_held(it)
        }
    }
    {
        fn call(it: &Guard) -> Lease {
            Guard::lease(it)
        }
    }
    {
        async fn call(it: &Guard) -> () {
            Guard::lost(it).await
        }
    }
    {
        async fn call(it: Guard) -> Result<(), ReleaseError> {
            Guard::release(it).await
        }
    }
    {
        async fn call(it: Guard, length: Duration) -> Result<(), ReleaseError> {
            Guard::keep(it, length).await
        }
    }
    {
        async fn call(it: &Client, new: &NewKey) -> Result<Secret, CallError> {
            Client::new_key(it, new).await
        }
    }
    {
        async fn call(it: &Client, name: &str, overlap: Duration) -> Result<Secret, CallError> {
            Client::rotate_key(it, name, overlap).await
        }
    }
    {
        async fn call(it: &Client, name: &str) -> Result<(), CallError> {
            Client::revoke_key(it, name).await
        }
    }
    {
        async fn call(it: &Client) -> Result<Reply<KeysAnswer>, CallError> {
            Client::keys(it).await
        }
    }
    {
        fn call(it: &Lease) -> Duration {
            Lease::valid_for(it)
        }
    }
    {
        async fn call(it: &Lease, wanted: Duration) -> () {
            Lease::until_left(it, wanted).await
        }
    }
    {
        fn call(it: &Lease, now: Moment) -> Duration {
            Lease::valid_at(it, now)
        }
    }
    {
        fn call(it: &Client, name: impl Into<String>) -> Lock {
            Client::lock(it, name)
        }
    }
    {
        async fn call<T, F: Future<Output = T>>(
            it: &Client,
            name: impl Into<String>,
            work: impl FnOnce(u64) -> F,
        ) -> Result<T, RunError> {
            Client::with_lock(it, name, work).await
        }
    }
    {
        fn call(it: Lock, ttl: Duration) -> Lock {
            Lock::ttl(it, ttl)
        }
    }
    {
        fn call(it: Lock, wait: impl Into<Wait>) -> Lock {
            Lock::wait(it, wait)
        }
    }
    {
        fn call(it: Lock, delay: Duration) -> Lock {
            Lock::delay(it, delay)
        }
    }
    {
        fn call(it: Lock) -> Lock {
            Lock::unless_done(it)
        }
    }
    {
        fn call(it: Lock, key: impl Into<String>, value: impl Into<String>) -> Lock {
            Lock::label(it, key, value)
        }
    }
    {
        fn call(it: Lock, request_id: impl Into<String>) -> Lock {
            Lock::request_id(it, request_id)
        }
    }
    {
        async fn call(it: &Lock) -> Result<Guard, AcquireError> {
            Lock::acquire(it).await
        }
    }
    {
        async fn call(it: &Lock, given_up: impl Future<Output = ()>) -> Result<Option<Guard>, AcquireError> {
            Lock::acquire_unless(it, given_up).await
        }
    }
    {
        async fn call<T, F: Future<Output = T>>(it: &Lock, work: impl FnOnce(u64) -> F) -> Result<T, RunError> {
            Lock::run(it, work).await
        }
    }
    {
        async fn call(it: &Lock) -> Result<Granted, AcquireError> {
            Lock::try_acquire(it).await
        }
    }
    {
        async fn call(it: &Lock, owner: impl Into<String>) -> Result<Granted, AcquireError> {
            Lock::acquire_as(it, owner).await
        }
    }
    {
        async fn call(it: &Lock, token: impl Into<Secret>) -> Result<Renewed, RenewError> {
            Lock::renew(it, token).await
        }
    }
    {
        async fn call(it: &Lock, token: impl Into<Secret>) -> Result<(), ReleaseError> {
            Lock::release(it, token).await
        }
    }
    {
        async fn call(it: &Client, request: &MemberRequest) -> Result<Reply<MemberAnswer>, CallError> {
            Client::change_members(it, request).await
        }
    }
    {
        async fn call(it: &Client, prefix: &str, after: &str) -> Result<Reply<ListAnswer>, CallError> {
            Client::list(it, prefix, after).await
        }
    }
    {
        async fn call(it: &Client) -> Result<Reply<WaitingAnswer>, CallError> {
            Client::waiting(it).await
        }
    }
    {
        async fn call(it: &Client, name: &str, fence: u64) -> Result<bool, CallError> {
            Client::is_current(it, name, fence).await
        }
    }
    {
        async fn call(it: &Client, request: &BreakBody) -> Result<Reply<BreakOutcome>, CallError> {
            Client::break_lock(it, request).await
        }
    }
    {
        fn has<T: fmt::Display>() {}
        has::<Held>();
    }
    {
        fn call(it: &Granted) -> u64 {
            Granted::fence(it)
        }
    }
    {
        fn call(it: &Granted) -> Secret {
            Granted::token(it)
        }
    }
    {
        fn call(it: &Granted) -> Duration {
            Granted::valid_for(it)
        }
    }
    {
        fn call(it: &Renewed) -> Duration {
            Renewed::valid_for(it)
        }
    }
    {
        fn has<T: From<Duration>>() {}
        has::<Wait>();
    }
    {
        fn call(it: Wait) -> Option<Duration> {
            Wait::length(it)
        }
    }
}

use lockstead_api::FinishUpgradeAnswer;
use lockstead_api::Holders;
use lockstead_api::JobBody;
use lockstead_api::JobPage;
use lockstead_api::LockHistory;
use lockstead_api::LockPage;
use lockstead_api::LockState;
use lockstead_api::NewerCode;
use lockstead_api::RunBody;
use lockstead_api::UpgradeAnswer;
use lockstead_api::WatchedHold;
use lockstead_client::AcquireTerms;
use lockstead_client::AlreadyDone;
use lockstead_client::EventKind;
use lockstead_client::InTheWay;
use lockstead_client::JobError;
use lockstead_client::JobInTheWay;
use lockstead_client::JobRun;
use lockstead_client::LostReason;
use lockstead_client::MemberChange;
use lockstead_client::MemberTerms;
use lockstead_client::NotAcquired;
use lockstead_client::Unconfirmed;
use lockstead_client::Watch;
use lockstead_client::WatchEvent;
use lockstead_client::api;
use lockstead_client::host_zone;
use std::time::SystemTime;

fn added_in_df7ef9a() {
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<MemberChange>();
    }
    let _ = |id: u64, peer: String, api: String| MemberChange::Add { id, peer, api };
    let _ = |id: u64, peer: String, api: String| MemberChange::Move { id, peer, api };
    let _: fn(u64) -> _ = MemberChange::Promote;
    let _: fn(u64) -> _ = MemberChange::Demote;
    let _: fn(u64) -> _ = MemberChange::Remove;
    let _: fn(Option<u64>) -> _ = MemberChange::Lead;
    let _ = |it| match it {
        MemberChange::Add { .. }
        | MemberChange::Move { .. }
        | MemberChange::Promote { .. }
        | MemberChange::Demote { .. }
        | MemberChange::Remove { .. }
        | MemberChange::Lead { .. } => (),
    };
    {
        fn has<T: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<MemberTerms>();
    }
    let _ = |wait: Duration, membership: Option<String>, force: Option<String>| MemberTerms { wait, membership, force };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<LostReason>();
    }
    let _ = |it| match it {
        LostReason::Expired { .. } | LostReason::NotHolder | LostReason::WrongCluster => (),
        _ => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + std::error::Error + Send + Sync + Unpin>() {}
        has::<NotAcquired>();
    }
    let _: fn(InTheWay) -> _ = NotAcquired::Held;
    let _: fn(String) -> _ = NotAcquired::LimitExceeded;
    let _: fn(CallError) -> _ = NotAcquired::Call;
    let _ = |it| match it {
        NotAcquired::Held { .. } | NotAcquired::LimitExceeded { .. } | NotAcquired::Call { .. } => (),
        _ => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<InTheWay>();
    }
    let _ = |it: InTheWay| -> String { it.name };
    let _ = |it: InTheWay| -> Holders { it.held };
    let _ = |it: InTheWay| -> u64 { it.queue_len };
    let _ = |it: InTheWay| -> u64 { it.hold_off_ms };
    let _ = |it: InTheWay| -> bool { it.is_done };
    let _ = |it: InTheWay| -> Option<Box<JobInTheWay>> { it.job };
    {
        fn has<T: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<JobRun>();
    }
    let _ = |it: JobRun| -> u64 { it.fence };
    let _ = |it: JobRun| -> SystemTime { it.period };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + std::error::Error + Send + Sync + Unpin>() {}
        has::<JobError<u8>>();
    }
    let _: fn(NotAcquired) -> _ = JobError::<u8>::NotAcquired;
    let _: fn(u8) -> _ = JobError::<u8>::Failed;
    let _: fn(Unconfirmed) -> _ = JobError::<u8>::Unconfirmed;
    let _ = |it| match it {
        JobError::<u8>::NotAcquired { .. }
        | JobError::<u8>::Failed { .. }
        | JobError::<u8>::Lost
        | JobError::<u8>::Unconfirmed { .. } => (),
        _ => (),
    };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + std::error::Error + Send + Sync + Unpin>() {}
        has::<Unconfirmed>();
    }
    let _ = |it: Unconfirmed| -> ReleaseError { it.cause };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<JobInTheWay>();
    }
    let _ = |it: JobInTheWay| -> SystemTime { it.period };
    let _ = |it: JobInTheWay| -> Option<SystemTime> { it.holder_period };
    let _ = |it: JobInTheWay| -> Option<AlreadyDone> { it.already_done };
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<AlreadyDone>();
    }
    let _ = |it: AlreadyDone| -> SystemTime { it.period };
    let _ = |it: AlreadyDone| -> Option<SystemTime> { it.next_period };
    let _ = |it: AlreadyDone| -> Option<RunBody> { it.last_success };
    let _ = |it: AlreadyDone| -> Option<String> { it.other_schedule };
    let _ = |it: AlreadyDone| -> Duration { it.late };
    {
        fn has<T: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<AcquireTerms>();
    }
    let _ = |it: AcquireTerms| -> bool { it.shared };
    let _ = |it: AcquireTerms| -> Option<u32> { it.limit };
    let _ = |it: AcquireTerms| -> Option<u32> { it.permits };
    let _ = |it: AcquireTerms| -> Vec<String> { it.also };
    {
        fn has<T: Debug + Send + Sync + Unpin>() {}
        has::<Watch>();
    }
    {
        fn has<T: Clone + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<WatchEvent>();
    }
    let _ = |it: WatchEvent| -> EventKind { it.kind };
    let _ = |it: WatchEvent| -> String { it.id };
    let _ = |it: WatchEvent| -> Vec<WatchedHold> { it.holds };
    let _ = |it: WatchEvent| -> Bytes { it.data };
    {
        fn has<T: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin>() {}
        has::<EventKind>();
    }
    let _ = |it| match it {
        EventKind::State
        | EventKind::Held
        | EventKind::Renewed
        | EventKind::Done
        | EventKind::Cooldown
        | EventKind::Ended => (),
        _ => (),
    };
    {
        fn call() -> Option<String> {
            host_zone()
        }
    }
    {
        async fn call(
            it: &Client,
            request: &Acquire,
            given_up: impl Future<Output = ()>,
        ) -> Result<Option<Reply<AcquireOutcome>>, CallError> {
            Client::acquire_unless(it, request, given_up).await
        }
    }
    {
        async fn call(
            it: &Client,
            request: &Acquire,
            terms: &AcquireTerms,
        ) -> Result<Reply<AcquireOutcome>, CallError> {
            Client::acquire_with(it, request, terms).await
        }
    }
    {
        async fn call(
            it: &Client,
            request: &Acquire,
            terms: &AcquireTerms,
            given_up: impl Future<Output = ()>,
        ) -> Result<Option<Reply<AcquireOutcome>>, CallError> {
            Client::acquire_with_unless(it, request, terms, given_up).await
        }
    }
    {
        async fn call(it: &Client, name: &str, freshness: Freshness) -> Result<Reply<Option<LockState>>, CallError> {
            Client::lock_state(it, name, freshness).await
        }
    }
    {
        fn call(it: &MemberTerms, change: &MemberChange) -> Result<api::MemberRequest, &'static str> {
            MemberTerms::request(it, change)
        }
    }
    {
        async fn call(it: &Client, endpoint: &Endpoint, time_max: Duration) -> Result<bool, CallError> {
            Client::ready_at(it, endpoint, time_max).await
        }
    }
    {
        fn has<T: PartialEq>() {}
        has::<ClientConfig>();
    }
    {
        fn has<T: Eq>() {}
        has::<ClientConfig>();
    }
    {
        fn call(text: &str) -> Result<Vec<Endpoint>, EndpointError> {
            Endpoint::parse_list(text)
        }
    }
    {
        fn call(it: &Endpoint) -> &str {
            Endpoint::prefix(it)
        }
    }
    {
        fn call(it: &CallError) -> Option<NewerCode> {
            CallError::newer_code(it)
        }
    }
    {
        fn call(it: &Refusal) -> Option<NewerCode> {
            Refusal::newer_code(it)
        }
    }
    {
        fn call(it: &Guard) -> &[String] {
            Guard::names(it)
        }
    }
    {
        fn call(it: &Guard) -> Option<SystemTime> {
            Guard::period(it)
        }
    }
    {
        fn call(it: &Guard) -> Option<LostReason> {
            Guard::lost_reason(it)
        }
    }
    {
        async fn call(it: Guard) -> Result<(), Unconfirmed> {
            Guard::done(it).await
        }
    }
    {
        async fn call(it: Guard) -> Result<(), ReleaseError> {
            Guard::failed(it).await
        }
    }
    {
        fn call(it: &LostReason) -> &'static str {
            LostReason::as_str(it)
        }
    }
    {
        fn has<T: fmt::Display>() {}
        has::<LostReason>();
    }
    {
        async fn call(
            it: &Client,
            name: &str,
            overdue_after: Option<Duration>,
        ) -> Result<Reply<Option<JobBody>>, CallError> {
            Client::job(it, name, overdue_after).await
        }
    }
    {
        async fn call(
            it: &Client,
            prefix: &str,
            after: &str,
            overdue_after: Option<Duration>,
        ) -> Result<Reply<JobPage>, CallError> {
            Client::job_page(it, prefix, after, overdue_after).await
        }
    }
    {
        async fn call(it: &Client, name: &str, fence: u64) -> Result<Reply<()>, CallError> {
            Client::reset_job(it, name, fence).await
        }
    }
    {
        async fn call(it: &Client, name: &str, fence: u64) -> Result<Reply<()>, CallError> {
            Client::forget_job(it, name, fence).await
        }
    }
    {
        async fn call(it: &Client, new: &NewKey, secret: &Secret) -> Result<(), CallError> {
            Client::new_key_with(it, new, secret).await
        }
    }
    {
        async fn call(it: &Client, name: &str, secret: &Secret, overlap: Duration) -> Result<(), CallError> {
            Client::rotate_key_to(it, name, secret, overlap).await
        }
    }
    {
        fn call(it: Lock) -> Lock {
            Lock::shared(it)
        }
    }
    {
        fn call(it: Lock, limit: u32) -> Lock {
            Lock::limit(it, limit)
        }
    }
    {
        fn call(it: Lock, permits: u32) -> Lock {
            Lock::permits(it, permits)
        }
    }
    {
        fn call(it: Lock, name: impl Into<String>) -> Lock {
            Lock::also(it, name)
        }
    }
    {
        fn call(it: Lock, length: Duration) -> Lock {
            Lock::will_keep(it, length)
        }
    }
    {
        fn call(it: Lock, expression: impl Into<String>) -> Lock {
            Lock::schedule(it, expression)
        }
    }
    {
        fn call(it: Lock, zone: impl Into<String>) -> Lock {
            Lock::zone(it, zone)
        }
    }
    {
        fn call(it: Lock, at: SystemTime) -> Lock {
            Lock::at(it, at)
        }
    }
    {
        fn call(it: &Lock) -> Vec<String> {
            Lock::names(it)
        }
    }
    {
        async fn call(it: &Lock) -> Result<Guard, NotAcquired> {
            Lock::acquire_explained(it).await
        }
    }
    {
        async fn call(it: &Lock, given_up: impl Future<Output = ()>) -> Result<Option<Guard>, NotAcquired> {
            Lock::acquire_explained_unless(it, given_up).await
        }
    }
    {
        fn call(it: &NotAcquired) -> Option<&AlreadyDone> {
            NotAcquired::already_done(it)
        }
    }
    {
        fn call(it: &InTheWay) -> Option<&AlreadyDone> {
            InTheWay::already_done(it)
        }
    }
    {
        fn has<T: fmt::Display>() {}
        has::<InTheWay>();
    }
    {
        fn has<T: From<InTheWay>>() {}
        has::<Held>();
    }
    {
        fn has<T: From<NotAcquired>>() {}
        has::<AcquireError>();
    }
    {
        async fn call(it: &Client, prefix: &str, after: &str) -> Result<Reply<LockPage>, CallError> {
            Client::lock_page(it, prefix, after).await
        }
    }
    {
        fn has<T: From<Unconfirmed>>() {}
        has::<ReleaseError>();
    }
    {
        async fn call<T, E, F: Future<Output = Result<T, E>>>(
            it: &Lock,
            work: impl FnOnce(JobRun) -> F,
        ) -> Result<T, JobError<E>> {
            Lock::run_job(it, work).await
        }
    }
    {
        fn call(it: &JobInTheWay) -> Option<SystemTime> {
            JobInTheWay::earlier_period(it)
        }
    }
    {
        fn call(it: &AlreadyDone) -> bool {
            AlreadyDone::is_late(it)
        }
    }
    {
        fn has<T: fmt::Display>() {}
        has::<AlreadyDone>();
    }
    {
        async fn call(it: &Client) -> Result<Reply<UpgradeAnswer>, CallError> {
            Client::upgrade_status(it).await
        }
    }
    {
        async fn call(it: &Client) -> Result<Reply<FinishUpgradeAnswer>, CallError> {
            Client::finish_upgrade(it).await
        }
    }
    {
        async fn call(it: &Client, level_max: u8) -> Result<Bytes, CallError> {
            Client::backup_up_to(it, level_max).await
        }
    }
    {
        fn call(it: EventKind) -> &'static str {
            EventKind::as_str(it)
        }
    }
    {
        fn call(it: &Client, name: &str) -> Watch {
            Client::watch(it, name)
        }
    }
    {
        fn call(it: &Client, prefix: &str) -> Watch {
            Client::watch_prefix(it, prefix)
        }
    }
    {
        async fn call(it: &Client, name: &str, limit: u32) -> Result<Reply<LockHistory>, CallError> {
            Client::history(it, name, limit).await
        }
    }
    {
        fn call(it: Watch) -> Watch {
            Watch::renewals(it)
        }
    }
    {
        fn call(it: Watch, id: impl Into<String>) -> Watch {
            Watch::after(it, id)
        }
    }
    {
        async fn call(it: &mut Watch) -> Result<WatchEvent, CallError> {
            Watch::next(it).await
        }
    }
}

use lockstead_api::CallerAnswer;
use lockstead_api::ChangeJobAnswer;
use lockstead_api::DeclareJobAnswer;
use lockstead_api::PauseBody;
use lockstead_client::host_zone_rule;
use lockstead_core::events::Watched;

fn added_in_7a86b8b() {
    let _ = |it: AlreadyDone| -> Option<PauseBody> { it.paused };
    let _ = |it: AcquireTerms| -> Option<Vec<String>> { it.any_of };
    let _ = |it: WatchEvent| -> String { it.message };
    let _ = |it| match it {
        EventKind::State
        | EventKind::Held
        | EventKind::Renewed
        | EventKind::Done
        | EventKind::Cooldown
        | EventKind::Ended
        | EventKind::Disconnected
        | EventKind::Reconnected => (),
        _ => (),
    };
    {
        fn call() -> Option<String> {
            host_zone_rule()
        }
    }
    {
        fn call<'a>(it: &'a MemberTerms, change: &MemberChange) -> Result<api::MemberRequest, &'static str> {
            MemberTerms::request(it, change)
        }
    }
    {
        fn call(it: &Guard) -> &str {
            Guard::name(it)
        }
    }
    {
        async fn call(it: Guard, exit_code: u8) -> Result<(), ReleaseError> {
            Guard::failed_with_exit_code(it, exit_code).await
        }
    }
    {
        async fn call(it: Guard) -> Result<(), ReleaseError> {
            Guard::timed_out(it).await
        }
    }
    {
        async fn call(
            it: &Client,
            name: &str,
            schedule: &str,
            zone: Option<&str>,
            overdue_after: Option<Duration>,
        ) -> Result<Reply<DeclareJobAnswer>, CallError> {
            Client::declare_job(it, name, schedule, zone, overdue_after).await
        }
    }
    {
        async fn call(it: &Client, name: &str, reason: &str) -> Result<Reply<ChangeJobAnswer>, CallError> {
            Client::pause_job(it, name, reason).await
        }
    }
    {
        async fn call(it: &Client, name: &str) -> Result<Reply<ChangeJobAnswer>, CallError> {
            Client::resume_job(it, name).await
        }
    }
    {
        async fn call(it: &Client) -> Result<Reply<CallerAnswer>, CallError> {
            Client::whoami(it).await
        }
    }
    {
        fn call(it: &Client, names: impl IntoIterator<Item = impl Into<String>>) -> Lock {
            Client::any_of(it, names)
        }
    }
    {
        async fn call(
            it: &Client,
            locks: &Watched,
            since: Option<SystemTime>,
            after: &str,
            limit: u32,
        ) -> Result<Reply<LockHistory>, CallError> {
            Client::history_page(it, locks, since, after, limit).await
        }
    }
    {
        fn call(it: Watch) -> Watch {
            Watch::outages(it)
        }
    }
    {
        fn call<'a>(it: &'a Reply<AcquireOutcome>, request: &Acquire) -> Result<&'a Granted, NotAcquired> {
            Reply::<AcquireOutcome>::granted(it, request)
        }
    }
}

use lockstead_api::PastHold;
use lockstead_api::TopAnswer;

fn added_in_9f7ba7ec() {
    let _ = |it: InTheWay| -> Option<Box<PauseBody>> { it.paused };
    let _ = |it: AcquireTerms| -> Option<u64> { it.sequence };
    {
        async fn call(it: &Client, level_max: u8) -> Result<(Bytes, Option<Duration>), CallError> {
            Client::backup_with_age(it, level_max).await
        }
    }
    {
        fn call(it: &Guard) -> Option<&PastHold> {
            Guard::ended(it)
        }
    }
    {
        fn call(it: Lock, number: u64) -> Lock {
            Lock::sequence(it, number)
        }
    }
    {
        async fn call(
            it: &Client,
            prefix: &str,
            after: &str,
            labels: &[(String, String)],
            freshness: Freshness,
        ) -> Result<Reply<LockPage>, CallError> {
            Client::lock_page_with(it, prefix, after, labels, freshness).await
        }
    }
    {
        async fn call(it: &Client, prefix: &str, window: Duration, limit: u32) -> Result<Reply<TopAnswer>, CallError> {
            Client::top(it, prefix, window, limit).await
        }
    }
    {
        async fn call<T: DeserializeOwned>(
            it: &Client,
            path: &'static str,
            body: &impl Serialize,
        ) -> Result<Reply<T>, CallError> {
            Client::post_to(it, path, body).await
        }
    }
    {
        async fn call<T: DeserializeOwned>(
            it: &Client,
            path: &'static str,
            query: &[(&str, &str)],
        ) -> Result<Reply<T>, CallError> {
            Client::get_from(it, path, query).await
        }
    }
}
