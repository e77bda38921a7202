//! Names beyond ASCII: a terminal shows them as they were typed, and a pipe gets escapes.

use serde_json::json;

use crate::cli::pty::Terminal;
use crate::cli::run::run;
use crate::harness::api::Api;
use crate::harness::cluster::Cluster;

const DEVELOPER: &str = "odd/👩\u{200d}💻 dev";
const DEVELOPER_ESCAPED: &str = r"odd/👩\u{200d}💻 dev";
const THAI: &str = "ที่นี่";
const THAI_ESCAPED: &str = r"ท\u{e35}\u{e48}น\u{e35}\u{e48}";
const TYPED: [&str; 5] =
    [DEVELOPER, "odd/1\u{fe0f}\u{20e3}", "odd/می\u{200c}خواهم", "odd/山田\u{3000}太郎", "odd/हिन्दी"];

fn hold(api: Api, name: &str) {
    api.acquire(&json!({"name": name, "ttl_ms": 600_000, "metadata": {"program": THAI}})).unwrap().must_be_ok();
}

#[test]
fn a_terminal_shows_names_as_typed_in_aligned_columns() {
    let cluster = Cluster::start(1);
    let terminal = Terminal::at(&cluster.apis());
    for name in TYPED.into_iter().chain(["odd/a\u{200d}b"]) {
        hold(cluster.api(1), name);
    }
    let shown = terminal.fits("list", 0);
    let state_column = |name: &str| {
        let row = shown.lines().find(|row| row.starts_with(&format!("{name}  "))).expect(&shown);
        unicode_width::UnicodeWidthStr::width(row.split_once("held").expect(&shown).0)
    };
    for name in TYPED {
        assert_eq!(state_column(name), state_column(r#""odd/a\u{200d}b""#), "{shown}");
        let lock = terminal.fits(&format!("get '{name}'"), 0);
        assert!(lock.starts_with(&format!("\"{name}\"\n")) && lock.contains(THAI), "{lock}");
    }
}

#[test]
fn a_pipe_gets_escapes_even_if_the_other_stream_is_a_terminal() {
    let cluster = Cluster::start(1);
    let terminal = Terminal::at(&cluster.apis()).of_width(300);
    hold(cluster.api(1), DEVELOPER);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("output");
    let redirected = |line: &str, code| {
        terminal.shows(&format!("{line}{}", file.display()), code);
        std::fs::read_to_string(&file).unwrap()
    };
    let acquire = format!("acquire '{DEVELOPER}'");
    let piped = [
        run(&cluster.apis(), &["list"]).must_exit(0).stdout,
        run(&cluster.apis(), &["acquire", DEVELOPER]).must_exit(75).stderr,
        redirected("list >", 0),
        redirected(&format!("{acquire} 2>"), 75),
    ];
    for output in piped {
        assert!(output.contains(DEVELOPER_ESCAPED) && output.contains(THAI_ESCAPED), "{output}");
    }
    for shown in [terminal.shows("list 2>/dev/null", 0), terminal.shows(&format!("{acquire} >/dev/null"), 75)] {
        assert!(shown.contains(DEVELOPER) && shown.contains(THAI), "{shown}");
    }
}

#[test]
fn a_suggested_command_has_the_name_as_typed() {
    let cluster = Cluster::start(1);
    let terminal = Terminal::at(&cluster.apis()).of_width(300);
    hold(cluster.api(1), DEVELOPER);
    let hint = terminal.shows(&format!("list --prefix '{DEVELOPER}*' >/dev/null"), 0);
    let (_, option) = hint.trim_end().rsplit_once(", use ").expect(&hint);
    assert!(terminal.shows(&format!("list {option}"), 0).contains(THAI), "{hint}");
}
