//! The settings of a loader: a service or a query that loads the values of groups.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::address;
use crate::ca_bundle;
use crate::credentials::Credentials;
use crate::intended::Intended;
use crate::secret::SecretUse;
use crate::url::{self, UrlTemplate};
use crate::validation::{ValidationErrors, entry};

/// Maximum length of the name of a loader or tag header, in bytes.
const MAX_NAME_BYTES: usize = 63;
/// Maximum number of additional tag headers. Each is looked up in every response.
const MAX_TAG_HEADERS: usize = 8;
/// Maximum attempts per load. A loader that fails five times is unlikely to recover within the load's timeout.
const MAX_ATTEMPTS: i32 = 5;
/// The longest duration that nodes accept. A larger value is probably in the wrong unit.
const MAX_SECONDS: i32 = 600;

/// A service or SQL query that a key's owner calls on a cache miss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "[has(self.grpc), has(self.http), has(self.sql)].exists_one(kind, kind)",
        "message": "exactly one of grpc, http and sql must be set: a loader is of one kind",
        "fieldPath": ".grpc",
    },
    {
        "rule": "!has(self.tls) || !has(self.http) || self.http.url.startsWith('https://')",
        "message": "tls must be used with grpc, or with an http.url that begins with https://",
        "fieldPath": ".tls",
    },
    {
        "rule": "!has(self.tls) || !has(self.sql)",
        "message": "tls must not be used with sql: set it on the entry in databases",
        "fieldPath": ".tls",
    },
    {
        "rule": "!has(self.credentials) || !has(self.sql)",
        "message": "credentials must not be used with sql: set secretName on the entry in databases",
        "fieldPath": ".credentials",
    },
    {
        "rule": "!has(self.credentials) || !has(self.credentials.clientCertificate) || has(self.tls) || (has(self.http) && self.http.url.startsWith('https://'))",
        "message": "clientCertificate must be used with tls, or with an http.url that begins with https://",
        "fieldPath": ".credentials.clientCertificate",
    },
]))]
pub struct Loader {
    /// Name by which a group's `loaderName` refers to this loader: 1 to 63 lowercase letters, digits and `-`.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,

    /// Loads values from a gRPC service that implements `groupcache.loader.v1.LoaderService`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grpc: Option<GrpcLoader>,

    /// Loads values from a service with HTTP GET requests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpLoader>,

    /// Loads values with a PostgreSQL query that the nodes run themselves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql: Option<SqlLoader>,

    /// How nodes verify the loader's certificate. Setting this field, even to `{}`, enables TLS for a gRPC loader. If
    /// unset, gRPC loaders are called in plaintext, and https URLs are verified against public CAs. Changes are applied
    /// without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<LoaderTls>,

    /// Credentials that nodes use to authenticate to the loader: headers, a bearer token or a client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<Credentials>,

    /// Timeout of a load in milliseconds, including all retries. It starts when the load leaves the queue.
    #[serde(default = "default_timeout_milliseconds")]
    #[schemars(range(min = 10, max = 60_000))]
    pub timeout_milliseconds: i32,

    /// Retry policy for failed loads.
    #[serde(default)]
    pub retry: Retry,

    /// Limits on concurrent and queued loads, per node and group.
    #[serde(default)]
    pub concurrency: Concurrency,

    /// Circuit breaker that suspends calls to a failing loader. Its state is tracked per node and group.
    #[serde(default)]
    pub circuit_breaker: CircuitBreaker,
}

