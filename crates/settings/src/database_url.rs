//! Parses PostgreSQL connection URLs, as libpq defines them and providers hand them out.

use std::fmt;

use percent_encoding::percent_decode_str;

use crate::address;
use crate::validation::quoted;

const DEFAULT_PORT: &str = "5432";

/// Parameters that only tune a client, and affect neither the rows nor the security of a connection.
const IGNORED: [&str; 13] = [
    "application_name",
    "connect_timeout",
    "connection_limit",
    "fallback_application_name",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "pgbouncer",
    "pool_timeout",
    "sslnegotiation",
    "supa",
    "target_session_attrs",
];

/// The protection that a URL asks for, from weakest to strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SslMode {
    /// No TLS.
    Disable,
    /// TLS with any certificate if the server offers it.
    Prefer,
    /// TLS with any certificate.
    Require,
    /// TLS with a certificate from a trusted CA.
    VerifyCa,
    /// TLS with a certificate from a trusted CA for the server's name.
    VerifyFull,
}

/// A connection URL.
#[derive(Clone, PartialEq, Eq)]
pub struct DatabaseUrl {
    /// Host and port.
    pub address: String,
    /// The name of the database.
    pub database: Option<String>,
    /// The name of the role.
    pub user: Option<String>,
    /// Its password.
    pub password: Option<String>,
    /// The protection of connections.
    pub ssl_mode: SslMode,
}

// Not derived: it must not show the password.
impl fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DatabaseUrl").field("address", &self.address).finish_non_exhaustive()
    }
}

impl DatabaseUrl {
    /// Parses `postgresql://user:password@host:port/database?parameter=value`.
    ///
    /// # Errors
    /// Returns what is wrong, as the predicate of a sentence about the URL. It quotes no value, which may be secret.
    pub fn parse(url: &[u8]) -> Result<Self, String> {
        let url = std::str::from_utf8(url).map_err(|_| "is not UTF-8")?.trim();
        let rest = url.strip_prefix("postgresql://").or_else(|| url.strip_prefix("postgres://"));
        let rest = rest.ok_or("must begin with postgresql:// or postgres://")?;
        let (_, path) = rest.split_once('/').unwrap_or_default();
        let parsed = Self::parse_after_scheme(rest);
        // The rest of a password with a `/` would be taken for the database or a parameter, and appear in messages.
        let is_in_database = path.split('?').next().is_some_and(|database| database.contains('@'));
        if is_in_database || (parsed.is_err() && path.contains('@')) {
            return Err("has an @ after a /: percent-encode the password, for example / as %2F".into());
        }
        parsed
    }

    fn parse_after_scheme(rest: &str) -> Result<Self, String> {
        // As in libpq, a password may contain an unencoded `?`.
        let login_end = rest.split('/').next().and_then(|authority| authority.rfind('@'));
        let (login, rest) = login_end.map_or(("", rest), |end| (&rest[..end], &rest[end + 1..]));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (rest, parameters) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
        let with_port = authority.rsplit_once(':').filter(|_| !authority.ends_with(']'));
        let (host, port) = with_port.unwrap_or((authority, ""));
        let [mut host, mut port] = [decoded(host)?, decoded(port)?];
        let mut url = DatabaseUrl {
            address: String::new(),
            database: decoded(database)?,
            user: decoded(user)?,
            password: decoded(password)?,
            ssl_mode: SslMode::Prefer,
        };
        let mut least = SslMode::Disable;
        for parameter in parameters.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').ok_or("has a parameter without a value")?;
            match (name, value) {
                ("host", _) => host = decoded(value)?,
                ("port", _) => port = decoded(value)?,
                ("dbname", _) => url.database = decoded(value)?,
                ("user", _) => url.user = decoded(value)?,
                ("password", _) => url.password = decoded(value)?,
                ("sslmode", _) => url.ssl_mode = ssl_mode(value)?,
                // Nodes have no channel binding. A verified certificate also rules out a man in the middle.
                ("channel_binding", "require") | ("sslrootcert", "system") => least = SslMode::VerifyFull,
                ("sslrootcert", _) => least = least.max(SslMode::VerifyCa),
                ("channel_binding", _) => {}
                _ if IGNORED.contains(&name) => {}
                _ => return Err(format!("has the parameter {}, which nodes do not support", quoted(name))),
            }
        }
        url.ssl_mode = url.ssl_mode.max(least);
        url.address = format!("{}:{}", host.unwrap_or_default(), port.as_deref().unwrap_or(DEFAULT_PORT));
        if address::host_and_port(&url.address) != Some(url.address.as_str()) {
            return Err("must have one host, and a port of 1 to 65535 or none".into());
        }
        Ok(url)
    }
}

