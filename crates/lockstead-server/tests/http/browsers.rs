//! What a browser sends for a page of somebody else changes nothing, and its page learns nothing.

use lockstead_api::{
    ACQUIRE_PATH, BACKUP_PATH, BREAK_PATH, CANCEL_PATH, CHECK_PATH, CLUSTER_PATH, DEMOTE_PATH, GET_PATH,
    HOLD_OFF_END_PATH, LEADER_PATH, LIST_PATH, MEMBER_PATH, MEMBERS_PATH, PROMOTE_PATH, RELEASE_PATH, RENEW_PATH,
    SNAPSHOT_PATH, WAITING_PATH,
};

use lockstead_server::ServerConfig;

use crate::wire::{Answer, Server};

/// The last is no path yet: what comes later is kept from browsers too.
const PATHS: [&str; 20] = [
    ACQUIRE_PATH,
    RELEASE_PATH,
    CANCEL_PATH,
    RENEW_PATH,
    GET_PATH,
    LIST_PATH,
    CHECK_PATH,
    WAITING_PATH,
    BREAK_PATH,
    CLUSTER_PATH,
    SNAPSHOT_PATH,
    MEMBERS_PATH,
    MEMBER_PATH,
    PROMOTE_PATH,
    DEMOTE_PATH,
    LEADER_PATH,
    BACKUP_PATH,
    HOLD_OFF_END_PATH,
    "/metrics",
    "/v1/of/tomorrow",
];
const JSON: &str = "content-type: application/json\r\n";

async fn ask(server: &Server, method: &str, path: &str, headers: &str) -> Answer {
    let path = path.replace("{id}", "3");
    let mut client = server.connect().await;
    client.send(&format!("{method} {path} HTTP/1.1\r\n{headers}content-length: 2\r\n\r\n{{}}")).await;
    client.answer().await
}

#[tokio::test]
async fn a_page_of_another_site_gets_nowhere_on_any_path() {
    let mut server = Server::start(vec![]).await;
    for (method, path) in PATHS.iter().flat_map(|path| ["POST", "PUT", "DELETE", "GET"].map(|method| (method, path))) {
        for headers in [
            "host: localhost:7401\r\nsec-fetch-site: cross-site\r\norigin: http://localhost:7401\r\n",
            "host: localhost:7401\r\nsec-fetch-site: same-site\r\n",
            "host: 127.0.0.1:7401\r\norigin: http://evil.example\r\n",
            "host: 127.0.0.1:7401\r\norigin: http://127.0.0.1:8000\r\n",
            "host: 127.0.0.1:7401\r\norigin: null\r\n",
            // A name that was pointed at this machine: to the browser it is the page's own site.
            "host: evil.example:7401\r\nsec-fetch-site: same-origin\r\norigin: http://evil.example:7401\r\n",
            "host: 127.0.0.1.evil.example\r\n",
            "host: localhost.evil.example\r\n",
        ] {
            let refused = ask(&server, method, path, &format!("{headers}{JSON}")).await;
            assert_eq!(refused.code(), "cross_site", "{method} {path} {headers}");
            assert_eq!(refused.header("access-control-allow-origin"), None);
        }
    }
    assert!(server.events.try_recv().is_err());
    assert!(server.node.known.lock().unwrap().members_asked.is_empty());
}

#[tokio::test]
async fn a_form_gets_nowhere_even_from_a_browser_that_does_not_say_where_it_is_from() {
    let server = Server::start(vec![]).await;
    for path in PATHS {
        for kind in ["", "content-type: text/plain\r\n", "content-type: multipart/form-data; boundary=x\r\n"] {
            let refused = ask(&server, "POST", path, &format!("host: localhost\r\n{kind}")).await;
            assert_eq!(refused.code(), "unsupported_media_type", "{path} {kind}");
        }
    }
    assert!(server.node.known.lock().unwrap().members_asked.is_empty());
}

#[tokio::test]
async fn the_nodes_own_pages_and_programs_are_answered() {
    let server = Server::start(vec![]).await;
    for headers in [
        "host: localhost\r\n",
        "host: LOCALHOST:7401\r\n",
        "host: 127.0.0.1:7401\r\n",
        "host: [::1]:7401\r\n",
        "host: [::1]\r\n",
        "host: localhost:7401\r\nsec-fetch-site: same-origin\r\norigin: http://localhost:7401\r\n",
        "host: localhost:7401\r\nsec-fetch-site: none\r\n",
        "host: 127.0.0.1:7401\r\norigin: http://127.0.0.1:7401\r\n",
    ] {
        assert_eq!(ask(&server, "GET", "/livez", &format!("{headers}{JSON}")).await.status, 200, "{headers}");
    }
}

#[tokio::test]
async fn a_node_on_loopback_is_called_by_its_own_names_too() {
    let config = ServerConfig { names: vec!["vm".to_owned()], ..ServerConfig::default() };
    let server = Server::start_with(vec![], config).await;
    for (host, status) in [("vm:7401", 200), ("VM", 200), ("vm.evil.example", 403), ("other", 403)] {
        assert_eq!(ask(&server, "GET", "/livez", &format!("host: {host}\r\n{JSON}")).await.status, status, "{host}");
    }
}

#[tokio::test]
async fn a_request_names_one_host() {
    let server = Server::start(vec![]).await;
    for headers in ["", "host: localhost\r\nhost: localhost\r\n"] {
        let refused = ask(&server, "GET", "/livez", &format!("{headers}{JSON}")).await;
        assert_eq!((refused.status, refused.code().as_str()), (400, "invalid_field"), "{headers}");
    }
}
