//! Enforces request deadlines, including for requests that never arrive completely and so reach no handler.

use std::time::Duration;

use axum::body::Body;
use http::header::CONTENT_TYPE;
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Request, Response};
use thiserror::Error;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use crate::client_queue::{Flooding, QueuedWaker};

/// The default and maximum timeout of a call.
pub const MAX_DEADLINE: Duration = Duration::from_secs(30);

/// Grace period. Handlers respond at the deadline; a request with no response this much later is ended here.
const DEADLINE_GRACE: Duration = Duration::from_millis(25);

/// The header with the timeout of a gRPC call.
pub const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// The header with the timeout of an HTTP request in milliseconds. Without it the server's longest timeout applies.
pub const TIMEOUT_HEADER: &str = "groupcache-timeout-ms";

/// When a call has arrived, and how long its caller waits. Every deadline is computed from these two.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    arrived: Instant,
    /// The timeout that the caller has stated.
    pub timeout: Option<Duration>,
}

impl Timing {
    /// A call that arrives now.
    #[must_use]
    pub fn now(timeout: Option<Duration>) -> Self {
        Timing { arrived: Instant::now(), timeout }
    }

    /// That of a request. One that did not come through our listener arrives now.
    #[must_use]
    pub fn of(extensions: &Extensions) -> Self {
        extensions.get().copied().unwrap_or_else(|| Timing::now(None))
    }

    /// The deadline. No timeout is longer than [`MAX_DEADLINE`].
    #[must_use]
    pub fn deadline(self) -> Instant {
        self.deadline_within(MAX_DEADLINE)
    }

    /// The deadline of a call whose default and maximum timeout is `limit`.
    #[must_use]
    pub fn deadline_within(self, limit: Duration) -> Instant {
        self.arrived + self.timeout.unwrap_or(limit).min(limit)
    }
}

/// Why a request is rejected before its handler responds.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The `grpc-timeout` is invalid.
    #[error("invalid {GRPC_TIMEOUT} {0}: use up to eight digits and a unit (H, M, S, m, u or n)")]
    InvalidTimeout(String),
    /// The deadline has passed.
    #[error("the deadline passed")]
    DeadlineExceeded,
    /// There is no memory for another call.
    #[error("the memory budget for calls is exhausted")]
    BudgetExhausted,
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        let text = refusal.to_string();
        match refusal {
            Refusal::InvalidTimeout(_) => Status::invalid_argument(text),
            Refusal::DeadlineExceeded => Status::deadline_exceeded(text),
            Refusal::BudgetExhausted => Status::resource_exhausted(text),
        }
    }
}

/// Builds the response to a rejected request, in the port's own error format. The first argument is true for gRPC.
pub type Refuse = fn(bool, Refusal) -> Response<Body>;

/// Passes a request to `respond`, and responds with an error once its deadline has passed. A streaming response must
/// have started by then. With `queued`, it first waits for its turn.
pub(super) async fn call_with_deadline<F: Future<Output = Response<Body>>>(
    respond: impl FnOnce(Request<Body>) -> F,
    refuse: Refuse,
    mut request: Request<Body>,
    arrived: Instant,
    queued: Option<&QueuedWaker>,
) -> Response<Body> {
    let grpc = is_grpc(request.headers());
    let deadline = match grpc_timeout(request.headers()) {
        // A miss that has started on the fast path brings its own.
        Ok(timeout) => request.extensions_mut().get_or_insert(Timing { arrived, timeout }).deadline(),
        Err(refusal) => return refuse(grpc, refusal),
    };
    if let Some(queued) = queued
        && !queued.try_start_call()
    {
        let is_preferred = request.extensions().get::<Flooding>().is_none();
        let end = read_timeout(&request)
            .map_or(deadline, |timeout| Timing { arrived, timeout: Some(timeout) }.deadline());
        if timeout_at(end, queued.wait_for_call(is_preferred)).await.is_err() {
            return refuse(grpc, Refusal::DeadlineExceeded);
        }
    }
    match timeout_at(deadline + DEADLINE_GRACE, respond(request)).await {
        Ok(response) => response,
        Err(_) => refuse(grpc, Refusal::DeadlineExceeded),
    }
}

