use clap::{CommandFactory, FromArgMatches};
use lockstead_raft::JoinAs;

use super::*;
use crate::command_line::Cli;
use crate::mutations::check_mutations;

fn serve() -> Command {
    Cli::command().find_subcommand("serve").unwrap().clone()
}

fn load(line: &[&str]) -> Result<NodeConfig, String> {
    load_all(&[&["--data-dir", "d"], line].concat())
}

fn load_all(line: &[&str]) -> Result<NodeConfig, String> {
    let line = [&["lockstead", "serve"], line].concat();
    let without_variables = Cli::command().mut_subcommand("serve", |serve| serve.mut_args(|option| option.env(None)));
    let command = with_file(without_variables, &line).map_err(|failure| failure.message)?;
    let matches = command.try_get_matches_from(line).map_err(|error| error.to_string())?;
    NodeConfig::new(ServeOptions::from_arg_matches(matches.subcommand_matches("serve").unwrap()).unwrap())
}

fn check_refused(line: &[&str], expected: &[&str]) {
    let error = load(line).unwrap_err();
    for part in expected {
        assert!(error.contains(part), "{line:?}: {error}");
    }
}

fn file(text: &str) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    file
}

#[test]
fn every_option_has_a_heading_and_an_environment_variable() {
    for option in serve().get_arguments().filter(|option| option.get_id() != "check") {
        let id = option.get_id().as_str();
        assert!(option.get_help_heading().is_some_and(|heading| !heading.is_empty()), "{id} has no heading");
        let variable = format!("LOCKSTEAD_{}", id.to_uppercase());
        assert_eq!(option.get_env().and_then(|variable| variable.to_str()), Some(variable.as_str()));
    }
}

#[test]
fn an_option_wins_over_the_file() {
    let file = file("election_ms = 200\ntick_ms = 70\nbootstrap = true\njoin = ['h:1']\npeer_route = ['2=h:9']");
    let path = file.path().to_str().unwrap();
    let node = load(&["--config", path, "--election-ms", "500", "--join", "a:1,b:2"]).unwrap();
    assert_eq!((node.options.election_ms, node.options.tick_ms), (500, 70));
    assert_eq!(node.start_mode, StartMode::Found(vec!["a:1".parse().unwrap(), "b:2".parse().unwrap()]));
    assert_eq!(node.options.peer_route, [(2, "h:9".to_owned())]);
    assert!(matches!(load(&["--config", path, "--bootstrap=false"]).unwrap().start_mode, StartMode::Join(..)));
}

#[test]
fn what_is_required_may_stand_in_the_file() {
    assert!(load_all(&["--node-id", "1"]).unwrap_err().contains("--data-dir <DIR>"));
    let file = file("data_dir = '/var/lib/node'");
    let node = load_all(&["--config", file.path().to_str().unwrap()]).unwrap();
    assert_eq!(node.options.data_dir, Path::new("/var/lib/node"));
}

#[test]
fn a_mistake_in_the_file_is_named_with_the_file_and_what_is_allowed() {
    let check = |text: &str, expected: &[&str]| {
        let file = file(text);
        let path = file.path().to_str().unwrap();
        check_refused(&["--config", path, "--election-ms", "500"], &[&[path], expected].concat());
    };
    check("node_id = 1\nelection = 300", &["election: ", "no such option"]);
    check("config = 'other'", &["config: ", "no such option"]);
    check("election_ms = 4", &["election_ms: ", "'4'", "60 to 120000"]);
    check("tick_ms = [70, 80]", &["tick_ms: ", "one value"]);
    check("tick_ms = []", &["tick_ms: ", "one value"]);
    check("log_level = true", &["log_level: ", "for switches"]);
    check("log_format = 'xml'", &["log_format: ", "[possible values: text, json]"]);
    check("bootstrap = 'perhaps'", &["bootstrap: ", "not a boolean"]);
    check("tick_ms = 70\ntick_ms 80", &["line 2"]);
    check("data-dir = 'd'", &["data-dir: ", "write data_dir"]);
    check("\ndata_dir =\u{A0}'d'", &["line 2", "no-break space", "U+00A0"]);
    check("data_dir = \u{201C}d\u{201D}", &["line 1", "typographic quote"]);
}

#[test]
fn a_file_in_another_encoding_is_named_as_such() {
    let check = |bytes: Vec<u8>, expected: &str| {
        let file = file("");
        std::fs::write(file.path(), bytes).unwrap();
        check_refused(&["--config", file.path().to_str().unwrap()], &[expected]);
    };
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        check("tick_ms = 70".encode_utf16().flat_map(unit).collect(), "line 1: it is not in UTF-8");
        // With a byte order mark, the file is read.
        check(
            "\u{FEFF}# Z\u{FC}rich\r\ntick_ms 70".encode_utf16().flat_map(unit).collect(),
            "line 2: key with no value",
        );
    }
    check(b"tick_ms = 70\n# Z\xFCrich".to_vec(), "line 2: it is not in UTF-8");
}

