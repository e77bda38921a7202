//! The command line.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use lockstead_core::ClusterId;

use crate::calls::{Reach, cluster_id};
use crate::commands::acquire::AcquireArgs;
use crate::commands::bench::BenchArgs;
use crate::commands::cert::CertCommand;
use crate::commands::exec::args::{ExecArgs, ExecHoldArgs, ExecRunArgs};
use crate::commands::job::JobCommand;
use crate::commands::key::KeyCommand;
use crate::commands::member::{self, HoldOffCommand, MemberCommand};
use crate::commands::status::StatusArgs;
use crate::commands::upgrade::UpgradeCommand;
use crate::commands::watch::{HistoryArgs, WatchArgs};
use crate::options::duration;
use crate::options::place::PlaceArgs;
use crate::serve::config::ServeOptions;
use crate::serve::lineage;

const EXIT_CODES: &str = "\
Exit codes:
  0      done
  1      get: nobody holds the lock; job: no such job, or a job is overdue
  2      wrong options, or a wrong request
  69     no node answers, there is no quorum, or the outcome is unknown
  70     internal error
  75     somebody else has the lock, or too few permits are left
  76     the lock was lost, or was never held with this token
  77     refused: restored cluster, cluster full, key not allowed, or upgrade
         not finished
  128+n  signal n ended the command
For the exit codes of a node, see `lockstead serve --help`.";

/// Distributed locks with fencing tokens, replicated by Raft.
#[derive(Debug, Parser)]
#[command(name = "lockstead", version, after_help = EXIT_CODES)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run one node of a cluster.
    #[command(after_help = "\
An option on the command line wins over its environment variable, and that over the file given by --config.

Example: run the same command on each of three hosts. For the certificates, see `lockstead cert --help`.
  lockstead serve --tls-dir /etc/lockstead/tls --data-dir /var/lib/lockstead \\
    --listen 0.0.0.0:7401 --peer-listen 0.0.0.0:7501 \\
    --bootstrap --join 10.0.0.1:7401,10.0.0.2:7401,10.0.0.3:7401
To restart a node, run the same command again: a node that belongs to a cluster \
doesn't create or join another one.

Exit codes:
  0   stopped as asked
  2   wrong options, or another process uses the address
  10  damaged data
  11  the disk is full, or has failed
  12  the node was removed from its cluster
  13  the cluster refuses this node: its data is old or another node's, or its
      --node-id was used before
  14  another process uses the data directory
  69  the address to listen on isn't this host's (perhaps the network is not up)
  70  internal error")]
    Serve(Box<ServeOptions>),
    /// Run a cluster on this machine, to try things out.
    #[command(after_help = "Examples:
  lockstead dev
  lockstead dev --nodes 5 --data-dir ./cluster --port 9000")]
    Dev(DevArgs),
    /// Run a command while holding a lock, and stop it if the lock is lost.
    #[command(after_help = "\
The command gets LOCKSTEAD_FENCE, a fencing token that rises with each grant. Send it with every write. The system \
that receives the writes should refuse any number lower than the highest it has seen. When the command ends, the \
processes that it started may finish under the lock: see --drain.

With --schedule it also gets LOCKSTEAD_PERIOD, the start of its period in UTC. Exit code 0 marks that period as done, \
unless the command was interrupted or its processes had to be stopped.

SIGTERM goes to each process of the job, once. SIGINT and SIGQUIT go to the command's process group, and SIGHUP, \
SIGUSR1 and SIGUSR2 to the command alone.

Exit codes, in addition to the command's own:
  2    wrong options
  69   the cluster is unreachable, has no quorum, or is too slow for --ttl
  75   somebody else has the lock, too few permits are left, or the period
       is done
  76   the lock was lost and the command was stopped, or its success is not
       confirmed
  77   refused: restored cluster, cluster full, key not allowed, upgrade not
       finished, or wrong clock or time zone for --schedule
  126  the command can't be run
  127  there is no such command
  128+n  signal n ended it

