//! Selects what is kept with a value from an HTTP response: its type, its validators, its caching directives and its
//! tags.
//!
//! A header that is too long or not ASCII is left out, as if the source had not sent it. Tags are never left out.

use std::time::Duration;

use groupcache_store::metadata::Metadata;
use http::header::{CONTENT_TYPE, ETAG, LAST_MODIFIED};
use http::{HeaderMap, StatusCode};

use crate::loaders::freshness::{Freshness, date, sent_at, targeted_limits};
use crate::loaders::http::etags;
use crate::loaders::tag_headers::TagHeaders;

/// The metadata of any result: its tags, and its status unless that is a usual one.
pub(super) fn of_result(status: StatusCode, headers: &HeaderMap, tags: &TagHeaders) -> Metadata {
    let mut metadata = Metadata::default();
    tags.read(headers, &mut metadata);
    if !matches!(status, StatusCode::OK | StatusCode::NOT_FOUND) {
        metadata.set_http_status(status.as_u16());
    }
    metadata
}

/// The metadata of a value. Only one that `expires` needs its ETag. The date is also for callers.
pub(super) fn of_value(
    status: StatusCode,
    headers: &HeaderMap,
    tags: &TagHeaders,
    freshness: &Freshness,
    expires: bool,
) -> Metadata {
    let mut metadata = of_result(status, headers, tags);
    if let Some(content_type) = headers.get(CONTENT_TYPE) {
        metadata.set_content_type(content_type).ok();
    }
    if freshness.may_store {
        if expires && let Some(etag) = headers.get(ETAG) {
            metadata.set_etag(etag).ok();
        }
        if has_reliable_date(headers) {
            metadata.set_last_modified(&headers[LAST_MODIFIED]).ok();
        }
    }
    with_directives(metadata, headers, freshness)
}

/// True if a 304 has another validator than the `cached` value, and so must not renew it (RFC 9111, 4.3.4).
pub(super) fn names_another_value(headers: &HeaderMap, cached: &Metadata) -> bool {
    if let Some(own) = cached.etag() {
        let named = headers.get(ETAG);
        return named
            .is_some_and(|named| !named.to_str().is_ok_and(|named| etags::are_equivalent(named, own)));
    }
    let own = cached.last_modified().and_then(|own| httpdate::parse_http_date(own).ok());
    own.zip(date(headers, LAST_MODIFIED)).is_some_and(|(own, named)| own != named)
}

/// The metadata of the `cached` value after a 304. The group adds the cached tags.
pub(super) fn revalidated(
    cached: &Metadata,
    headers: &HeaderMap,
    tags: &TagHeaders,
    freshness: &Freshness,
) -> Metadata {
    let mut metadata = Metadata::default();
    if freshness.may_store {
        metadata = with_directives(cached.clone(), headers, freshness);
    } else if let Some(content_type) = cached.content_type() {
        // Without its validator, the value is dropped once the waiting callers have it.
        metadata.set_content_type(content_type).ok();
    }
    tags.read(headers, &mut metadata);
    metadata
}

/// Whether Last-Modified identifies the value. If the response is from the same second, a further change could have the
/// same date, and every later 304 would confirm the old value (RFC 9110, 8.8.2.2).
fn has_reliable_date(headers: &HeaderMap) -> bool {
    let age =
        date(headers, LAST_MODIFIED).and_then(|modified| sent_at(headers).duration_since(modified).ok());
    age.is_some_and(|age| age >= Duration::from_secs(1))
}

fn with_directives(mut metadata: Metadata, headers: &HeaderMap, freshness: &Freshness) -> Metadata {
    // Only a revalidation needs these.
    if metadata.has_validators() {
        let [cdn, surrogate] = targeted_limits(headers, &metadata);
        metadata.set_cdn_limits(cdn);
        metadata.set_surrogate_limits(surrogate);
        metadata.set_max_age(freshness.lifetime);
    }
    metadata.set_stale_while_revalidate(freshness.stale_while_revalidate);
    metadata.set_stale_if_error(freshness.stale_if_error);
    metadata.set_source_age(freshness.age);
    metadata
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loaders::freshness::tests::headers;

    fn of(text: &str) -> Metadata {
        let headers = headers(text);
        of_value(StatusCode::OK, &headers, &TagHeaders::default(), &Freshness::of(&headers), true)
    }

    #[test]
    fn a_value_keeps_the_validators_that_identify_it() {
        let modified = "Sun, 20 Dec 2026 01:00:00 GMT";
        let old = format!("last-modified: {modified}\ndate: Sun, 20 Dec 2026 01:00:01 GMT");
        for (text, expected) in [
            (format!("etag: W/\"1\"\n{old}"), (Some("W/\"1\""), Some(modified))),
            (old.clone(), (None, Some(modified))),
            (format!("etag: \"{}\"\n{old}", "1".repeat(300)), (None, Some(modified))),
            (format!("last-modified: {modified}\ndate: {modified}"), (None, None)),
            ("etag: \"1\"\ncache-control: no-cache".to_owned(), (Some("\"1\""), None)),
            ("etag: \"1\"\ncache-control: private".to_owned(), (None, None)),
            (format!("cache-control: no-store\n{old}"), (None, None)),
        ] {
            let metadata = of(&text);
            assert_eq!((metadata.etag(), metadata.last_modified()), expected, "{text}");
        }
        assert!(of("cache-control: max-age=60").is_empty());
    }

    #[test]
    fn a_304_replaces_the_directives_only_if_it_has_some() {
        let cached = of("content-type: text/csv\netag: \"1\"\ncache-control: max-age=5, must-revalidate");
        let after = |text| {
            let freshness = Freshness::revalidated(&headers(text), &cached);
            (
                freshness.ttl(None).map(|ttl| ttl.as_secs()),
                revalidated(&cached, &headers(text), &TagHeaders::default(), &freshness),
            )
        };
        assert_eq!(after("etag: \"1\""), (Some(5), cached.clone()));
        let mut aged = cached.clone();
        aged.set_source_age(Duration::from_secs(2));
        assert_eq!(after("age: 2"), (Some(3), aged));
        let longer = of("content-type: text/csv\netag: \"1\"\ncache-control: max-age=9");
        assert_eq!(after("cache-control: max-age=9"), (Some(9), longer));
        assert_eq!(after("cache-control: no-store"), (Some(0), of("content-type: text/csv")));
    }
}
