//! The options that the systemd unit gives a node. `serve --check` runs outside the unit, so it reads them from its files.

use std::env;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Arg, Command};

use super::unit::Unit;

const MARKER_VARIABLE: &str = "LOCKSTEAD_EXISTING_CLUSTER_FILE";
/// The value of that variable in deploy/lockstead.service.
const MARKER_OF_UNIT: &str = "/etc/lockstead/state/existing-cluster";

/// Adds the unit's data directory and marker file to a command that has the defaults of the configuration file.
pub(crate) fn with_defaults_of_unit(mut command: Command, line: &[OsString]) -> Command {
    let unit = checked_unit(&command, line);
    let Some(serve) = command.find_subcommand_mut("serve") else { return command };
    if let Some(dir) = unit.as_ref().and_then(Unit::data_dir) {
        *serve = serve.clone().mut_arg("data_dir", |option| option.required(false).default_value(dir.into_os_string()));
    }
    let of_unit = || Some(unit.as_ref()?.variable(MARKER_VARIABLE)?.to_owned());
    if let Some(marker) = env::var(MARKER_VARIABLE).ok().or_else(of_unit).filter(|path| !path.is_empty()) {
        *serve = serve.clone().mut_arg("existing_cluster_file", |option| with_marker(option, marker));
    }
    command
}

/// For `serve --check`, the unit, if it has the same `--config`.
fn checked_unit(command: &Command, line: &[OsString]) -> Option<Unit> {
    line.iter().find(|word| *word == "--check")?;
    let given = command.clone().ignore_errors(true).try_get_matches_from(line).ok()?;
    Unit::of_config(given.subcommand_matches("serve")?.get_one::<PathBuf>("config")?)
}

/// Unlike other variables, the unit's own marker gives way to one in the configuration. Otherwise a new unit would hide
/// the marker that a node has written there, and the node might create a second cluster.
fn with_marker(option: Arg, marker: String) -> Arg {
    let is_in_configuration = !option.get_default_values().is_empty();
    if is_in_configuration && marker == MARKER_OF_UNIT { option.env(None) } else { option.default_value(marker) }
}