Examples:
  lockstead exec deploy/web -- ./deploy.sh
  lockstead exec jobs/nightly --schedule '0 3 * * *' --skip-ok -- ./backup.sh
  lockstead exec jobs/nightly --schedule '0 3 * * *' --repeat -- ./backup.sh
  lockstead exec alerts/disk --keep 1h --skip-ok --quiet -- ./notify.sh
  lockstead exec leader --wait forever --repeat -- ./scheduler   # election
  lockstead exec encoders --limit 4 --wait 1h -- ./encode.sh     # 4 at a time
  lockstead exec accounts/7 --also accounts/9 -- ./transfer.sh")]
    Exec(ExecArgs),
    /// The part of `exec` that holds the lock.
    #[command(hide = true)]
    ExecHold(ExecHoldArgs),
    /// The part of `exec` that becomes the command.
    #[command(hide = true)]
    ExecRun(ExecRunArgs),
    /// The part of `exec` that passes the terminal's signals on.
    #[command(hide = true)]
    ExecRelay {
        /// The process group of exec.
        #[arg(value_parser = clap::value_parser!(i32).range(1..))]
        group: i32,
    },
    /// Take a lock and print its token.
    #[command(after_help = "Examples:
  LOCKSTEAD_TOKEN=$(lockstead acquire jobs/nightly --ttl 5m --wait 10s) || exit
  export LOCKSTEAD_TOKEN
  lockstead acquire jobs/nightly --owner worker-7 --wait forever --print json
  lockstead acquire -- --a-name-that-begins-with-dashes")]
    Acquire(AcquireArgs),
    /// Release a lock, and all that were taken together with it.
    #[command(after_help = "The token comes from --token, else from LOCKSTEAD_TOKEN, else from stdin.

Examples:
  lockstead release jobs/nightly                 # the token in LOCKSTEAD_TOKEN
  LOCKSTEAD_TOKEN=$OTHER lockstead release jobs/other")]
    Release(ReleaseArgs),
    /// Renew a lock, and all that were taken together with it.
    #[command(
        after_help = "The token comes from --token, else from LOCKSTEAD_TOKEN, else from stdin. --owner needs no token.

Examples:
  lockstead renew jobs/nightly --ttl 5m          # the token in LOCKSTEAD_TOKEN
  lockstead renew jobs/nightly --ttl 5m --owner worker-7"
    )]
    Renew(RenewArgs),
    /// Show who holds a lock and who waits for it.
    #[command(after_help = "Examples:
  lockstead get jobs/nightly
  lockstead get jobs/nightly --json")]
    Get(GetArgs),
    /// List the locks that are held, the one held longest first.
    #[command(after_help = "Examples:
  lockstead list
  lockstead list jobs/ --long
  lockstead list --json")]
    List(ListArgs),
    /// Show which locks are waited for, the longest wait first.
    Waiting(WaitingArgs),
    /// Print each change of a lock as it happens.
    #[command(after_help = "\
It begins with the state, which comes again whenever changes were missed. If its node fails, it goes on at another one. \
--timeout applies only until the first node has answered.

Examples:
  lockstead watch leader
  lockstead watch --prefix jobs/ --json")]
    Watch(WatchArgs),
    /// Show who held a lock before, for how long, and how each hold ended.
    #[command(after_help = "\
Each node keeps its history in memory, from its start. For a lasting record, see --log-locks of `lockstead serve`.

Examples:
  lockstead history deploy/prod
  lockstead history deploy/prod --limit 1000 --json")]
    History(HistoryArgs),
    /// Break a lock that its holder does not release.
    #[command(after_help = "\
The holder can't renew the lock any more. Nobody else gets it before the time is over for which the holder may still \
count on it. Everyone who looks at the lock sees the reason, and so does the log.

This ends the one hold that has the fence, on all its locks. Other holders of a shared lock or a semaphore keep theirs.

Exit codes: 0 broken; 76 nobody holds the lock with this fence; 69 no answer.

