//! The rights of the node's user to its files, for a `serve --check` that runs as root, who can read everything.
//!
//! A node without data has not shown its user yet. Then the check fails only if systemd is about to start it, because a
//! node may also run as root. The rights are judged by the modes of the files, so that the unit's changes can be foreseen.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf, absolute};
use std::process::Command;

use rustix::fs::getxattr_query;
use rustix::process::geteuid;
use tracing::warn;

use super::config::ServeOptions;
use super::unit::Unit;
use crate::output::Failure;

/// The bits of a mode, as they stand for other users.
const READ: u32 = 0o4;
const WRITE: u32 = 0o2;
const SEARCH: u32 = 0o1;
/// The group to which the unit gives the node's files.
const UNIT_GROUP: &str = "lockstead";

/// The folder that the unit makes for `--existing-cluster-file`.
const UNIT_STATE: &str = "/etc/lockstead/state";

/// The users for whom the check holds.
pub(super) enum Verdict {
    /// The node's user, as far as it is known.
    Fine,
    /// Root, but not the user that the node probably runs as.
    OnlyForRoot,
}

/// The user that the node runs as, or probably does.
struct User {
    uid: u32,
    gids: Vec<u32>,
    /// The user and how it was found, for a message.
    description: String,
    is_certain: bool,
    /// The unit that starts the node as this user.
    unit: Option<Unit>,
}

/// Checks that the node's user can use the files that the options name. Any user but root has just tried them itself.
pub(super) fn check(options: &ServeOptions) -> Result<Verdict, Failure> {
    let user = geteuid().is_root().then(|| User::of_node(options)).flatten();
    let Some(user) = user.filter(|user| user.uid != 0) else { return Ok(Verdict::Fine) };
    let unreadable = files(options).iter().find_map(|file| user.obstacle(file, READ));
    let unwritable = || folders(options, &user).iter().find_map(|folder| user.obstacle(folder, WRITE));
    let Some(closed) = unreadable.or_else(unwritable) else { return Ok(Verdict::Fine) };
    let text = format!("{}: permission denied for {}. Give that user access", closed.display(), user.description);
    if user.is_certain {
        return Err(Failure::usage(text));
    }
    warn!("{text}, unless the node runs as root");
    Ok(Verdict::OnlyForRoot)
}

/// The files that a start reads outside the data directory. Some of them may not exist.
fn files(options: &ServeOptions) -> Vec<PathBuf> {
    let mut files: Vec<_> = options.config.iter().chain(&options.issuers_file).cloned().collect();
    if let Some(dir) = &options.tls_dir {
        let own: &[&str] =
            if dir.join("tls.crt").exists() { &["tls.crt", "tls.key", "ca.crt"] } else { &["node.pem", "ca.pem"] };
        files.extend(own.iter().chain(&["public.pem"]).map(|name| dir.join(name)));
    }
    if !lockstead_raft::has_node(&options.data_dir) {
        files.extend(options.restore.clone());
    }
    files
}

/// The folders to which a first start writes, except for those that the unit makes.
fn folders(options: &ServeOptions, user: &User) -> Vec<PathBuf> {
    if lockstead_raft::has_node(&options.data_dir) {
        return Vec::new();
    }
    let has_unit = user.unit.is_some();
    let marker = options.existing_cluster_file.as_deref().filter(|file| !file.exists());
    let of_marker = marker.and_then(Path::parent).filter(|folder| !(has_unit && folder.starts_with(UNIT_STATE)));
    let data_dir = (!has_unit).then_some(options.data_dir.as_path());
    of_marker.into_iter().chain(data_dir).map(Path::to_owned).collect()
}

