//! The HTTP loader: sends GET to a URL with the key, and treats the response as a shared cache does (RFC 9111).
//!
//! `metadata` selects the headers that are kept with a value, `status` classifies the responses that have none, `etags`
//! chooses what If-None-Match says, `sharing` finds the responses for one caller, and `request_log` serves `explain`.

mod etags;
mod metadata;
mod request_log;
mod sharing;
mod status;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use groupcache_cluster::loader::{LoadRequest, Loaded, SourceAnswer, SourceStatus};
use groupcache_cluster::trace::{self, KeyValue};
use groupcache_member::configuration::LoaderSettings;
use groupcache_process::causes::one_line;
use groupcache_proto::inspect::LastRequest;
use groupcache_settings::credentials::MAX_HEADER_BYTES;
use groupcache_settings::url::UrlTemplate;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Key, Outcome};
use groupcache_tls::expected::ServerRequirements;
use http::header::{ACCEPT_ENCODING, CACHE_CONTROL, IF_MODIFIED_SINCE, IF_NONE_MATCH, LOCATION, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Uri};
use http_body_util::Full;
use hyper::body::Incoming;
use tokio::time::Instant;

use crate::loaders::balancer::Route;
use crate::loaders::body::{self, BodyError};
use crate::loaders::budget::{GroupBudget, attach};
use crate::loaders::credentials::{Credentials, redact_secrets};
use crate::loaders::dialer::Dialer;
use crate::loaders::failure::{Failure, INVALID_ARGUMENT, UNAVAILABLE, UNKNOWN, failure};
use crate::loaders::freshness::{self, Freshness};
use crate::loaders::http::etags::{Condition, EtagForms};
use crate::loaders::http::request_log::RequestLog;
use crate::loaders::http::sharing::{SharingRules, private_header};
use crate::loaders::pool::{Pool, SendError};
use crate::loaders::resolver::Resolver;
use crate::loaders::source::Source;
use crate::loaders::tag_headers::TagHeaders;
use crate::loaders::verdict::{Cause, Verdict};
use crate::loaders::{AGENT, CacheLimits, pause, vary};

/// Maximum length of the text that is quoted from an error response.
const MAX_QUOTE_BYTES: usize = 256;

/// How much of an error response is read. It is more than is quoted, so that secrets are complete and can be redacted.
const MAX_ERROR_BYTES: usize = 2 * MAX_HEADER_BYTES;

/// The request header with the remaining time in milliseconds. Clients send the same header to nodes.
const TIMEOUT_HEADER: HeaderName = HeaderName::from_static("groupcache-timeout-ms");

/// The Cache-Control of a conditional request. A cache between the node and the source must not answer it, because its
/// copy may be older than a Remove. But Express never answers 304 if it finds `no-cache` in lowercase. Directives are
/// case-insensitive (RFC 9111, 5.2), and a cache that overlooks this one still sees `max-age=0`.
const REVALIDATE: &str = "max-age=0, No-Cache";

