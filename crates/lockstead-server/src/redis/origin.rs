//! The labels that say which Redis client has taken a lock.

use std::net::SocketAddr;

use lockstead_core::Metadata;
use lockstead_core::swap::{Change, Step};

const HOST_LABEL: &str = "host";
const NAME_LABEL: &str = "client";
/// A client's name is cut to this length, so that it fits beside the longest value.
const NAME_BYTES_MAX: usize = 128;

/// The labels of a client with this address and name. An empty name counts as none, as in Redis.
pub(super) fn labels_of(address: Option<SocketAddr>, name: &[u8]) -> Metadata {
    let name = String::from_utf8_lossy(name);
    let name = Some(&name[..name.floor_char_boundary(NAME_BYTES_MAX)]).filter(|name| !name.is_empty());
    let host = address.map(|address| (HOST_LABEL.to_owned(), address.ip().to_canonical().to_string()));
    let labels = host.into_iter().chain(name.map(|name| (NAME_LABEL.to_owned(), name.to_owned())));
    Metadata::parse(labels.collect()).unwrap_or_default()
}

/// The labels among these that name a client.
pub(super) fn among(labels: &Metadata) -> Vec<(String, String)> {
    select(labels, is_origin)
}

/// Takes the clients' labels out of the steps, so that a swap near its size limit doesn't fail because of them.
pub(super) fn remove_from(steps: &mut [Step]) {
    for step in steps {
        if let Some(Change::Take(_, labels) | Change::Retime(_, labels)) = &mut step.change {
            *labels = Metadata::parse(select(labels, |name| !is_origin(name))).expect("fewer labels are valid too");
        }
    }
}

fn is_origin(label: &str) -> bool {
    [HOST_LABEL, NAME_LABEL].contains(&label)
}

fn select(labels: &Metadata, is_wanted: fn(&str) -> bool) -> Vec<(String, String)> {
    let wanted = labels.labels().into_iter().filter(|(name, _)| is_wanted(name));
    wanted.map(|(name, text)| (name.to_owned(), text.to_owned())).collect()
}
