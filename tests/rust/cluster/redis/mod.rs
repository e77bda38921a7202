//! Redis clients, byte by byte.

mod commands;
mod failover;
mod long_replies;
mod pipelines;
mod redisson;
mod shared_scripts;

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use lockstead_chaos::tls::Certs;

use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::Cluster;

const LISTEN: [&str; 2] = ["--redis-listen", "127.0.0.1:0"];
const RELEASE: &str =
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";

trait Stream: Read + Write + Send {}

impl<S: Read + Write + Send> Stream for S {}

struct Redis(BufReader<Box<dyn Stream>>);

fn socket(cluster: &mut Cluster, id: u64) -> TcpStream {
    let node = cluster.node(id);
    let address: SocketAddr = eventually("it listens", secs(20), || {
        node.output().rsplit_once("Redis clients on ")?.1.split_whitespace().next()?.parse().ok()
    });
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(secs(30))).unwrap();
    socket
}

fn encoded(parts: &[&str]) -> String {
    let bulks = parts.iter().map(|part| format!("${}\r\n{part}\r\n", part.len()));
    bulks.fold(format!("*{}\r\n", parts.len()), |command, bulk| command + &bulk)
}

impl Redis {
    fn at(cluster: &mut Cluster, id: u64) -> Self {
        Self(BufReader::new(Box::new(socket(cluster, id))))
    }

    fn over_tls(cluster: &mut Cluster, certs: &Certs) -> Self {
        let tls = rustls::ClientConnection::new(certs.stranger(), "localhost".try_into().unwrap()).unwrap();
        Self(BufReader::new(Box::new(rustls::StreamOwned::new(tls, socket(cluster, 1)))))
    }

    fn send(&mut self, parts: &[&str]) {
        self.write(&encoded(parts));
    }

    fn write(&mut self, bytes: &str) {
        self.0.get_mut().write_all(bytes.as_bytes()).unwrap();
    }

    /// A line as it came, but a bulk string without its length, and an array in brackets.
    fn reply(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        let line = line.trim_end();
        match (line.get(..1), line.get(1..).and_then(|length| length.parse::<usize>().ok())) {
            (Some("$"), Some(length)) => {
                let mut text = vec![0; length + 2];
                self.0.read_exact(&mut text).unwrap();
                String::from_utf8_lossy(&text[..length]).into_owned()
            }
            (Some("*" | ">"), Some(length)) => {
                format!("[{}]", (0..length).map(|_| self.reply()).collect::<Vec<_>>().join(" "))
            }
            (Some("%"), Some(length)) => {
                format!("{{{}}}", (0..2 * length).map(|_| self.reply()).collect::<Vec<_>>().join(" "))
            }
            _ => line.to_owned(),
        }
    }

    fn call(&mut self, parts: &[&str]) -> String {
        self.send(parts);
        self.reply()
    }

    /// Each line is a command, `=>`, and its reply, or the start of that before `…`.
    #[track_caller]
    fn check(&mut self, lines: &str) {
        for (command, expected) in lines.lines().map(|line| line.split_once(" => ").unwrap()) {
            let reply = self.call(&command.split_whitespace().collect::<Vec<_>>());
            let is_right = expected.strip_suffix('…').map_or(reply == expected, |start| reply.starts_with(start));
            assert!(is_right, "{}: {reply}", command.trim());
        }
    }
}
