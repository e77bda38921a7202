//! Endpoints that do not belong together, or are no nodes.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Stdio;

use lockstead_chaos::tls::Certs;
use tempfile::TempDir;

use crate::cli::run::{lockstead, run, run_with};
use crate::harness::api::Api;
use crate::harness::clock::{eventually, secs};
use crate::harness::cluster::{Cluster, Setup};
use crate::harness::node::{LOCKSTEAD, Node};
use crate::harness::ports::free_address;

/// A node that is a cluster of its own.
fn another_cluster(home: &TempDir) -> Node {
    let (api, peer) = (free_address(), free_address());
    let args = ["serve", "--node-id", "1", "--bootstrap", "--listen", &api.to_string()];
    let args = args.iter().map(ToString::to_string).chain(["--peer-listen".to_owned(), peer.to_string()]).collect();
    let mut node = Node::new(1, api, home.path(), args);
    node.start();
    eventually("it serves", secs(20), || node.api().is_ready().then_some(()));
    node
}

/// A web server that has none of our pages; it ends with the test.
fn web_server() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _request = stream.read(&mut [0; 4_096]);
            let _sent =
                stream.write_all(b"HTTP/1.1 404 Not Found\r\ncontent-length: 6\r\nconnection: close\r\n\r\n<html>");
        }
    });
    address
}

#[test]
fn a_wait_goes_on_in_no_other_cluster_than_the_one_it_began_in() {
    let mut cluster = Cluster::start(1);
    let home = TempDir::new().unwrap();
    let other = another_cluster(&home);
    run(&cluster.apis(), &["acquire", "L", "--ttl", "5m"]).must_exit(0);
    let mut command = lockstead(&[cluster.api(1), other.api()], &["acquire", "L", "--wait", "2m"]);
    let waiter = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    cluster.wait_until_waiting(1);
    cluster.node(1).kill();
    let output = waiter.wait_with_output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!((output.status.code(), output.stdout.is_empty()), (Some(2), true), "{output:?}");
    assert!(stderr.contains(&other.api_address.to_string()) && stderr.contains("belongs to cluster"), "{stderr}");
    other.api().get("L").unwrap().must_be(404, "not_held");
}

#[test]
fn what_is_no_node_is_passed_over_and_named_if_there_is_nothing_else() {
    let cluster = Cluster::start(1);
    let web = Api::at(web_server());
    for (args, code) in [(&["status"][..], 0), (&["member", "list"], 0), (&["get", "L"], 1), (&["acquire", "L"], 0)] {
        run(&[Api::at(web.address), cluster.api(1)], args).must_exit(code);
        let ran = run(&[Api::at(web.address)], &[args, &["--timeout", "1s"]].concat()).must_exit(69);
        assert!(ran.stderr.contains("does not answer like a lockstead node"), "{ran:?}");
    }
}

/// However long it may wait: nothing will change.
#[test]
fn a_wait_ends_at_once_if_the_addresses_or_the_ca_are_wrong() {
    let home = TempDir::new().unwrap();
    let (plain, secure) = (Cluster::start(1), Setup::of(1).with_tls(home.path()).start());
    let other = Certs::make(LOCKSTEAD.as_ref(), home.path().join("other")).unwrap();
    let (plain, secure) = (plain.api(1).address, secure.api(1).address);
    for (endpoint, why) in [
        (format!("http://{secure}"), "it doesn't speak HTTP: try https://"),
        (format!("https://{plain}"), "it doesn't speak TLS: try http://"),
        (format!("https://{secure}"), "its certificate was signed by another CA"),
    ] {
        for args in [&["acquire", "L", "--wait", "2h"][..], &["exec", "L", "--wait", "2h", "--", "true"]] {
            let mut command = lockstead(&[], args);
            command.env("LOCKSTEAD_ENDPOINTS", &endpoint).env("LOCKSTEAD_CA", other.dir().join("ca.pem"));
            let ran = run_with(command, "").must_exit(69);
            assert!(ran.stderr.contains(why), "{ran:?}");
        }
    }
}

#[test]
fn a_list_may_be_untidy_and_a_password_in_it_is_never_shown() {
    let cluster = Cluster::start(1);
    let untidy = format!(" HTTP://{}// ,\n{},", cluster.api(1).address, free_address());
    for args in [&["status"][..], &["exec", "L", "--", "true"]] {
        let with = |endpoints: &str| {
            let mut command = lockstead(&[], args);
            command.env("LOCKSTEAD_ENDPOINTS", endpoints);
            run_with(command, "")
        };
        with(&untidy).must_exit(0);
        let refused = with("http://me:secret@127.0.0.1:1").must_exit(2);
        assert!(refused.stderr.contains("password") && !refused.stderr.contains("secret"), "{refused:?}");
    }
}

/// A proxy for GET requests that makes a node look like a newer one; it ends with the test.
fn newer(node: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let (mut request, mut answer) = ([0; 4_096], String::new());
            let length = stream.read(&mut request).unwrap_or(0);
            let request = String::from_utf8_lossy(&request[..length]).replacen("\r\n", "\r\nconnection: close\r\n", 1);
            let mut node = TcpStream::connect(node).unwrap();
            let _passed_on = node.write_all(request.as_bytes()).and_then(|()| node.read_to_string(&mut answer));
            // Each new word is as long as the old one.
            let words =
                [("exclusive", "semaphore"), ("broken", "seized"), (r#""role":"leader""#, r#""role":"warden""#)];
            let answer = words.iter().fold(answer, |answer, (old, new)| answer.replace(old, new));
            let _sent = stream.write_all(answer.as_bytes());
        }
    });
    address
}

#[test]
fn the_values_of_a_newer_node_are_shown_as_it_says_them() {
    let cluster = Cluster::start(1);
    let (apis, newer) = (cluster.apis(), [Api::at(newer(cluster.api(1).address))]);
    run(&apis, &["acquire", "L", "--ttl", "5m"]).must_exit(0);
    let fence = run(&apis, &["acquire", "M", "--ttl", "5m", "--print", "fence"]).must_exit(0);
    run(&apis, &["break", "M", "--fence", fence.only_line(), "--reason", "stuck"]).must_exit(0);
    for (args, word) in [
        (&["get", "L"][..], "semaphore"),
        (&["get", "M"], "seized: stuck"),
        (&["list"], "seized: stuck"),
        (&["list", "--json"], r#""mode":"semaphore""#),
        (&["status"], "warden"),
    ] {
        let shown = run(&newer, args).must_exit(0).stdout;
        assert!(shown.contains(word) && !shown.contains("expired"), "{args:?}: {shown}");
    }
}

#[test]
fn a_huge_file_is_not_read_as_a_certificate() {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(17 << 20).unwrap();
    for option in ["--ca", "--cert"] {
        let ran = run(&[], &["get", "L", "--endpoints=https://127.0.0.1:1", option, file.path().to_str().unwrap()]);
        assert!(ran.must_exit(2).stderr.contains("it is larger than 16 MiB"), "{option}");
    }
}