Examples:
  lockstead list jobs/nightly                    # shows the fence
  lockstead break jobs/nightly --fence 42 --reason 'web-3 hangs'")]
    Break(BreakArgs),
    /// List, show, reset and forget scheduled jobs. `exec --schedule` runs them.
    #[command(
        subcommand,
        after_help = "Examples:
  lockstead job list
  lockstead job list jobs/ --overdue --overdue-after 3h
  lockstead job show jobs/nightly
  lockstead job reset jobs/nightly               # lets this period run again"
    )]
    Job(JobCommand),
    /// Show the cluster as each endpoint sees it, and where they disagree.
    #[command(after_help = "\
Exit codes: 0 the cluster has a leader and a quorum; 69 it doesn't, or nobody answers.
With --ready: 0 the node is ready; 69 it isn't, or doesn't answer.

Examples:
  lockstead status
  lockstead status --endpoints http://10.0.0.1:7401,http://10.0.0.2:7401
  lockstead status --ready --timeout 2s")]
    Status(StatusArgs),
    /// Show, add, promote, demote, remove and move members, or make another node the leader.
    #[command(
        subcommand,
        after_help = format!("{}

Examples:
  lockstead member list
  lockstead member add 4 --peer 10.0.0.4:7501 --api 10.0.0.4:7401 --wait 1m
  lockstead member promote 4 --wait 1m
  lockstead member remove 2
  lockstead member transfer 3", member::EXIT_CODES)
    )]
    Member(MemberCommand),
    /// End the hold-off (the time after a restore in which no locks are granted) early.
    #[command(subcommand)]
    HoldOff(HoldOffCommand),
    /// Show or finish a rolling upgrade.
    #[command(
        subcommand,
        after_help = "Example: restart each node with the new version, one at a time. Then:
  lockstead upgrade status
  lockstead upgrade finish"
    )]
    Upgrade(UpgradeCommand),
    /// Make and show the certificates of a cluster.
    #[command(
        subcommand,
        after_help = "Example: all that a cluster of three needs
  lockstead cert new certs --node 10.0.0.1 --node 10.0.0.2 --node 10.0.0.3"
    )]
    Cert(CertCommand),
    /// Make, list, rotate and revoke API keys.
    #[command(
        subcommand,
        after_help = "Examples:
  export LOCKSTEAD_CA=certs/ca.pem
  lockstead key new web --allow 'acquire:web/*' --cert certs/admin.pem
  lockstead key revoke web --cert certs/admin.pem"
    )]
    Key(KeyCommand),
    /// Save or inspect a backup. It contains no locks, but the highest fence, the members, hashes of the keys, and
    /// the records of scheduled jobs.
    #[command(
        subcommand,
        after_help = "Examples:
  lockstead backup save /var/backups/locks --force
  lockstead backup inspect /var/backups/locks
To restore it, see the options of `lockstead serve`."
    )]
    Backup(BackupCommand),
    /// Turn the last surviving node into a new cluster. Nobody holds a lock in it.
    ///
    /// Use this only if the quorum is lost for good. Data that only the lost nodes had is gone. Make sure that they
    /// never start again. Stop the survivor first. Start it afterwards with the options it had, and let new nodes join.
    #[command(after_help = "Example:
  lockstead recover --data-dir d2 --confirm 7b0d…32 digits…")]
    Recover(RecoverArgs),
    /// Measure how many locks a cluster can grant, and how long each takes.
    #[command(after_help = "\
The clients run in this one process. To find the limit of a large cluster, run `lockstead bench` on several machines.

Examples:
  lockstead bench
  lockstead bench hand-over --clients 64 --seconds 30")]
    Bench(BenchArgs),
    /// Print what a shell needs to complete commands and options.
    #[command(after_help = "Examples:
  source <(lockstead completion bash)
  mkdir -p ~/.config/fish/completions
  lockstead completion fish > ~/.config/fish/completions/lockstead.fish")]
    Completion(CompletionArgs),
    /// Write manual pages into a directory.
    Man(ManArgs),
}

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Get a backup from the first node that can give one, and save it to a file.
    Save(BackupSaveArgs),
    /// Show what is in a backup.
    Inspect(BackupInspectArgs),
}

