//! Keeps the `Vary` header of a response, and tells whether a caller's header would have changed that response.
//!
//! A loader forwards no header of a caller. [`Metadata::vary`] lists the names, each with `=` and the hash of its value
//! if the loader has sent that header itself: the value may be a secret.

use std::collections::BTreeSet;

use groupcache_ring::etag::ETag;
use groupcache_store::metadata::Metadata;
use http::HeaderMap;
use http::header::VARY;

use crate::loaders::freshness::elements;

/// These do not change a value: nodes decode it, pass on no CORS headers, and are the host that callers name.
const IGNORED: [&str; 3] = ["accept-encoding", "host", "origin"];

/// Stands for a list of names that is too long to keep.
const ALL_HEADERS: &str = "*";

/// Keeps the headers on which a response varies. The loader has `sent` these headers.
pub(crate) fn record(response: &HeaderMap, sent: &HeaderMap, metadata: &mut Metadata) {
    let mut entries = BTreeSet::new();
    // `Vary: *` names no header. It only keeps the value from being cached.
    for name in elements(response, VARY).filter(|name| !name.is_empty() && *name != "*" && !is_ignored(name))
    {
        let name = name.to_ascii_lowercase();
        entries.insert(match sent.get(&name) {
            Some(value) => format!("{name}={}", ETag::of(value.as_bytes())),
            None => name,
        });
    }
    if !entries.is_empty() && metadata.set_vary(Vec::from_iter(entries).join(",")).is_err() {
        metadata.set_vary(ALL_HEADERS).ok();
    }
}

/// True if the source might have given another response to a request with this header.
#[must_use]
pub fn depends_on(metadata: &Metadata, name: &str, value: &[u8]) -> bool {
    let Some(vary) = metadata.vary() else { return false };
    let mut entries = vary.split(',').map(|entry| entry.split_once('=').unwrap_or((entry, "")));
    let found = entries.find(|(varied, _)| *varied == ALL_HEADERS || varied.eq_ignore_ascii_case(name));
    let Some((_, sent_hash)) = found else { return false };
    let changes_nothing = is_ignored(name)
        || matches!(value, b"" | b"*")
        || sent_hash.as_bytes() == ETag::of(value).digits()
        || (name.eq_ignore_ascii_case("accept") && accepts(value, metadata.content_type()));
    !changes_nothing
}

fn is_ignored(name: &str) -> bool {
    IGNORED.iter().any(|ignored| ignored.eq_ignore_ascii_case(name))
}

/// True if an Accept header allows the type (RFC 9110, 12.5.1). "No such key" has no type, and satisfies any.
fn accepts(accept: &[u8], content_type: Option<&str>) -> bool {
    let Some(content_type) = content_type else { return true };
    str::from_utf8(accept).is_ok_and(|accept| accept.split(',').any(|range| is_in_range(content_type, range)))
}

fn is_in_range(content_type: &str, range: &str) -> bool {
    let (media_type, parameters) = split_parameters(content_type);
    let (wanted, mut wanted_parameters) = split_parameters(range);
    let has_type = match wanted.strip_suffix("/*") {
        Some("*") => true,
        Some(kind) => media_type.split_once('/').is_some_and(|(own, _)| own.eq_ignore_ascii_case(kind)),
        None => wanted.eq_ignore_ascii_case(media_type),
    };
    has_type
        && wanted_parameters.all(|(name, value)| {
            if name.eq_ignore_ascii_case("q") {
                return value.parse::<f32>().is_ok_and(|weight| weight > 0.0);
            }
            // Many clients name a charset that the source does not repeat. Others, such as `version`, must match.
            name.eq_ignore_ascii_case("charset")
                || parameters.clone().any(|own| own.0.eq_ignore_ascii_case(name) && own.1 == value)
        })
}

/// Splits a media type or range into its name and its parameters.
fn split_parameters(text: &str) -> (&str, impl Iterator<Item = (&str, &str)> + Clone) {
    let (name, parameters) = text.split_once(';').unwrap_or((text, ""));
    let parameters = parameters.split(';').filter_map(|parameter| parameter.split_once('='));
    (name.trim(), parameters.map(|(name, value)| (name.trim(), value.trim().trim_matches('"'))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::loaders::freshness::tests::headers;

    fn varying_on(names: &str) -> Metadata {
        let mut metadata = Metadata::default();
        record(&headers(&format!("vary: {names}")), &headers("x-tenant: shop"), &mut metadata);
        metadata
    }

    #[test]
    fn a_header_matters_if_it_is_named_and_asks_for_something_else() {
        let mut metadata = varying_on("Accept-Language, Cookie, X-Tenant, Accept, Origin, Accept-Encoding");
        metadata.set_content_type("application/json; version=1").unwrap();
        assert!(!metadata.vary().unwrap().contains("shop"), "the loader's value may be a secret");
        for (name, value, expected) in [
            ("Accept-Language", "de", true),
            ("accept-language", "*", false),
            ("cookie", "session=1", true),
            ("x-tenant", "other", true),
            ("x-tenant", "shop", false),
            ("user-agent", "curl", false),
            ("origin", "https://shop.example", false),
            ("accept-encoding", "br", false),
            ("accept", "*/*", false),
            ("accept", "Application/JSON; charset=utf-8", false),
            ("accept", "text/html, application/*;q=.2", false),
            ("accept", "application/json; version=\"1\"", false),
            ("accept", "application/json; version=2", true),
            ("accept", "text/csv, application/json;q=0", true),
            ("accept", "text/*", true),
        ] {
            assert_eq!(depends_on(&metadata, name, value.as_bytes()), expected, "{name}: {value}");
        }
        assert!(!depends_on(&varying_on("accept"), "accept", b"text/csv"), "there is no type to compare");
    }

    #[test]
    fn headers_that_change_nothing_take_no_space() {
        assert!(varying_on("Accept-Encoding, Origin").is_empty() && varying_on("*").is_empty());
    }

    #[test]
    fn a_list_that_is_too_long_loses_no_name() {
        let metadata = varying_on(&format!("{}, cookie", "a".repeat(300)));
        assert!(depends_on(&metadata, "cookie", b"session=1") && !depends_on(&metadata, "host", b"cache"));
    }
}
