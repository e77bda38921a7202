//! The lines of `status` about nodes that are overloaded.

use std::collections::BTreeMap;

use lockstead_client::Reply;
use lockstead_client::api::ClusterAnswer;
use serde::Deserialize;

use crate::output::escaped;

#[derive(Deserialize)]
struct View {
    overload: Overload,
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

/// One line for each of these nodes that is overloaded. Only a node itself knows that.
pub(super) fn lines<'a>(views: impl Iterator<Item = &'a Reply<ClusterAnswer>>) -> Vec<String> {
    let lines = views.filter_map(|view| Some((view.outcome.node_id, line(view.outcome.node_id, &view.body)?)));
    lines.collect::<BTreeMap<_, _>>().into_values().collect()
}

fn line(node: u64, view: &[u8]) -> Option<String> {
    let Overload { queue_delay_ms, waiting_room_percent, busiest, most_waiting } =
        serde_json::from_slice::<View>(view).ok()?.overload;
    let (busiest, most_waiting) = (sentence("Requests per second", &busiest), sentence("Waiting", &most_waiting));
    Some(escaped(&format!(
        "node {node} IS OVERLOADED: requests queue for {queue_delay_ms} ms, and its waiting room is \
         {waiting_room_percent} % full.{busiest}{most_waiting}"
    )))
}

fn sentence(title: &str, senders: &[Sender]) -> String {
    let senders = senders.iter().map(|Sender { address, key, count }| {
        let key = key.as_ref().map(|key| format!(" with key {key}")).unwrap_or_default();
        format!("{count} from {address}{key}")
    });
    let senders = senders.collect::<Vec<_>>().join(", ");
    if senders.is_empty() { senders } else { format!(" {title}: {senders}.") }
}

#[cfg(test)]
mod tests {
    use super::line;

    #[test]
    fn an_overloaded_node_gets_a_line_with_its_busiest_senders() {
        let view = br#"{"node_id": 2, "overload": {"queue_delay_ms": 340, "waiting_room_percent": 99, "busiest": [
            {"address": "10.0.3.7", "key": "billing", "requests_per_second": 18200},
            {"address": "::1", "key": null, "requests_per_second": 40}
        ], "most_waiting": [{"address": "10.0.3.9", "key": null, "places": 3700}]}}"#;
        let expected = "node 2 IS OVERLOADED: requests queue for 340 ms, and its waiting room is 99 % full. Requests per \
                        second: 18200 from 10.0.3.7 with key billing, 40 from ::1. Waiting: 3700 from 10.0.3.9.";
        assert_eq!(line(2, view).unwrap(), expected);
        assert_eq!(line(2, br#"{"node_id": 2}"#), None);
    }
}