impl Loader {
    /// The Secret references in the loader's credentials.
    pub(crate) fn secrets(&self) -> Vec<SecretUse<'_>> {
        let path = format!("{}.credentials", entry("loaders", &self.name));
        self.credentials.as_ref().map(|credentials| credentials.secrets(&path)).unwrap_or_default()
    }

    /// A warning about a setting that is valid, but probably a mistake.
    pub(crate) fn warning(&self) -> Option<String> {
        let typo = UrlTemplate::parse(&self.http.as_ref()?.url).ok()?.likely_typo()?;
        Some(format!("{}.http.url {typo}", entry("loaders", &self.name)))
    }

    /// Whether a load names its group, so that the loader can give each group other values.
    pub(crate) fn is_told_the_group(&self) -> bool {
        self.grpc.is_some() || self.http.as_ref().is_some_and(|http| http.url.contains(url::GROUP))
    }

    /// Validates the loader settings.
    pub(crate) fn check(&self, errors: &mut ValidationErrors) {
        let path = &entry("loaders", &self.name);
        errors.require(is_loader_name(&self.name), || {
            format!("{path}.name must be 1 to {MAX_NAME_BYTES} of [a-z0-9-]")
        });
        match (&self.grpc, &self.http, &self.sql) {
            (Some(grpc), None, None) => grpc.check(path, errors),
            (None, Some(http), None) => http.check(path, errors),
            (None, None, Some(_)) => errors.require(self.tls.is_none(), || {
                format!("{path}.tls must not be used with sql: set it on the entry in databases")
            }),
            _ => errors.0.push(format!("{path}: exactly one of grpc, http and sql must be set")),
        }
        if let Some(credentials) = &self.credentials {
            self.check_credentials(credentials, path, errors);
        }
        let max_milliseconds = MAX_SECONDS * 1000;
        errors.require_range(path, "timeoutMilliseconds", self.timeout_milliseconds, (1, max_milliseconds));
        let Concurrency { max_in_flight_per_node, max_queued, queue_timeout_milliseconds } = self.concurrency;
        errors.require_range(path, "concurrency.maxInFlightPerNode", max_in_flight_per_node, (1, i32::MAX));
        errors.require_range(path, "concurrency.maxQueued", max_queued, (1, i32::MAX));
        if let Some(timeout) = queue_timeout_milliseconds {
            errors.require_range(
                path,
                "concurrency.queueTimeoutMilliseconds",
                timeout,
                (1, max_milliseconds),
            );
        }
        errors.require_range(path, "retry.maxAttempts", self.retry.max_attempts, (1, MAX_ATTEMPTS));
        let breaker = &self.circuit_breaker;
        errors.require_range(path, "circuitBreaker.failurePercent", breaker.failure_percent, (1, 100));
        errors.require_range(path, "circuitBreaker.windowSeconds", breaker.window_seconds, (1, MAX_SECONDS));
        errors.require_range(path, "circuitBreaker.openSeconds", breaker.open_seconds, (1, MAX_SECONDS));
    }

    fn check_credentials(&self, credentials: &Credentials, path: &str, errors: &mut ValidationErrors) {
        credentials.check(path, errors);
        errors.require(self.sql.is_none(), || {
            format!("{path}.credentials must not be used with sql: set secretName on the entry in databases")
        });
        let is_https = self.http.as_ref().is_some_and(|http| http.url.starts_with("https://"));
        errors.require(credentials.client_certificate.is_none() || self.tls.is_some() || is_https, || {
            format!(
                "{path}.credentials.clientCertificate requires grpc with tls, or an http.url with https://"
            )
        });
    }
}

impl GrpcLoader {
    fn check(&self, path: &str, errors: &mut ValidationErrors) {
        let target = &self.target;
        errors.require(address::host_and_port(target).is_some(), || {
            format!(
                "{path}.grpc.target is {target:?}; it must be host:port or dns:///host:port with a port of 1 to 65535"
            )
        });
        for authority in self.authority.iter().filter(|authority| !address::is_authority(authority)) {
            errors.0.push(format!(
                "{path}.grpc.authority is {authority:?}; it must be a host, or host:port with a port of 1 to 65535"
            ));
        }
    }
}

/// True for 1 to 63 of `[a-z0-9-]`.
pub(crate) fn is_loader_name(name: &str) -> bool {
    let allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(allowed)
}

fn is_header_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}

