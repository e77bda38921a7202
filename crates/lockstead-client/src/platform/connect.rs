//! TCP connections to endpoints, which need no name server once their names have been looked up.
//!
//! Each new connection asks for the name's addresses, so a node that has moved is found at once. If the look-up fails
//! or is slow, the last addresses are tried. All endpoints are looked up ahead of time: after a failover, a client needs
//! a node to which it has never connected.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt, Shared};
use futures::stream::{FuturesUnordered, StreamExt};
use hyper::Uri;
use hyper_util::rt::TokioIo;
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tower::Service;

use crate::platform::endpoint::Endpoint;
use crate::platform::os::has_few_descriptors_left;

/// How long one address may take to accept a connection.
pub(crate) const CONNECT: Duration = Duration::from_secs(6);
/// How long an address or a look-up is tried alone, before the next address is tried beside it (RFC 8305, section 5).
const HEAD_START: Duration = Duration::from_millis(250);
/// How often a client that sends requests looks up all its endpoints.
const REFRESH_EVERY: Duration = Duration::from_secs(30);
/// The most names that are remembered beside those of the endpoints. They come from responses that name a leader.
const OTHER_NAMES_MAX: usize = 64;

/// The addresses of a name, in the resolver's order. The error is shared by all who wait for the look-up.
type Found = Result<Vec<SocketAddr>, Arc<io::Error>>;
type LookUp = Shared<BoxFuture<'static, Found>>;
type Resolver = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// A connector for hyper. Clones share the addresses.
#[derive(Clone)]
pub(crate) struct Dialer {
    resolver: Arc<Resolver>,
    book: Arc<Mutex<Book>>,
    is_for_crowd: bool,
}

#[derive(Default)]
struct Book {
    /// The host names of the endpoints.
    given: Vec<String>,
    refreshed: Option<Instant>,
    names: HashMap<String, Name>,
}

#[derive(Default)]
struct Name {
    last: Vec<SocketAddr>,
    /// The look-up that runs, and when it began. There is one at a time, because each may block a thread for long.
    running: Option<(LookUp, Instant)>,
}

impl Dialer {
    pub(crate) fn new(endpoints: &[Endpoint]) -> Self {
        Self::with_resolver(endpoints, |name| Ok((name, 0).to_socket_addrs()?.collect()))
    }

    fn with_resolver(
        endpoints: &[Endpoint],
        resolver: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        let hosts = endpoints.iter().map(|endpoint| without_brackets(endpoint.host()));
        let given = hosts.filter(|host| host.parse::<IpAddr>().is_err()).map(str::to_owned).collect();
        Self {
            resolver: Arc::new(resolver),
            book: Arc::new(Mutex::new(Book { given, ..Book::default() })),
            is_for_crowd: false,
        }
    }

    /// A dialer for a crowd of waiters. It leaves the last file descriptors to renewals, releases and the program.
    pub(crate) fn for_crowd(&self) -> Self {
        Self { is_for_crowd: true, ..self.clone() }
    }

    /// Looks up all endpoints in the background, unless that was done lately.
    pub(crate) fn refresh(&self) {
        let mut book = self.book();
        if book.given.is_empty() || book.refreshed.is_some_and(|at| at.elapsed() < REFRESH_EVERY) {
            return;
        }
        book.refreshed = Some(Instant::now());
        for host in book.given.clone() {
            // If no thread can be started, the connection that needs this name reports it.
            let _runs_by_itself = self.look_up(&mut book, &host);
        }
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        if let Ok(ip) = host.parse::<IpAddr>() {
            return dial(SocketAddr::new(ip, port), port).await;
        }
        let (last, (look_up, began)) = {
            let mut book = self.book();
            let running = self.look_up(&mut book, host)?;
            (book.names[host].last.clone(), running)
        };
        let by_answer = async {
            match look_up.clone().await {
                Ok(found) => dial_any(&found, port).await,
                Err(error) if last.is_empty() => Err(io::Error::new(error.kind(), error.to_string())),
                Err(_) => dial_any(&last, port).await,
            }
        };
        let meanwhile = async {
            sleep_until(began + HEAD_START).await;
            if last.is_empty() || look_up.peek().is_some() { None } else { Some(dial_any(&last, port).await) }
        };
        // If the last addresses fail, so does the connection: the caller has other nodes to try, and the look-up goes on.
        tokio::select! {
            biased;
            connected = by_answer => connected,
            Some(connected) = meanwhile => connected,
        }
    }

    fn spare_last_descriptors(&self) -> io::Result<()> {
        if self.is_for_crowd && has_few_descriptors_left() {
            return Err(io::Error::other("too many open files for another waiter: raise `ulimit -n`"));
        }
        Ok(())
    }

