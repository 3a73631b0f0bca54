//! TLS on the data port. The node presents a certificate; clients do not need one.

use std::io;
use std::sync::Arc;

use anyhow::Context;
use futures::future::BoxFuture;
use groupcache_memory::working_memory::WorkingMemory;
use groupcache_ports::accepting::{Accepted, Acceptor, Opening, TLS_BYTES};
use groupcache_ports::client_queue::ClientQueue;
use groupcache_ports::listener::client_listener::{ClientListener, Encryption};
use groupcache_tls::reloader::{Reloader, Renewable};
use groupcache_tls::server_certificate::{ServerCertificate, accept};
use tokio::net::TcpListener;

use crate::start::config::Config;

/// Accepts TCP connections that wait in `queue`, with TLS if there is a certificate reloader.
pub fn acceptor(
    tcp: TcpListener,
    queue: &Arc<ClientQueue>,
    reloader: Option<&Reloader<ServerCertificate>>,
) -> Box<dyn Acceptor> {
    let queue = Arc::clone(queue);
    match reloader {
        Some(reloader) => {
            let tcp = ClientListener::new(tcp, queue, Encryption::Tls);
            Box::new(Encrypted { tcp, reloader: reloader.clone() })
        }
        None => Box::new(ClientListener::new(tcp, queue, Encryption::Plaintext)),
    }
}

struct Encrypted {
    tcp: ClientListener,
    reloader: Reloader<ServerCertificate>,
}

impl Acceptor for Encrypted {
    fn accept(&mut self, budget: WorkingMemory) -> BoxFuture<'_, io::Result<Opening>> {
        Box::pin(async {
            let opening = self.tcp.accept(budget).await?;
            let reloader = self.reloader.clone();
            let encrypted = async move {
                let Accepted { io, address, queued, .. } = opening.await?;
                match accept(&reloader, io).await {
                    Ok(io) => Ok(Accepted { address, queued, ..Accepted::new(io) }),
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
                "tokens are sent unencrypted and can be intercepted; enable TLS with spec.tls.data, or --data-tls-dir"
            );
        }
        return Ok(None);
    };
    let certificate = ServerCertificate::read(folder)
        .with_context(|| format!("the certificate in --data-tls-dir {} cannot be used", folder.display()))?;
    Ok(Some(Reloader::new(certificate)))
}
