//! The lines of `status` about nodes that are overloaded, or nearly so by renewals.

use std::collections::BTreeMap;

use lockstead_client::Reply;
use lockstead_client::api::ClusterAnswer;
use serde::Deserialize;

use crate::output::escaped;

#[derive(Deserialize)]
struct View {
    overload: Option<Overload>,
    renewal_load_percent: Option<u64>,
}

#[derive(Deserialize)]
struct Overload {
    queue_delay_ms: u64,
    waiting_room_percent: u64,
    busiest: Vec<Sender>,
    most_waiting: Vec<Sender>,
}

#[derive(Deserialize)]
struct Sender {
    address: String,
    key: Option<String>,
    #[serde(rename = "requests_per_second", alias = "places")]
    count: u64,
}

/// The lines about these nodes. Only a node itself knows its load.
pub(super) fn lines<'a>(views: impl Iterator<Item = &'a Reply<ClusterAnswer>>) -> Vec<String> {
    let lines = views.map(|view| (view.outcome.node_id, lines_of(view.outcome.node_id, &view.body)));
    lines.filter(|(_, lines)| !lines.is_empty()).collect::<BTreeMap<_, _>>().into_values().flatten().collect()
}

fn lines_of(node: u64, view: &[u8]) -> Vec<String> {
    let Ok(View { overload, renewal_load_percent }) = serde_json::from_slice(view) else { return Vec::new() };
    let of_renewals = renewal_load_percent.map(|percent| {
        format!(
            "node {node} IS NEAR ITS LIMIT: renewals take {percent} % of its capacity. Beyond it, locks can expire \
             under their holders. Use longer TTLs or fewer locks, or give the nodes more CPU."
        )
    });
    overload.map(|overload| of_overload(node, overload)).into_iter().chain(of_renewals).collect()
}

fn of_overload(
    node: u64,
    Overload { queue_delay_ms, waiting_room_percent, busiest, most_waiting }: Overload,
) -> String {
    let (busiest, most_waiting) = (sentence("Requests per second", &busiest), sentence("Waiting", &most_waiting));
    escaped(&format!(
        "node {node} IS OVERLOADED: requests queue for {queue_delay_ms} ms, and its waiting room is \
         {waiting_room_percent} % full.{busiest}{most_waiting}"
    ))
}

fn sentence(title: &str, senders: &[Sender]) -> String {
    let senders = senders.iter().map(|Sender { address, key, count }| {
        let key = key.as_ref().map_or_default(|key| format!(" with key {key}"));
        format!("{count} from {address}{key}")
    });
    let senders = senders.collect::<Vec<_>>().join(", ");
    if senders.is_empty() { senders } else { format!(" {title}: {senders}.") }
}

#[cfg(test)]
mod tests {
    use super::lines_of;

    #[test]
    fn an_overloaded_node_gets_a_line_with_its_busiest_senders() {
        let view = br#"{"node_id": 2, "overload": {"queue_delay_ms": 340, "waiting_room_percent": 99, "busiest": [
            {"address": "10.0.3.7", "key": "billing", "requests_per_second": 18200},
            {"address": "::1", "key": null, "requests_per_second": 40}
        ], "most_waiting": [{"address": "10.0.3.9", "key": null, "places": 3700}]}}"#;
        let expected = "node 2 IS OVERLOADED: requests queue for 340 ms, and its waiting room is 99 % full. Requests per \
                        second: 18200 from 10.0.3.7 with key billing, 40 from ::1. Waiting: 3700 from 10.0.3.9.";
        assert_eq!(lines_of(2, view), [expected]);
        assert_eq!(lines_of(2, br#"{"node_id": 2}"#), [""; 0]);
    }

    #[test]
    fn a_leader_near_its_limit_gets_a_line_without_being_overloaded() {
        let lines = lines_of(1, br#"{"node_id": 1, "renewal_load_percent": 83}"#);
        assert!(
            matches!(&lines[..], [line] if line.starts_with("node 1 IS NEAR ITS LIMIT: renewals take 83 %")),
            "{lines:?}"
        );
    }
}
