//! `check` and `whoami`.

use crate::cli::run::run;
use crate::harness::cluster::{Cluster, Setup};

#[test]
fn only_the_current_fencing_token_passes_a_check() {
    let cluster = Cluster::start(1);
    let apis = cluster.apis();
    let granted = run(&apis, &["acquire", "L", "--ttl=5m", "--print=fence"]).must_exit(0);
    let fence = granted.only_line();
    let current = run(&apis, &["check", "L", fence]).must_exit(0);
    assert_eq!(current.stdout + &current.stderr, "");
    assert_eq!(run(&apis, &["check", "L", "7", "--json"]).must_exit(76).only_line(), r#"{"current":false}"#);
    run(&apis, &["check", "free", fence]).must_exit(76);
    run(&apis, &["check", "L", ""]).must_exit(2);
    run(&apis, &["break", "L", "--fence", fence, "--reason", "stuck"]).must_exit(0);
    assert!(run(&apis, &["check", "L", fence]).must_exit(76).stderr.contains("is not held with fence"));
}

#[test]
fn whoami_names_the_cluster_and_says_that_it_has_no_keys() {
    let cluster = Setup::of(1).with_args(&["--cluster-name", "prod-eu"]).start();
    let shown = run(&cluster.apis(), &["whoami"]).must_exit(0).stdout;
    assert!(shown.starts_with("cluster    prod-eu\n") && shown.contains("doesn't check keys"), "{shown}");
}
