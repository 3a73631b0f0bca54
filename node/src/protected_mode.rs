//! Keeps other machines and web pages away from a node that has no tokens, like the protected mode of Redis.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures::future::{BoxFuture, ready};
use groupcache_ports::deadlines::is_grpc;
use groupcache_ports::guard::{Guard, checked_host};
use groupcache_process::host_names::HostNames;
use groupcache_process::log_limiter::LogLimiter;
use http::header::ORIGIN;
use http::{Request, Response, Uri};

use crate::calls::CallError;
use crate::calls::responses::status;
use crate::protected_mode::refused::Refused;
use crate::start::config::{AnonymousClients, Config};

pub mod refused;

/// How often the same kind of refusal is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Istio's sidecar forwards the connections of other hosts from this loopback address.
const ISTIO_SIDECAR: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 6);

/// Health checks and reflection, which a node with tokens also serves to everyone.
const PUBLIC_SERVICES: [&str; 2] = ["/grpc.health.", "/grpc.reflection."];

groupcache_process::metrics! {
    /// What a node without tokens has refused.
    pub struct ProtectedModeMetrics {
        refused: Counter(
            "groupcache_protected_mode_refused_total",
            &[("reason", &["other_machine", "host_name", "web_page"])],
            "Requests and Redis connections that a node without tokens refused: from an other_machine, for a foreign host_name, or a write by a web_page",
        ),
    }
}

/// The checks of the data port and the Redis port.
#[derive(Debug)]
pub struct ProtectedMode {
    clients: AnonymousClients,
    /// `None` with TLS, where a browser rejects the certificate for any foreign name.
    names: Option<HostNames>,
    metrics: ProtectedModeMetrics,
    warnings: LogLimiter,
}

impl ProtectedMode {
    /// `None` if the node has tokens, or is to serve everyone.
    #[must_use]
    pub fn of(config: &Config, names: &HostNames, metrics: &ProtectedModeMetrics) -> Option<Arc<Self>> {
        if config.token_dir.is_some() || config.anonymous_clients == AnonymousClients::All {
            return None;
        }
        Some(Arc::new(ProtectedMode {
            clients: config.anonymous_clients,
            names: config.data_tls_dir.is_none().then(|| names.clone()),
            metrics: metrics.clone(),
            warnings: LogLimiter::new(LOG_INTERVAL),
        }))
    }

    /// Checks a new connection to the Redis port, and reports a refusal.
    pub(crate) fn check_connection(&self, client: Option<SocketAddr>) -> Result<(), Refused> {
        if self.admits_client(client) {
            return Ok(());
        }
        self.report(Refused::OtherMachine, client);
        Err(Refused::OtherMachine)
    }

    fn check_request(&self, client: Option<SocketAddr>, request: &Request<Body>) -> Result<(), Refused> {
        if !self.admits_client(client) {
            Err(Refused::OtherMachine)
        } else if !self.admits_host(checked_host(request)) {
            Err(Refused::HostName)
        } else if is_write_by_other_site(request) {
            Err(Refused::WebPage)
        } else {
            Ok(())
        }
    }

    fn report(&self, refused: Refused, client: Option<SocketAddr>) {
        self.metrics.refused.with([refused.reason()]).inc();
        if self.warnings.is_due(refused) {
            tracing::warn!(client = client.map(tracing::field::display), "refused a client: {refused}");
        }
    }
}

impl Guard for ProtectedMode {
    fn admits_client(&self, client: Option<SocketAddr>) -> bool {
        self.clients != AnonymousClients::ThisMachine || client.is_some_and(|client| is_local(client.ip()))
    }

    fn admits_host(&self, host: Option<&[u8]>) -> bool {
        match &self.names {
            Some(names) => names.accepts(host),
            None => true,
        }
    }

    fn refuse(
        &self,
        client: Option<SocketAddr>,
        request: &mut Request<Body>,
    ) -> Option<BoxFuture<'static, Response<Body>>> {
        let refused = self.check_request(client, request).err()?;
        if PUBLIC_SERVICES.iter().any(|prefix| request.uri().path().starts_with(prefix)) {
            return None;
        }
        self.report(refused, client);
        let error = CallError::Protected(refused);
        if is_grpc(request.headers()) {
            return Some(Box::pin(ready(status(&error).into_http())));
        }
        let request = std::mem::take(request);
        Some(Box::pin(async move { crate::http::refuse(request, &error).await }))
    }
}

fn is_local(address: IpAddr) -> bool {
    let address = address.to_canonical();
    address.is_loopback() && address != ISTIO_SIDECAR
}

/// Any page can make a browser send a POST to `localhost`. The browser then names the page in `Origin`.
fn is_write_by_other_site(request: &Request<Body>) -> bool {
    if request.method().is_safe() {
        return false;
    }
    let Some(origin) = request.headers().get(ORIGIN) else { return false };
    let origin = Uri::try_from(origin.as_bytes()).unwrap_or_default();
    let host = origin.host().unwrap_or_default();
    host != "localhost" && !host.trim_matches(['[', ']']).parse().is_ok_and(is_local)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_local_in_each_form() {
        for address in ["127.0.0.1", "127.8.9.1", "::1", "::ffff:127.0.0.1"] {
            assert!(is_local(address.parse().unwrap()), "{address}");
        }
        for address in ["10.0.0.1", "::ffff:10.0.0.1", "fd00::1", "127.0.0.6", "::ffff:127.0.0.6"] {
            assert!(!is_local(address.parse().unwrap()), "{address}");
        }
    }
}
