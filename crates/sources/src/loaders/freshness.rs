//! Derives the TTL of an HTTP response from its headers, with the rules for shared caches (RFC 9111).

use std::time::{Duration, SystemTime};

use http::HeaderMap;
use http::header::{AGE, AsHeaderName, CACHE_CONTROL, DATE, EXPIRES, VARY};

/// The remaining TTL of a response; zero: it must not be cached; `None`: unlimited. `default` applies to responses
/// without their own lifetime.
///
/// The time that the response has spent in other caches (the header Age) is subtracted, because its value may be older
/// than a Remove.
#[must_use]
pub fn ttl(headers: &HeaderMap, default: Option<Duration>) -> Option<Duration> {
    let age = elements(headers, AGE).next().map_or(Duration::ZERO, |age| seconds(age).unwrap_or_default());
    let lifetime = lifetime(headers);
    // Without an Age header the caller applies the default itself.
    lifetime.or(default.filter(|_| !age.is_zero())).map(|lifetime| lifetime.saturating_sub(age))
}

/// The lifetime that the headers specify, counted from the creation of the response.
fn lifetime(headers: &HeaderMap) -> Option<Duration> {
    let (mut s_maxage, mut max_age) = (None, None);
    for directive in elements(headers, CACHE_CONTROL) {
        let directive = directive.to_ascii_lowercase();
        let (name, value) = directive.split_once('=').unwrap_or((&directive, ""));
        let field = match (name.trim_end(), value) {
            // With an argument, a list of header names, these directives apply to those headers only.
            ("no-store" | "no-cache" | "private", "") => return Some(Duration::ZERO),
            ("s-maxage", _) => &mut s_maxage,
            ("max-age", _) => &mut max_age,
            _ => continue,
        };
        // The shortest value applies, and an invalid one means that the response is already stale (4.2.1).
        let seconds = seconds(value.trim_matches('"')).unwrap_or_default();
        *field = Some(field.map_or(seconds, |before: Duration| before.min(seconds)));
    }
    if elements(headers, VARY).any(|header| header == "*") {
        return Some(Duration::ZERO);
    }
    s_maxage.or(max_age).or_else(|| expires(headers))
}

/// The lifetime according to the header Expires, by the source's clock if there is a header Date. An invalid time has
/// already passed (5.3).
fn expires(headers: &HeaderMap) -> Option<Duration> {
    let time = |name| headers.get(name)?.to_str().ok().and_then(|text| httpdate::parse_http_date(text).ok());
    headers.get(EXPIRES)?;
    let now = time(DATE).unwrap_or_else(SystemTime::now);
    Some(time(EXPIRES).and_then(|expires| expires.duration_since(now).ok()).unwrap_or_default())
}

/// The elements of a list header; values that are not text count as empty.
fn elements(headers: &HeaderMap, name: impl AsHeaderName) -> impl Iterator<Item = &str> {
    headers
        .get_all(name)
        .iter()
        .flat_map(|value| value.to_str().unwrap_or_default().split(','))
        .map(str::trim)
}

/// Parses whole seconds. A number that is too large counts as the longest duration.
fn seconds(text: &str) -> Option<Duration> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().map_or(Duration::MAX, Duration::from_secs))
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};

    use super::*;

    const MINUTE: Option<Duration> = Some(Duration::from_secs(60));

    /// The TTL in seconds for the headers in a text, one per line.
    fn ttl_of(headers: &str, default: Option<Duration>) -> Option<u64> {
        let headers: HeaderMap = headers
            .lines()
            .map(|line| line.split_once(": ").unwrap())
            .map(|(name, value)| (name.parse::<HeaderName>().unwrap(), HeaderValue::from_str(value).unwrap()))
            .collect();
        ttl(&headers, default).map(|ttl| ttl.as_secs())
    }

    #[test]
    fn directives_for_shared_caches_take_precedence() {
        for (headers, expected) in [
            ("cache-control: max-age=60", Some(60)),
            ("cache-control: public, Max-Age=\"5\"", Some(5)),
            ("cache-control: max-age=60, s-maxage=5", Some(5)),
            ("cache-control: s-maxage=600, max-age=0", Some(600)),
            ("cache-control: max-age=60, max-age=5", Some(5)),
            ("cache-control: max-age=60\ncache-control: no-store", Some(0)),
            ("cache-control: private, max-age=60", Some(0)),
            ("cache-control: no-cache", Some(0)),
            ("cache-control: private=\"set-cookie\", max-age=60", Some(60)),
            ("cache-control: max-age=99999999999999999999999", Some(u64::MAX)),
            ("cache-control: must-revalidate", None),
            ("cache-control: max-age=60\nvary: *", Some(0)),
            ("vary: accept-encoding", None),
            ("expires: 0", Some(0)),
            ("expires: Thu, 01 Jan 1970 00:00:00 GMT", Some(0)),
            ("date: Sun, 20 Dec 2026 01:00:00 GMT\nexpires: Sun, 20 Dec 2026 01:01:30 GMT", Some(90)),
            ("expires: 0\ncache-control: max-age=60", Some(60)),
        ] {
            assert_eq!(ttl_of(headers, None), expected, "{headers}");
        }
        for nonsense in ["soon", "-5", "", "+5", "1.5"] {
            assert_eq!(ttl_of(&format!("cache-control: max-age={nonsense}"), None), Some(0), "{nonsense}");
        }
    }

    #[test]
    fn time_spent_in_other_caches_is_subtracted() {
        assert_eq!(ttl_of("age: 50\ncache-control: max-age=60", None), Some(10));
        assert_eq!(ttl_of("age: 70\ncache-control: max-age=60", None), Some(0));
        assert_eq!(ttl_of("age: 50", MINUTE), Some(10), "also from the default");
        assert_eq!(ttl_of("age: 50", None), None);
        assert_eq!(ttl_of("age: long", MINUTE), None, "an invalid age is ignored (5.1)");
        assert_eq!(ttl_of("age: 0", MINUTE), None);
    }
}
