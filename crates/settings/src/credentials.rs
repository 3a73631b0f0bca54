//! Credentials that nodes use to authenticate to a loader: headers, a bearer token and a client certificate.

use std::collections::HashSet;

use http::HeaderName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::secret::{self, SecretKind, SecretUse};
use crate::validation::{ValidationErrors, entry};

/// Maximum number of headers per loader.
const MAX_HEADERS: usize = 8;
/// Maximum length of a header value. Common servers reject longer ones.
pub const MAX_HEADER_BYTES: usize = 8 << 10;

/// Headers that nodes or the transport set, or that change the format of the response. Headers that start with one of
/// `RESERVED_PREFIXES` are reserved too.
pub const RESERVED: [&str; 17] = [
    "accept-encoding",
    "cache-control",
    "connection",
    "content-length",
    "content-type",
    "expect",
    "groupcache-timeout-ms",
    "host",
    "http2-settings",
    "keep-alive",
    "proxy-connection",
    "range",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "user-agent",
];
const RESERVED_PREFIXES: [&str; 2] = ["grpc-", "if-"];

/// Headers whose values are always secret.
const SECRET: [&str; 3] = ["authorization", "cookie", "proxy-authorization"];

/// Credentials that nodes use to authenticate to the loader. Changes to the referenced Secrets are reloaded without a
/// restart and apply from the next load.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "!has(self.bearerToken) || !has(self.headers) || !self.headers.exists(h, h.name.matches('(?i)^authorization$'))",
        "message": "headers must not include Authorization when bearerToken is set",
        "fieldPath": ".headers",
    },
]))]
pub struct Credentials {
    /// Headers added to every request. A gRPC loader receives them as metadata.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_HEADERS))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub headers: Vec<Header>,

    /// Token sent with every request as `Authorization: Bearer TOKEN`. It is sent in plaintext unless the loader uses
    /// TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bearer_token: Option<SecretKey>,

    /// Client certificate that nodes present to the loader (mutual TLS).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<ClientCertificate>,
}

/// A request header, with either a literal value or a reference to a Secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "has(self.value) != has(self.valueFrom)",
        "message": "exactly one of value and valueFrom must be set",
        "fieldPath": ".value",
    },
    {
        "rule": "!self.name.matches('(?i)^((grpc|if)-.*|accept-encoding|cache-control|connection|content-length|content-type|expect|groupcache-timeout-ms|host|http2-settings|keep-alive|proxy-connection|range|te|trailer|transfer-encoding|upgrade|user-agent)$')",
        "message": "name must not be a header that nodes set themselves, such as Host or User-Agent, or that changes the response format, such as Range",
        "fieldPath": ".name",
    },
    {
        "rule": "!has(self.value) || !self.name.matches('(?i)^(authorization|cookie|proxy-authorization)$')",
        "message": "value must not be set for this header, because anyone who can read the object would see it: use valueFrom",
        "fieldPath": ".value",
    },
]))]
pub struct Header {
    /// Header name, for example `X-Api-Key`.
    #[schemars(length(min = 1, max = 100), regex(pattern = r"^[A-Za-z0-9._-]+$"))]
    pub name: String,

    /// Literal value, for headers that are not sensitive. Must be printable ASCII without leading or trailing spaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024), regex(pattern = r"^[!-~]([ -~]*[!-~])?$"))]
    pub value: Option<String>,

    /// Reference to the Secret key that holds the value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_from: Option<SecretKey>,
}

/// Reference to a key of a Secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecretKey {
    /// Name of a Secret in the same namespace.
    #[schemars(length(min = 1, max = secret::MAX_NAME_BYTES), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub secret_name: String,

    /// Key in the Secret that holds the value. A trailing newline in the value is ignored.
    #[schemars(length(min = 1, max = secret::MAX_KEY_BYTES), regex(pattern = r"^[A-Za-z0-9._-]+$"))]
    pub key: String,
}

/// Client certificate that nodes present to a loader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClientCertificate {
    /// Name of a Secret in the same namespace with `tls.crt` and `tls.key`, such as one created by a cert-manager
    /// `Certificate`. After a renewal, loads use new connections with the new certificate.
    #[schemars(length(min = 1, max = secret::MAX_NAME_BYTES), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub secret_name: String,
}

