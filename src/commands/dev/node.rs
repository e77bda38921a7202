//! One node of the cluster: its process and its log.

use std::env;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::mem::take;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use tokio::time::Instant;

use super::{DevArgs, Ports, print, reached_at, unguarded_address};
use crate::output::{Exit, Failure, escaped};

const RESTART_AFTER: Duration = Duration::from_secs(3);

/// A node. Dropping it kills its process.
pub(super) struct Node<'a> {
    pub(super) id: u16,
    /// Kept, so that the ports stay reserved while the node is down.
    _ports: Ports,
    args: &'a DevArgs,
    command: Command,
    process: Process,
    pub(super) log_path: PathBuf,
    /// The node's log, read up to where it ended at the last poll.
    log: BufReader<File>,
    last_line: String,
    /// The incomplete line after `last_line`.
    next_line: Vec<u8>,
}

enum Process {
    Runs(Child),
    StartsAt(Instant),
    Ended,
}

impl<'a> Node<'a> {
    /// Starts a node. All nodes found the cluster together, unless it is there already.
    pub(super) fn start(
        id: u16,
        ports: Ports,
        args: &'a DevArgs,
        data_dir: &Path,
        endpoints: &str,
    ) -> Result<Self, Failure> {
        let started =
            Self::new(id, ports, args, data_dir, endpoints).and_then(|mut node| node.run("runs").map(|()| node));
        started.map_err(|error| not_started(id, &error))
    }

    fn new(id: u16, ports: Ports, args: &'a DevArgs, data_dir: &Path, endpoints: &str) -> io::Result<Self> {
        let log_path = data_dir.join(format!("node-{id}.log"));
        let log_end = OpenOptions::new().create(true).append(true).open(&log_path)?;
        let mut log = BufReader::new(File::open(&log_path)?);
        log.seek(SeekFrom::End(0))?;
        let listen = ports.client.address;
        let mut command = Command::new(env::current_exe()?);
        for (name, _) in env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("LOCKSTEAD_")) {
            command.env_remove(name);
        }
        command.env_remove("NOTIFY_SOCKET");
        command.env("LOCKSTEAD_EXIT_WITH_PARENT", std::process::id().to_string());
        command.args(["serve", "--bootstrap", "--node-id", &id.to_string()]);
        command.args(["--listen", &listen.to_string()]);
        command.args(["--advertise", &SocketAddr::new(reached_at(listen.ip()), listen.port()).to_string()]);
        command.args(["--peer-listen", &ports.peer.address.to_string()]);
        if args.nodes > 1 {
            command.args(["--join", endpoints]);
        }
        if let Some(redis) = &ports.redis {
            command.args(["--redis-listen", &redis.address.to_string()]);
        }
        if let Some(ttl) = args.redis_default_ttl {
            command.args(["--redis-default-ttl", &format!("{}ms", ttl.as_millis())]);
        }
        command.arg("--data-dir").arg(data_dir.join(format!("node-{id}")));
        if args.secure {
            command.arg("--tls-dir").arg(data_dir.join("certs/localhost"));
        } else if unguarded_address(args).is_some() {
            command.arg("--allow-unauthenticated");
        }
        command.stdin(Stdio::null()).stdout(log_end.try_clone()?).stderr(log_end);
        // The node gets its own process group, so that Ctrl-C reaches only `lockstead dev`.
        command.process_group(0);
        let (last_line, next_line) = (String::new(), Vec::new());
        Ok(Self { id, _ports: ports, args, command, process: Process::Ended, log_path, log, last_line, next_line })
    }

    fn run(&mut self, news: &str) -> io::Result<()> {
        let child = self.command.spawn()?;
        print(&format!("node {} {news}, pid {}", self.id, child.id()));
        self.process = Process::Runs(child);
        Ok(())
    }

    /// Its process id, if it runs.
    pub(super) fn pid(&self) -> Option<u32> {
        if let Process::Runs(child) = &self.process { Some(child.id()) } else { None }
    }

    /// Whether it will be started again.
    pub(super) fn will_restart(&self) -> bool {
        matches!(self.process, Process::StartsAt(_))
    }

    /// Reports the end of the node's process, and restarts it when that is due.
    ///
    /// # Errors
    /// The node has failed by itself. It is not restarted, because it would only fail again.
    pub(super) fn supervise(&mut self) -> Result<(), Failure> {
        let ended = match &mut self.process {
            // It fails only for a process that is gone.
            Process::Runs(child) => child.try_wait().unwrap_or_default(),
            Process::StartsAt(_) | Process::Ended => None,
        };
        self.read_log();
        match (ended, &self.process) {
            (Some(status), _) => self.end(status),
            (None, Process::StartsAt(moment)) if *moment <= Instant::now() => {
                self.process = Process::Ended;
                self.run("runs again").map_err(|error| not_started(self.id, &error))
            }
            (None, _) => Ok(()),
        }
    }

    fn end(&mut self, status: ExitStatus) -> Result<(), Failure> {
        self.process = Process::Ended;
        let id = self.id;
        let how = match status.code() {
            None => "was killed",
            Some(0) => "was stopped",
            Some(code) if code == i32::from(Exit::Removed.code()) => {
                print(&format!("node {id} was removed from the cluster; it is not started again"));
                return Ok(());
            }
            Some(_) => {
                let why = self.last_line.trim_start_matches("lockstead: ");
                return Err(Failure::new(Exit::Unavailable, format!("node {id} failed ({status}): {why}")));
            }
        };
        if self.args.no_restart {
            print(&format!("node {id} {how}; it is not started again"));
        } else {
            print(&format!("node {id} {how}, starting it again in {} s", RESTART_AFTER.as_secs()));
            self.process = Process::StartsAt(Instant::now() + RESTART_AFTER);
        }
        Ok(())
    }

    /// Reads the node's log up to the last complete line, and prints the lines with `--verbose`.
    fn read_log(&mut self) {
        while let Ok(1..) = self.log.read_until(b'\n', &mut self.next_line) {
            if !self.next_line.ends_with(b"\n") {
                return;
            }
            self.last_line = escaped(String::from_utf8_lossy(&take(&mut self.next_line)).trim_end());
            if self.args.verbose {
                print(&format!("node {} | {}", self.id, self.last_line));
            }
        }
    }
}

impl Drop for Node<'_> {
    /// Kills the node. That is faster than a shutdown, and loses nothing that was acknowledged.
    fn drop(&mut self) {
        if let Process::Runs(child) = &mut self.process {
            // It fails only for a process that is gone.
            let _gone = (child.kill(), child.wait());
        }
        self.read_log();
    }
}

fn not_started(id: u16, error: &io::Error) -> Failure {
    Failure::new(Exit::Internal, format!("node {id} can't be started: {error}"))
}
