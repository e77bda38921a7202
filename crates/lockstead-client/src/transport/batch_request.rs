//! The request of a batch, and its response. Lanes and renewers decide what goes into one.

use hyper::{Method, StatusCode};
use lockstead_api::{BATCH_OPERATIONS_MAX, BATCH_PATH, BatchAnswer, OperationAnswer};
use tokio::time::Instant;

use crate::platform::endpoint::Endpoint;
use crate::route::Router;
use crate::transport::body::object;
use crate::transport::exchange::{Call, Exchange, Response, SendError, Sending};

/// The size limit of a batch. A node reads at most 64 KiB.
pub(crate) const BYTES_MAX: usize = 60_000;
/// The most bytes that the JSON around one operation takes, with the closing brackets of the batch.
const FRAME_BYTES: usize = r#",{"acquire":}]}"#.len();

pub(crate) struct BatchRequest {
    /// The JSON so far, without its closing brackets.
    body: Vec<u8>,
    operations: usize,
}

/// A batch that has failed as a whole.
pub(crate) struct Unanswered {
    pub(crate) result: Result<Response, SendError>,
    /// Its node is down, silent or has no leader. Single calls would have failed too, so that is no reason to stop sending
    /// it batches.
    pub(crate) is_down: bool,
}

impl BatchRequest {
    pub(crate) fn new() -> Self {
        Self { body: br#"{"operations":["#.to_vec(), operations: 0 }
    }

    /// Whether this many more operations fit, with these bytes in all.
    pub(crate) fn has_room_for(&self, operations: usize, bytes: usize) -> bool {
        self.operations + operations <= BATCH_OPERATIONS_MAX
            && self.body.len() + bytes + operations * FRAME_BYTES <= BYTES_MAX
    }

    /// Adds the call of this name. `write` appends its JSON.
    pub(crate) fn add(&mut self, name: &str, write: impl FnOnce(&mut Vec<u8>)) {
        let comma = if self.operations == 0 { "" } else { "," };
        for part in [comma, "{\"", name, "\":"] {
            self.body.extend_from_slice(part.as_bytes());
        }
        write(&mut self.body);
        self.body.push(b'}');
        self.operations += 1;
    }

    /// Sends the batch, and lets `read` have one answer for each operation.
    pub(crate) async fn send<T>(
        mut self,
        (exchange, router): (&Exchange, &Router),
        endpoint: &Endpoint,
        sending: &Sending,
        read: impl FnOnce(&Response, &[OperationAnswer<'_>]) -> T,
    ) -> Result<T, Unanswered> {
        self.body.extend_from_slice(b"]}");
        let call = Call { method: Method::POST, body: self.body.into(), ..Call::get_any(BATCH_PATH) };
        let sent = Instant::now();
        let result = exchange.send(endpoint, &call, router.cluster(), sending).await;
        if let Ok(response @ Response { status: StatusCode::OK, .. }) = &result
            && let Some(BatchAnswer { answers, .. }) = object(&response.body)
            && answers.len() == self.operations
        {
            return Ok(read(response, &answers));
        }
        let is_down = match &result {
            Ok(response) => response.status == StatusCode::SERVICE_UNAVAILABLE && response.cluster.is_some(),
            Err(error) => matches!(error, SendError::NotSent(_)) || sent.elapsed() >= sending.time_max,
        };
        if !is_down {
            router.batch_failed(endpoint);
        }
        Err(Unanswered { result, is_down })
    }
}

/// The status of one operation, or `None` if it has to be sent alone. Then it may fit the size limit, and reads a refused
/// key from its file again.
pub(crate) fn status_of(answer: &OperationAnswer<'_>) -> Option<StatusCode> {
    let status = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::BAD_GATEWAY);
    (!matches!(status, StatusCode::PAYLOAD_TOO_LARGE | StatusCode::UNAUTHORIZED)).then_some(status)
}