/// The address of a gRPC loader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "self.target.matches('^(dns:///)?[^\\\\s/:]([^\\\\s/]*[^\\\\s/:])?:[0-9]{1,5}$') && !self.target.matches(':(0+|6553[6-9]|655[4-9][0-9]|65[6-9][0-9]{2}|6[6-9][0-9]{3}|[7-9][0-9]{4})$')",
        "message": "target must end with a port of 1 to 65535: host:port, such as loader.default.svc:9000",
        "fieldPath": ".target",
    },
    {
        "rule": "!has(self.authority) || (self.authority.matches('^([A-Za-z0-9._-]+|\\\\[[0-9A-Fa-f:.]+\\\\])(:[0-9]{1,5})?$') && !self.authority.matches(':(0+|6553[6-9]|655[4-9][0-9]|65[6-9][0-9]{2}|6[6-9][0-9]{3}|[7-9][0-9]{4})$'))",
        "message": "authority must name a port of 1 to 65535, or none: users.example:443 or users.example",
        "fieldPath": ".authority",
    },
]))]
pub struct GrpcLoader {
    /// Host and port, for example `loader.default.svc:9000`, or `dns:///loader.default.svc:9000`.
    #[schemars(length(min = 3, max = 512))]
    pub target: String,

    /// Overrides the `:authority` header, for example `users.example`. Set it if `target` is a proxy that routes by
    /// this name. Defaults to `target`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 259))]
    pub authority: Option<String>,
}

/// The address of an HTTP loader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "self.url.matches('^https?://[^\\\\s/]+/\\\\S*$')",
        "message": "url must have http:// or https://, a host and a path, such as http://users.default.svc/users/{key}",
        "fieldPath": ".url",
    },
    {
        "rule": "self.url.contains('{key}') || self.url.contains('{+key}')",
        "message": "url must contain {key} or {+key}, which is replaced by the key that is loaded",
        "fieldPath": ".url",
    },
    {
        "rule": "!self.url.matches('^https?://[^/]*:(0+|6553[6-9]|655[4-9][0-9]|65[6-9][0-9]{2}|6[6-9][0-9]{3}|[7-9][0-9]{4}|[0-9]{6,})/')",
        "message": "url must name a port of 1 to 65535, or none",
        "fieldPath": ".url",
    },
]))]
pub struct HttpLoader {
    /// URL template, for example `http://users.default.svc/users/{key}`. `{key}` expands to the key, percent-encoded as
    /// a single path segment, and the optional `{group}` to the group name. `{+key}` passes the key as a path with an
    /// optional query instead, and cannot leave the path before it. The body of a 200 response is the value; 404 and
    /// 410 mean that the key does not exist.
    #[schemars(length(min = 10, max = 2048))]
    pub url: String,

    /// Response headers that hold tags, besides `Surrogate-Key` and `Cache-Tag`, for example `[X-Magento-Tags]`. Commas
    /// and spaces separate their tags. An empty list states that other tag headers are ignored on purpose. Changing
    /// the names flushes the groups once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = MAX_TAG_HEADERS), inner(length(min = 1, max = MAX_NAME_BYTES), regex(pattern = r"^[A-Za-z0-9_-]+$")))]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub tag_headers: Option<Vec<String>>,

    /// Which responses callers share. Defaults to `ByHeaders`; setting that states that responses for one caller are
    /// intended. A change to or from `Always` flushes the groups once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sharing: Option<Sharing>,
}

/// Which responses of an HTTP loader callers share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Sharing {
    /// A response with `private` or `no-store`, or with `Set-Cookie` and no lifetime, reaches one caller. An HTTP
    /// caller that sends a header which the response names in `Vary` gets an error.
    ByHeaders,
    /// Every response is the same for all callers: `private`, `no-store`, `Set-Cookie` and `Vary` are ignored.
    Always,
}

impl HttpLoader {
    fn check(&self, path: &str, errors: &mut ValidationErrors) {
        let template = UrlTemplate::parse(&self.url);
        errors.0.extend(template.err().map(|error| format!("{path}.http.url: {error}")));
        let names = self.tag_headers.as_deref().unwrap_or_default();
        errors.require(names.len() <= MAX_TAG_HEADERS && names.iter().all(|name| is_header_name(name)), || {
            format!(
                "{path}.http.tagHeaders must have at most {MAX_TAG_HEADERS} names, each 1 to {MAX_NAME_BYTES} of [A-Za-z0-9_-]"
            )
        });
    }
}

