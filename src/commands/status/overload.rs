//! The lines of `status` about nodes that are overloaded, or nearly so by renewals.

use std::collections::BTreeMap;

use lockstead_client::api::{ClusterAnswer, Overload};

use crate::output::escaped;

/// The lines about these nodes. Only a node itself knows its load.
pub(super) fn lines<'a>(views: impl Iterator<Item = &'a ClusterAnswer>) -> Vec<String> {
    let lines = views.map(|view| (view.node_id, lines_of(view)));
    lines.filter(|(_, lines)| !lines.is_empty()).collect::<BTreeMap<_, _>>().into_values().flatten().collect()
}

fn lines_of(view: &ClusterAnswer) -> Vec<String> {
    let node = view.node_id;
    let of_renewals = view.renewal_load_percent.map(|percent| {
        format!(
            "node {node} IS NEAR ITS LIMIT: renewals take {percent} % of its capacity. Beyond it, locks can expire \
             under their holders. Use longer TTLs or fewer locks, or give the nodes more CPU."
        )
    });
    view.overload.as_ref().map(|overload| of_overload(node, overload)).into_iter().chain(of_renewals).collect()
}

fn of_overload(node: u64, overload: &Overload) -> String {
    let Overload { queue_delay_ms, waiting_room_percent, busiest, most_waiting, .. } = overload;
    let busiest =
        sentence("Requests per second", busiest.iter().map(|it| (it.requests_per_second, &it.address, &it.key)));
    let most_waiting = sentence("Waiting", most_waiting.iter().map(|it| (it.places, &it.address, &it.key)));
    escaped(&format!(
        "node {node} IS OVERLOADED: requests queue for {queue_delay_ms} ms, and its waiting room is \
         {waiting_room_percent} % full.{busiest}{most_waiting}"
    ))
}

/// Each sender is a count, an address and an API key.
fn sentence<'a>(title: &str, senders: impl Iterator<Item = (u64, &'a String, &'a Option<String>)>) -> String {
    let senders = senders.map(|(count, address, key)| {
        let key = key.as_ref().map_or_default(|key| format!(" with key {key}"));
        format!("{count} from {address}{key}")
    });
    let senders = senders.collect::<Vec<_>>().join(", ");
    if senders.is_empty() { senders } else { format!(" {title}: {senders}.") }
}

#[cfg(test)]
mod tests {
    use super::lines_of;
    use crate::commands::status::example::two_nodes;

    #[test]
    fn an_overloaded_node_gets_a_line_with_its_busiest_senders() {
        let overload = r#"{"queue_delay_ms": 340, "waiting_room_percent": 99, "busiest": [
            {"address": "10.0.3.7", "key": "billing", "requests_per_second": 18200},
            {"address": "::1", "key": null, "requests_per_second": 40}
        ], "most_waiting": [{"address": "10.0.3.9", "key": null, "places": 3700}]}"#;
        let expected = "node 1 IS OVERLOADED: requests queue for 340 ms, and its waiting room is 99 % full. Requests per \
                        second: 18200 from 10.0.3.7 with key billing, 40 from ::1. Waiting: 3700 from 10.0.3.9.";
        let mut view = two_nodes();
        assert_eq!(lines_of(&view), [""; 0]);
        view.overload = serde_json::from_str(overload).unwrap();
        assert_eq!(lines_of(&view), [expected]);
    }

    #[test]
    fn a_leader_near_its_limit_gets_a_line_without_being_overloaded() {
        let mut view = two_nodes();
        view.renewal_load_percent = Some(83);
        let lines = lines_of(&view);
        assert!(
            matches!(&lines[..], [line] if line.starts_with("node 1 IS NEAR ITS LIMIT: renewals take 83 %")),
            "{lines:?}"
        );
    }
}
