//! Plain HTTP/1.1 requests, which can be served without hyper, and their serialized responses.

use std::ptr;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Uri};
use httparse::Header;

/// Headers that can give a request a body of unknown length or change its connection. Only hyper may decide where such
/// a request ends: with two parsers, a body could be mistaken for the next request (request smuggling).
const FRAMING: [&str; 3] = ["transfer-encoding", "expect", "upgrade"];

/// An HTTP/1.1 request that keeps the connection open, and whose end is beyond doubt.
#[derive(Debug)]
pub struct PlainRequest<'a> {
    /// Its target.
    pub uri: Uri,
    /// The value of its `Authorization` header.
    pub authorization: Option<&'a [u8]>,
    pub(super) is_get: bool,
    /// The length of its body. A read has none.
    pub(super) body_bytes: u32,
    headers: &'a [Header<'a>],
}

impl<'a> PlainRequest<'a> {
    /// Returns `None` for any other request, including an invalid one.
    pub(super) fn of(head: &'a httparse::Request<'_, 'a>) -> Option<Self> {
        let method = head.method?;
        let is_write = matches!(method, "PUT" | "POST" | "DELETE");
        if head.version != Some(1) || !(is_write || matches!(method, "GET" | "HEAD")) {
            return None;
        }
        let mut body_bytes = None;
        let mut authorization = None;
        for Header { name, value } in &*head.headers {
            // The usual spelling is compared first, which is faster.
            if *name == "Authorization" || name.eq_ignore_ascii_case("authorization") {
                if authorization.replace(*value).is_some() {
                    return None;
                }
            } else if name.eq_ignore_ascii_case("content-length") {
                if !is_write || body_bytes.is_some() || !value.iter().all(u8::is_ascii_digit) {
                    return None;
                }
                body_bytes = Some(str::from_utf8(value).ok()?.parse().ok()?);
            } else if name.eq_ignore_ascii_case("connection") {
                if !value.eq_ignore_ascii_case(b"keep-alive") {
                    return None;
                }
            } else if FRAMING.iter().any(|framing| name.eq_ignore_ascii_case(framing)) {
                return None;
            }
        }
        Some(PlainRequest {
            uri: head.path?.parse().ok()?,
            authorization,
            is_get: method == "GET",
            body_bytes: body_bytes.unwrap_or_default(),
            headers: head.headers,
        })
    }

    /// The value of its first header with this name.
    #[must_use]
    pub fn header(&self, name: &HeaderName) -> Option<&[u8]> {
        self.headers
            .iter()
            .find(|header| header.name.eq_ignore_ascii_case(name.as_str()))
            .map(|header| header.value)
    }

    /// The value of its `Host` header. Every hit may need it, so the name is a constant here.
    pub(super) fn host(&self) -> Option<&[u8]> {
        for header in self.headers {
            if let [b'H' | b'h', b'o' | b'O', b's' | b'S', b't' | b'T'] = header.name.as_bytes() {
                return Some(header.value);
            }
        }
        None
    }

    /// The names of its headers, in the client's spelling.
    pub fn header_names(&self) -> impl Iterator<Item = &str> {
        self.headers.iter().map(|header| header.name)
    }

    /// The names and values of all its headers.
    pub fn all_headers(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.headers.iter().map(|header| (header.name, header.value))
    }

    /// The headers with one of these names, except for `Authorization`. Does not allocate in the common case that there
    /// are none.
    #[must_use]
    pub fn headers(&self, names: &[HeaderName]) -> Option<HeaderMap> {
        let mut found = HeaderMap::new();
        for header in self.headers {
            if let Some(authorization) = self.authorization
                && ptr::eq(authorization, header.value)
            {
                continue;
            }
            if let Some(name) = names.iter().find(|name| header.name.eq_ignore_ascii_case(name.as_str())) {
                found.append(name, HeaderValue::from_bytes(header.value).ok()?);
            }
        }
        Some(found)
    }
}

/// Unsent responses, serialized byte for byte as hyper would.
#[derive(Debug, Default)]
pub struct Responses {
    pub(super) text: BytesMut,
    /// The end of each head, with the date of `second`.
    head_end: String,
    second: Option<u64>,
}

impl Responses {
    /// Adds a response that was built for hyper.
    pub fn add_built(&mut self, response: &Response<Bytes>) {
        self.add(response.status(), |text| put_headers(response.headers(), text), response.body());
    }

    /// Adds a response. `put_headers` writes complete header lines, except `content-length` and `date`.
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
            _ => {
                let reason = status.canonical_reason().unwrap_or("<none>");
                for part in ["HTTP/1.1 ", status.as_str(), " ", reason, "\r\n"] {
                    text.put_slice(part.as_bytes());
                }
            }
        }
        put_headers(text);
        if status != StatusCode::NOT_MODIFIED && status != StatusCode::NO_CONTENT {
            text.put_slice(b"content-length: ");
            text.put_slice(itoa::Buffer::new().format(body.len()).as_bytes());
            text.put_slice(b"\r\n");
        }
        text.put_slice(self.head_end.as_bytes());
        text.put_slice(body);
    }
}

fn put_headers(headers: &HeaderMap, text: &mut BytesMut) {
    for (name, value) in headers {
        text.put_slice(name.as_ref());
        text.put_slice(b": ");
        text.put_slice(value.as_bytes());
        text.put_slice(b"\r\n");
    }
}
