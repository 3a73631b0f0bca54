//! Connection settings of a PostgreSQL database, for `sql` loaders and change feeds.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::address;
use crate::loader::{LoaderTls, is_loader_name};
use crate::secret::{self, SecretKind, SecretUse};
use crate::validation::{ValidationErrors, entry};

/// Upper limit of a node's connection pool. PostgreSQL accepts 100 connections in total by default.
const MAX_CONNECTIONS: i32 = 100;

/// Connection settings of a PostgreSQL database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "self.address.matches('^[^\\\\s/:]([^\\\\s/]*[^\\\\s/:])?:[0-9]{1,5}$') && !self.address.matches(':(0+|6553[6-9]|655[4-9][0-9]|65[6-9][0-9]{2}|6[6-9][0-9]{3}|[7-9][0-9]{4})$')",
        "message": "address must end with a port of 1 to 65535: host:port, such as postgres.default.svc:5432",
        "fieldPath": ".address",
    },
]))]
pub struct Database {
    /// Name by which `sql.database` refers to this entry: 1 to 63 lowercase letters, digits and `-`.
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,

    /// Host and port of the server, for example `postgres.default.svc:5432`.
    #[schemars(length(min = 3, max = 512))]
    pub address: String,

    /// Name of the database on the server. Defaults to `name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub database: Option<String>,

    /// Name of a Secret in the same namespace with the keys `username` and `password`. A rotated password is used for
    /// all new connections. Neither rotation nor changing this field restarts pods.
    #[schemars(length(min = 1, max = secret::MAX_NAME_BYTES), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub secret_name: String,

    /// How nodes verify the server's certificate. Setting this field, even to `{}`, enables TLS. If unset, connections
    /// are not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<LoaderTls>,

    /// Maximum size of each node's connection pool for this database, shared by all loaders. Connections are opened on
    /// demand.
    #[serde(default = "default_max_connections")]
    #[schemars(range(min = 1, max = MAX_CONNECTIONS))]
    pub max_connections: i32,
}

impl Database {
    /// The name of the database on the server.
    #[must_use]
    pub fn name_at_server(&self) -> &str {
        self.database.as_ref().unwrap_or(&self.name)
    }

    /// The Secret reference for the username and password.
    pub(crate) fn login(&self) -> SecretUse<'_> {
        SecretUse {
            field: format!("{}.secretName", entry("databases", &self.name)),
            secret: &self.secret_name,
            keys: vec!["username", "password"],
            kind: SecretKind::Login,
        }
    }

    /// Validates the database settings.
    pub(crate) fn check(&self, errors: &mut ValidationErrors) {
        let path = &entry("databases", &self.name);
        errors.require(is_loader_name(&self.name), || format!("{path}.name must be 1 to 63 of [a-z0-9-]"));
        errors.require(address::host_and_port(&self.address).is_some(), || {
            format!("{path}.address is {:?}; it must be host:port with a port of 1 to 65535", self.address)
        });
        secret::check_name(&format!("{path}.secretName"), &self.secret_name, errors);
        errors.require_range(path, "maxConnections", self.max_connections, (1, MAX_CONNECTIONS));
    }
}

fn default_max_connections() -> i32 {
    8
}
