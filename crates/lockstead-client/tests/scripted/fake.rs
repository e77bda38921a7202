//! A node that answers by script and remembers what it was asked.
#![expect(clippy::unwrap_used, reason = "a fake node that fails ends its test")]

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lockstead_client::Endpoint;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Notify, Semaphore, watch};

/// What the node does with one request.
pub(crate) enum Step {
    /// Answers with a status, a body and perhaps a leader.
    Say(u16, String, Option<String>),
    /// Answers as a proxy does, without a node's headers.
    Stranger(u16, String),
    /// Sends these bytes, and closes the connection.
    Raw(String),
    /// Answers after this time.
    SayAfter(Duration, u16, String),
    /// Answers 200 when it is told to.
    SayWhen(Arc<Notify>, String),
    /// Answers once the node is resumed.
    SayOnceResumed(u16, String),
    /// Closes the connection without an answer.
    HangUp,
    /// Keeps silent and never closes.
    Hang,
    /// Answers nothing from now on, to nobody.
    Freeze,
}

/// Decides what the node does with a request; `None` if the script is over.
type Script = Box<dyn FnMut(&Asked) -> Option<Step> + Send>;

const WHO: &str = "/livez";
const CANCEL: &str = "/v1/locks/cancel";

pub(crate) struct FakeNode {
    pub(crate) endpoint: Endpoint,
    state: Arc<State>,
}

struct State {
    /// `None` for a server that is no node.
    cluster: Option<&'static str>,
    /// How long each answer is on its way.
    delay: Mutex<Duration>,
    script: Mutex<Script>,
    is_resumed: watch::Sender<bool>,
    asked: Mutex<Vec<Asked>>,
    is_frozen: AtomicBool,
    /// Requests to this path get no answer.
    silent_path: Mutex<&'static str>,
    hanging: AtomicUsize,
    /// One for each request that was given up before it was answered.
    given_up: Semaphore,
}

#[derive(Clone, Debug)]
pub(crate) struct Asked {
    pub(crate) target: String,
    /// The cluster that the request is meant for.
    pub(crate) cluster: Option<String>,
    pub(crate) body: Value,
    /// The client's port.
    pub(crate) connection: u16,
}

pub(crate) fn say(status: u16, body: &str) -> Step {
    Step::Say(status, body.to_owned(), None)
}

pub(crate) fn error(status: u16, code: &str) -> Step {
    Step::Say(status, error_body(code), None)
}

pub(crate) fn error_after(pause: Duration, status: u16, code: &str) -> Step {
    Step::SayAfter(pause, status, error_body(code))
}

pub(crate) fn error_body(code: &str) -> String {
    format!(r#"{{"error":{{"code":"{code}","message":"m"}}}}"#)
}

impl FakeNode {
    /// Starts a node; once its script is over it answers 500 to everything.
    pub(crate) async fn start(script: Vec<Step>) -> Self {
        Self::start_in("one", script).await
    }

    /// Starts a node of this cluster.
    pub(crate) async fn start_in(cluster: &'static str, script: Vec<Step>) -> Self {
        Self::start_as(Some(cluster), script).await
    }

    /// Starts a node that has a rule instead of a script.
    pub(crate) async fn start_with_rule(rule: impl Fn(&Asked) -> Step + Send + 'static) -> Self {
        let node = Self::start(Vec::new()).await;
        *node.state.script.lock().unwrap() = Box::new(move |asked| Some(rule(asked)));
        node
    }

    /// Lets every [`Step::SayOnceResumed`] answer.
    pub(crate) fn resume(&self) {
        self.state.is_resumed.send_replace(true);
    }

    /// Starts a server that is no node, and gives the same answer again and again.
    pub(crate) async fn start_stranger(status: u16, body: &str) -> Self {
        Self::start_as(None, (0..1_000).map(|_| say(status, body)).collect()).await
    }

    /// From now on it keeps silent about requests to this path.
    pub(crate) fn hang_at(&self, path: &'static str) {
        *self.state.silent_path.lock().unwrap() = path;
    }

    /// How many connections wait for an answer that will not come.
    pub(crate) fn hanging(&self) -> usize {
        self.state.hanging.load(Ordering::Relaxed)
    }

    /// From now on each answer takes this long.
    pub(crate) fn slow_down(&self, delay: Duration) {
        *self.state.delay.lock().unwrap() = delay;
    }

    /// Starts a node that takes connections and answers nothing.
    pub(crate) async fn start_hanging() -> Self {
        let node = Self::start(Vec::new()).await;
        node.state.is_frozen.store(true, Ordering::Relaxed);
        node
    }

    async fn start_as(cluster: Option<&'static str>, script: Vec<Step>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string().parse().unwrap();
        let mut script = script.into_iter();
        let state = Arc::new(State {
            cluster,
            delay: Mutex::default(),
            script: Mutex::new(Box::new(move |_| script.next())),
            is_resumed: watch::Sender::new(false),
            asked: Mutex::default(),
            is_frozen: AtomicBool::new(false),
            silent_path: Mutex::default(),
            hanging: AtomicUsize::new(0),
            given_up: Semaphore::new(0),
        });
        tokio::spawn(serve(listener, Arc::clone(&state)));
        Self { endpoint, state }
    }

    /// What it was asked, in order, but for cancels and the question to which cluster it belongs. Its script sees neither.
    pub(crate) fn asked(&self) -> Vec<Asked> {
        let asked = self.state.asked.lock().unwrap();
        asked.iter().filter(|asked| ![WHO, CANCEL].contains(&&*asked.target)).cloned().collect()
    }

    /// The bodies of the cancels that came alone.
    pub(crate) fn cancels(&self) -> Vec<Value> {
        let asked = self.state.asked.lock().unwrap();
        asked.iter().filter(|asked| asked.target == CANCEL).map(|asked| asked.body.clone()).collect()
    }

    /// How often it was asked to which cluster it belongs.
    pub(crate) fn asked_who(&self) -> usize {
        self.state.asked.lock().unwrap().iter().filter(|asked| asked.target == WHO).count()
    }

    /// Waits until the client has closed as many connections that it had no answer on.
    pub(crate) async fn until_given_up(&self, requests: u32) {
        self.state.given_up.acquire_many(requests).await.unwrap().forget();
    }
}

/// Waits until something is true.
pub(crate) async fn until(is_true: impl Fn() -> bool) {
    let polling = async {
        while !is_true() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), polling).await.unwrap();
}

