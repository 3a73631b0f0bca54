//! Derives from the headers of an HTTP response how long a shared cache may use it (RFC 9111, 5861 and 9213).

use std::time::{Duration, SystemTime};

use groupcache_store::metadata::{Metadata, TimeLimits};
use http::header::{AGE, AsHeaderName, CACHE_CONTROL, DATE, EXPIRES, VARY};
use http::{HeaderMap, HeaderName};

/// The headers with directives for the caches of the source's operator. They can only restrict Cache-Control here: a
/// longer time may be meant for a CDN whose purges do not reach this cache.
static TARGETED: [HeaderName; 2] =
    [HeaderName::from_static("cdn-cache-control"), HeaderName::from_static("surrogate-control")];

/// The remaining TTL of a response; zero: it must not be served again; `None`: unlimited. `default` applies to
/// responses without their own lifetime.
#[must_use]
pub fn ttl(headers: &HeaderMap, default: Option<Duration>) -> Option<Duration> {
    Freshness::of(headers).ttl(default)
}

/// What a response allows a shared cache to do. Where it is silent (`None`), the group's settings apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Freshness {
    /// False if the response must not even be kept for revalidation.
    pub(crate) may_store: bool,
    /// Counted from the creation of the response.
    pub(crate) lifetime: Option<Duration>,
    pub(crate) stale_while_revalidate: Option<Duration>,
    pub(crate) stale_if_error: Option<Duration>,
    /// The time that the response has spent in other caches.
    pub(crate) age: Duration,
}

impl Freshness {
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let general = Freshness::of_directives(headers, &CACHE_CONTROL);
        let general = Freshness { lifetime: general.lifetime.or_else(|| expires(headers)), ..general };
        let targeted = TARGETED.iter().filter(|header| headers.contains_key(*header));
        targeted.map(|header| Freshness::of_directives(headers, header)).fold(general, Freshness::restrict)
    }

    fn restrict(self, other: Freshness) -> Self {
        Freshness {
            may_store: self.may_store && other.may_store,
            lifetime: shorter(self.lifetime, other.lifetime),
            stale_while_revalidate: shorter(self.stale_while_revalidate, other.stale_while_revalidate),
            stale_if_error: shorter(self.stale_if_error, other.stale_if_error),
            age: self.age,
        }
    }

    fn of_directives(headers: &HeaderMap, header: &HeaderName) -> Self {
        let directives = Directives { headers, header };
        let may_store = !directives.has("no-store")
            && !directives.has("private")
            && elements(headers, VARY).all(|name| name != "*");
        let is_never_fresh = !may_store || directives.has("no-cache");
        let is_never_stale =
            is_never_fresh || directives.has("must-revalidate") || directives.has("proxy-revalidate");
        let lifetime = directives.time("s-maxage").or(directives.time("max-age"));
        let never = Some(Duration::ZERO);
        Freshness {
            may_store,
            lifetime: if is_never_fresh { never } else { lifetime },
            stale_while_revalidate: if is_never_stale {
                never
            } else {
                directives.stale_time("stale-while-revalidate")
            },
            stale_if_error: if is_never_stale { never } else { directives.stale_time("stale-if-error") },
            age: elements(headers, AGE).next().and_then(seconds).unwrap_or_default(),
        }
    }

    /// The freshness after a 304. A header of the `cached` response still applies unless the 304 replaces it (3.2).
    pub(crate) fn revalidated(headers: &HeaderMap, cached: &Metadata) -> Self {
        let new =
            targeted_limits(headers, cached).into_iter().fold(Freshness::of(headers), Freshness::within);
        if headers.contains_key(CACHE_CONTROL) {
            return new;
        }
        new.within(TimeLimits {
            max_age: cached.max_age(),
            stale_while_revalidate: cached.stale_while_revalidate(),
            stale_if_error: cached.stale_if_error(),
        })
    }

    fn within(self, limits: TimeLimits) -> Self {
        let TimeLimits { max_age, stale_while_revalidate, stale_if_error } = limits;
        self.restrict(Freshness { lifetime: max_age, stale_while_revalidate, stale_if_error, ..self })
    }

    /// See [`ttl`]. The age is subtracted also from `default`, because the value may be older than a Remove.
    pub(crate) fn ttl(&self, default: Option<Duration>) -> Option<Duration> {
        // Without an age the caller applies the default itself.
        let lifetime = self.lifetime.or(default.filter(|_| !self.age.is_zero()));
        lifetime.map(|lifetime| lifetime.saturating_sub(self.age))
    }
}

/// The limits of CDN-Cache-Control and of Surrogate-Control. A header that is missing keeps its `cached` limits.
pub(crate) fn targeted_limits(headers: &HeaderMap, cached: &Metadata) -> [TimeLimits; 2] {
    let mut limits = [cached.cdn_limits(), cached.surrogate_limits()];
    for (limits, header) in limits.iter_mut().zip(&TARGETED) {
        if headers.contains_key(header) {
            let Freshness { lifetime, stale_while_revalidate, stale_if_error, .. } =
                Freshness::of_directives(headers, header);
            *limits = TimeLimits { max_age: lifetime, stale_while_revalidate, stale_if_error };
        }
    }
    limits
}

/// The headers that hold directives.
pub(crate) fn directive_headers() -> impl Iterator<Item = HeaderName> {
    [CACHE_CONTROL].into_iter().chain(TARGETED.iter().cloned())
}

/// The directives of one header, such as `Cache-Control`.
struct Directives<'a> {
    headers: &'a HeaderMap,
    header: &'a HeaderName,
}

