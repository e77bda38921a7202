//! Tries that go in a batch, among operations that fail and change nothing. The checker judges them as any other.

use serde_json::{Value, json};

use crate::history::Op;
use crate::http::{Answer, request};

/// So many operations are in a batch.
const OPERATIONS: usize = 4;
/// One in so many of the tries that can goes in a batch.
const EVERY: usize = 3;

/// Which tries of a client go in a batch.
#[derive(Debug, Default)]
pub(super) struct Batches {
    tries: usize,
}

/// Where in its batch a try stands.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position(usize);

impl Batches {
    /// `None` if this try goes alone.
    pub(super) fn position_of(&mut self, op: &Op) -> Option<Position> {
        let can = matches!(op, Op::Acquire { wait_ms: 0, .. } | Op::Renew { .. } | Op::Release { .. });
        self.tries += usize::from(can);
        (can && self.tries.is_multiple_of(EVERY)).then_some(Position(self.tries % OPERATIONS))
    }
}

impl Position {
    /// The batch, for the path and the body that the try has alone.
    pub(super) fn request(self, path: &str, body: Value) -> Vec<u8> {
        let stranger = json!({"name": "nobody holds this", "token": "0"});
        let mut operations = vec![json!({"renew": stranger}), json!({"acquire": {}}), json!({"release": stranger})];
        let call = path.rsplit('/').next().unwrap_or(path);
        operations.insert(self.0, Value::from_iter([(call, body)]));
        request("POST", "/v1/locks/batch", Some(json!({"operations": operations}).to_string().as_bytes()))
    }

    /// The answer to the try, from that to its batch.
    pub(super) fn answer(self, mut response: Answer) -> Answer {
        let mut own = response.body["answers"].get_mut(self.0).map_or_default(Value::take);
        if let Some(status) = own["status"].as_u64().and_then(|status| status.try_into().ok()) {
            (response.status, response.body) = (status, own["body"].take());
        }
        response
    }
}