/// An address where nobody listens. Its port stays bound, or the system could give it to the node of another test.
pub(crate) fn nobody() -> Endpoint {
    let socket = Box::leak(Box::new(TcpSocket::new_v4().unwrap()));
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    socket.local_addr().unwrap().to_string().parse().unwrap()
}

async fn serve(listener: TcpListener, state: Arc<State>) {
    while let Ok((stream, _)) = listener.accept().await {
        let state = Arc::clone(&state);
        tokio::spawn(async move {
            let mut stream = BufReader::new(stream);
            while let Some(request) = read_request(&mut stream).await {
                let is_silent = request.target == *state.silent_path.lock().unwrap();
                state.asked.lock().unwrap().push(request.clone());
                if is_silent || state.is_frozen.load(Ordering::Relaxed) {
                    return state.keep_silent(&mut stream).await;
                }
                let step = match request.target.as_str() {
                    WHO | CANCEL => Some(say(200, "{}")),
                    _ => state.script.lock().unwrap()(&request),
                };
                let delay = *state.delay.lock().unwrap();
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                match step.unwrap_or(say(500, "the script is over")) {
                    Step::Say(status, body, leader) => state.answer(&mut stream, status, &body, leader).await,
                    Step::Stranger(status, body) => answer_with(&mut stream, status, &body, "").await,
                    Step::Raw(text) => return drop(stream.write_all(text.as_bytes()).await),
                    Step::SayAfter(pause, status, body) => {
                        tokio::time::sleep(pause).await;
                        state.answer(&mut stream, status, &body, None).await;
                    }
                    Step::SayWhen(told, body) => {
                        told.notified().await;
                        state.answer(&mut stream, 200, &body, None).await;
                    }
                    Step::SayOnceResumed(status, body) => {
                        let mut is_resumed = state.is_resumed.subscribe();
                        tokio::select! {
                            _ = is_resumed.wait_for(|is_resumed| *is_resumed) => {}
                            () = state.keep_silent(&mut stream) => return,
                        }
                        state.answer(&mut stream, status, &body, None).await;
                    }
                    Step::HangUp => return,
                    Step::Hang => return state.keep_silent(&mut stream).await,
                    Step::Freeze => {
                        state.is_frozen.store(true, Ordering::Relaxed);
                        return state.keep_silent(&mut stream).await;
                    }
                }
            }
        });
    }
}

impl State {
    async fn answer(&self, stream: &mut BufReader<TcpStream>, status: u16, body: &str, leader: Option<String>) {
        let leader = leader.map(|leader| format!("lockstead-leader: {leader}\r\n"));
        let cluster = self.cluster.map(|cluster| format!("lockstead-cluster: {cluster}\r\n"));
        answer_with(stream, status, body, &leader.into_iter().chain(cluster).collect::<String>()).await;
    }

    async fn keep_silent(&self, stream: &mut BufReader<TcpStream>) {
        self.hanging.fetch_add(1, Ordering::Relaxed);
        // A close and a reset are the same to it.
        let _closed = stream.read(&mut [0]).await;
        self.hanging.fetch_sub(1, Ordering::Relaxed);
        self.given_up.add_permits(1);
    }
}

async fn read_request(stream: &mut BufReader<TcpStream>) -> Option<Asked> {
    let mut lines = Vec::new();
    loop {
        let mut line = String::new();
        if stream.read_line(&mut line).await.ok()? == 0 {
            return None;
        }
        match line.trim_end() {
            "" => break,
            line => lines.push(line.to_owned()),
        }
    }
    let length = lines.iter().find_map(|line| line.strip_prefix("content-length: ")).map_or(0, |n| n.parse().unwrap());
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await.ok()?;
    let target = lines[0].split(' ').nth(1).unwrap().to_owned();
    let cluster = lines.iter().find_map(|line| line.strip_prefix("lockstead-cluster: ")).map(str::to_owned);
    let connection = stream.get_ref().peer_addr().ok()?.port();
    Some(Asked { target, cluster, body: serde_json::from_slice(&body).unwrap_or(Value::Null), connection })
}

async fn answer_with(stream: &mut BufReader<TcpStream>, status: u16, body: &str, headers: &str) {
    let text = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len());
    let _client_has_left = stream.write_all(text.as_bytes()).await;
}
