//! What the runbooks rely on: the gate of `status --wait`, its warnings, and a recovery on another host.

use std::fs;
use std::time::SystemTime;

use lockstead_raft::{ADMIN_NAME, certificates_in};
use rcgen::{CertificateParams, DistinguishedName, DnType, Issuer, KeyPair, date_time_ymd};
use rustix::process::Signal;

use crate::cli::run::run;
use crate::cluster::secure;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::locker::take;
use crate::harness::node::Node;
use crate::harness::ports::free_address;

#[test]
fn the_gate_passes_only_once_a_restarted_node_is_back() {
    let mut cluster = Setup::steady(3).start();
    let (leader, [restarted, _]) = cluster.leader_and_others();
    cluster.node(restarted).kill();
    // The leader still takes it for healthy, and no endpoint leads to it.
    let stopped = run(&[cluster.api(leader)], &["status", "--wait=1s"]).must_exit(69);
    assert!(stopped.stderr.contains(&format!("node {restarted}")), "{stopped:?}");
    run(&cluster.apis(), &["status"]).must_exit(0);

    cluster.node(restarted).start();
    run(&cluster.apis(), &["status", "--wait=1m"]).must_exit(0);
    assert!(cluster.api(restarted).is_ready());
    cluster.node(restarted).kill();
    cluster.node(restarted).start();
    run(&[cluster.api(restarted)], &["status", "--ready", "--wait=1m"]).must_exit(0);

    cluster.node(restarted).kill();
    cluster.node(restarted).wipe();
    cluster.restart_as(restarted, &["--standby"]);
    run(&cluster.apis(), &["status", "--wait=2s"]).must_exit(69);
}

#[test]
fn the_gate_passes_without_a_dead_member_only_if_the_endpoints_leave_it_out_and_another_can_be_lost() {
    let mut cluster = Setup::steady(5).start();
    let (leader, [dead, second, third, _]) = cluster.leader_and_others();
    cluster.node(dead).kill();
    let others = cluster.apis_without(dead);
    let passed = run(&others, &["status", "--wait=1m"]).must_exit(0);
    assert!(passed.stdout.contains("DOES NOT ANSWER, 1 more can be lost"), "{passed:?}");
    assert!(passed.stderr.contains(&format!("going on without node {dead}")), "{passed:?}");

    let without = |cluster: &Cluster, ids: [u64; 2]| {
        cluster.ids().into_iter().filter(|id| !ids.contains(id)).map(|id| cluster.api(id)).collect::<Vec<_>>()
    };
    for endpoints in [cluster.apis(), vec![cluster.api(leader)], without(&cluster, [dead, third])] {
        run(&endpoints, &["status", "--wait=0s"]).must_exit(69);
    }
    cluster.node(second).kill();
    run(&others, &["status", "--wait=0s"]).must_exit(69);
    let rest = without(&cluster, [dead, second]);
    eventually("both are shown", secs(30), || {
        run(&rest, &["status"]).stdout.contains("no more can be lost").then_some(())
    });
    run(&rest, &["status", "--wait=0s"]).must_exit(69);
}

#[test]
fn a_limit_gets_a_warning_from_four_fifths_on() {
    let cluster = Setup::of(1).with_args(&["--locks-max=5"]).start();
    for held in 1..=4 {
        take(&cluster.api(1), &held.to_string(), secs(600));
        let shown = run(&cluster.apis(), &["status"]).must_exit(0).stdout;
        assert_eq!(shown.contains("\nWARNING: the limit `locks` is"), held == 4, "{shown}");
    }
    let metrics = cluster.api(1).read("/metrics").unwrap();
    for line in ["lockstead_limit_used_ratio{limit=\"locks\"} 0.8\n", "lockstead_holds_total 4\n"] {
        assert!(metrics.text.contains(line), "{metrics:?}");
    }
}

