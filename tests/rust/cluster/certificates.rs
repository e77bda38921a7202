//! The files in a node's TLS directory: wrong ones, new ones, and that of a public CA.

use std::fs;
use std::path::Path;
use std::process::Output;

use lockstead_chaos::process::isolated;
use lockstead_chaos::tls::Certs;
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use rustix::process::Signal;

use crate::cluster::secure::start;
use crate::harness::clock::{eventually, secs};
use crate::harness::node::{LOCKSTEAD, Node};
use crate::harness::ports::free_address;

const NODE_PEM: &str = "127.0.0.1/node.pem";

fn read(certs: &Certs, file: &str) -> String {
    fs::read_to_string(certs.dir().join(file)).unwrap()
}

fn of_another_ca(home: &Path) -> Certs {
    Certs::make(LOCKSTEAD.as_ref(), home.join("other")).unwrap()
}

/// A key and a node's certificate that is valid in one year only.
fn valid_in(year: i32) -> String {
    let (mut params, key) =
        (CertificateParams::new(["peer.lockstead".to_owned()]).unwrap(), KeyPair::generate().unwrap());
    (params.not_before, params.not_after) = (date_time_ymd(year, 1, 1), date_time_ymd(year, 12, 31));
    key.serialize_pem() + &params.self_signed(&key).unwrap().pem()
}

/// Writes a file and sends SIGHUP. The node has to say this before it would look at its files by itself.
fn replace(node: &Node, file: &Path, text: &str, expected: &str) {
    let begun = node.output().len();
    fs::write(file, text).unwrap();
    node.signal(Signal::HUP);
    eventually(expected, secs(8), || node.output()[begun..].contains(expected).then_some(()));
}

#[test]
fn wrong_files_are_named_and_stop_a_start_but_no_node_that_runs() {
    let (cluster, certs, home) = start(1);
    let node = cluster.nodes().next().unwrap();
    let (file, right) = (certs.dir().join(NODE_PEM), read(&certs, NODE_PEM));
    let (key, certificate) = right.split_at(right.find("-----BEGIN CERTIFICATE").unwrap());
    for (wrong, why) in [
        (valid_in(2001), "it expired on 2001-12-31"),
        (valid_in(2999), "it is not valid before 2999-01-01: is this machine's clock right?"),
        (right[..right.len() - 100].to_owned(), "it is damaged or incomplete"),
        (key.to_owned(), "there is no certificate in it"),
        // The parser's own error might quote the key.
        (
            format!("{}\n{certificate}", read(&certs, "ca.key").replace('\n', "?")),
            "each -----BEGIN must have a line of its own: remove quotes, and use real line breaks",
        ),
        (certificate.to_owned(), "its private key is missing, damaged or encrypted"),
        (read(&certs, "ca.key") + certificate, "the private key belongs to another certificate"),
        (
            read(&of_another_ca(home.path()), NODE_PEM),
            "it was not signed by the cluster's CA, or an intermediate certificate is missing",
        ),
    ] {
        let expected = format!("{}: {why}\n", file.display());
        replace(node, &file, &wrong, &expected);
        assert_eq!(node.api().metric("certificates_refused"), Some(1.0), "{why}");
        let started = isolated(LOCKSTEAD).args(node.args()).arg("--data-dir").arg(home.path()).output().unwrap();
        let said = String::from_utf8_lossy(&started.stderr);
        assert!(started.status.code() == Some(2) && said.contains(&expected), "{started:?}");
    }
    replace(node, &file, &format!("{right}\n"), "now using the new certificates");
    assert_eq!(node.api().metric("certificates_refused"), Some(0.0));
    cluster.must_work();
}

#[test]
fn a_running_node_refuses_the_files_of_an_unrelated_ca_but_follows_a_rotation_to_it() {
    let (cluster, certs, home) = start(1);
    let node = cluster.nodes().next().unwrap();
    let other = of_another_ca(home.path());
    let [ca_file, node_file] = ["127.0.0.1/ca.pem", NODE_PEM].map(|file| certs.dir().join(file));
    let old_node = read(&certs, NODE_PEM);
    fs::write(&ca_file, read(&other, "ca.pem")).unwrap();
    replace(node, &node_file, &read(&other, NODE_PEM), "it is from another CA than the files in use");
    assert!(node.api().cluster().unwrap().text.contains("it can't use its new certificates"));
    cluster.must_work();

    fs::write(&node_file, old_node).unwrap();
    replace(node, &ca_file, &(read(&certs, "ca.pem") + &read(&other, "ca.pem")), "now using the new");
    replace(node, &node_file, &read(&other, NODE_PEM), "now using the new");
    replace(node, &ca_file, &read(&other, "ca.pem"), "now using the new");
}

#[test]
fn a_node_with_the_files_of_another_cluster_joins_once_it_gets_the_right_ones() {
    let (cluster, certs, home) = start(1);
    let (other, address) = (of_another_ca(home.path()), free_address());
    let member = cluster.nodes().next().unwrap().api_address;
    let line = format!("serve --node-id 2 --listen {address} --peer-listen {} --join {member}", free_address());
    let mut joiner =
        Node::new(2, address, home.path(), line.split(' ').map(str::to_owned).chain(other.args()).collect());
    joiner.start();
    eventually("it is not let in", secs(20), || joiner.output().contains("signed by another CA").then_some(()));
    for file in ["127.0.0.1/ca.pem", NODE_PEM] {
        fs::write(other.dir().join(file), read(&certs, file)).unwrap();
    }
    joiner.signal(Signal::HUP);
    eventually("it has joined", secs(20), || (cluster.api(1).metric("voters") == Some(2.0)).then_some(()));
}

#[test]
fn clients_get_the_public_certificate_by_its_name_and_all_others_that_of_the_node() {
    let (mut cluster, certs, home) = start(1);
    let (node, public) = (cluster.nodes().next().unwrap(), of_another_ca(home.path()));
    let list = |host: &str, trusted: &Certs| -> Output {
        let mut command = isolated(LOCKSTEAD);
        command.args([
            "list",
            "--timeout",
            "3s",
            "--endpoints",
            &format!("https://{host}:{}", node.api_address.port()),
        ]);
        // That file stands in for the CAs of the system.
        command.env("SSL_CERT_FILE", trusted.dir().join("ca.pem")).env("LOCKSTEAD_CERT", certs.dir().join("admin.pem"));
        command.output().unwrap()
    };
    assert!(!list("localhost", &public).status.success());
    let file = certs.dir().join("127.0.0.1/public.pem");
    replace(node, &file, "", "public.pem: there is no certificate in it");
    replace(node, &file, &valid_in(2001), "clients refuse public.pem after 2001-12-31");
    let metrics = node.api().call("GET", "/metrics", None, secs(0)).unwrap();
    assert!(metrics.text.contains(r#"expiry_timestamp_seconds{of="public"} 1009756800"#), "{metrics:?}");
    assert!(list("localhost", &certs).status.success(), "public.pem is for another name");
    replace(node, &file, &read(&public, NODE_PEM), "now using the new certificates");
    replace(node, &file, &valid_in(2001), "public.pem: it expired on 2001-12-31");
    for listed in [list("localhost", &public), list("127.0.0.1", &certs)] {
        assert!(listed.status.success(), "{listed:?}");
    }
    // The public.pem in use even has the name that nodes ask for.
    let joiner = cluster.start_joiner();
    certs.speak_at(cluster.node(joiner).api_address);
    cluster.wait_until_ready();
}
