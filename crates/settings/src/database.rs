//! Connection settings of a PostgreSQL database, for `sql` loaders and change feeds.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::address;
use crate::ca_bundle;
use crate::credentials::SecretKey;
use crate::database_url::DatabaseUrl;
use crate::loader::is_loader_name;
use crate::secret::{self, SecretKind, SecretUse};
use crate::validation::{ValidationErrors, entry};

/// Upper limit of a node's connection pool. PostgreSQL accepts 100 connections in total by default.
const MAX_CONNECTIONS: i32 = 100;

/// The default of `maxConnections`.
pub const DEFAULT_MAX_CONNECTIONS: i32 = 8;

/// Connection settings of a PostgreSQL database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "!has(self.address) || (self.address.matches('^[^\\\\s/:]([^\\\\s/]*[^\\\\s/:])?:[0-9]{1,5}$') && !self.address.matches(':(0+|6553[6-9]|655[4-9][0-9]|65[6-9][0-9]{2}|6[6-9][0-9]{3}|[7-9][0-9]{4})$'))",
        "message": "address must end with a port of 1 to 65535: host:port, such as postgres.default.svc:5432",
        "fieldPath": ".address",
    },
    {
        "rule": "has(self.url) ? !has(self.urlFrom) : (has(self.address) || has(self.urlFrom))",
        "message": "address, url or urlFrom must be set, and not both url and urlFrom",
        "fieldPath": ".address",
    },
    {
        "rule": "has(self.secretName) || has(self.urlFrom)",
        "message": "secretName must be set, unless the login is in the URL of urlFrom",
        "fieldPath": ".secretName",
    },
    {
        "rule": "!has(self.url) || !self.url.matches('^[^/]*//[^/]*:[^/]+@|[?&]password=')",
        "message": "url must not hold a password, because anyone who can read the object would see it: use urlFrom or secretName",
        "fieldPath": ".url",
    },
]))]
pub struct Database {
    /// Name by which `sql.database` refers to this entry: 1 to 63 lowercase letters, digits and `-`.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,

    /// Host and port of the server or of a pooler, for example `postgres.default.svc:5432`. With a URL, it replaces the
    /// URL's host and port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 512))]
    pub address: Option<String>,

    /// Connection URL without a password, for example `postgresql://cache@db.example/shop?sslmode=verify-full`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 12, max = 2048), regex(pattern = r"^postgres(ql)?://"))]
    pub url: Option<String>,

    /// Reference to a Secret key that holds a connection URL, such as `uri` in the Secrets of CloudNativePG. A changed
    /// URL is used for all new connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url_from: Option<SecretKey>,

    /// Host and port at which the change feed reaches the primary server. Set it if loaders use a pooler, which cannot
    /// carry replication. Defaults to the address of the loaders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 512), regex(pattern = r"^[^\s/]+:[0-9]{1,5}$"))]
    pub feed_address: Option<String>,

    /// Name of the database on the server. Defaults to the one in the URL, or else to `name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub database: Option<String>,

    /// Name of a Secret in the same namespace with the keys `username` and `password`. They replace the login in
    /// `urlFrom`. If `url` has a user, only `password` is read. A rotated password is used for all new connections.
    /// Neither rotation nor changing this field restarts pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = secret::MAX_NAME_BYTES), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub secret_name: Option<String>,

    /// How nodes verify the server's certificate. Setting this field, even to `{}`, requires TLS and a valid
    /// certificate. If unset, the URL's `sslmode` applies. By default, nodes use TLS if the server offers it, accept
    /// any certificate, and send a cleartext password only over loopback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<DatabaseTls>,

    /// Maximum size of each node's connection pool for this database, shared by all loaders. Connections are opened on
    /// demand, and count until the server has closed them. Nodes lower a value of up to 8 so that they take at most
    /// half of the connections that the server, the database and the role allow. A higher value applies as it is.
    #[serde(default = "default_max_connections")]
    #[schemars(range(min = 1, max = MAX_CONNECTIONS))]
    pub max_connections: i32,
}