#[test]
fn certificates_and_keys_near_their_end_get_a_warning_also_on_nodes_that_are_no_endpoint() {
    let (cluster, certs, _home) = secure::start(2);
    let endpoint = format!("--endpoints=https://{}", cluster.api(cluster.leader()).address);
    let [ca, cert] = [("ca", "ca.pem"), ("cert", "admin.pem")]
        .map(|(it, file)| format!("--{it}={}", certs.dir().join(file).display()));
    let admin = |args: &[&str]| run(&[], &[args, &[&endpoint, &ca, &cert]].concat()).stdout;
    admin(&["key", "new", "fresh", "--allow=read:*", "--expires=1d"]);
    assert!(!admin(&["status"]).contains("expire"));

    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["locks.example".to_owned()]).unwrap();
    params.not_after = date_time_ymd(2001, 1, 1);
    let public = key.serialize_pem() + &params.self_signed(&key).unwrap().pem();
    fs::write(certs.dir().join("127.0.0.1/public.pem"), public).unwrap();
    cluster.nodes().for_each(|node| node.signal(Signal::HUP));
    eventually("both nodes are named", secs(30), || {
        (admin(&["status"]).matches("its certificate in public.pem has expired").count() == 2).then_some(())
    });
    assert!(cluster.api(1).read("/metrics").unwrap().text.contains("lockstead_expires_soon{of=\"public\"} 1\n"));

    // The warning lasts only for the last fifth of a key's life, so each look has a key of its own coming.
    let mut number = 0;
    eventually("a key is named", secs(60), || {
        number += 1;
        admin(&["key", "new", &format!("brief-{number}"), "--allow=read:*", "--expires=4s"]);
        admin(&["status"]).contains("WARNING: the API key brief-").then_some(())
    });
}

#[test]
fn the_administrator_is_warned_of_a_certificate_that_no_node_knows() {
    let (cluster, certs, home) = secure::start(1);
    let read = |file| fs::read_to_string(certs.dir().join(file)).unwrap();
    let mut ca = CertificateParams::default();
    ca.distinguished_name = DistinguishedName::new();
    let subject = certificates_in(&certs.dir().join("ca.pem")).unwrap().remove(0).subject;
    ca.distinguished_name.push(DnType::CommonName, subject.strip_prefix("CN=").unwrap());
    let issuer = Issuer::new(ca, KeyPair::from_pem(&read("ca.key")).unwrap());
    let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::new([ADMIN_NAME.to_owned()]).unwrap());
    params.not_after = (SystemTime::now() + secs(86_400)).into();
    let file = home.path().join("ending.pem");
    fs::write(&file, key.serialize_pem() + &params.signed_by(&key, &issuer).unwrap().pem()).unwrap();

    let endpoint = format!("--endpoints=https://{}", cluster.api(1).address);
    let ca = format!("--ca={}", certs.dir().join("ca.pem").display());
    let shown = run(&[], &["status", &endpoint, &ca, &format!("--cert={}", file.display())]).must_exit(0).stdout;
    assert!(shown.contains("ending.pem expires in 23 h"), "{shown}");
}

#[test]
fn a_recovered_node_takes_other_addresses_at_its_first_start_only() {
    let mut cluster = Cluster::start(1);
    let cluster_id = |node: &Node| node.api().cluster().unwrap().body["cluster_id"].as_str().unwrap().to_owned();
    let recover = |node: &Node, id: &str| {
        run(&[], &["recover", "--data-dir", node.dir.to_str().unwrap(), "--confirm", id, "--holders-are-dead"])
            .must_exit(0);
    };
    let node = cluster.node(1);
    let id = cluster_id(node);
    node.kill();
    recover(node, &id);
    let peer = free_address().to_string();
    node.set_option("--peer-listen", &peer);
    node.start();
    eventually("it has moved", secs(30), || {
        (node.api().cluster().ok()?.body["members"][0]["peer"] == peer).then_some(())
    });
    take(&node.api(), "L", secs(60));

    let id = cluster_id(node);
    node.kill();
    node.set_option("--peer-listen", &free_address().to_string());
    node.start();
    assert_eq!(node.wait_for_exit(secs(30)).code(), Some(2));
    assert!(node.output().contains("recover the node again"), "{}", node.output());
    recover(node, &id);
    node.start();
    eventually("it is ready", secs(30), || node.api().is_ready().then_some(()));
}
