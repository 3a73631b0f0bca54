//! Selects what a GET returns of a value, by its conditions and its range (RFC 9110, 13.2.2 and 14).

use bytes::{Bytes, BytesMut};
use groupcache_store::metadata::Metadata;
use http::HeaderMap;
use http::header::{IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, RANGE};
use http_range::{HttpRange, HttpRangeParseError};
use httpdate::parse_http_date;

use crate::http::conditions::{names, put_tag};

/// What a response has of a value.
pub(super) enum Selection {
    Whole,
    /// Nothing, because the client has it.
    NotModified,
    /// At least one byte, from the offset `first` on.
    Part {
        first: usize,
        bytes: Bytes,
    },
    /// Nothing, because the range is beyond its end.
    Unsatisfiable,
}

impl Selection {
    pub(super) fn of(headers: &HeaderMap, value: &Bytes, metadata: &Metadata) -> Self {
        let is_unchanged = match headers.get(IF_NONE_MATCH) {
            Some(condition) => condition.to_str().is_ok_and(|condition| names(condition, &etag(value))),
            None => is_unmodified(headers, metadata),
        };
        if is_unchanged { Selection::NotModified } else { Selection::of_range(headers, value) }
    }

    /// A server may ignore a Range header. This one does if it is invalid, or asks for several parts.
    fn of_range(headers: &HeaderMap, value: &Bytes) -> Self {
        let Some(range) = headers.get(RANGE) else { return Selection::Whole };
        // Only the ETag proves that the client's other parts are of the same bytes.
        if value.is_empty() || headers.get(IF_RANGE).is_some_and(|tag| tag.as_bytes() != etag(value)) {
            return Selection::Whole;
        }
        match HttpRange::parse_bytes(range.as_bytes(), value.len() as u64).as_deref() {
            Ok([HttpRange { length: 0, .. }]) | Err(HttpRangeParseError::NoOverlap) => {
                Selection::Unsatisfiable
            }
            Ok(&[HttpRange { start, length }]) => {
                let first = start as usize;
                Selection::Part { first, bytes: value.slice(first..first + length as usize) }
            }
            Ok(_) | Err(HttpRangeParseError::InvalidRange) => Selection::Whole,
        }
    }
}

/// Evaluates If-Modified-Since. The time of the load cannot stand in for the source's date, because the previous value
/// may have been served after it.
fn is_unmodified(headers: &HeaderMap, metadata: &Metadata) -> bool {
    let Some(since) = headers.get(IF_MODIFIED_SINCE).and_then(|since| since.to_str().ok()) else {
        return false;
    };
    let Some(modified) = metadata.last_modified() else { return false };
    match (parse_http_date(modified), parse_http_date(since)) {
        (Ok(modified), Ok(since)) => modified <= since,
        _ => false,
    }
}

fn etag(value: &[u8]) -> BytesMut {
    let mut tag = BytesMut::new();
    put_tag(&mut tag, value);
    tag
}