#[derive(Args, Clone, Debug)]
pub(crate) struct BackupSaveArgs {
    /// The file. It is written whole or not at all.
    pub(crate) file: PathBuf,
    /// Overwrite the file if it exists.
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) reach: Reach,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct BackupInspectArgs {
    /// The file.
    pub(crate) file: PathBuf,
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct RecoverArgs {
    /// The data directory of the node that is left.
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// The id of its cluster, to confirm that it is the right one. It is in node/identity.json in the data directory.
    #[arg(long, value_name = "CLUSTER_ID", value_parser = cluster_id)]
    pub(crate) confirm: ClusterId,
    /// Grant locks immediately. Use this only if you are sure that all programs that held a lock are dead.
    #[arg(long, conflicts_with = "hold_off")]
    pub(crate) holders_are_dead: bool,
    /// Grant no locks for this long [default: --ttl-max-ms or the longest TTL ever granted, whichever is longer].
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) hold_off: Option<Duration>,
    /// Begin the fencing tokens above N. Needed only if this machine's clock is slow
    /// and can't be set, because fences normally begin at the current time in microseconds since 1970. Give the right time
    /// in that unit, or the highest fence ever given out if that is larger.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(..lineage::FENCE_FLOOR_MAX))]
    pub(crate) fence_floor: Option<u64>,
    /// The --ttl-max-ms of the lost cluster, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 86_400_000, value_parser = clap::value_parser!(u64).range(30_000..))]
    pub(crate) ttl_max_ms: u64,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct ReleaseArgs {
    /// The lock.
    pub(crate) name: String,
    /// The token that acquire printed.
    #[arg(long)]
    pub(crate) token: Option<String>,
    #[command(flatten)]
    pub(crate) reach: Reach,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct RenewArgs {
    /// The lock.
    pub(crate) name: String,
    /// The token that acquire printed.
    #[arg(long)]
    pub(crate) token: Option<String>,
    /// The owner who holds the lock, instead of the token.
    #[arg(long, conflicts_with = "token")]
    pub(crate) owner: Option<String>,
    /// The new TTL, counted from now. Renewing never shortens the lock [default: its current TTL].
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_ttl, allow_hyphen_values = true)]
    pub(crate) ttl: Option<Duration>,
    #[command(flatten)]
    pub(crate) reach: Reach,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct GetArgs {
    /// The lock.
    pub(crate) name: String,
    /// Accept an answer that may be out of date. It needs no leader.
    #[arg(long)]
    pub(crate) stale: bool,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
    /// Print the server's JSON answer unchanged, also when it is an error.
    #[arg(long, help_heading = "Cluster")]
    pub(crate) json: bool,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    /// Only locks whose names begin with this.
    #[arg(default_value = "")]
    pub(crate) prefix: String,
    /// Show all that is known of the holders.
    #[arg(long)]
    pub(crate) long: bool,
    #[command(flatten)]
    pub(crate) place: PlaceArgs,
    /// Print JSON.
    #[arg(long, help_heading = "Cluster")]
    pub(crate) json: bool,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct WaitingArgs {
    #[command(flatten)]
    pub(crate) reach: Reach,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct BreakArgs {
    /// The lock.
    pub(crate) name: String,
    /// The fencing token of the holder, as `lockstead list` shows it: whoever gets the lock meanwhile keeps it.
    #[arg(long, value_name = "N")]
    pub(crate) fence: u64,
    /// Why, in up to 256 bytes.
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
    /// Free the lock at once. Only if you are sure that the holder has stopped: else two programs have the lock.
    #[arg(long)]
    pub(crate) holder_is_dead: bool,
    #[command(flatten)]
    pub(crate) reach: Reach,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct DevArgs {
    /// The number of nodes. A cluster of 3 keeps working if one is lost, a cluster of 5 if two are.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=7))]
    pub(crate) nodes: u16,
    /// Where to keep the data and the nodes' logs [default: a temporary directory, deleted at the end].
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// The first node's port for clients. The other nodes use the next ports. To talk to each other, each node uses its
    /// client port + 100.
    #[arg(long, default_value_t = 7401, value_parser = clap::value_parser!(u16).range(1..=65_400))]
    pub(crate) port: u16,
    /// The IP address on which the nodes serve clients. In a container, use 0.0.0.0. Without --secure, anyone who can
    /// reach it can take every lock.
    #[arg(long, value_name = "IP", default_value = "127.0.0.1", value_parser = crate::commands::dev::parse_ip)]
    pub(crate) listen: IpAddr,
    /// Serve Redis lock clients at this address, as in 127.0.0.1:6379. The other nodes use the next ports.
    #[arg(long, value_name = "IP:PORT", value_parser = crate::commands::dev::parse_redis_address)]
    pub(crate) redis_listen: Option<SocketAddr>,
    /// The TTL of a key that a Redis client sets without one, as in 10m [default: such keys are refused].
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, requires = "redis_listen")]
    pub(crate) redis_default_ttl: Option<Duration>,
    /// Don't start a killed node again. By default it starts after 3 s.
    #[arg(long)]
    pub(crate) no_restart: bool,
    /// Show the nodes' logs here, too.
    #[arg(long)]
    pub(crate) verbose: bool,
    /// Use TLS and keys, with new certificates in the data directory.
    #[arg(long)]
    pub(crate) secure: bool,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct CompletionArgs {
    /// The shell.
    pub(crate) shell: Shell,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Shell {
    Bash,
    Zsh,
    Fish,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct ManArgs {
    /// The directory for the pages, as in /usr/local/share/man/man1.
    pub(crate) dir: PathBuf,
}

#[cfg(test)]
pub(crate) mod tests {
    use clap::CommandFactory;
    use lockstead_client::Wait;

    use super::*;

    pub(crate) fn exec(line: &[&str]) -> ExecArgs {
        match Cli::try_parse_from([&["lockstead", "exec"], line].concat()).unwrap().command {
            Command::Exec(args) => args,
            other => panic!("{other:?}"),
        }
    }

    fn acquire(line: &[&str]) -> AcquireArgs {
        match Cli::try_parse_from([&["lockstead", "acquire"], line].concat()).unwrap().command {
            Command::Acquire(args) => args,
            other => panic!("{other:?}"),
        }
    }

    fn check_refused(line: &[&str], expected: &str) {
        let error = Cli::try_parse_from([&["lockstead"], line].concat()).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert!(error.to_string().contains(expected), "{error}");
    }

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn an_acquire_is_read() {
        let args = acquire(&["l", "--ttl", "1m 30s", "--wait", "forever", "--endpoints", "a:1,http://b:2"]);
        assert_eq!((args.name.as_str(), args.ttl, args.wait), ("l", Some(Duration::from_secs(90)), Wait::Forever));
        assert_eq!(args.nodes.endpoints, ["http://a:1".parse().unwrap(), "b:2".parse().unwrap()]);
        assert_eq!((args.owner, args.request_id), (None, None));
    }

    #[test]
    fn a_name_may_be_any_text() {
        assert_eq!(acquire(&["--", "--ttl"]).name, "--ttl");
        assert_eq!(acquire(&["a\nb"]).name, "a\nb");
    }

    #[test]
    fn mistakes_say_what_is_needed() {
        check_refused(&["acquire", "l", "--ttl", "30"], "give a unit");
        check_refused(&["acquire", "l", "--wait", "30"], "forever");
        check_refused(&["acquire", "l", "--endpoints", "localhost"], "a port from 1 to 65535");
        check_refused(&["acquire"], "<NAME>");
        check_refused(&["renew", "l", "--owner", "o", "--token", "t"], "cannot be used with");
        check_refused(&["dev", "--nodes", "8"], "1..=7");
    }
}
