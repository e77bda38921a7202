//! A view for the tests of this folder.

use lockstead_client::api::ClusterAnswer;

/// As node 1 sees it: it leads, and node 2 has not answered for a minute.
pub(super) fn two_nodes() -> ClusterAnswer {
    serde_json::from_str(
        r#"{"cluster_id":"c","node_id":1,"peer":"h1:2","leader":1,"term":3,"last_log":9,
        "committed":9,"applied":9,"lease_ms":61000,"failures_tolerated":0,"snapshot":null,
        "tail":{"entries":9,"bytes":900},"live_records":3,"cooldowns":1,"waiting":5,
        "longest_wait_ms":250123,"hold_off_ms":0,"founders":0,"disk_bytes":20480,"membership":"3-7",
        "bootstrapping":false,"members":[
        {"id":1,"role":"leader","api":"h1:1","peer":"h1:2","incarnation":"i","version":"0.1.0","starts":1,"reachable":true,
         "last_contact_ms":0,"matched":9,"lag":0},
        {"id":2,"role":"follower","api":"h2:1","peer":"h2:2","incarnation":"i","version":"0.1.0","starts":1,"reachable":false,
         "last_contact_ms":61234,"matched":4,"lag":5}]}"#,
    )
    .unwrap()
}
