//! A bug of a leader, planted between Raft and the stream of appends to a follower.

use futures::{StreamExt as _, stream};
use tokio::sync::mpsc;

use crate::peer::Appends;

/// Takes each append from openraft as soon as it has one. openraft then counts it as sent, although the stream that
/// passes the answers on has not seen it yet.
pub(super) fn read_ahead(mut appends: Appends) -> Appends {
    let (taken, mut buffered) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        loop {
            let append = tokio::select! {
                biased;
                () = taken.closed() => None,
                append = appends.next() => append,
            };
            if append.is_none_or(|append| taken.send(append).is_err()) {
                return;
            }
        }
    });
    stream::poll_fn(move |context| buffered.poll_recv(context)).boxed()
}
