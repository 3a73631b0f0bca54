//! The response to a GET of a key, built either for hyper or as raw bytes for the fast path.

use std::sync::LazyLock;

use bytes::{BufMut, Bytes, BytesMut};
use groupcache_cluster::answer::{Answer, Source};
use groupcache_ports::http1_messages::Responses;
use groupcache_store::value::Outcome;
use http::header::{
    AGE, CACHE_CONTROL, CONTENT_RANGE, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, LAST_MODIFIED,
    X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use tokio::time::Instant;

use crate::http::conditions::put_tag;
use crate::http::problem::{gone, new_response, no_getter, no_such_key};
use crate::http::selection::Selection;

/// Enough memory for the headers that are formatted for most responses.
const HEADER_BYTES: usize = 64;

/// How the cache got the value (RFC 9211). A negative TTL is the time since a stale value expired.
const CACHE_STATUS: HeaderName = HeaderName::from_static("cache-status");

/// Invalidations reach only this cache, so intermediate caches must revalidate.
static NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache");
static NO_STORE: HeaderValue = HeaderValue::from_static("no-store");
/// Tells a client that merges its Gets to give the value to one caller.
static PRIVATE: HeaderValue = HeaderValue::from_static("private, no-store");
static BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");

/// A browser gives stored HTML or SVG an origin of its own and runs none of its scripts, and never guesses a type.
static SANDBOX: HeaderValue = HeaderValue::from_static("sandbox");
static NO_SNIFF: HeaderValue = HeaderValue::from_static("nosniff");

static GONE: LazyLock<Response<Bytes>> = LazyLock::new(gone);
static NO_GETTER: LazyLock<Response<Bytes>> = LazyLock::new(no_getter);
static NO_SUCH_KEY: LazyLock<Response<Bytes>> = LazyLock::new(no_such_key);
static NO_BODY: Bytes = Bytes::new();

/// The value or a range of it, 304 if the client has it, or 404 or 410 if there is no such key.
pub(crate) struct KeyResponse<'a> {
    answer: &'a Answer,
    now: Instant,
    pub(crate) status: StatusCode,
    selection: Selection,
}