/// A SQL query that loads a batch of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "self.query.contains('$1')",
        "message": "query must compare its keys with = any($1), such as: select id as key, name from users where id = any($1)",
        "fieldPath": ".query",
    },
]))]
pub struct SqlLoader {
    /// Name of the entry in `databases` to query.
    #[schemars(length(min = 1, max = 63))]
    pub database: String,

    /// Query text, for example `select id as key, name, email from users where id = any($1)`. `$1` is the array of
    /// keys, and the `key` column identifies each row's key. The value is a JSON object of the remaining columns or, if
    /// only one remains, that column itself. A key is not found if it has no row or its single value column is NULL.
    #[schemars(length(min = 10, max = 8192))]
    pub query: String,

    /// Column of the query that holds each row's tags, as one text or an array. It is not part of the value. Changing
    /// it flushes the groups once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub tag_column: Option<String>,

    /// Nodes check the query against the database, and report what could leave rows stale or hide them. This lists the
    /// findings that are intended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub intended: Option<Intended>,
}

/// How nodes verify the certificate of a loader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [ca_bundle::HAS_CERTIFICATE, ca_bundle::HAS_NO_PRIVATE_KEY]))]
pub struct LoaderTls {
    /// PEM-encoded CA certificates to trust, up to 16 KiB. They are public, so they are given inline instead of in a
    /// Secret. Defaults to the Mozilla root certificates built into the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 16_384))]
    pub ca_bundle: Option<String>,

    /// DNS name or IP address that the certificate must be valid for, for example `users.example`. Defaults to the host
    /// of `http.url` or of `grpc.authority` (or else `grpc.target`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[A-Za-z0-9._:-]+$"))]
    pub server_name: Option<String>,
}

/// Limits on concurrent and queued loads, per node and group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Concurrency {
    /// Maximum number of concurrent loads.
    #[schemars(range(min = 1, max = 10_000))]
    pub max_in_flight_per_node: i32,

    /// Maximum number of loads waiting in the queue. Further loads fail immediately.
    #[schemars(range(min = 1, max = 100_000))]
    pub max_queued: i32,

    /// Maximum time that a load waits in the queue before it fails, in milliseconds. If unset, a load waits as long as
    /// the deadline of one of its callers allows.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 60_000))]
    pub queue_timeout_milliseconds: Option<i32>,
}

// Not derived: the defaults are part of the CRD, and zeros would be below its own minimum.
impl Default for Concurrency {
    fn default() -> Self {
        Concurrency { max_in_flight_per_node: 64, max_queued: 4096, queue_timeout_milliseconds: None }
    }
}

/// Retry policy for failed loads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Retry {
    /// Maximum attempts per load, including the first. A load is retried only if the loader was unreachable or
    /// unavailable, and only within the load's timeout. A retry budget limits retries to 20% of loads.
    #[schemars(range(min = 1, max = MAX_ATTEMPTS))]
    pub max_attempts: i32,
}

impl Default for Retry {
    fn default() -> Self {
        Retry { max_attempts: 1 }
    }
}

/// The circuit breaker opens when at least 20 loads have completed within the window and `failurePercent` of them
/// failed. While it is open, the node periodically sends one probe load, and closes the breaker if that succeeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct CircuitBreaker {
    /// Failure rate within the window at which the breaker opens, in percent. "Not found" is not a failure.
    #[schemars(range(min = 1, max = 100))]
    pub failure_percent: i32,

    /// Length of the window in seconds.
    #[schemars(range(min = 1, max = 300))]
    pub window_seconds: i32,

    /// Maximum interval between probe loads, in seconds. The interval starts at 250 milliseconds and doubles after each
    /// failed probe.
    #[schemars(range(min = 1, max = 300))]
    pub open_seconds: i32,
}

impl Default for CircuitBreaker {
    fn default() -> Self {
        CircuitBreaker { failure_percent: 50, window_seconds: 10, open_seconds: 5 }
    }
}

fn default_timeout_milliseconds() -> i32 {
    1000
}
