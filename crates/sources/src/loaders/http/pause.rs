//! Obeys Retry-After (RFC 9110, 10.2.3): a source that is overloaded or unavailable gets no loads for that time.

use std::time::Duration;

use http::header::RETRY_AFTER;
use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::loaders::freshness::{date, seconds, sent_at};

/// The longest pause, so that a single response cannot stop a group's loads for hours.
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// How long a response asks its client to wait, if at all.
pub(super) fn requested(status: StatusCode, headers: &HeaderMap) -> Option<Duration> {
    if !matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
        return None;
    }
    let until_date = || date(headers, RETRY_AFTER)?.duration_since(sent_at(headers)).ok();
    let wait = seconds(headers.get(RETRY_AFTER)?.to_str().ok()?).or_else(until_date)?;
    (!wait.is_zero()).then_some(wait.min(MAX_PAUSE))
}

/// The pause of one loader and group: the status that asked for it, and its end.
#[derive(Debug, Default)]
pub(super) struct Pause(Mutex<Option<(StatusCode, Instant)>>);

impl Pause {
    /// Begins a pause. Returns false if there already is one, which is then extended if necessary.
    pub(super) fn begin(&self, status: StatusCode, length: Duration) -> bool {
        let mut pause = self.0.lock();
        let now = Instant::now();
        let running = pause.map(|(_, end)| end).filter(|end| *end > now);
        *pause = Some((status, running.unwrap_or(now).max(now + length)));
        running.is_none()
    }

    /// During a pause, the status that asked for it and the remaining time.
    pub(super) fn remaining(&self) -> Option<(StatusCode, Duration)> {
        let (status, end) = (*self.0.lock())?;
        let left = end.saturating_duration_since(Instant::now());
        (!left.is_zero()).then_some((status, left))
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
        let second = Duration::from_secs(1);
        assert_eq!(pause.remaining(), None);
        assert!(pause.begin(BUSY, 5 * second));
        tokio::time::advance(2 * second).await;
        assert!(!pause.begin(BUSY, second));
        assert_eq!(pause.remaining(), Some((BUSY, 3 * second)));
        assert!(!pause.begin(BUSY, 4 * second));
        tokio::time::advance(3 * second).await;
        assert_eq!(pause.remaining(), Some((BUSY, second)));
        tokio::time::advance(second).await;
        assert_eq!(pause.remaining(), None);
        assert!(pause.begin(BUSY, second));
    }
}
