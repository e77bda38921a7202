//! A bug of the table, planted in a task that changes it behind the log's back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use lockstead_core::{Batch, Hold, Live, Record};
use tokio::time::sleep;

use crate::cluster::node::Node;

const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The task of [`super::Bug::RenewalMovesSnapshot`]. It states each hold again that a `Renew` record has changed.
pub(super) async fn keep_stating_renewals(node: Arc<Node>) {
    let mut known = BTreeMap::new();
    loop {
        sleep(LOOK_EVERY).await;
        let mut machine = node.machine.lock();
        let (table, index) = (&machine.table, machine.applied_index());
        let facts = |hold: &Hold| (table.stated_at(&hold.lock, hold.fence), hold.deadline);
        let before = std::mem::replace(&mut known, table.all_holds().map(|hold| (hold.fence, facts(hold))).collect());
        let was_renewed = |hold: &&Hold| {
            before
                .get(&hold.fence)
                .is_some_and(|(stated_at, deadline)| *stated_at == facts(hold).0 && *deadline != hold.deadline)
        };
        let records = table.all_holds().filter(was_renewed).map(|hold| Record::Restate(Live::Hold(hold.clone())));
        let batch = Batch { term: 0, time: table.time(), records: records.collect() };
        machine.table.apply(index, 0, batch);
    }
}
