//! The HTTP loader: sends GET to a URL with the key. Status 200 returns the value, 404 means "no such key", and all
//! others are failures.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use groupcache_group::loader::{LoadRequest, Loaded, SourceAnswer};
use groupcache_group::metadata::Metadata;
use groupcache_group::value::Outcome;
use groupcache_member::configuration::{LoaderSettings, MAX_VALUE_BYTES};
use groupcache_process::causes::{causes, one_line};
use groupcache_tls::expected::ServerRequirements;
use http::header::{CACHE_CONTROL, CONTENT_ENCODING, USER_AGENT};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use tokio::time::Instant;

use crate::loaders::breaker::Verdict;
use crate::loaders::budget::GroupBudget;
use crate::loaders::credentials::{Credentials, redact_secrets};
use crate::loaders::dialer::Dialer;
use crate::loaders::failure::{Failure, INVALID_ARGUMENT, RESOURCE_EXHAUSTED, UNAVAILABLE, UNKNOWN, failure};
use crate::loaders::freshness::ttl;
use crate::loaders::pool::Pool;
use crate::loaders::resolver::Resolver;
use crate::loaders::source::Source;
use crate::loaders::{AGENT, CacheLimits};
use groupcache_settings::credentials::MAX_HEADER_BYTES;
use groupcache_settings::url::UrlTemplate;

/// Maximum length of the text that is quoted from an error response.
const MAX_QUOTE_BYTES: usize = 256;

/// How much of an error response is read. It is more than is quoted, so that secrets are complete and can be redacted.
const MAX_ERROR_BYTES: usize = 2 * MAX_HEADER_BYTES;

/// The request header with the remaining time in milliseconds. Clients send the same header to nodes.
const TIMEOUT_HEADER: &str = "groupcache-timeout-ms";

/// Loads values with HTTP.
#[derive(Debug)]
pub struct HttpLoader {
    name: String,
    template: UrlTemplate,
    cache_limits: CacheLimits,
    credentials: Credentials,
    budget: GroupBudget,
    /// The connections, or the reason why there can be none.
    pub(crate) pool: Result<Arc<Pool>, String>,
}

impl HttpLoader {
    /// Creates a loader for the URLs of `template` at the addresses of `resolver`. Responses are charged to `budget`.
    pub(crate) fn new(
        settings: &LoaderSettings,
        template: UrlTemplate,
        resolver: Resolver,
        cache_limits: CacheLimits,
        credentials: Credentials,
        budget: GroupBudget,
    ) -> Self {
        let host = HeaderValue::from_str(&template.host()).unwrap_or(HeaderValue::from_static(""));
        let expected = settings.tls.as_ref();
        // An https URL without further settings requires a public certificate for its host.
        let public = match template.secured() {
            Some(host_name) if expected.is_none() => {
                ServerRequirements::parse(None, None, host_name).map(Some)
            }
            _ => Ok(None),
        };
        let pool = public.map(|public| {
            let dialer = Dialer::http(expected.or(public.as_ref()), settings.timeout);
            Pool::new(resolver, host, dialer.with_certificate(credentials.certificate()))
        });
        let pool = pool.map_err(|errors| errors.iter().map(ToString::to_string).collect());
        HttpLoader { name: settings.name.clone(), template, cache_limits, credentials, budget, pool }
    }

    async fn request_value(&self, request: LoadRequest) -> Result<Loaded, Failure> {
        let fail = |code, reason: String| failure(&self.name, code, reason);
        let pool = self.pool.as_ref().map_err(|reason| fail(UNKNOWN, reason.clone()))?;
        let url = self.template.of(&request.group, request.key.as_bytes());
        let url =
            url.map_err(|error| fail(INVALID_ARGUMENT, error.to_string()).with_verdict(Verdict::Unknown))?;
        let headers = self.credentials.headers().map_err(|reason| fail(UNAVAILABLE, reason))?;
        let result = pool.send(|| self::request(&url, headers.clone(), request.deadline)).await;
        let (response, connection) = result.map_err(|reason| fail(UNAVAILABLE, reason))?;
        let loaded = self.read_response(response, &headers).await;
        pool.keep(connection).await;
        loaded
    }

