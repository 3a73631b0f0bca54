//! Derives a database's address, login and TLS configuration from its settings and the current Secrets.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_postgres::server::{Login, Server, Tls};
use groupcache_postgres::socket::ConnectionLimit;
use groupcache_settings::database::Database;
use groupcache_settings::database_url::{DatabaseUrl, SslMode};
use groupcache_tls::database::{Trusted, unverified_config};
use groupcache_tls::expected::ServerRequirements;
use parking_lot::Mutex;
use tokio::net::TcpStream;

use crate::loaders::dialer::{Dialer, client_config};
use crate::loaders::resolver::Resolver;
use crate::secrets::Secrets;

/// Selects the longest TCP user timeout of [`Dialer`], because loaders with different timeouts share a connection.
const MAX_LOAD_TIMEOUT: Duration = Duration::from_secs(20);

/// The server of an entry in `databases`.
#[derive(Debug)]
pub(crate) struct DatabaseServer {
    settings: Database,
    secrets: Secrets,
    limit: ConnectionLimit,
    dialer: Dialer,
    /// The resolver of the last address, which changes with the URL in a Secret.
    resolver: Mutex<Option<(String, Resolver)>>,
}

impl DatabaseServer {
    pub(crate) fn new(settings: Database, max_connections: usize, secrets: Secrets) -> Self {
        let limit = ConnectionLimit::new(max_connections);
        let dialer = Dialer::http(None, MAX_LOAD_TIMEOUT);
        DatabaseServer { settings, secrets, limit, dialer, resolver: Mutex::default() }
    }

    fn url(&self) -> Result<Option<DatabaseUrl>, String> {
        let Some(from) = &self.settings.url_from else { return Ok(self.settings.inline_url()) };
        let url = DatabaseUrl::parse(&self.secrets.get(&from.secret_name, &from.key)?);
        url.map(Some).map_err(|why| format!("the {} of the Secret {} {why}", from.key, from.secret_name))
    }

    pub(crate) fn address(&self) -> Result<String, String> {
        let address = self.settings.address.clone().or(self.url()?.map(|url| url.address));
        address.ok_or_else(|| "it has no address".to_owned())
    }

    fn resolver(&self) -> Result<Resolver, String> {
        let address = self.address()?;
        let mut last = self.resolver.lock();
        last.take_if(|(former, _)| *former != address);
        Ok(last.get_or_insert_with(|| (address.clone(), Resolver::system(&address))).1.clone())
    }

    /// The certificates that the settings name.
    fn trusted(&self) -> Result<Option<Trusted>, String> {
        let Some(tls) = &self.settings.tls else { return Ok(None) };
        if let Some(from) = &tls.ca_from {
            let trusted = Trusted::from_pem(&self.secrets.get(&from.secret_name, &from.key)?);
            return trusted
                .map(Some)
                .map_err(|why| format!("the {} of the Secret {} {why}", from.key, from.secret_name));
        }
        let trusted = tls.ca_bundle.as_ref().map(|bundle| Trusted::from_pem(bundle.as_bytes()));
        trusted.transpose().map_err(|why| format!("tls.caBundle {why}"))
    }
}

impl Server for DatabaseServer {
    fn dial(&self) -> BoxFuture<'_, Result<(TcpStream, SocketAddr), String>> {
        Box::pin(async {
            let resolver = self.resolver()?;
            let addresses = resolver.addresses().await.map_err(|error| error.to_string())?;
            let mut failure = String::new();
            for address in addresses.iter() {
                match self.dialer.dial_tcp(*address).await {
                    Ok(stream) => return Ok((stream, *address)),
                    Err(reason) => failure = format!("{address}: {reason}"),
                }
            }
            resolver.suspect_change();
            Err(failure)
        })
    }

    fn login(&self) -> Result<Login, String> {
        // Reload the Secrets: connections are opened rarely, and the server may already reject the old password.
        let values = self.secrets.latest();
        let (database, mut user, password) =
            self.url()?.map(|url| (url.database, url.user, url.password)).unwrap_or_default();
        let mut password = password.unwrap_or_default().into_bytes();
        if let Some(secret) = &self.settings.secret_name {
            if self.settings.needs_username() {
                let name = String::from_utf8(values.get(secret, "username")?.into());
                user = Some(name.map_err(|_| format!("the username of the Secret {secret} is not UTF-8"))?);
            }
            password = values.get(secret, "password")?.into();
        }
        Ok(Login {
            user: user.ok_or("its URL has no user: add one, or set secretName")?,
            password,
            database: self
                .settings
                .database
                .clone()
                .or(database)
                .unwrap_or_else(|| self.settings.name.clone()),
        })
    }

    fn tls(&self) -> Result<Option<Tls>, String> {
        let asked = self.url()?.map_or(SslMode::Prefer, |url| url.ssl_mode);
        let tls = self.settings.tls.as_ref();
        let mode = if tls.is_some() && asked != SslMode::VerifyCa { SslMode::VerifyFull } else { asked };
        if mode == SslMode::Disable {
            return Ok(None);
        }
        let expected =
            ServerRequirements::parse(None, tls.and_then(|tls| tls.server_name.as_deref()), &self.address()?);
        if mode < SslMode::VerifyCa {
            // The name only serves SNI, which is not sent for an IP address. So any host that resolves will do.
            let name = expected.map_or(Ipv4Addr::UNSPECIFIED.into(), |expected| expected.name().clone());
            return Ok(Some(Tls { config: Arc::new(unverified_config()), name, mode }));
        }
        let expected =
            expected.map_err(|errors| errors.iter().map(ToString::to_string).collect::<String>())?;
        let config = match self.trusted()? {
            Some(trusted) => trusted.client_config(mode == SslMode::VerifyFull),
            // Anyone can get a certificate from a public CA, so it counts only with the name.
            None => client_config(&expected, None),
        };
        Ok(Some(Tls { config: Arc::new(config), name: expected.name().clone(), mode }))
    }

    fn limit(&self) -> &ConnectionLimit {
        &self.limit
    }
}
