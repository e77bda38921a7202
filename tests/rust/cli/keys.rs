//! `lockstead key apply`, and the lists that a key sees.

use std::fs;

use tempfile::TempDir;

use crate::cli::run::{Ran, lockstead, run_with};
use crate::harness::cluster::Setup;

const FIRST: &str = "lsk_0123456789abcdef0123456789abcdef";
const SECOND: &str = "lsk_fedcba9876543210fedcba9876543210";

#[test]
fn a_key_from_a_file_is_made_kept_and_rotated_and_an_old_secret_never_returns() {
    let home = TempDir::new().unwrap();
    let setup = Setup::of(1).with_tls(home.path());
    let certs = setup.certs().dir().to_owned();
    let cluster = setup.start();
    let endpoint = format!("https://{}", cluster.nodes().next().unwrap().api_address);
    let run = |variable: &str, value: &str, args: &[&str]| {
        let mut command = lockstead(&[], args);
        command.env("LOCKSTEAD_ENDPOINTS", &endpoint).env("LOCKSTEAD_CA", certs.join("ca.pem")).env(variable, value);
        run_with(command, "")
    };
    let as_admin = |args: &[&str]| run("LOCKSTEAD_CERT", certs.join("admin.pem").to_str().unwrap(), args);
    let file = home.path().join("the sécret");
    let apply = |content: &str, more: &[&str]| -> Ran {
        fs::write(&file, content).unwrap();
        let ran = as_admin(&[&["key", "apply", "app", "--secret-file", file.to_str().unwrap()], more].concat());
        assert!(!format!("{ran:?}").contains("456789ab") && !format!("{ran:?}").contains("ba987654"), "{ran:?}");
        ran
    };
    let works = |secret| run("LOCKSTEAD_KEY", secret, &["exec", "app/1", "--", "true"]).code == Some(0);
    let allow = ["--allow", "acquire:app/*"];

    for bad in ["", "lsk_456789ab", &FIRST[4..], &format!("{FIRST},"), &format!("{FIRST}\n{SECOND}")] {
        assert!(apply(bad, &allow).must_exit(2).stderr.contains("openssl rand"), "{bad:?}");
    }
    for pasted in [FIRST, &format!(" \"{FIRST}\"")] {
        let slip = as_admin(&["key", "apply", "app", "--secret-file", pasted, "--allow", "read:*"]).must_exit(2);
        assert!(!slip.stderr.contains(FIRST), "{slip:?}");
    }
    apply(&format!("\u{feff}{FIRST}\r\n"), &allow).must_exit(0);
    let listed = as_admin(&["key", "list", "--json"]).must_exit(0).stdout;
    apply(FIRST, &allow).must_exit(0);
    assert_eq!(as_admin(&["key", "list", "--json"]).must_exit(0).stdout, listed);
    assert!(works(FIRST) && !works(SECOND));

    assert!(apply(SECOND, &["--allow", "admin:*"]).must_exit(2).stderr.contains("allows acquire:app/*"));
    assert!(!works(SECOND));
    assert!(apply(SECOND, &allow).must_exit(0).stderr.contains("that one works for 1day more"));
    assert!(works(FIRST) && works(SECOND));
    assert!(apply(FIRST, &allow).must_exit(2).stderr.contains("Make a new secret"));

    as_admin(&["key", "revoke", "app"]).must_exit(0);
    assert!(apply(SECOND, &allow).must_exit(2).stderr.contains("has or had this secret"));
    assert!(!works(SECOND));
}

#[test]
fn a_list_says_that_a_key_sees_only_a_part_and_is_refused_if_it_sees_nothing() {
    let home = TempDir::new().unwrap();
    let setup = Setup::of(1).with_tls(home.path());
    let certs = setup.certs().dir().to_owned();
    let cluster = setup.start();
    let endpoint = format!("https://{}", cluster.nodes().next().unwrap().api_address);
    let run = |variable: &str, value: &str, line: &str| {
        let mut command = lockstead(&[], &line.split(' ').collect::<Vec<_>>());
        command.env("LOCKSTEAD_ENDPOINTS", &endpoint).env("LOCKSTEAD_CA", certs.join("ca.pem")).env(variable, value);
        run_with(command, "")
    };
    let as_admin = |line: &str| run("LOCKSTEAD_CERT", certs.join("admin.pem").to_str().unwrap(), line).must_exit(0);
    let as_key = |key: &Ran, line: &str| run("LOCKSTEAD_KEY", key.only_line(), line);
    let team = as_admin("key new team --allow admin:app/* --allow read:/metrics");
    let prometheus = as_admin("key new prometheus --allow read:/metrics");
    // With a paused lock, `list --json` builds its own page.
    as_admin("pause app/1 --reason test");
    let note = "only the names that your API key may read";

    for line in ["list", "list --stale", "job list --overdue", "sequence list", "waiting", "top", "history --since 1h"]
    {
        as_key(&prometheus, line).must_exit(77);
        let part = as_key(&team, line).must_exit(0);
        assert!(part.stderr.matches(note).count() == 1 && !part.stdout.contains(note), "{line}: {part:?}");
        let json = format!("{line} --json");
        assert!(as_key(&team, &json).stdout.contains(r#""filtered":true"#), "{line}");
        let all = as_admin(&json);
        assert!(!all.stderr.contains(note) && !all.stdout.contains("filtered"), "{line}: {all:?}");
    }
    for line in ["job forget --prefix a", "sequence reset --prefix a"] {
        assert!(as_key(&team, line).must_exit(1).stderr.contains(note), "{line}");
    }
    let own = as_key(&team, "job list --overdue --prefix app/").must_exit(0);
    assert_eq!(own.stdout + &own.stderr, "no job is overdue\n");
    as_key(&team, "job list --overdue --prefix /").must_exit(77);
    as_key(&prometheus, "watch --prefix=").must_exit(77);
}