    /// Reads the response to a request with these headers.
    async fn read_response(&self, response: Response<Incoming>, sent: &HeaderMap) -> Result<Loaded, Failure> {
        let fail = |code, reason: String| failure(&self.name, code, reason);
        let (head, body) = response.into_parts();
        let default_ttl = if head.status == StatusCode::NOT_FOUND {
            self.cache_limits.negative_ttl
        } else {
            self.cache_limits.ttl
        };
        let ttl = ttl(&head.headers, default_ttl);
        match head.status {
            StatusCode::OK => {
                let encoding = head.headers.get(CONTENT_ENCODING).map(http::HeaderValue::as_bytes);
                if encoding.is_some_and(|encoding| encoding != b"identity") {
                    let reason = "it sent a compressed value, but nodes accept only uncompressed ones";
                    return Err(fail(UNKNOWN, reason.into()).with_verdict(Verdict::Rejected));
                }
                let value = self.read_value(body).await?;
                Ok(Loaded { outcome: Outcome::Value(value), ttl, version: None })
            }
            StatusCode::NOT_FOUND => Ok(Loaded { outcome: Outcome::NotFound, ttl, version: None }),
            status => {
                let quote = read_quote(body, sent).await;
                let reason = if quote.is_empty() {
                    format!("it answered {status}")
                } else {
                    format!("it answered {status}: {quote}")
                };
                Err(fail(grpc_code(status), reason).with_verdict(verdict(status)))
            }
        }
    }

    /// Reads a value after reserving memory for it, up to the size limit.
    async fn read_value(&self, mut body: Incoming) -> Result<Bytes, Failure> {
        let limit = MAX_VALUE_BYTES as usize;
        let declared = body.size_hint().exact().map(|len| usize::try_from(len).unwrap_or(usize::MAX));
        let too_large = || {
            let reason = format!("the value is larger than {limit} bytes, the maximum value size");
            failure(&self.name, UNKNOWN, reason).with_verdict(Verdict::Rejected)
        };
        if declared.is_some_and(|len| len > limit) {
            return Err(too_large());
        }
        let mut capacity = declared.unwrap_or(self.cache_limits.max_value_bytes).min(limit);
        let mut reserved = Some(self.budget.reserve(capacity as u64).await);
        let mut value = BytesMut::with_capacity(declared.unwrap_or_default());
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| {
                failure(&self.name, UNAVAILABLE, format!("the connection closed early: {}", causes(&error)))
            })?;
            let Ok(data) = frame.into_data() else { continue };
            let len = value.len() + data.len();
            if len > limit {
                return Err(too_large());
            }
            if len > capacity {
                // Return the reservation before asking for a larger one. Otherwise two loads could wait for each other.
                drop(reserved.take());
                reserved = Some(self.budget.reserve(limit as u64).await);
                capacity = limit;
            }
            value.extend_from_slice(&data);
        }
        drop(reserved);
        Ok(value.freeze())
    }
}

impl Source for HttpLoader {
    fn name(&self) -> &str {
        &self.name
    }

    fn load(&self, request: LoadRequest, _: Metadata) -> BoxFuture<'_, Result<SourceAnswer, Failure>> {
        Box::pin(async move { Ok(self.request_value(request).await?.into()) })
    }
}

fn request(url: &Uri, headers: HeaderMap, deadline: Instant) -> Request<Full<Bytes>> {
    let mut request = Request::new(Full::default());
    *request.uri_mut() = url.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    let left = deadline.saturating_duration_since(Instant::now()).as_millis();
    *request.headers_mut() = headers;
    let headers = request.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert(USER_AGENT, HeaderValue::from_static(AGENT));
    headers.insert(TIMEOUT_HEADER, HeaderValue::from(u64::try_from(left).unwrap_or(u64::MAX)));
    request
}

/// The gRPC code that corresponds best to an HTTP status.
fn grpc_code(status: StatusCode) -> i32 {
    match status {
        // Not UNAVAILABLE, which would cause retries.
        StatusCode::TOO_MANY_REQUESTS => RESOURCE_EXHAUSTED,
        StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT => {
            UNAVAILABLE
        }
        _ => UNKNOWN,
    }
}

/// Classifies an HTTP status as a failure or overload of the source, or as a rejected request.
fn verdict(status: StatusCode) -> Verdict {
    match status {
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => Verdict::Failed,
        status if status.is_server_error() => Verdict::Failed,
        _ => Verdict::Rejected,
    }
}

/// Reads the beginning of an error response as one line, without the secrets in the headers that were sent.
async fn read_quote(mut body: Incoming, sent: &HeaderMap) -> String {
    let mut text = BytesMut::new();
    while text.len() < MAX_ERROR_BYTES {
        match body.frame().await {
            Some(Ok(frame)) => text.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data)),
            _ => break,
        }
    }
    let is_cut = text.len() >= MAX_ERROR_BYTES;
    text.truncate(MAX_ERROR_BYTES);
    let text = redact_secrets(String::from_utf8_lossy(&text).into_owned(), sent);
    // Drop the tail, which may hold a truncated secret that was not redacted.
    let length = text.len() - if is_cut { MAX_HEADER_BYTES.min(text.len()) } else { 0 };
    one_line(&text.as_bytes()[..length.min(MAX_QUOTE_BYTES)])
}
