//! `serve --check`: the refusals of a start that need neither its ports nor its log.
//!
//! It takes no lock and writes nothing, so it can run beside the node. It also fails where a node would start and be of
//! no use: it would wait for DNS, or clients would refuse its certificate.

use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};
use std::{env, io};

use futures::future::join_all;
use lockstead_core::Level;
use lockstead_raft::OpenError;
use rustix::process::geteuid;
use serde::Deserialize;
use tokio::net::lookup_host;
use tokio::time::timeout;
use tracing::warn;

use super::config::{NodeConfig, ServeOptions, StartMode};
use super::own_name::{LateDns, is_local};
use super::rights::{self, Verdict};
use super::{addresses, enter, existing, existing_file, host, prepare, reach, restore};
use crate::output::stdout::print_line;
use crate::output::{Exit, Failure, escaped};
use crate::system::{check_can_create, read_file};

const IDENTITY_BYTES_MAX: u64 = 64 * 1_024;
/// It covers one name server that is down.
const LOOK_UP_TIME_MAX: Duration = Duration::from_secs(8);

/// The parts of `identity.json` that decide how a node starts. The file is replaced in one step, so it needs no lock.
#[derive(Deserialize)]
struct Identity {
    node_id: u64,
    cluster_id: Option<String>,
    restored_from: Option<u32>,
}

pub(super) async fn run(options: ServeOptions) -> Result<Exit, Failure> {
    run_as_owner(&options.data_dir);
    let (config, tls) = prepare(options).await?;
    let options = &config.options;
    let listeners = [("--listen", config.listen), ("--peer-listen", config.peer_listen)];
    for (option, address) in listeners.into_iter().chain(config.redis_listen.map(|at| ("--redis-listen", at))) {
        if !is_local(address.ip()) {
            return Err(host::not_this_host(option, address));
        }
    }
    let own = addresses(&config, (config.listen, config.peer_listen), tls, LateDns::Fail).await?;
    if let Some(why) = own.why_not_certified() {
        return Err(Failure::usage(why));
    }
    if let Some(Err(expired)) = own.tls.as_ref().map(|tls| tls.readiness(SystemTime::now())) {
        return Err(Failure::usage(format!("--tls-dir: {expired}")));
    }
    check_directory(&options.data_dir)?;
    existing_file::check_writable(options)?;
    let identity = identity(&options.data_dir)?;
    if let Some((found, asked)) = identity.as_ref().map(|identity| identity.node_id).zip(options.node_id)
        && found != asked
    {
        return Err(OpenError::OtherNode { path: options.data_dir.clone(), found, asked }.into());
    }
    let plan = match identity {
        Some(Identity { restored_from: None, cluster_id: Some(_), .. }) if options.restore.is_some() => {
            return Err(Failure::usage(restore::NOT_EMPTY));
        }
        Some(Identity { node_id, cluster_id: Some(cluster), .. }) => {
            check_names(options).await?;
            format!("is node {node_id} of cluster {}", escaped(&cluster))
        }
        Some(_) => reach::check_options(&config).await.and_then(|()| plan_of_new(&config))?.to_owned(),
        None => plan_of_new(&config)?.to_owned(),
    };
    let verdict = match rights::check(options)? {
        Verdict::Fine => "ok",
        Verdict::OnlyForRoot => "only as root",
    };
    let line = format!("{verdict}: this node {plan}; clients reach it at {}, and peers at {}", own.api, own.peer);
    print_line(line.as_bytes()).map_err(|error| Failure::new(Exit::Internal, error))?;
    Ok(Exit::Done)
}

/// Root can read every file, so it checks as the user who owns the data, in this process. Returns if there is no need for
/// that, or it fails.
fn run_as_owner(data_dir: &Path) {
    let found = data_dir.join("node").symlink_metadata();
    if let (Ok(found), Ok(program)) = (found, env::current_exe())
        && geteuid().is_root()
        && found.uid() != 0
    {
        let error = Command::new(program).args(env::args_os().skip(1)).uid(found.uid()).gid(found.gid()).exec();
        warn!(%error, "can't check as uid {}, which owns the data, so only the modes of files are checked", found.uid());
    }
}