impl User {
    fn of_node(options: &ServeOptions) -> Option<Self> {
        if let Ok(data) = options.data_dir.join("node").symlink_metadata() {
            let mut user = Self::owner_of(&data);
            user.gids.push(data.gid());
            user.is_certain = true;
            return Some(user);
        }
        let of_unit = options.config.as_deref().and_then(Unit::of_config).and_then(Self::of_unit);
        // A data directory that was made for a third user is a sign of another service manager.
        match options.data_dir.metadata() {
            Ok(dir) if dir.uid() != 0 && of_unit.as_ref().is_none_or(|user| user.uid != dir.uid()) => {
                Some(Self::owner_of(&dir))
            }
            _ => of_unit,
        }
    }

    fn owner_of(data: &Metadata) -> Self {
        let uid = data.uid();
        let mut gids = ids("-G", &uid.to_string());
        // A user in a container often has no name, and so no groups to look up. The folder's group is a hint then, unless
        // it is root's, which `chown USER` leaves behind.
        gids.extend(Some(data.gid()).filter(|gid| *gid != 0));
        let description = format!("uid {uid}, which owns the data directory");
        Self { uid, gids, description, is_certain: false, unit: None }
    }

    fn of_unit(unit: Unit) -> Option<Self> {
        let name = unit.user();
        let uid = name.parse().ok().or_else(|| ids("-u", name).pop())?;
        let mut gids = ids("-G", name);
        gids.extend(unit.groups().into_iter().filter_map(gid_of));
        let description = format!("the user {name} of lockstead.service");
        // This folder exists only while systemd manages the host, as sd_booted(3) says.
        let is_certain = Path::new("/run/systemd/system").is_dir();
        Some(Self { uid, gids, description, is_certain, unit: Some(unit) })
    }

    /// The folder on the way to `file` that the user can't enter, or else the file if the user lacks the right to it.
    fn obstacle(&self, file: &Path, right: u32) -> Option<PathBuf> {
        let target = file.canonicalize().ok()?;
        let given = absolute(file).ok()?;
        let folders = given.ancestors().skip(1).chain(target.ancestors().skip(1));
        let closed = folders.filter_map(|folder| folder.canonicalize().ok()).find(|folder| !self.may(SEARCH, folder));
        closed.or_else(|| (!self.may(right, &target)).then_some(target))
    }

    fn may(&self, right: u32, path: &Path) -> bool {
        let Ok(found) = path.metadata() else { return true };
        // With an ACL, the group's bits are the most that it allows anybody. Its entries get the benefit of the doubt.
        let has_acl = getxattr_query(path, "system.posix_acl_access").is_ok();
        let bits = if found.uid() == self.uid {
            found.mode() >> 6
        } else if has_acl {
            (found.mode() >> 3) | found.mode()
        } else if self.gids.contains(&found.gid()) {
            found.mode() >> 3
        } else {
            found.mode()
        };
        bits & right != 0 || (right != WRITE && self.gets_from_unit(path, found.gid()))
    }

    /// Whether the unit gives this user the right before the start. `gid` is the present group of `path`.
    fn gets_from_unit(&self, path: &Path, gid: u32) -> bool {
        let Some(unit) = &self.unit else { return false };
        let Some(unit_gid) = gid_of(UNIT_GROUP).filter(|gid| self.gids.contains(gid)) else { return false };
        (gid == 0 && unit.opens(path, "root")) || (gid == unit_gid && unit.opens(path, UNIT_GROUP))
    }
}

/// The numbers that `id` prints for a user. There are none if the user is unknown.
fn ids(option: &str, user: &str) -> Vec<u32> {
    output_of("id", &[option, "--", user]).split_whitespace().filter_map(|id| id.parse().ok()).collect()
}

fn gid_of(group: &str) -> Option<u32> {
    group.parse().ok().or_else(|| output_of("getent", &["group", "--", group]).split(':').nth(2)?.parse().ok())
}

/// The stdout of a program of the host. A static binary can't ask the host's directory of users by itself.
fn output_of(program: &str, args: &[&str]) -> String {
    let output = Command::new(program).args(args).output();
    output.map_or_default(|output| String::from_utf8_lossy(&output.stdout).into_owned())
}
