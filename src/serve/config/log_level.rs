//! The value of `--log-level`.
//!
//! `EnvFilter` takes any word that is no level for a target, and then logs nothing else. So `warning` alone would silence
//! a node.

use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

pub(super) const DEFAULT: &str = "info,openraft=off";
const ALLOWED: &str = "off, error, warn, info, debug, trace, or target=level pairs separated by commas";
/// Audit lines, the lines of `--log-locks`, and warnings about how options were read, are logged at every level. A target
/// matches by prefix, so `locks` would cover the whole program.
const ALWAYS: &str = "audit=info,holds=info,options=warn";
/// The beginnings of the targets that a node logs to.
const TARGETS: [&str; 9] = ["lockstead", "audit", "options", "openraft", "sled", "hyper", "rustls", "axum", "tokio"];

/// A log filter, with warnings about the parts that may not do what was meant.
#[derive(Clone, Debug)]
pub(crate) struct LogLevel {
    pub(crate) filter: EnvFilter,
    pub(crate) warnings: Vec<String>,
}

pub(super) fn parse(text: &str) -> Result<LogLevel, String> {
    let (mut directives, mut unknown, mut warnings) = (Vec::new(), Vec::new(), Vec::new());
    let mut general = None;
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        if let Some(level) = level(part) {
            general = Some(level);
            directives.push(level.to_string());
            continue;
        }
        let pair = part.rsplit_once('=').and_then(|(target, word)| Some((target.trim(), level(word.trim())?)));
        if pair.is_some_and(|(target, level)| target == "audit" && level < LevelFilter::INFO) {
            warnings.push(format!("--log-level: {part:?} is ignored, because audit lines are always logged"));
        }
        if !part.starts_with('[') && !TARGETS.iter().any(|target| part.starts_with(target)) {
            unknown.push(part);
        }
        directives.push(pair.map_or_else(|| part.to_owned(), |(target, level)| format!("{target}={level}")));
    }
    // openraft logs every failed call, which is a gigabyte a day while a follower is down.
    let is_everyday = general.is_some_and(|level| (LevelFilter::ERROR..=LevelFilter::INFO).contains(&level));
    if is_everyday && !directives.iter().any(|directive| directive.starts_with("openraft")) {
        directives.push("openraft=off".to_owned());
    }
    if directives.is_empty() || (general.is_none() && !unknown.is_empty()) {
        directives.insert(0, DEFAULT.to_owned());
    }
    let read = directives.join(",");
    warnings.extend(unknown.iter().map(|part| {
        format!("--log-level: {part:?} is no level and no known target, so the filter is {read:?}; allowed: {ALLOWED}")
    }));
    // Of two directives for one target, the later one counts.
    let filter = EnvFilter::try_new(format!("{read},{ALWAYS}"));
    Ok(LogLevel { filter: filter.map_err(|error| format!("{error}; allowed: {ALLOWED}"))?, warnings })
}

/// Reads a level, also as syslog and other loggers spell it.
fn level(word: &str) -> Option<LevelFilter> {
    match word.to_ascii_lowercase().as_str() {
        "" => None,
        "none" => Some(LevelFilter::OFF),
        "err" | "crit" | "critical" | "fatal" => Some(LevelFilter::ERROR),
        "warning" => Some(LevelFilter::WARN),
        "notice" | "information" => Some(LevelFilter::INFO),
        word => word.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_is_understood_or_warned_of_and_never_hides_audit_lines() {
        for (text, expected, warnings) in [
            ("WARNING", "warn,openraft=off", 0),
            ("info", DEFAULT, 0),
            ("info,openraft::core=debug", "info,openraft::core=debug", 0),
            ("openraft=warn,info", "openraft=warn,info", 0),
            ("info,debug", "debug", 0),
            ("", DEFAULT, 0),
            ("info , sled = warning", "info,sled=warn,openraft=off", 0),
            ("lockstead_raft=debug", "lockstead_raft=debug", 0),
            ("verbose", "info,openraft=off,verbose", 1),
            ("error,raft=debug", "error,raft=debug,openraft=off", 1),
            ("off,audit=off", "off", 1),
        ] {
            let (read, expected) = (parse(text).unwrap(), EnvFilter::new(format!("{expected},{ALWAYS}")));
            assert_eq!((read.filter.to_string(), read.warnings.len()), (expected.to_string(), warnings), "{text:?}");
        }
    }
}
