//! The last addresses of each host name, so that an election needs no name server.
//!
//! Invariants:
//! 1. Only a successful look-up replaces a name's addresses. A stale address is harmless, because the hello checks who
//!    answers there.
//! 2. A name has at most one look-up under way, and that outlives the dial which began it. So a slow name server takes
//!    one thread for each name, and its late answer still counts.
//! 3. A dial waits for a look-up only if the name has no addresses, or briefly if nobody has dialed it for a while.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// A dial begins a look-up if the last one ended this long ago.
const FRESH_FOR: Duration = Duration::from_secs(5);
/// The same if the addresses are in doubt: the last look-up has failed, or the dial fails, is slow or is a retry.
const FRESH_IN_DOUBT_FOR: Duration = Duration::from_millis(250);
/// A dial this soon after the last one counts as a retry. A stranger may have answered that one, which only its caller knows.
const RETRY_WITHIN: Duration = Duration::from_millis(700);
/// Members are dialed every second. The addresses of a name that was not for this long may well be outdated.
const IDLE_AFTER: Duration = Duration::from_secs(5);
const FORGOTTEN_AFTER: Duration = Duration::from_mins(10);
/// The head start of an address before the next is tried beside it: the least that RFC 8305 recommends.
const HEAD_START: Duration = Duration::from_millis(100);
/// A look-up that takes longer is slow. This is below the timeout of a dial, so that its error can name the cause.
const LOOK_UP_TIME_MAX: Duration = Duration::from_millis(1_500);
const WARN_AGAIN: Duration = Duration::from_mins(1);
const ADDRESSES_MAX: usize = 16;