#[test]
fn a_value_out_of_range_is_named_with_what_is_allowed() {
    check_refused(&["--election-ms", "0"], &["--election-ms", "60 to 120000"]);
    check_refused(&["--election-ms", "-1"], &["--election-ms", "60 to 120000"]);
    check_refused(&["--ttl-max-ms", "9000000000000000000"], &["--ttl-max-ms", "30000 to 2592000000"]);
    check_refused(&["--bytes-max", "4095"], &["--bytes-max", "4096 to 1099511627776"]);
    check_refused(&["--peer-route", "x"], &["--peer-route", "allowed: N=HOST:PORT"]);
    check_refused(&["--join", "nowhere"], &["--join", "HOST:PORT", "a port from 1 to 65535"]);
    check_refused(&["--log-level", "a=loud"], &["--log-level", "debug"]);
    check_refused(&["--workers", "0"], &["--workers", "1 to 1024"]);
    check_refused(&["--snapshot-entries", "9"], &["--snapshot-entries", "10 to 100000000"]);
    check_refused(&["--snapshot-bytes", "4095"], &["--snapshot-bytes", "4096 to 1099511627776"]);
    check_refused(&["--snapshot-age-ms", "99"], &["--snapshot-age-ms", "100 to 2592000000"]);
    check_refused(&["--tail-bytes-max", "0"], &["--tail-bytes-max", "4096"]);
}

#[test]
fn an_address_that_is_not_loopback_needs_consent_and_a_way_back() {
    check_refused(&["--listen", "0.0.0.0:1"], &["--listen: ", "--allow-unauthenticated"]);
    check_refused(&["--peer-listen", "0.0.0.0:1"], &["--peer-listen: ", "--allow-unauthenticated"]);
    check_refused(&["--listen", "0.0.0.0:1", "--allow-unauthenticated"], &["--advertise: required"]);
    check_refused(&["--peer-listen", "[::]:1", "--allow-unauthenticated"], &["--advertise-peer: required"]);
    let line = ["--listen", "0.0.0.0:1", "--allow-unauthenticated", "--advertise", "http://me:1"];
    assert_eq!(load(&line).unwrap().options.advertise.as_deref(), Some("me:1"));
    for option in ["--advertise", "--advertise-peer"] {
        for nowhere in ["0.0.0.0:1", "[::]:1"] {
            check_refused(&[option, nowhere], &[option, "nobody can be reached", "HOST:PORT"]);
        }
        for no_port in ["me:0", "me:65536", "me"] {
            check_refused(&[option, no_port], &[option]);
        }
    }
}

#[test]
fn how_a_node_comes_to_a_cluster_is_read() {
    assert_eq!(load(&[]).unwrap().start_mode, StartMode::Unspecified);
    assert!(matches!(load(&["--join", "a:1"]).unwrap().start_mode, StartMode::Join(_, JoinAs::Voter)));
    assert!(matches!(load(&["--join", "a:1", "--learner"]).unwrap().start_mode, StartMode::Join(_, JoinAs::Learner)));
    assert_eq!(load(&["--bootstrap"]).unwrap().start_mode, StartMode::Found(Vec::new()));
    check_refused(&["--bootstrap", "--learner"], &["--learner"]);
    assert_eq!(load(&["--standby"]).unwrap().start_mode, StartMode::Standby);
    check_refused(&["--standby", "--join", "a:1"], &["--standby: not together with --bootstrap, --join or --restore"]);
    check_refused(&["--standby", "--bootstrap"], &["--standby"]);
}

#[test]
fn what_is_said_about_a_restore_must_fit_together() {
    check_refused(&["--bootstrap", "--hold-off", "5s"], &["--hold-off: only with --restore"]);
    check_refused(&["--bootstrap", "--holders-are-dead"], &["--holders-are-dead: only with --restore"]);
    check_refused(&["--bootstrap", "--fence-floor", "7"], &["--fence-floor: only with --restore"]);
    let restore = |more: &[&str], expected: &[&str]| {
        check_refused(&[&["--bootstrap", "--restore", "/no/such/file"], more].concat(), expected);
    };
    restore(&["--holders-are-dead", "--hold-off", "5s"], &["--hold-off: not together with --holders-are-dead"]);
    restore(&["--hold-off", "5"], &["--hold-off", "needs a unit"]);
    restore(&["--fence-floor", "9007199254740991"], &["--fence-floor", "0 to 9007199254740990"]);
    restore(&[], &["--restore: /no/such/file"]);
    let no_clock_is_so_late = lockstead_raft::Backup {
        cluster_id: lockstead_core::ClusterId(1),
        taken_at: lockstead_core::WallTime(4_102_444_800_000),
        index: 1,
        term: 1,
        built_at: 1,
        residue: lockstead_core::Residue::default(),
        members: Vec::new(),
    };
    let later = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(later.path(), no_clock_is_so_late.encode()).unwrap();
    let later = ["--bootstrap", "--restore", later.path().to_str().unwrap()];
    check_refused(&later, &["--restore", "behind", "--fence-floor"]);
    let start_mode = load(&[&later[..], &["--fence-floor", "70", "--hold-off", "1m"]].concat()).unwrap().start_mode;
    let StartMode::Restore(_, restoring) = start_mode else { panic!("{start_mode:?}") };
    assert_eq!(restoring.lineage.fence_floor, Some(lockstead_core::Fence(70)));
    assert_eq!(restoring.lineage.hold_off, lockstead_core::HoldOff::Length(60_000));
    let no_backup = file("something else");
    check_refused(&["--bootstrap", "--restore", no_backup.path().to_str().unwrap()], &["--restore", "no backup"]);
}