impl Directives<'_> {
    /// With an argument, a list of header names, `private` and `no-cache` apply to those headers only.
    fn has(&self, name: &'static str) -> bool {
        arguments(self.headers, self.header, name).any(str::is_empty)
    }

    /// The shortest value applies, and an invalid one means that the response is already stale (4.2.1).
    fn time(&self, name: &'static str) -> Option<Duration> {
        arguments(self.headers, self.header, name)
            .map(|it| seconds(it.trim_matches('"')).unwrap_or_default())
            .min()
    }

    /// `s-maxage` implies `proxy-revalidate` (5.2.2.10), but is commonly sent together with an explicit allowance.
    fn stale_time(&self, name: &'static str) -> Option<Duration> {
        match self.time(name) {
            None if self.time("s-maxage").is_some() => Some(Duration::ZERO),
            time => time,
        }
    }
}

fn shorter(one: Option<Duration>, other: Option<Duration>) -> Option<Duration> {
    one.into_iter().chain(other).min()
}

/// The argument, which may be empty, of each directive with this name.
pub(crate) fn arguments<'a>(
    headers: &'a HeaderMap,
    header: &'a HeaderName,
    name: &'static str,
) -> impl Iterator<Item = &'a str> {
    elements(headers, header).filter_map(move |directive| {
        // Targeted directives can have parameters, and Surrogate-Control a grace period: `max-age=30+60;edge`.
        let directive =
            if header == CACHE_CONTROL { directive } else { directive.split([';', '+']).next()? };
        let (found, argument) = directive.split_once('=').unwrap_or((directive, ""));
        found.trim_end().eq_ignore_ascii_case(name).then_some(argument)
    })
}

/// The lifetime according to the header Expires. An invalid time has already passed (5.3).
fn expires(headers: &HeaderMap) -> Option<Duration> {
    headers.get(EXPIRES)?;
    let left = date(headers, EXPIRES).and_then(|expires| expires.duration_since(sent_at(headers)).ok());
    Some(left.unwrap_or_default())
}

/// When a response was sent: by the source's clock if there is a header Date.
pub(crate) fn sent_at(headers: &HeaderMap) -> SystemTime {
    date(headers, DATE).unwrap_or_else(SystemTime::now)
}

/// The value of a header with a date, if it is valid.
pub(crate) fn date(headers: &HeaderMap, name: impl AsHeaderName) -> Option<SystemTime> {
    httpdate::parse_http_date(headers.get(name)?.to_str().ok()?).ok()
}

/// The elements of a list header. Each ends at its first byte that is not text, which must not hide the others.
pub(crate) fn elements(headers: &HeaderMap, name: impl AsHeaderName) -> impl Iterator<Item = &str> {
    let values = headers.get_all(name).iter();
    let elements = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    elements.map(|element| element.utf8_chunks().next().map_or("", |chunk| chunk.valid().trim()))
}

/// Parses whole seconds. A number that is too large counts as the longest duration.
pub(crate) fn seconds(text: &str) -> Option<Duration> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some(text.parse().map_or(Duration::MAX, Duration::from_secs))
}

#[cfg(test)]
pub(crate) mod tests {
    use http::{HeaderName, HeaderValue};

    use super::*;

    const MINUTE: Option<Duration> = Some(Duration::from_secs(60));

    /// The headers in a text, one per line.
    pub(crate) fn headers(text: &str) -> HeaderMap {
        text.lines()
            .map(|line| line.split_once(": ").unwrap())
            .map(|(name, value)| (name.parse::<HeaderName>().unwrap(), HeaderValue::from_str(value).unwrap()))
            .collect()
    }

    /// The TTL in seconds.
    fn ttl_of(text: &str, default: Option<Duration>) -> Option<u64> {
        ttl(&headers(text), default).map(|ttl| ttl.as_secs())
    }

    #[test]
    fn directives_limit_stale_values() {
        for (directives, expected) in [
            ("max-age=60", [None, None]),
            ("max-age=60, stale-while-revalidate=5", [Some(5), None]),
            ("Stale-If-Error=7, stale-while-revalidate=0", [Some(0), Some(7)]),
            ("stale-if-error=soon", [None, Some(0)]),
            ("must-revalidate, stale-if-error=7", [Some(0), Some(0)]),
            ("proxy-revalidate", [Some(0), Some(0)]),
            ("no-cache", [Some(0), Some(0)]),
            ("s-maxage=60", [Some(0), Some(0)]),
            ("s-maxage=60, stale-while-revalidate=5", [Some(5), Some(0)]),
        ] {
            let found = Freshness::of(&headers(&format!("cache-control: {directives}")));
            let limits = [found.stale_while_revalidate, found.stale_if_error];
            assert_eq!(limits, expected.map(|limit| limit.map(Duration::from_secs)), "{directives}");
        }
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
            ("cache-control: max-age=60\nsurrogate-control: no-store", Some(0)),
            ("cache-control: max-age=60\ncdn-cache-control: no-store", Some(0)),
            ("cache-control: s-maxage=60\ncdn-cache-control: max-age=5", Some(5)),
            ("cache-control: private\ncdn-cache-control: max-age=60", Some(0)),
            ("surrogate-control: content=\"ESI/1.0\", max-age=30+60;edge", Some(30)),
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
    fn a_byte_that_is_not_ascii_hides_no_directive() {
        for value in [&b"no-store, x=\"caf\xe9\""[..], "x=\"café\", private".as_bytes(), b"no-store\xa0"] {
            let headers = HeaderMap::from_iter([(CACHE_CONTROL, HeaderValue::from_bytes(value).unwrap())]);
            assert_eq!(ttl(&headers, MINUTE), Some(Duration::ZERO), "{headers:?}");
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
