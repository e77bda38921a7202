//! Commands, options and environment variables of the last release.

use std::collections::BTreeMap;

use crate::cli::run::run;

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
