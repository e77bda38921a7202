//! Commands, options and environment variables of the last release.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::cli::run::run;
use crate::harness::cluster::Cluster;

const OPTIONS: &str = include_str!("../../../releases/options.txt");

#[test]
fn every_option_and_variable_of_the_last_release_is_still_known() {
    let mut helps = BTreeMap::new();
    let is_gone = |line: &&str| {
        let words: Vec<&str> = line.split(' ').collect();
        let (command, rest) = words.split_at(words.iter().position(|word| word.starts_with('-')).unwrap());
        // Nothing runs, even if the option takes the first --help as its value.
        let said = run(&[], &[command, &[rest[0], "--help", "--help"]].concat()).stderr;
        let is_unknown = said.contains("unexpected argument") || said.contains("unrecognized subcommand");
        // Every option of `serve` has a variable and a key in the file: see the tests of src/serve/config.
        let variable = rest.get(1).filter(|_| command != ["serve"]);
        let help = helps.entry(command.join(" ")).or_insert_with(|| run(&[], &[command, &["--help"]].concat()).stdout);
        is_unknown || variable.is_some_and(|name| !help.contains(name))
    };
    assert_eq!(OPTIONS.lines().filter(is_gone).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn acquire_with_json_prints_the_response_also_if_it_is_a_refusal() {
    let cluster = Cluster::start(1);
    let acquire = |code| -> Value {
        serde_json::from_str(&run(&cluster.apis(), &["acquire", "L", "--json"]).must_exit(code).stdout).unwrap()
    };
    assert!(acquire(0)["token"].is_string());
    assert_eq!(acquire(75)["error"]["code"], "held");
    run(&cluster.apis(), &["acquire", "L", "--json", "--print", "fence"]).must_exit(2);
}

#[test]
fn old_spellings_are_not_in_the_help() {
    let help = ["serve", "acquire"].map(|command| run(&[], &[command, "--help"]).must_exit(0).stdout).concat();
    for option in ["--heartbeat-ms", "--election-min-ms", "--election-max-ms", "--json"] {
        assert!(!help.contains(option), "{help}");
    }
}