    /// Returns the look-up of this name that runs, and starts one if there is none.
    fn look_up(&self, book: &mut Book, host: &str) -> io::Result<(LookUp, Instant)> {
        if !book.names.contains_key(host) && book.names.len() >= book.given.len() + OTHER_NAMES_MAX {
            book.names.retain(|host, _| book.given.contains(host));
        }
        let name = book.names.entry(host.to_owned()).or_default();
        if let Some(running) = &name.running {
            return Ok(running.clone());
        }
        let (dialer, host, (answer, answered)) = (self.clone(), host.to_owned(), oneshot::channel());
        // Not on a blocking thread of the runtime, whose shutdown would wait for a silent name server.
        thread::Builder::new().name("lockstead-dns".to_owned()).spawn(move || {
            let found = (dialer.resolver)(&host).map_err(Arc::new);
            if let Some(name) = dialer.book().names.get_mut(&host) {
                name.running = None;
                if let Ok(found) = &found {
                    name.last.clone_from(found);
                }
            }
            let _nobody_waits = answer.send(found);
        })?;
        let look_up = answered.map(|found| found.unwrap_or_else(|lost| Err(Arc::new(io::Error::other(lost)))));
        Ok(name.running.insert((look_up.boxed().shared(), Instant::now())).clone())
    }

    fn book(&self) -> MutexGuard<'_, Book> {
        self.book.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Service<Uri> for Dialer {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let dialer = self.clone();
        let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
        async move {
            dialer.spare_last_descriptors()?;
            let stream = dialer.connect(without_brackets(uri.host().unwrap_or_default()), port).await?;
            // Many connections may have waited for one look-up.
            dialer.spare_last_descriptors()?;
            Ok(TokioIo::new(stream))
        }
        .boxed()
    }
}

impl std::fmt::Debug for Dialer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Dialer").finish_non_exhaustive()
    }
}

fn without_brackets(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

/// Connects to the first of these addresses that accepts. If none does, returns the first error.
async fn dial_any(addresses: &[SocketAddr], port: u16) -> io::Result<TcpStream> {
    let (mut untried, mut dials, mut first_error) = (addresses.iter(), FuturesUnordered::new(), None);
    loop {
        dials.extend(untried.next().map(|address| dial(*address, port)));
        tokio::select! {
            dialed = dials.next() => match dialed {
                Some(Ok(stream)) => return Ok(stream),
                Some(Err(error)) => first_error = first_error.or(Some(error)),
                None => return Err(first_error.unwrap_or_else(|| io::Error::other("its name has no address"))),
            },
            () = sleep(HEAD_START), if untried.len() > 0 => {}
        }
    }
}

async fn dial(mut address: SocketAddr, port: u16) -> io::Result<TcpStream> {
    address.set_port(port);
    let stream = timeout(CONNECT, TcpStream::connect(address)).await??;
    // The kernel is to discard unsent data when the connection is closed. Otherwise, after an outage, it would deliver a
    // renewal whose caller gave up long ago.
    let _as_the_kernel_likes = (stream.set_nodelay(true), SockRef::from(&stream).set_linger(Some(Duration::ZERO)));
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::net::TcpListener;

    use super::*;

    type Answers = mpsc::Sender<io::Result<Vec<SocketAddr>>>;

    /// A dialer for the endpoint `node`. Each look-up waits for the next answer.
    fn dialer() -> (Dialer, Answers) {
        let (answers, next) = mpsc::channel();
        let next = Mutex::new(next);
        let resolver = move |_: &str| next.lock().unwrap().recv().map_err(io::Error::other)?;
        (Dialer::with_resolver(&["node:1".parse().unwrap()], resolver), answers)
    }

    async fn listener() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    #[tokio::test]
    async fn an_endpoint_that_was_never_used_is_reached_while_look_ups_fail_or_hang() {
        let ((dialer, answers), (_listener, address)) = (dialer(), listener().await);
        dialer.refresh();
        let (ahead_of_time, _) = dialer.book().names["node"].running.clone().unwrap();
        answers.send(Ok(vec![address])).unwrap();
        ahead_of_time.await.unwrap();

        answers.send(Err(io::Error::other("no name server"))).unwrap();
        dialer.connect("node", address.port()).await.unwrap();
        dialer.connect("node", address.port()).await.unwrap();
    }

    #[tokio::test]
    async fn a_name_that_was_never_found_fails_with_the_error_of_its_look_up() {
        let (dialer, answers) = dialer();
        answers.send(Err(io::Error::other("no name server"))).unwrap();
        assert_eq!(dialer.connect("node", 1).await.unwrap_err().to_string(), "no name server");
    }

    /// Only Linux has all of 127.0.0.0/8, and drops connections beyond the backlog.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn addresses_that_are_silent_or_refuse_do_not_hold_up_the_next() {
        let (_listener, good) = listener().await;
        let [silent, refusing] = [2, 3].map(|host| SocketAddr::from(([127, 0, 0, host], good.port())));
        let full = tokio::net::TcpSocket::new_v4().unwrap();
        full.bind(silent).unwrap();
        let _full = (full.listen(0).unwrap(), TcpStream::connect(silent).await.unwrap());
        let dialed = timeout(CONNECT, dial_any(&[silent, silent, refusing, good], good.port())).await;
        assert_eq!(dialed.unwrap().unwrap().peer_addr().unwrap(), good);
    }
}