/// A running member knows the others' addresses, but forgets them at a restart.
async fn check_names(options: &ServeOptions) -> Result<(), Failure> {
    let look_ups = options.join.iter().map(async |node| {
        let found = timeout(LOOK_UP_TIME_MAX, lookup_host(node.authority())).await;
        let error = found.unwrap_or_else(|late| Err(late.into())).err()?;
        Some(format!("{}: {error}", node.host()))
    });
    let errors: Vec<_> = join_all(look_ups).await.into_iter().flatten().collect();
    let text = format!("names in --join don't resolve: {}", errors.join("; "));
    match errors.len() {
        0 => {}
        failed if 2 * failed < options.join.len() => warn!("{text}"),
        _ => {
            return Err(Failure::new(
                Exit::Unavailable,
                format!("after a restart this node would wait, because {text}"),
            ));
        }
    }
    Ok(())
}

/// What a node that belongs to no cluster would do.
fn plan_of_new(config: &NodeConfig) -> Result<&'static str, Failure> {
    match &config.start_mode {
        StartMode::Found(founders) if founders.is_empty() => Ok("would create a cluster of one"),
        StartMode::Found(_) => Ok("would create or join a cluster"),
        StartMode::Restore(_, restoring) => {
            restoring.backup.as_ref().map(|_| "would restore the backup").map_err(Failure::usage)
        }
        StartMode::Join(..) => Ok("would join a cluster"),
        StartMode::Existing(members, _) => {
            warn!("{}", existing::why_waiting(&config.options));
            Ok(if members.is_empty() { "would wait to be added" } else { "would join a cluster" })
        }
        StartMode::Standby => Ok("would wait to be added"),
        StartMode::Unspecified => Err(enter::no_way_in(&config.options.data_dir)),
    }
}

/// Checks that this user could use the data directory.
fn check_directory(data_dir: &Path) -> Result<(), OpenError> {
    let path = data_dir.join("node");
    let (Ok(found), me) = (path.symlink_metadata(), geteuid()) else {
        return check_can_create(data_dir).map_err(|(path, source)| OpenError::Io { path, source });
    };
    let owner = found.uid();
    if !found.is_dir() {
        let why = "must be a directory and not a link. To use another disk, move the whole data directory there";
        return Err(OpenError::Unsafe { path, why: why.to_owned() });
    }
    if owner != me.as_raw() && !me.is_root() {
        let why = format!("belongs to uid {owner}, and this is uid {}: run it as uid {owner}", me.as_raw());
        return Err(OpenError::Unsafe { path, why });
    }
    check_can_create(&path).map_err(|(path, source)| OpenError::Io { path, source })
}

fn identity(data_dir: &Path) -> Result<Option<Identity>, OpenError> {
    // The first release had no `node/`.
    let files = ["node/identity.json", "identity.json"].map(|name| data_dir.join(name));
    let Some(file) = files.into_iter().find(|file| file.exists()) else {
        let has_log = data_dir.join("node/log").read_dir().is_ok_and(|mut entries| entries.next().is_some());
        let (file, why) = (data_dir.join("node/identity.json"), "it is missing, though there is a log".to_owned());
        return if has_log { Err(OpenError::Damaged { file, why }) } else { Ok(None) };
    };
    let text = match read_file(&file, IDENTITY_BYTES_MAX) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {
            return Err(OpenError::Damaged { file, why: error.to_string() });
        }
        Err(source) => return Err(OpenError::Io { path: file, source }),
    };
    let version = serde_json::from_slice::<serde_json::Value>(&text).ok().and_then(|all| all["version"].as_u64());
    let known = Level::NEWEST.0;
    if let Some(newer) = version.filter(|version| *version > u64::from(known)) {
        let why = format!(
            "it is of version {newer}, and this build knows version {known} at most: a newer version of Lockstead wrote it"
        );
        return Err(OpenError::Newer { file, why });
    }
    serde_json::from_slice(&text).map(Some).map_err(|error| OpenError::Damaged { file, why: error.to_string() })
}