/// The timeout of an HTTP read. Its handler rejects an invalid one. A write waits for its turn regardless, because a
/// removal that has arrived must run.
fn read_timeout(request: &Request<Body>) -> Option<Duration> {
    stated_timeout(request.headers()).filter(|_| request.method().is_safe())
}

/// The timeout of an HTTP request, if it has a valid one.
pub(crate) fn stated_timeout(headers: &HeaderMap) -> Option<Duration> {
    parse_number(headers.get(TIMEOUT_HEADER)?).map(Duration::from_millis)
}

/// Parses a header that consists of decimal digits alone.
#[must_use]
pub fn parse_number(value: &HeaderValue) -> Option<u64> {
    let digits = value.to_str().ok().filter(|text| text.bytes().all(|b| b.is_ascii_digit()))?;
    digits.parse().ok()
}

/// True for a gRPC call.
#[must_use]
pub fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// The deadline of a call that arrives now with this timeout.
#[must_use]
pub fn deadline(timeout: Option<Duration>) -> Instant {
    Timing::now(timeout).deadline()
}

/// The `grpc-timeout` of a request, if it has one.
///
/// # Errors
/// If it is invalid.
pub fn grpc_timeout(headers: &HeaderMap) -> Result<Option<Duration>, Refusal> {
    let Some(value) = headers.get(&GRPC_TIMEOUT) else { return Ok(None) };
    match value.to_str().ok().and_then(parse_timeout) {
        Some(timeout) => Ok(Some(timeout)),
        None => Err(Refusal::InvalidTimeout(format!("{value:?}"))),
    }
}

/// Parses a `grpc-timeout`: up to eight digits and a unit.
fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(count * 3600)),
        "M" => Some(Duration::from_secs(count * 60)),
        "S" => Some(Duration::from_secs(count)),
        "m" => Some(Duration::from_millis(count)),
        "u" => Some(Duration::from_micros(count)),
        "n" => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use http::Method;
    use tonic::Code;

    use super::*;
    use crate::client_queue::ClientQueue;

    fn refuse(_: bool, refusal: Refusal) -> Response<Body> {
        Status::from(refusal).into_http()
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_waits_for_its_turn_only_until_its_deadline() {
        let stated = Duration::from_millis(50);
        for (method, header, value, expected) in [
            (Method::POST, "grpc-timeout", "50m", stated),
            (Method::GET, TIMEOUT_HEADER, "50", stated),
            (Method::HEAD, TIMEOUT_HEADER, "50", stated),
            (Method::GET, TIMEOUT_HEADER, "+50", MAX_DEADLINE),
            (Method::DELETE, TIMEOUT_HEADER, "50", MAX_DEADLINE),
        ] {
            // Nothing starts the next batch of this queue.
            let queued = QueuedWaker::new(&ClientQueue::new(1));
            while queued.try_start_call() {}
            queued.wait_for_call(false).await;
            let request =
                Request::builder().method(&method).header(header, value).body(Body::empty()).unwrap();
            let arrived = Instant::now();

            let respond = |_| std::future::ready(Response::default());
            let response = call_with_deadline(respond, refuse, request, arrived, Some(&queued)).await;

            let status = Status::from_header_map(response.headers()).unwrap();
            assert_eq!(status.code(), Code::DeadlineExceeded, "{method}");
            assert_eq!(arrived.elapsed(), expected, "{method}");
        }
    }

    #[test]
    fn a_grpc_timeout_is_digits_and_a_unit() {
        assert_eq!(parse_timeout("250m"), Some(Duration::from_millis(250)));
        assert_eq!(parse_timeout("2H"), Some(Duration::from_secs(7200)));
        assert_eq!(parse_timeout("99999999n"), Some(Duration::from_nanos(99_999_999)));
        for wrong in ["", "m", "1", "123456789S", "-1S", "1.5S", "1é", "1 S"] {
            assert_eq!(parse_timeout(wrong), None, "{wrong}");
        }
    }
}