/// Loads values with HTTP.
#[derive(Debug)]
pub struct HttpLoader {
    name: String,
    template: UrlTemplate,
    cache_limits: CacheLimits,
    credentials: Credentials,
    budget: GroupBudget,
    requests: RequestLog,
    tags: TagHeaders,
    etags: EtagForms,
    sharing: SharingRules,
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
        let name = settings.name.clone();
        let requests = RequestLog::new();
        let tags = TagHeaders::new(settings.tag_headers.as_deref());
        let etags = EtagForms::default();
        let sharing = SharingRules::new(settings.sharing);
        HttpLoader { name, template, cache_limits, credentials, budget, requests, tags, etags, sharing, pool }
    }

    /// Loads a key. `cached` belongs to the value that a 304 would confirm.
    async fn request_value(
        &self,
        request: LoadRequest,
        cached: Metadata,
        route: &Route<'_>,
    ) -> Result<SourceAnswer, Failure> {
        let fail = |code, reason: String| failure(&self.name, code, reason);
        let pool = self
            .pool
            .as_ref()
            .map_err(|reason| fail(UNKNOWN, reason.clone()).caused_by(Cause::Unreachable))?;
        let url = self
            .template
            .of(&request.group, request.key.as_bytes())
            .map_err(|error| fail(INVALID_ARGUMENT, error.to_string()).with_verdict(Verdict::KeyInvalid))?;
        let headers = self
            .credentials
            .headers()
            .map_err(|reason| fail(UNAVAILABLE, reason).caused_by(Cause::Credentials))?;
        // The result of a probe is discarded, so it explains nothing about the key.
        let record = |status| {
            if !route.is_probe() {
                self.requests.record(&request.key, status);
            }
        };
        record(None);
        // Never the URL, which has the key.
        trace::note(|| {
            let host = url.host().unwrap_or_default().to_owned();
            [KeyValue::new("http.request.method", "GET"), KeyValue::new("server.address", host)]
        });
        let condition = cached.etag().map(|etag| self.etags.condition(etag));
        let etag = condition.as_ref().map(Condition::etag);
        let started = Instant::now();
        let result = pool
            .send_by(route, || self::request(&url, headers.clone(), &cached, etag, request.deadline))
            .await;
        let (response, connection) = result.map_err(|error| self.send_failure(&error))?;
        record(Some(response.status()));
        if let Some(condition) = &condition {
            condition.record(response.status(), response.headers());
        }
        trace::note(|| [KeyValue::new("http.response.status_code", i64::from(response.status().as_u16()))]);
        if response.status() == StatusCode::NOT_MODIFIED
            && metadata::names_another_value(response.headers(), &cached)
        {
            drop(response);
            pool.keep(connection).await;
            return Box::pin(self.request_value(request, Metadata::NONE, route)).await;
        }
        let answer = self.read_response(response, &url, &headers, &cached).await;
        pool.keep(connection).await;
        let mut answer = answer?;
        // The response may be as old as its request (RFC 9111, 4.2.3). HTTP counts ages in whole seconds.
        let delay = Duration::from_secs(started.elapsed().as_secs());
        answer.ttl = answer.ttl.map(|ttl| ttl.saturating_sub(delay));
        Ok(answer)
    }

    /// Reads the response to a request with this URL and these headers.
    async fn read_response(
        &self,
        mut response: Response<Incoming>,
        url: &Uri,
        sent: &HeaderMap,
        cached: &Metadata,
    ) -> Result<SourceAnswer, Failure> {
        self.sharing.remove_ignored(response.headers_mut());
        let status = response.status();
        let headers = response.headers();
        let limits = &self.cache_limits;
        match status {
            StatusCode::OK | StatusCode::NON_AUTHORITATIVE_INFORMATION => {
                let freshness = Freshness::of(headers);
                let ttl = freshness.ttl(limits.ttl);
                let mut metadata =
                    metadata::of_value(status, headers, &self.tags, &freshness, ttl.or(limits.ttl).is_some());
                metadata.set_private(self.sharing.is_private_value(status, headers));
                vary::record(headers, sent, &mut metadata);
                let read = body::read_value(response, &self.budget, limits.max_value_bytes).await;
                let (value, reservation) = read.map_err(|error| self.body_failure(&error))?;
                let loaded = Loaded { outcome: Outcome::Value(value), ttl, version: None };
                Ok(attach(reservation, SourceAnswer::new(loaded, metadata)))
            }
            StatusCode::NOT_MODIFIED if cached.has_validators() => {
                let freshness = Freshness::revalidated(headers, cached);
                let mut metadata = metadata::revalidated(cached, headers, &self.tags, &freshness);
                metadata.set_private(self.sharing.is_private_value(status, headers));
                vary::record(headers, sent, &mut metadata);
                Ok(SourceAnswer::not_modified(freshness.ttl(limits.ttl), metadata))
            }
            StatusCode::NOT_FOUND | StatusCode::GONE => {
                let ttl = freshness::ttl(headers, limits.negative_ttl);
                // It is never private, because callers get nothing of it but the status.
                let mut metadata = metadata::of_result(status, headers, &self.tags);
                vary::record(headers, sent, &mut metadata);
                Ok(SourceAnswer::new(Loaded { ttl, ..Loaded::not_found() }, metadata))
            }
            _ => Err(self.status_failure(response, url, sent).await),
        }
    }

    fn send_failure(&self, error: &SendError) -> Failure {
        let unavailable = || failure(&self.name, UNAVAILABLE, error);
        match error {
            SendError::Unreachable(_) => unavailable().caused_by(Cause::Unreachable),
            SendError::Closed(_) => unavailable(),
            SendError::Malformed(_) => unavailable().caused_by(Cause::Protocol),
            SendError::HeadTooLarge => failure(&self.name, UNKNOWN, error).with_verdict(Verdict::KeyFailed),
        }
    }

    fn body_failure(&self, error: &BodyError<hyper::Error>) -> Failure {
        match error {
            BodyError::Closed(_) => failure(&self.name, UNAVAILABLE, error),
            BodyError::TooLarge | BodyError::Encoding(_) | BodyError::Corrupt(_) => {
                failure(&self.name, UNKNOWN, error).with_verdict(Verdict::KeyFailed)
            }
        }
    }

    /// Describes a response that has no result.
    async fn status_failure(&self, response: Response<Incoming>, url: &Uri, sent: &HeaderMap) -> Failure {
        let status = response.status();
        let headers = response.headers();
        let wait = pause::requested(status, headers);
        let is_private = private_header(status, headers).is_some();
        let location = headers.get(LOCATION).and_then(|location| location.to_str().ok());
        let location = location.map(|location| self.redact(status::absolute(location, url), sent));
        let location = location.filter(|location| location.len() <= SourceStatus::MAX_LOCATION_BYTES);
        let reason = match (&location, self.read_quote(response, sent).await) {
            (Some(location), _) if status.is_redirection() => {
                format!("it answered {status}, with the location {location:.MAX_QUOTE_BYTES$}")
            }
            (_, quote) if quote.is_empty() => format!("it answered {status}"),
            (_, quote) => format!("it answered {status}: {quote}"),
        };
        let mut failure = status::failure(&self.name, status, &reason);
        failure.status.location = location.map(Arc::from);
        failure.status.retry_after = wait;
        // Callers still share a failure, or a source that is down would get a load from each.
        failure.status.is_private = is_private && failure.verdict == Verdict::KeyRefused;
        failure
    }

    /// Reads the beginning of an error response as one line, without secrets.
    async fn read_quote(&self, response: Response<Incoming>, sent: &HeaderMap) -> String {
        let text = body::read_beginning(response, MAX_ERROR_BYTES).await;
        let is_cut = text.len() >= MAX_ERROR_BYTES;
        let text = self.redact(String::from_utf8_lossy(&text).into_owned(), sent);
        // Drop the tail, which may hold a truncated secret that was not redacted.
        let length = text.len() - if is_cut { MAX_HEADER_BYTES.min(text.len()) } else { 0 };
        let quote = one_line(&text.as_bytes()[..length.min(MAX_QUOTE_BYTES)]);
        if text.len() > MAX_QUOTE_BYTES { quote + "…" } else { quote }
    }

    /// Hides the secrets of a request, which a response may repeat.
    fn redact(&self, text: String, sent: &HeaderMap) -> String {
        self.template.redact(redact_secrets(text, sent))
    }
}