impl Credentials {
    /// The Secret references in these credentials. `path` is the path of this field.
    pub(crate) fn secrets(&self, path: &str) -> Vec<SecretUse<'_>> {
        let headers = self.headers.iter().filter_map(|header| {
            Some((format!("{}.valueFrom", entry("headers", &header.name)), header.value_from.as_ref()?))
        });
        let token = self.bearer_token.as_ref().map(|token| ("bearerToken".to_owned(), token));
        let values = headers.chain(token).map(|(field, from)| SecretUse {
            field: format!("{path}.{field}"),
            secret: &from.secret_name,
            keys: vec![&from.key],
            kind: SecretKind::Header,
        });
        let certificate = self.client_certificate.as_ref().map(|certificate| SecretUse {
            field: format!("{path}.clientCertificate"),
            secret: &certificate.secret_name,
            keys: vec!["tls.crt", "tls.key"],
            kind: SecretKind::Certificate,
        });
        values.chain(certificate).collect()
    }

    /// Validates the credentials.
    pub(crate) fn check(&self, path: &str, errors: &mut ValidationErrors) {
        let path = &format!("{path}.credentials");
        errors.require(self.headers.len() <= MAX_HEADERS, || {
            format!("{path}.headers has {} entries; at most {MAX_HEADERS} are allowed", self.headers.len())
        });
        let mut names = HashSet::new();
        for header in &self.headers {
            let path = &entry(&format!("{path}.headers"), &header.name);
            let name = header.name.to_lowercase();
            header.check(path, &name, errors);
            errors.require(self.bearer_token.is_none() || name != "authorization", || {
                format!("{path} must not be set together with bearerToken, which sets this header")
            });
            errors.require(names.insert(name), || format!("{path} is listed twice"));
        }
        if let Some(token) = &self.bearer_token {
            token.check(&format!("{path}.bearerToken"), errors);
        }
        if let Some(certificate) = &self.client_certificate {
            let path = format!("{path}.clientCertificate.secretName");
            secret::check_name(&path, &certificate.secret_name, errors);
        }
    }
}

impl Header {
    fn check(&self, path: &str, lower_case: &str, errors: &mut ValidationErrors) {
        let is_reserved = RESERVED.contains(&lower_case)
            || RESERVED_PREFIXES.iter().any(|prefix| lower_case.starts_with(prefix));
        errors.require(!is_reserved, || {
            format!("{path}: this header is reserved: nodes set it, or it changes the response format")
        });
        errors.require(HeaderName::from_bytes(self.name.as_bytes()).is_ok(), || {
            format!("{path}.name must be the name of a header, such as X-Api-Key")
        });
        match (&self.value, &self.value_from) {
            (Some(_), None) if SECRET.contains(&lower_case) => {
                errors.0.push(format!("{path}.value must not be set for a sensitive header: use valueFrom"));
            }
            (Some(value), None) => {
                errors.0.extend(value_fault(value.as_bytes()).map(|why| format!("{path}.value {why}")));
            }
            (None, Some(from)) => from.check(&format!("{path}.valueFrom"), errors),
            _ => errors.0.push(format!("{path}: exactly one of value and valueFrom must be set")),
        }
    }
}

impl SecretKey {
    pub(crate) fn check(&self, path: &str, errors: &mut ValidationErrors) {
        secret::check_name(&format!("{path}.secretName"), &self.secret_name, errors);
        secret::check_key(&format!("{path}.key"), &self.key, errors);
    }
}

/// Returns why `value` is not a valid header value, if it is not. The message omits the value, which may be secret.
#[must_use]
pub fn value_fault(value: &[u8]) -> Option<String> {
    if !(1..=MAX_HEADER_BYTES).contains(&value.len()) {
        return Some(format!("must have 1 to {MAX_HEADER_BYTES} characters to be a header"));
    }
    let is_printable = value.iter().all(|byte| byte.is_ascii_graphic() || *byte == b' ');
    if !is_printable || value.starts_with(b" ") || value.ends_with(b" ") {
        return Some("must be printable ASCII without leading or trailing spaces to be a header".to_owned());
    }
    None
}
