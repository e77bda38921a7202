//! `lockstead cert`: what it refuses, and who can read what it writes.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use tempfile::TempDir;

use crate::cli::run::{Ran, run};

fn cert(args: &[&str]) -> Ran {
    run(&[], &[&["cert"], args].concat())
}

#[test]
fn certificates_are_made_for_each_node_once() {
    let home = TempDir::new().unwrap();
    let dir = home.path().join("certs");
    let path = dir.to_str().unwrap();
    let twice = cert(&["new", path, "--node", "n1,10.0.0.1", "--node", "n1,10.0.0.2"]).must_exit(2);
    assert!(twice.stderr.contains("same first name") && !dir.exists(), "{twice:?}");
    let made = cert(&["new", path, "--node", "n1,10.0.0.1"]).must_exit(0);
    assert!(made.stdout.contains("--endpoints https://n1:7401"), "{made:?}");
    cert(&["new", path, "--node", "n2"]).must_exit(2);
    // Nothing is made if a part can't be.
    let there = cert(&["add", path, "--node", "n2", "--node", "n1"]).must_exit(2);
    assert!(there.stderr.contains("n1 exists already") && !dir.join("n2").exists(), "{there:?}");
    cert(&["add", path, "--node", "n2"]).must_exit(0);
    for (file, mode) in
        [("ca.key", 0o600), ("admin.pem", 0o600), ("n2/node.pem", 0o600), ("ca.pem", 0o644), ("n2/ca.pem", 0o644)]
    {
        assert_eq!(fs::metadata(dir.join(file)).unwrap().permissions().mode() & 0o777, mode, "{file}");
    }
    let shown = cert(&["show", path]).must_exit(0).stdout;
    assert!(shown.contains("n1,10.0.0.1") && shown.contains("n2/node.pem"), "{shown}");
}

#[test]
fn a_key_that_is_not_the_ca_s_signs_nothing() {
    let home = TempDir::new().unwrap();
    let [one, other] = ["one", "other"].map(|name| home.path().join(name));
    for dir in [&one, &other] {
        cert(&["new", dir.to_str().unwrap(), "--node", "n1"]).must_exit(0);
    }
    fs::copy(other.join("ca.key"), one.join("ca.key")).unwrap();
    let before = fs::read(one.join("n1/node.pem")).unwrap();
    let refused = cert(&["renew", one.to_str().unwrap()]).must_exit(2);
    assert!(refused.stderr.contains("is not the key of the ca.pem beside it"), "{refused:?}");
    assert_eq!(fs::read(one.join("n1/node.pem")).unwrap(), before);
}

#[test]
fn no_error_repeats_a_secret_that_is_damaged_or_given_in_place_of_its_file() {
    let home = TempDir::new().unwrap();
    let (file, pem) = (home.path().join("admin.pem"), "-----BEGIN PRIVATE KEY----- hidden");
    fs::write(&file, pem).unwrap();
    for (option, why) in [
        (format!("--cert={pem}"), "not its content"),
        ("--key-file=lsk_hidden".to_owned(), "not its content"),
        (format!("--cert={}", file.display()), "use real line breaks"),
    ] {
        let ran = run(&[], &["status", "--endpoints", "https://localhost:1", &option]).must_exit(2);
        assert!(ran.stderr.trim_end().ends_with(why) && !ran.stderr.contains("hidden"), "{ran:?}");
    }
}

#[test]
fn a_huge_file_in_a_directory_of_certificates_is_not_read() {
    let home = TempDir::new().unwrap();
    let [dir, node, data] = ["certs", "certs/n1", "data"].map(|name| home.path().join(name).display().to_string());
    cert(&["new", &dir, "--node", "n1"]).must_exit(0);
    for file in ["ca.key", "n1/node.pem"] {
        fs::File::create(format!("{dir}/{file}")).unwrap().set_len(17 << 20).unwrap();
    }
    let serve = run(&[], &["serve", "--bootstrap", "--data-dir", &data, "--tls-dir", &node]);
    for ran in [cert(&["add", &dir, "--node", "n2"]), cert(&["show", &dir]), serve] {
        assert!(ran.stderr.contains("it is larger than 16 MiB"), "{ran:?}");
    }
}
