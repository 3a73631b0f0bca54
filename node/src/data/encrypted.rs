//! TLS on the data port. The node presents a certificate; clients do not need one.

use std::io;

use anyhow::Context;
use futures::future::BoxFuture;
use groupcache_ports::accepting::{Accepted, Acceptor, Opening, TLS_BYTES};
use groupcache_ports::connection_budget::ConnectionBudget;
use groupcache_tls::reloader::{Reloader, Renewable};
use groupcache_tls::server_certificate::{ServerCertificate, accept};
use tokio::net::TcpListener;

use crate::start::config::Config;

/// Accepts TCP connections, with TLS if there is a certificate reloader.
pub fn acceptor(tcp: TcpListener, reloader: Option<&Reloader<ServerCertificate>>) -> Box<dyn Acceptor> {
    match reloader {
        Some(reloader) => Box::new(Encrypted { tcp, reloader: reloader.clone() }),
        None => Box::new(tcp),
    }
}

struct Encrypted {
    tcp: TcpListener,
    reloader: Reloader<ServerCertificate>,
}

impl Acceptor for Encrypted {
    fn accept(&mut self, budget: ConnectionBudget) -> BoxFuture<'_, io::Result<Opening>> {
        Box::pin(async {
            let opening = Acceptor::accept(&mut self.tcp, budget).await?;
            let reloader = self.reloader.clone();
            let encrypted = async move {
                match accept(&reloader, opening.await?.io).await {
                    Ok(io) => Ok(Accepted { io: Box::new(io), caller: None }),
                    Err(error) => {
                        tracing::debug!(%error, "rejected a connection to the data port");
                        Err(error)
                    }
                }
            };
            Ok(Box::pin(encrypted) as Opening)
        })
    }

    fn transport_bytes(&self) -> usize {
        TLS_BYTES
    }
}

/// The certificate of the data port; `None`: the port does not use TLS.
///
/// # Errors
/// If the configured directory has no valid certificate.
pub(crate) fn certificate(config: &Config) -> anyhow::Result<Option<Reloader<ServerCertificate>>> {
    let Some(folder) = &config.data_tls_dir else {
        if config.token_dir.is_some() {
            tracing::warn!(
                "tokens are sent unencrypted and can be intercepted; --data-tls-dir makes the data port use TLS"
            );
        }
        return Ok(None);
    };
    let certificate = ServerCertificate::read(folder)
        .with_context(|| format!("the certificate in --data-tls-dir {} cannot be used", folder.display()))?;
    Ok(Some(Reloader::new(certificate)))
}