/// Decodes a part of a URL. An empty one counts as missing.
fn decoded(text: &str) -> Result<Option<String>, String> {
    let text = percent_decode_str(text).decode_utf8().map_err(|_| "has a part that is not UTF-8")?;
    Ok(if text.is_empty() { None } else { Some(text.into_owned()) })
}

fn ssl_mode(name: &str) -> Result<SslMode, String> {
    Ok(match name {
        "disable" => SslMode::Disable,
        "allow" | "prefer" => SslMode::Prefer,
        "require" => SslMode::Require,
        "verify-ca" => SslMode::VerifyCa,
        "verify-full" => SslMode::VerifyFull,
        _ => return Err("must have sslmode disable, allow, prefer, require, verify-ca or verify-full".into()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_urls_of_providers_are_understood() {
        for (url, expected) in [
            ("postgresql://app:pw@shop-rw.db:5432/app\n", "shop-rw.db:5432 app app pw Prefer"),
            (
                "postgres://u.1:p%40%2F:?@db.example/my%20db?sslmode=require",
                "db.example:5432 my db u.1 p@/:? Require",
            ),
            ("postgresql://u:p@h/d?sslmode=require&channel_binding=require", "h:5432 d u p VerifyFull"),
            ("postgresql://u@[::1]/d?sslrootcert=ca.pem&pgbouncer=true", "[::1]:5432 d u - VerifyCa"),
            ("postgresql://[::1]:6432?sslmode=disable", "[::1]:6432 - - - Disable"),
            ("postgresql:///?host=h&port=1&dbname=d&user=u@x&password=p", "h:1 d u@x p Prefer"),
        ] {
            let DatabaseUrl { address, database, user, password, ssl_mode } =
                DatabaseUrl::parse(url.as_bytes()).unwrap();
            let parts = [database, user, password].map(|part| part.unwrap_or("-".to_owned())).join(" ");
            assert_eq!(format!("{address} {parts} {ssl_mode:?}"), expected);
        }
    }

    #[test]
    fn an_error_names_the_cause_and_never_the_password() {
        for (url, expected) in [
            ("jdbc:postgresql://h/d?password=secret", "must begin with"),
            ("postgresql://u:secret@a:1,b:2/d", "one host"),
            ("postgresql://u:secret@h:0/d", "one host"),
            ("postgresql://u:secret/x@h/d", "percent-encode"),
            ("postgresql://u:p@ss/secret@h/d", "percent-encode"),
            ("postgresql://u:p@ss/w?secret=&@h/d", "percent-encode"),
            ("postgresql://u:secret@/d?host=/run/postgresql", "one host"),
            ("postgresql://u:secret@h/d?sslmode=secret", "sslmode"),
            ("postgresql://u:secret@h/d?options=-csearch_path%3Dapp", "parameter options"),
            ("postgresql://u:secret%ff@h/d", "UTF-8"),
        ] {
            let error = DatabaseUrl::parse(url.as_bytes()).unwrap_err();
            assert!(error.contains(expected) && !error.contains("secret"), "{url}: {error}");
        }
    }
}
