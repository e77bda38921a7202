//! The subcommands.

pub(crate) mod acquire;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod cert;
pub(crate) mod dev;
pub(crate) mod exec;
pub(crate) mod get;
pub(crate) mod job;
pub(crate) mod key;
pub(crate) mod list;
pub(crate) mod member;
pub(crate) mod recover;
pub(crate) mod renew;
pub(crate) mod status;
pub(crate) mod upgrade;
pub(crate) mod watch;
