//! The client for one Go process: HTTP/1.1, as in golang/groupcache, mailgun/groupcache and groupcache-go.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::{Bytes, BytesMut};
use groupcache_cluster::peer::PeerError;
use groupcache_member::configuration::MAX_VALUE_BYTES;
use groupcache_member::metrics::PeerMetrics;
use groupcache_member::peers::breaker::Breaker;
use groupcache_process::causes::causes;
use groupcache_ring::hash::xxh64;
use groupcache_sources::loaders::AGENT;
use groupcache_sources::loaders::dialer::Dialer;
use groupcache_sources::loaders::pool::Pool;
use groupcache_sources::loaders::resolver::Resolver;
use groupcache_store::value::Key;
use http::header::{DATE, USER_AGENT};
use http::{HeaderValue, Method, Request, StatusCode, Uri};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use tokio::sync::Semaphore;

/// The path prefix of all three libraries, unless a process sets another `BasePath`.
pub(crate) const BASE: &str = "/_groupcache/";

/// Maximum number of concurrent calls to one process. Each needs a connection.
const MAX_CALLS: usize = 256;

/// Space in a response for everything but the value.
const FRAMING_BYTES: usize = 64;

/// Determines when the kernel closes a connection with unacknowledged data. Calls have their own timeouts.
const ASSUMED_CALL_TIME: Duration = Duration::from_secs(4);

/// All characters except the unreserved ones of RFC 3986.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The client for one Go process.
#[derive(Debug)]
pub(super) struct GoProcess {
    pool: Arc<Pool>,
    pub(super) breaker: Arc<Breaker>,
    permits: Semaphore,
}

/// The response of a Go process.
#[derive(Debug)]
pub(super) struct Response {
    pub(super) status: StatusCode,
    /// The time of the process's clock.
    pub(super) date: Option<SystemTime>,
    /// `None`: it is larger than nodes accept, and was not read.
    pub(super) body: Option<Bytes>,
}

impl GoProcess {
    pub(super) fn new(url: &str, metrics: PeerMetrics) -> Self {
        let authority = url.strip_prefix("http://").unwrap_or(url);
        let has_port = url.parse::<Uri>().is_ok_and(|url| url.port().is_some());
        let target = if has_port { authority.to_owned() } else { format!("{authority}:80") };
        let host = HeaderValue::from_str(authority).unwrap_or(HeaderValue::from_static(""));
        GoProcess {
            pool: Pool::new(Resolver::system(&target), host, Dialer::http(None, ASSUMED_CALL_TIME)),
            breaker: Arc::new(Breaker::new(xxh64(url.as_bytes()), metrics)),
            permits: Semaphore::new(MAX_CALLS),
        }
    }

    /// Sends a request and reads the response. The caller must limit the time.
    pub(super) async fn call(
        &self,
        method: Method,
        group: &str,
        key: &Key,
        body: Bytes,
    ) -> Result<Response, PeerError> {
        let _permit = self.permits.acquire().await;
        let target: Uri = target(group, key.as_bytes()).parse().map_err(|error| {
            PeerError::Refused(format!("the key cannot be part of a URL: {error}").into())
        })?;
        let request = || {
            let mut request = Request::new(Full::new(body.clone()));
            (*request.method_mut(), *request.uri_mut()) = (method.clone(), target.clone());
            request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(AGENT));
            request
        };
        let result = self.pool.send(request).await;
        let (response, connection) = result.map_err(|reason| PeerError::Unreachable(reason.into()))?;
        let (head, body) = response.into_parts();
        let date = head.headers.get(DATE).and_then(|date| date.to_str().ok());
        let date = date.and_then(|date| httpdate::parse_http_date(date).ok());
        let body = read(body).await?;
        if body.is_some() {
            self.pool.keep(connection).await;
        }
        Ok(Response { status: head.status, date, body })
    }
}

/// The path of a key. The keys "." and ".." are encoded, so that no server interprets them as relative paths.
fn target(group: &str, key: &[u8]) -> String {
    let encoded = match key {
        b"." | b".." => "%2E".repeat(key.len()),
        key => percent_encode(key, ENCODED).to_string(),
    };
    format!("{BASE}{}/{encoded}", percent_encode(group.as_bytes(), ENCODED))
}

/// Reads the whole body; `None`: it is too large.
async fn read(mut body: Incoming) -> Result<Option<Bytes>, PeerError> {
    let limit = MAX_VALUE_BYTES as usize + FRAMING_BYTES;
    let declared = body.size_hint().exact().and_then(|length| usize::try_from(length).ok());
    if declared.is_some_and(|length| length > limit) {
        return Ok(None);
    }
    let mut buffer = BytesMut::with_capacity(declared.unwrap_or_default());
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| {
            PeerError::Unreachable(format!("the connection closed early: {}", causes(&error)).into())
        })?;
        let Ok(data) = frame.into_data() else { continue };
        if buffer.len() + data.len() > limit {
            return Ok(None);
        }
        buffer.extend_from_slice(&data);
    }
    Ok(Some(buffer.freeze()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_bytes_of_keys_are_encoded() {
        assert_eq!(target("users", b"a b/c+d"), "/_groupcache/users/a%20b%2Fc%2Bd");
        assert_eq!(target("users", b".."), "/_groupcache/users/%2E%2E");
        assert_eq!(target("users", b"\xFF\0.x"), "/_groupcache/users/%FF%00.x");
    }
}
