//! The time zone of this host, as cron sees it.

use std::io::Read as _;
use std::path::Path;
use std::{env, fs};

const LOCAL_TIME: &str = "/etc/localtime";
/// The most bytes that are read of a zone file. Real ones have a few thousand.
const FILE_BYTES_MAX: u64 = 256 << 10;
const RULE_BYTES_MAX: usize = 128;

/// The IANA name of this host's time zone: that of `TZ` if it is set, else what `/etc/localtime` or `/etc/timezone` says.
/// A Unix host without `/etc/localtime` is in UTC. `None` if the zone has no name that can be found, as with a POSIX rule.
///
/// The two files may name another zone than the clock shows: see [`host_zone_rule`].
#[must_use]
pub fn host_zone() -> Option<String> {
    if follows_the_system() { system_zone() } else { name_in(env::var_os("TZ")?.to_str()?) }
}

/// The POSIX rule that this host's clock follows, such as `JST-9`, by which a node checks [`host_zone`]. `None` if that
/// needs no check, because `TZ` names it or all is plainly UTC, or if there is no rule.
#[must_use]
pub fn host_zone_rule() -> Option<String> {
    let is_utc = || matches!(system_zone().as_deref(), Some("UTC" | "Etc/UTC"));
    let rule = (cfg!(unix) && follows_the_system()).then(|| rule_of(Path::new(LOCAL_TIME)))?;
    rule.filter(|rule| rule != "UTC0" || !is_utc())
}

/// With a dangling link, a directory or an empty file in the place of the zone file, the clock shows UTC.
fn rule_of(path: &Path) -> Option<String> {
    if !fs::metadata(path).is_ok_and(|file| file.is_file() && file.len() > 0) {
        return Some("UTC0".to_owned());
    }
    let mut bytes = Vec::new();
    fs::File::open(path).ok()?.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    rule_in(&bytes).map(str::to_owned)
}

/// The last line of a zone file (RFC 8536, section 3.3).
fn rule_in(file: &[u8]) -> Option<&str> {
    let rule = file.strip_prefix(b"TZif")?.strip_suffix(b"\n")?.rsplit(|byte| *byte == b'\n').next()?;
    let is_rule = (1..=RULE_BYTES_MAX).contains(&rule.len()) && rule.iter().all(u8::is_ascii_graphic);
    str::from_utf8(rule).ok().filter(|_| is_rule)
}

fn follows_the_system() -> bool {
    env::var_os("TZ")
        .unwrap_or_default()
        .to_str()
        .is_some_and(|tz| matches!(tz.trim_start_matches(':'), "" | LOCAL_TIME))
}

fn system_zone() -> Option<String> {
    if !Path::new(LOCAL_TIME).exists() && !Path::new(LOCAL_TIME).is_symlink() {
        return cfg!(unix).then(|| "UTC".to_owned());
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
    fn the_rule_is_the_last_line_of_a_zone_file() {
        assert_eq!(rule_in(b"TZif2\0\n\x01\nJST-9\n"), Some("JST-9"));
        for file in [&b"TZif2\0\n\n"[..], b"TZif\0\0\n\x01\n", b"Asia/Tokyo\n", b"TZif2\nJST-9"] {
            assert_eq!(rule_in(file), None);
        }
    }

    #[test]
    fn without_a_zone_file_the_rule_is_that_of_utc() {
        for path in ["/no/such/file", "/"] {
            assert_eq!(rule_of(Path::new(path)).as_deref(), Some("UTC0"), "{path}");
        }
    }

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
