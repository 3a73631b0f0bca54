//! Obeys Retry-After (RFC 9110, 10.2.3) and gRPC's pushback: a source that asks for a pause gets no loads meanwhile.

use std::time::Duration;

use http::header::RETRY_AFTER;
use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::loaders::failure::{Failure, UNAVAILABLE, failure};
use crate::loaders::freshness::{date, seconds, sent_at};
use crate::loaders::verdict::Verdict;

/// The longest pause, so that a single response cannot stop a group's loads for hours.
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// How long a response asks its client to wait, if at all.
pub(crate) fn requested(status: StatusCode, headers: &HeaderMap) -> Option<Duration> {
    if !matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
        return None;
    }
    let wait = match seconds(headers.get(RETRY_AFTER)?.to_str().ok()?) {
        Some(wait) => wait,
        None => date(headers, RETRY_AFTER)?.duration_since(sent_at(headers)).ok()?,
    };
    limited(wait)
}

/// The pause for a source that asks for `wait`.
pub(crate) fn limited(wait: Duration) -> Option<Duration> {
    (!wait.is_zero()).then_some(wait.min(MAX_PAUSE))
}

/// The pause of one loader and group.
#[derive(Debug, Default)]
pub(crate) struct Pause(Mutex<Option<PauseRequest>>);

#[derive(Clone, Copy, Debug)]
struct PauseRequest {
    code: i32,
    http_status: Option<u16>,
    end: Instant,
}

impl Pause {
    /// Begins the pause that a failure asks for. Returns false if there already is one, which is extended if necessary.
    pub(crate) fn begin(&self, failure: &Failure, length: Duration) -> bool {
        let mut pause = self.0.lock();
        let now = Instant::now();
        let running = pause.map(|request| request.end).filter(|end| *end > now);
        *pause = Some(PauseRequest {
            code: failure.code().unwrap_or(UNAVAILABLE),
            http_status: failure.status.http_status,
            end: running.unwrap_or(now).max(now + length),
        });
        running.is_none()
    }

    /// During a pause of the loader `name`, the failure for its loads, which has the remaining time.
    pub(crate) fn refusal(&self, name: &str) -> Option<Failure> {
        let PauseRequest { code, http_status, end } = (*self.0.lock())?;
        let left = limited(end.saturating_duration_since(Instant::now()))?;
        let request = match http_status.and_then(|status| StatusCode::from_u16(status).ok()) {
            Some(status) => format!("it answered {status} with Retry-After"),
            None => "it asked for a pause".to_owned(),
        };
        let reason = format!("{request}, and is not called for another {} ms", left.as_millis().max(1));
        let mut refusal = failure(name, code, reason).with_verdict(Verdict::Unknown);
        refusal.status.http_status = http_status;
        refusal.status.retry_after = Some(left);
        Some(refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loaders::freshness::tests::headers;

    const BUSY: StatusCode = StatusCode::TOO_MANY_REQUESTS;

    #[test]
    fn retry_after_is_seconds_or_a_date_and_has_a_limit() {
        for (value, expected) in [
            ("7", Some(7)),
            ("99999999999999999999999", Some(60)),
            ("Sun, 20 Dec 2026 01:00:30 GMT", Some(30)),
            ("Sun, 20 Dec 2026 00:59:00 GMT", None),
            ("0", None),
            ("-1", None),
            ("soon", None),
        ] {
            let headers = headers(&format!("date: Sun, 20 Dec 2026 01:00:00 GMT\nretry-after: {value}"));
            for status in [BUSY, StatusCode::SERVICE_UNAVAILABLE] {
                assert_eq!(requested(status, &headers), expected.map(Duration::from_secs), "{value}");
            }
            assert_eq!(requested(StatusCode::FORBIDDEN, &headers), None);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_ends_with_the_latest_time_that_was_asked_for() {
        let pause = Pause::default();
        let busy = failure("api", UNAVAILABLE, "busy");
        let remaining = || pause.refusal("api")?.status.retry_after;
        let second = Duration::from_secs(1);
        assert_eq!(remaining(), None);
        assert!(pause.begin(&busy, 5 * second));
        tokio::time::advance(2 * second).await;
        assert!(!pause.begin(&busy, second));
        assert_eq!(remaining(), Some(3 * second));
        assert!(!pause.begin(&busy, 4 * second));
        tokio::time::advance(3 * second).await;
        assert_eq!(remaining(), Some(second));
        tokio::time::advance(second).await;
        assert_eq!(remaining(), None);
        assert!(pause.begin(&busy, second));
    }
}
