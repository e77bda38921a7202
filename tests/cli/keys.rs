//! `lockstead key apply`.

use std::fs;

use tempfile::TempDir;

use crate::harness::cluster::Setup;
use crate::run::{Ran, lockstead, run_with};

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
    let slip = as_admin(&["key", "apply", "app", "--secret-file", FIRST, "--allow", "read:*"]).must_exit(2);
    assert!(!slip.stderr.contains(FIRST), "{slip:?}");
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
