//! The time zone of this host, as cron sees it.

use std::path::Path;
use std::{env, fs};

const LOCAL_TIME: &str = "/etc/localtime";

/// The IANA name of this host's time zone: that of `TZ` if it is set, else what `/etc/localtime` or `/etc/timezone` says.
/// A host without `/etc/localtime` is in UTC. `None` if the zone has no name that can be found, as with a POSIX rule.
#[must_use]
pub fn host_zone() -> Option<String> {
    match env::var_os("TZ").unwrap_or_default().to_str()?.trim_start_matches(':') {
        "" | LOCAL_TIME => system_zone(),
        zone => name_in(zone),
    }
}

fn system_zone() -> Option<String> {
    if !Path::new(LOCAL_TIME).exists() && !Path::new(LOCAL_TIME).is_symlink() {
        return Some("UTC".to_owned());
    }
    let targets = [fs::read_link(LOCAL_TIME), fs::canonicalize(LOCAL_TIME)];
    let linked = targets.into_iter().find_map(|target| name_in_path(target.ok()?.to_str()?));
    linked.or_else(|| name_in(fs::read_to_string("/etc/timezone").ok()?.trim()))
}

/// `TZ` may also be a path, or a POSIX rule such as `CET-1CEST,M3.5.0,M10.5.0/3`.
fn name_in(zone: &str) -> Option<String> {
    let zone = zone.strip_prefix(':').unwrap_or(zone);
    if !zone.starts_with(|first: char| first.is_ascii_alphabetic()) {
        return name_in_path(zone);
    }
    let has_offset = zone.contains(|letter: char| letter.is_ascii_digit()) && !zone.contains('/');
    let is_rule = zone.contains(',') || has_offset && !Path::new("/usr/share/zoneinfo").join(zone).is_file();
    (!is_rule).then(|| without_variant(zone))
}

fn name_in_path(path: &str) -> Option<String> {
    path.rsplit_once("zoneinfo/").map(|(_, name)| without_variant(name))
}

fn without_variant(name: &str) -> String {
    name.strip_prefix("posix/").or_else(|| name.strip_prefix("right/")).unwrap_or(name).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_told_from_a_rule_and_found_in_a_path() {
        for zone in ["Europe/Berlin", ":Europe/Berlin", "../usr/share/zoneinfo/posix/Europe/Berlin"] {
            assert_eq!(name_in(zone).as_deref(), Some("Europe/Berlin"), "{zone}");
        }
        assert_eq!(name_in("Etc/GMT+5").as_deref(), Some("Etc/GMT+5"));
        for zone in ["", ":/etc/localtime", "CET-1", "CET-1CEST,M3.5.0,M10.5.0/3", "<+03>-3"] {
            assert_eq!(name_in(zone), None, "{zone}");
        }
    }
}