/// The value of a header.
enum HeaderText<'a> {
    /// The same in every response.
    Fixed(&'a HeaderValue),
    /// The same with its whole line, which the fast path copies in one piece.
    Usual(&'a HeaderValue, &'static [u8]),
    /// Written by this function, because `format!` costs more than the cache lookup.
    Formatted(&'a dyn Fn(&mut BytesMut)),
}

impl<'a> KeyResponse<'a> {
    /// The response to a request with these headers.
    pub(crate) fn new(answer: &'a Answer, now: Instant, headers: &HeaderMap) -> Self {
        let Outcome::Value(value) = &answer.entry.outcome else {
            return KeyResponse {
                answer,
                now,
                status: without_value(answer).status(),
                selection: Selection::Whole,
            };
        };
        let metadata = &answer.metadata;
        let selection =
            if headers.is_empty() { Selection::Whole } else { Selection::of(headers, value, metadata) };
        let status = match selection {
            Selection::Whole if !metadata.is_empty() && metadata.http_status() == Some(203) => {
                StatusCode::NON_AUTHORITATIVE_INFORMATION
            }
            Selection::Whole => StatusCode::OK,
            Selection::NotModified => StatusCode::NOT_MODIFIED,
            Selection::Part { .. } => StatusCode::PARTIAL_CONTENT,
            Selection::Unsatisfiable => StatusCode::RANGE_NOT_SATISFIABLE,
        };
        KeyResponse { answer, now, status, selection }
    }

    fn body(&self) -> &Bytes {
        match (&self.answer.entry.outcome, &self.selection) {
            (Outcome::NotFound, _) => without_value(self.answer).body(),
            (Outcome::Value(value), Selection::Whole) => value,
            (_, Selection::Part { bytes, .. }) => bytes,
            (_, Selection::NotModified | Selection::Unsatisfiable) => &NO_BODY,
        }
    }

    /// The response for hyper.
    pub(crate) fn build<B: From<Bytes>>(&self) -> Response<B> {
        let mut response = new_response(self.status, self.body().clone());
        // One allocation for all headers, which are most of the cost of a hit.
        let mut text = BytesMut::with_capacity(HEADER_BYTES);
        self.each_header(|name, value| {
            let value = match value {
                HeaderText::Fixed(value) | HeaderText::Usual(value, _) => Some(value.clone()),
                HeaderText::Formatted(put) => {
                    put(&mut text);
                    HeaderValue::from_maybe_shared(text.split().freeze()).ok()
                }
            };
            if let Some(value) = value {
                response.headers_mut().insert(name, value);
            }
        });
        response
    }

    /// Appends the raw response to those that the connection writes without hyper.
    pub(crate) fn write(&self, responses: &mut Responses) {
        let put_headers = |text: &mut BytesMut| {
            self.each_header(|name, value| match value {
                HeaderText::Usual(_, line) => text.put_slice(line),
                HeaderText::Fixed(value) => put_line(text, &name, &|text| text.put_slice(value.as_bytes())),
                HeaderText::Formatted(put) => put_line(text, &name, put),
            });
        };
        responses.add(self.status, put_headers, self.body());
    }

    /// False for a value that is private, or is loaded without a lifetime or validators.
    fn is_storable(&self) -> bool {
        let Answer { is_hit, entry, metadata, .. } = self.answer;
        *is_hit
            || entry.expires.is_none_or(|expires| expires > self.now)
            || (metadata.has_validators() && !metadata.is_private())
    }

    fn each_header(&self, mut add: impl FnMut(HeaderName, HeaderText<'_>)) {
        let entry = &self.answer.entry;
        let cache_status = |text: &mut BytesMut| put_cache_status(text, self.answer, self.now);
        let Outcome::Value(value) = &entry.outcome else {
            let headers = without_value(self.answer).headers();
            headers.iter().for_each(|(name, value)| add(name.clone(), HeaderText::Fixed(value)));
            return add(CACHE_STATUS, HeaderText::Formatted(&cache_status));
        };
        let mut age = self.now.saturating_duration_since(entry.loaded).as_secs();
        let metadata = &self.answer.metadata;
        if !metadata.is_empty() {
            age += metadata.source_age().as_secs();
            if let Some(date) = metadata.last_modified() {
                add(LAST_MODIFIED, HeaderText::Formatted(&|text| text.put_slice(date.as_bytes())));
            }
        }
        if matches!(self.selection, Selection::Part { .. } | Selection::Unsatisfiable) {
            add(
                CONTENT_RANGE,
                HeaderText::Formatted(&|text| put_content_range(text, &self.selection, value.len())),
            );
        }
        add(ETAG, HeaderText::Formatted(&|text| put_tag(text, value)));
        add(AGE, HeaderText::Formatted(&|text| put_number(text, age)));
        if self.is_storable() {
            add(CACHE_CONTROL, HeaderText::Usual(&NO_CACHE, b"cache-control: no-cache\r\n"));
        } else if metadata.is_private() {
            add(CACHE_CONTROL, HeaderText::Fixed(&PRIVATE));
        } else {
            add(CACHE_CONTROL, HeaderText::Fixed(&NO_STORE));
        }
        add(CACHE_STATUS, HeaderText::Formatted(&cache_status));
        // Also with 304: the ETag covers only the bytes, so the client's copy may have another type.
        if let Some(content_type) = metadata.content_type() {
            add(CONTENT_TYPE, HeaderText::Formatted(&|text| text.put_slice(content_type.as_bytes())));
            add(CONTENT_SECURITY_POLICY, HeaderText::Fixed(&SANDBOX));
            add(X_CONTENT_TYPE_OPTIONS, HeaderText::Fixed(&NO_SNIFF));
        } else if self.status != StatusCode::NOT_MODIFIED {
            add(CONTENT_TYPE, HeaderText::Usual(&BYTES, b"content-type: application/octet-stream\r\n"));
        }
    }
}

/// The response for "no such key".
fn without_value(answer: &Answer) -> &'static Response<Bytes> {
    if answer.lacks_getter {
        &NO_GETTER
    } else if answer.metadata.http_status() == Some(410) {
        &GONE
    } else {
        &NO_SUCH_KEY
    }
}

fn put_line(text: &mut BytesMut, name: &HeaderName, put_value: &dyn Fn(&mut BytesMut)) {
    text.put_slice(name.as_str().as_bytes());
    text.put_slice(b": ");
    put_value(text);
    text.put_slice(b"\r\n");
}

fn put_content_range(text: &mut BytesMut, selection: &Selection, total: usize) {
    let range = match selection {
        Selection::Part { first, bytes } => format!("bytes {first}-{}/{total}", first + bytes.len() - 1),
        _ => format!("bytes */{total}"),
    };
    text.put_slice(range.as_bytes());
}

fn put_number(text: &mut BytesMut, number: u64) {
    text.put_slice(itoa::Buffer::new().format(number).as_bytes());
}

/// Writes the value of the `Cache-Status` header: hit or miss, and the remaining TTL. The cluster is one cache.
fn put_cache_status(text: &mut BytesMut, answer: &Answer, now: Instant) {
    text.put_slice(if answer.is_hit { &b"groupcache; hit"[..] } else { b"groupcache; fwd=miss" });
    let Some(expires) = answer.entry.expires else { return };
    if answer.source == Source::Stale {
        // A stale value never looks fresh, not even in its first second.
        let over = now.saturating_duration_since(expires);
        text.put_slice(b"; ttl=-");
        put_number(text, (over.as_secs() + u64::from(over.subsec_nanos() > 0)).max(1));
    } else {
        text.put_slice(b"; ttl=");
        put_number(text, expires.saturating_duration_since(now).as_secs());
    }
}