#[test]
fn a_directory_that_has_been_a_nodes_may_need_no_backup_any_more() {
    let dir = tempfile::tempdir().unwrap();
    let line = ["--data-dir", dir.path().to_str().unwrap(), "--bootstrap", "--restore", "/no/such/file"];
    assert!(load_all(&line).unwrap_err().contains("/no/such/file"));
    std::fs::create_dir(dir.path().join("node")).unwrap();
    std::fs::write(dir.path().join("node/identity.json"), "{}").unwrap();
    let node = load_all(&line).unwrap();
    let StartMode::Restore(_, restoring) = &node.start_mode else { panic!("{node:?}") };
    assert!(restoring.backup.as_ref().unwrap_err().contains("/no/such/file"), "{restoring:?}");
}

#[test]
fn clients_and_peers_need_two_addresses() {
    let twice = ["--listen", "127.0.0.1:7001", "--peer-listen", "127.0.0.1:7001"];
    check_refused(&twice, &["--peer-listen", "127.0.0.1:7001", "another port"]);
    assert!(load(&["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"]).is_ok(), "any two free ports");
    check_refused(&["--advertise", "h:7402", "--advertise-peer", "h:7402"], &["--advertise-peer", "h:7402"]);
    check_refused(&["--advertise-peer", "127.0.0.1:7401"], &["--advertise-peer", "127.0.0.1:7401"]);
}

#[test]
fn no_file_can_stop_a_program() {
    let valid = [
        "node_id = 1\ndata_dir = 'd'\njoin = ['h:1']\npeer_route = [\"2=h:9\"]\nlog_format = 'json'\nlog_level = 'info'",
        "# a node\nelection_ms = 300\nbootstrap = true\nadvertise = 'h:1'\nlocks_max = 0x10",
    ];
    let serve = serve();
    check_mutations(&valid.map(|text| text.as_bytes().to_vec()), |text| {
        if let Ok(serve) = with_keys(serve.clone(), &String::from_utf8_lossy(&text))
            && let Ok(matches) = serve.try_get_matches_from(["serve", "--data-dir=d"])
        {
            drop(NodeConfig::new(ServeOptions::from_arg_matches(&matches).unwrap()));
        }
    });
}

#[test]
fn each_prefix_of_the_lock_metrics_counts_once_and_a_bad_one_is_refused() {
    let measured = |line: &[&str]| load(line).unwrap().options.measured_prefixes();
    assert_eq!(measured(&["--lock-metrics", "b/, a/*,b/ ,c *,\n*\r\n"]), ["", "a/", "b/", "c "]);
    let file = file("lock_metrics = [\"a/\", \"line\\nbreak\"]");
    let config = ["--config", file.path().to_str().unwrap()];
    assert_eq!(measured(&config), ["a/", "line\nbreak"]);
    assert!(measured(&[&config[..], &["--lock-metrics", "off"]].concat()).is_empty());

    let list = |count: usize| (0..count).map(|number| format!("{number}/")).collect::<Vec<_>>().join(",");
    assert_eq!(measured(&["--lock-metrics", &format!("{},0/*", list(64))]).len(), 64);
    check_refused(&["--lock-metrics", &list(65)], &["--lock-metrics", "at most 64", "65"]);
    for (bad, why) in
        [("a/,,b/", "1 to 1024 bytes"), (" ", "1 to 1024"), (&"x".repeat(1_025), "1024"), ("a/*/b", "pattern")]
    {
        check_refused(&["--lock-metrics", bad], &["--lock-metrics", why]);
    }
}

#[test]
fn the_most_connections_fit_the_unit() {
    let unit = include_str!("../../../deploy/lockstead.service");
    let descriptors: u64 = unit.lines().find_map(|line| line.strip_prefix("LimitNOFILE=")?.parse().ok()).unwrap();
    // The peer port takes up to 1,024 connections.
    assert!(CONNECTIONS_LIMIT + 2_048 <= descriptors);
    assert_eq!(load(&[]).unwrap().options.connections_max, 10_000);
    assert_eq!(load(&["--connections-max", "60000"]).unwrap().options.connections_max, 60_000);
    for bad in ["99", "60001"] {
        check_refused(&["--connections-max", bad], &["--connections-max", "100", "60000"]);
    }
}