impl Source for HttpLoader {
    fn name(&self) -> &str {
        &self.name
    }

    fn load<'a>(
        &'a self,
        request: LoadRequest,
        cached: Metadata,
        route: &'a Route<'a>,
    ) -> BoxFuture<'a, Result<SourceAnswer, Failure>> {
        Box::pin(async move {
            let _memory = self.budget.charge_connection().await;
            // Boxed apart, so that a load that waits for memory does not hold this large future.
            Box::pin(self.request_value(request, cached, route)).await
        })
    }

    fn finding(&self) -> Option<String> {
        self.tags.finding().or_else(|| self.sharing.finding())
    }

    fn last_request(&self, group: &str, key: &Key) -> Option<LastRequest> {
        let status = self.requests.find(key)?.map(|status| status.as_u16().into());
        let url = self.template.of(group, key.as_bytes()).ok()?;
        Some(LastRequest { url: self.template.redact(url.to_string()), status })
    }
}

fn request(
    url: &Uri,
    headers: HeaderMap,
    cached: &Metadata,
    etag: Option<&str>,
    deadline: Instant,
) -> Request<Full<Bytes>> {
    let mut request = Request::new(Full::default());
    *request.uri_mut() = url.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    let left = deadline.saturating_duration_since(Instant::now()).as_millis();
    *request.headers_mut() = headers;
    let headers = request.headers_mut();
    let date = cached.last_modified().filter(|_| etag.is_none());
    for (name, validator) in [(IF_NONE_MATCH, etag), (IF_MODIFIED_SINCE, date)] {
        if let Some(validator) = validator.and_then(|validator| HeaderValue::from_str(validator).ok()) {
            headers.insert(name, validator);
        }
    }
    let cache_control = if cached.has_validators() { REVALIDATE } else { "no-cache" };
    headers.insert(CACHE_CONTROL, HeaderValue::from_static(cache_control));
    headers.insert(ACCEPT_ENCODING, const { HeaderValue::from_static("gzip") });
    headers.insert(USER_AGENT, const { HeaderValue::from_static(AGENT) });
    headers.insert(TIMEOUT_HEADER, HeaderValue::from(u64::try_from(left).unwrap_or(u64::MAX)));
    request
}

#[cfg(test)]
mod tests;
