//! The plain requests of HTTP/1.1, which can be answered without hyper, and the text of their responses.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::{BufMut, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};
use httparse::Header;

/// Headers with which a request may have a body, or changes its connection. Only hyper decides where such a request
/// ends: if two parsers did, a body could be taken for the next request.
const FRAMING: [&str; 4] = ["content-length", "transfer-encoding", "expect", "upgrade"];

/// A request of HTTP/1.1 that ends with its head, and after which the connection stays open.
#[derive(Debug)]
pub struct PlainRequest<'a> {
    /// Its target.
    pub uri: Uri,
    pub(super) is_get: bool,
    headers: &'a [Header<'a>],
}

impl<'a> PlainRequest<'a> {
    /// `None` for any other request, also for an invalid one.
    pub(super) fn of(head: &'a httparse::Request<'_, 'a>) -> Option<Self> {
        let is_plain = |Header { name, value }: &Header<'_>| match name.eq_ignore_ascii_case("connection") {
            true => value.eq_ignore_ascii_case(b"keep-alive"),
            false => !FRAMING.iter().any(|framing| name.eq_ignore_ascii_case(framing)),
        };
        let method = head.method.filter(|method| matches!(*method, "GET" | "HEAD" | "DELETE"))?;
        if head.version != Some(1) || !head.headers.iter().all(is_plain) {
            return None;
        }
        Some(PlainRequest { uri: head.path?.parse().ok()?, is_get: method == "GET", headers: head.headers })
    }

    /// The value of its first header with this name.
    #[must_use]
    pub fn header(&self, name: &HeaderName) -> Option<&[u8]> {
        self.headers
            .iter()
            .find(|header| header.name.eq_ignore_ascii_case(name.as_str()))
            .map(|header| header.value)
    }

    /// Those of its headers that have one of these names. Most requests have none, and then nothing is allocated.
    #[must_use]
    pub fn headers(&self, names: &[HeaderName]) -> Option<HeaderMap> {
        let mut found = HeaderMap::new();
        for header in self.headers {
            if let Some(name) = names.iter().find(|name| header.name.eq_ignore_ascii_case(name.as_str())) {
                found.append(name, HeaderValue::from_bytes(header.value).ok()?);
            }
        }
        Some(found)
    }
}

/// Responses that are not sent yet, byte by byte as hyper would write them.
#[derive(Debug, Default)]
pub struct Responses {
    pub(super) text: BytesMut,
    /// The end of each head, with the date of `second`.
    head_end: String,
    second: Option<u64>,
}

impl Responses {
    /// Adds a response. `put_headers` writes whole lines, but not those of the length and the date.
    pub fn add(&mut self, status: StatusCode, put_headers: impl FnOnce(&mut BytesMut), body: &[u8]) {
        let now = SystemTime::now();
        let second = Some(now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs());
        if second != self.second {
            self.head_end = format!("date: {}\r\n\r\n", httpdate::fmt_http_date(now.max(UNIX_EPOCH)));
            self.second = second;
        }
        let text = &mut self.text;
        match status {
            StatusCode::OK => text.put_slice(b"HTTP/1.1 200 OK\r\n"),
            _ => text.put_slice(format!("HTTP/1.1 {status}\r\n").as_bytes()),
        }
        put_headers(text);
        if status != StatusCode::NOT_MODIFIED {
            text.put_slice(b"content-length: ");
            text.put_slice(itoa::Buffer::new().format(body.len()).as_bytes());
            text.put_slice(b"\r\n");
        }
        text.put_slice(self.head_end.as_bytes());
        text.put_slice(body);
    }
}