/// How nodes verify the certificate of a database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    ca_bundle::HAS_CERTIFICATE,
    ca_bundle::HAS_NO_PRIVATE_KEY,
    {
        "rule": "!has(self.caBundle) || !has(self.caFrom)",
        "message": "caFrom must not be set together with caBundle",
        "fieldPath": ".caFrom",
    },
]))]
pub struct DatabaseTls {
    /// PEM-encoded certificates to trust, up to 16 KiB: those of CAs, or the server's own self-signed certificate.
    /// Defaults to the Mozilla root certificates built into the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 16_384))]
    pub ca_bundle: Option<String>,

    /// Reference to a Secret key that holds these certificates, such as `ca.crt`. A renewed certificate is used for all
    /// new connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_from: Option<SecretKey>,

    /// DNS name or IP address that the certificate must be valid for, for example `postgres.example`. Defaults to the
    /// host that nodes connect to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[A-Za-z0-9._:-]+$"))]
    pub server_name: Option<String>,
}

impl Database {
    /// The value of `url`, if it is set and valid.
    #[must_use]
    pub fn inline_url(&self) -> Option<DatabaseUrl> {
        DatabaseUrl::parse(self.url.as_ref()?.as_bytes()).ok()
    }

    /// Whether the Secret in `secretName` must have a `username`.
    #[must_use]
    pub fn needs_username(&self) -> bool {
        self.inline_url().is_none_or(|url| url.user.is_none())
    }

    /// The Secret references for the login, the URL and the CA.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = SecretUse<'_>> {
        let path = entry("databases", &self.name);
        let login = self.secret_name.as_deref().map(|secret| SecretUse {
            field: format!("{path}.secretName"),
            secret,
            keys: self.needs_username().then_some("username").into_iter().chain(["password"]).collect(),
            kind: SecretKind::Login,
        });
        let others = self.secret_keys().map(move |(field, from, kind)| SecretUse {
            field: format!("{path}.{field}"),
            secret: &from.secret_name,
            keys: vec![&from.key],
            kind,
        });
        login.into_iter().chain(others)
    }

    fn secret_keys(&self) -> impl Iterator<Item = (&'static str, &SecretKey, SecretKind)> {
        let url = self.url_from.as_ref().map(|from| ("urlFrom", from, SecretKind::DatabaseUrl));
        let authorities = self.tls.as_ref().and_then(|tls| tls.ca_from.as_ref());
        url.into_iter().chain(authorities.map(|from| ("tls.caFrom", from, SecretKind::Authorities)))
    }

    /// Validates the database settings.
    pub(crate) fn check(&self, errors: &mut ValidationErrors) {
        let path = &entry("databases", &self.name);
        errors.require(is_loader_name(&self.name), || format!("{path}.name must be 1 to 63 of [a-z0-9-]"));
        for (field, address) in [("address", &self.address), ("feedAddress", &self.feed_address)] {
            for address in address.iter().filter(|address| address::host_and_port(address).is_none()) {
                errors.0.push(format!(
                    "{path}.{field} is {address:?}; it must be host:port with a port of 1 to 65535"
                ));
            }
        }
        let urls = usize::from(self.url.is_some()) + usize::from(self.url_from.is_some());
        errors.require(urls == 1 || (urls == 0 && self.address.is_some()), || {
            format!("{path}: address, url or urlFrom must be set, and not both url and urlFrom")
        });
        match self.url.as_ref().map(|url| DatabaseUrl::parse(url.as_bytes())) {
            Some(Ok(url)) => errors.require(url.password.is_none(), || {
                format!("{path}.url must not hold a password: use urlFrom or secretName")
            }),
            Some(Err(why)) => errors.0.push(format!("{path}.url {why}")),
            None => {}
        }
        match &self.secret_name {
            Some(name) => secret::check_name(&format!("{path}.secretName"), name, errors),
            None => errors.require(self.url_from.is_some(), || {
                format!("{path}.secretName must be set, unless the login is in the URL of urlFrom")
            }),
        }
        self.secret_keys().for_each(|(field, from, _)| from.check(&format!("{path}.{field}"), errors));
        errors.require(
            self.tls.as_ref().is_none_or(|tls| tls.ca_bundle.is_none() || tls.ca_from.is_none()),
            || format!("{path}.tls.caFrom must not be set together with caBundle"),
        );
        errors.require_range(path, "maxConnections", self.max_connections, (1, MAX_CONNECTIONS));
    }
}

fn default_max_connections() -> i32 {
    DEFAULT_MAX_CONNECTIONS
}