type LookUp = dyn Fn(String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> + Send + Sync;

/// The names that this node has dialed, each as `host:port`.
pub(super) struct Names {
    look_up: Box<LookUp>,
    known: Mutex<BTreeMap<String, watch::Sender<Known>>>,
}

/// The results of the look-ups of one name.
#[derive(Default)]
struct Known {
    /// The one that was connected to last comes first.
    addresses: Vec<SocketAddr>,
    /// The error of the last look-up.
    error: Option<String>,
    is_asking: bool,
    answered_at: Option<Instant>,
    dialed_at: Option<Instant>,
    warned_at: Option<Instant>,
}

impl Names {
    pub(super) fn new(
        look_up: impl Fn(String) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> + Send + Sync + 'static,
    ) -> Self {
        Self { look_up: Box::new(look_up), known: Mutex::default() }
    }

    /// Calls `open` for the name's addresses, side by side, and returns the first connection. An address that a look-up
    /// finds meanwhile is tried too. The caller sets the timeout.
    pub(super) async fn connect<S, F>(&self, name: &str, open: impl Fn(SocketAddr) -> F) -> io::Result<S>
    where
        F: Future<Output = io::Result<S>>,
    {
        let (known, began) = (self.entry(name), Instant::now());
        let pause = known.borrow().dialed_at.map_or(Duration::MAX, |at| began - at);
        let was_idle = pause >= IDLE_AFTER && known.borrow().is_older_than(IDLE_AFTER);
        known.send_modify(|known| known.dialed_at = Some(began));
        let mut changes = known.subscribe();
        let (mut attempts, mut tried, mut failure, mut next_at) = (FuturesUnordered::new(), Vec::new(), None, began);
        loop {
            self.refresh(name, &known, pause < RETRY_WITHIN || failure.is_some() || began.elapsed() >= HEAD_START);
            {
                let known = changes.borrow_and_update();
                let awaits_look_up = was_idle && known.is_asking && began.elapsed() < HEAD_START;
                match known.addresses.iter().copied().find(|address| !tried.contains(address)) {
                    Some(address) if !awaits_look_up && (attempts.is_empty() || Instant::now() >= next_at) => {
                        let opening = open(address);
                        attempts.push(async move { (address, opening.await) });
                        tried.push(address);
                        next_at = Instant::now() + HEAD_START;
                    }
                    None if attempts.is_empty() => {
                        if let Some(error) = failure.take().or_else(|| known.why_no_address(name, began)) {
                            return Err(error);
                        }
                    }
                    Some(_) | None => {}
                }
            }
            tokio::select! {
                Some((address, opened)) = attempts.next() => match opened {
                    Ok(connection) => {
                        known.send_modify(|known| known.prefer(address));
                        return Ok(connection);
                    }
                    Err(error) => failure = Some(io::Error::new(error.kind(), format!("{address}: {error}"))),
                },
                _ = changes.changed() => {}
                () = sleep(HEAD_START) => {}
            }
        }
    }

    fn entry(&self, name: &str) -> watch::Sender<Known> {
        let mut names = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if !names.contains_key(name) {
            names.retain(|_, known| !known.borrow().is_older_than(FORGOTTEN_AFTER));
        }
        names.entry(name.to_owned()).or_default().clone()
    }

    /// Begins a look-up in the background, if one is due.
    fn refresh(&self, name: &str, known: &watch::Sender<Known>, has_trouble: bool) {
        let begins = known.send_if_modified(|known| {
            let is_in_doubt = has_trouble || known.error.is_some();
            let is_due = known.is_older_than(if is_in_doubt { FRESH_IN_DOUBT_FOR } else { FRESH_FOR });
            known.is_asking |= is_due;
            is_due
        });
        if begins {
            let (asking, began) = ((self.look_up)(name.to_owned()), Instant::now());
            let (name, known) = (name.to_owned(), known.clone());
            tokio::spawn(async move {
                let found = asking.await;
                known.send_modify(|known| known.take(&name, found, began.elapsed()));
            });
        }
    }
}

impl Known {
    /// Whether no look-up is under way, or has ended within this time.
    fn is_older_than(&self, age: Duration) -> bool {
        !self.is_asking && self.answered_at.is_none_or(|at| at.elapsed() >= age)
    }

    /// Stores the result of a look-up. The last addresses hide a bad name server until a node restarts, so it is logged.
    fn take(&mut self, name: &str, found: io::Result<Vec<SocketAddr>>, took: Duration) {
        (self.is_asking, self.answered_at) = (false, Some(Instant::now()));
        self.error = found.as_ref().err().map(ToString::to_string);
        if let Some(mut addresses) = found.ok().filter(|addresses| !addresses.is_empty()) {
            addresses.truncate(ADDRESSES_MAX);
            let last_used = std::mem::replace(&mut self.addresses, addresses).first().copied();
            last_used.inspect(|address| self.prefer(*address));
        }
        let slowness = || (took > LOOK_UP_TIME_MAX).then(|| format!("it took {} ms", took.as_millis()));
        if let Some(why) = self.error.clone().or_else(slowness)
            && !self.addresses.is_empty()
            && self.warned_at.is_none_or(|at| at.elapsed() >= WARN_AGAIN)
        {
            self.warned_at = Some(Instant::now());
            tracing::warn!("using the last addresses of {name}, because its DNS look-up failed or was slow: {why}");
        }
    }

    fn prefer(&mut self, address: SocketAddr) {
        self.addresses.sort_by_key(|other| *other != address);
    }

    /// The error of a dial that has had no address since `began`. `None` if it should wait for a look-up.
    fn why_no_address(&self, name: &str, began: Instant) -> Option<io::Error> {
        let why = match &self.error {
            _ if self.is_asking && began.elapsed() < LOOK_UP_TIME_MAX => return None,
            Some(error) => error,
            None if self.is_asking => "DNS has not answered yet",
            None => "it has no address",
        };
        Some(io::Error::other(format!("can't look up {name}: {why}")))
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::time::timeout;

    use super::*;

    /// The addresses are ports. This one refuses connections, the next drops them, and all others accept.
    const REFUSES: u16 = 1;
    const DROPS: u16 = 2;

    /// A name server that gives each answer after a delay. An empty answer is a failure.
    #[derive(Clone, Default)]
    struct Dns {
        answer: Arc<Mutex<(Vec<u16>, u64)>>,
        asked: Arc<AtomicU32>,
    }

    impl Dns {
        fn answering(ports: &[u16], delay_ms: u64) -> (Self, Names) {
            let dns = Self::default();
            dns.answer(ports, delay_ms);
            let server = dns.clone();
            let names = Names::new(move |_| {
                server.asked.fetch_add(1, Ordering::SeqCst);
                let (ports, delay_ms) = server.answer.lock().unwrap().clone();
                Box::pin(async move {
                    sleep(Duration::from_millis(delay_ms)).await;
                    let addresses = ports.iter().map(|port| SocketAddr::from(([127, 0, 0, 1], *port))).collect();
                    if ports.is_empty() { Err(io::Error::other("no such name")) } else { Ok(addresses) }
                })
            });
            (dns, names)
        }

        fn answer(&self, ports: &[u16], delay_ms: u64) {
            *self.answer.lock().unwrap() = (ports.to_vec(), delay_ms);
        }
    }

    /// Pauses as a probe does, and dials. Returns the port or the error, and the milliseconds that it took.
    async fn dial(names: &Names) -> (String, u128) {
        sleep(Duration::from_millis(300)).await;
        let open = async |address: SocketAddr| match address.port() {
            REFUSES => Err(io::Error::other("refused")),
            DROPS => pending().await,
            port => Ok(port.to_string()),
        };
        let began = Instant::now();
        let dialed = timeout(Duration::from_millis(1_750), names.connect("n:7", open)).await;
        let dialed = dialed.unwrap_or_else(|_| Ok("timed out".to_owned()));
        (dialed.unwrap_or_else(|error| error.to_string()), began.elapsed().as_millis())
    }

    async fn check(names: &Names, outcome: &str, took_ms: u128) {
        assert_eq!(dial(names).await, (outcome.to_owned(), took_ms));
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_server_that_fails_or_hangs_delays_no_dial() {
        let (dns, names) = Dns::answering(&[7], 10);
        check(&names, "7", 10).await;
        for (ports, delay_ms) in [(&[][..], 0), (&[7], 5_000), (&[], 600_000)] {
            dns.answer(ports, delay_ms);
            for _ in 0..50 {
                check(&names, "7", 0).await;
            }
        }
        assert!(dns.asked.load(Ordering::SeqCst) <= 1 + 50 + 3 + 1, "look-ups of one name have overlapped");
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_is_looked_up_rarely_while_all_is_well_and_at_once_for_a_retry() {
        let (dns, names) = Dns::answering(&[7], 10);
        check(&names, "7", 10).await;
        for _ in 0..62 {
            sleep(Duration::from_millis(700)).await;
            check(&names, "7", 0).await;
        }
        assert_eq!(dns.asked.load(Ordering::SeqCst), 11);
        dns.answer(&[8], 10);
        check(&names, "7", 0).await;
        check(&names, "8", 0).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_dial_that_is_refused_begins_a_look_up() {
        let (dns, names) = Dns::answering(&[REFUSES], 10);
        check(&names, "127.0.0.1:1: refused", 10).await;
        dns.answer(&[8], 10);
        for outcome in ["127.0.0.1:1: refused", "8"] {
            sleep(Duration::from_secs(1)).await;
            check(&names, outcome, 0).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_first_answer_that_comes_too_late_serves_a_later_dial() {
        let (_, names) = Dns::answering(&[7], 2_000);
        check(&names, "can't look up n:7: DNS has not answered yet", 1_500).await;
        check(&names, "7", 200).await;
    }

    #[tokio::test(start_paused = true)]
    async fn errors_name_the_look_up_or_the_address() {
        let (dns, names) = Dns::answering(&[], 10);
        check(&names, "can't look up n:7: no such name", 10).await;
        dns.answer(&[REFUSES], 10);
        check(&names, "127.0.0.1:1: refused", 10).await;
    }

    #[tokio::test(start_paused = true)]
    async fn dead_addresses_cost_one_dial_a_head_start_each() {
        let (_, names) = Dns::answering(&[REFUSES, DROPS, 7, 8], 0);
        check(&names, "7", 100).await;
        check(&names, "7", 0).await;
        check(&names, "7", 0).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_address_is_found_while_a_dial_waits_for_the_old_one() {
        let (dns, names) = Dns::answering(&[DROPS], 10);
        let moves = async {
            sleep(Duration::from_millis(800)).await;
            dns.answer(&[8], 10);
        };
        let ((port, took_ms), ()) = tokio::join!(dial(&names), moves);
        assert!(port == "8" && took_ms < 500 + 400, "{port} after {took_ms} ms");
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_that_was_not_dialed_for_long_gets_a_moment_for_its_look_up() {
        let (dns, names) = Dns::answering(&[7], 10);
        check(&names, "7", 10).await;
        for (delay_ms, port, took_ms) in [(10, "8", 10), (5_000, "8", 100)] {
            sleep(IDLE_AFTER).await;
            dns.answer(&[8], delay_ms);
            check(&names, port, took_ms).await;
        }
    }
}
