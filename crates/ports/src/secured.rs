//! Mutual TLS on the cluster port.

use std::io;

use futures::future::BoxFuture;
use groupcache_tls::handshake::{accept, connect};
use groupcache_tls::reloader::Reloader;

use crate::accepting::{Accepted, Acceptor, Opening, TLS_BYTES};
use crate::dialing::Dialer;
use crate::io::BoxedIo;
use groupcache_memory::working_memory::WorkingMemory;

/// Accepts callers whose certificate the reloader's current credentials trust. Without a reloader, accepts every
/// connection without TLS.
pub fn acceptor(tcp: impl Acceptor, reloader: Option<&Reloader>) -> Box<dyn Acceptor> {
    match reloader {
        Some(reloader) => Box::new(Secured { tcp, reloader: reloader.clone() }),
        None => Box::new(tcp),
    }
}

struct Secured<A> {
    tcp: A,
    reloader: Reloader,
}

impl<A: Acceptor> Acceptor for Secured<A> {
    fn accept(&mut self, budget: WorkingMemory) -> BoxFuture<'_, io::Result<Opening>> {
        Box::pin(async {
            let opening = self.tcp.accept(budget).await?;
            let reloader = self.reloader.clone();
            let secured = async move {
                let io = opening.await?.io;
                match accept(&reloader, io).await {
                    Ok((io, caller)) => Ok(Accepted { caller: Some(caller), ..Accepted::new(io) }),
                    Err(refused) => {
                        tracing::debug!(%refused, "rejected a connection to the cluster port");
                        Err(io::Error::other(refused))
                    }
                }
            };
            Ok(Box::pin(secured) as Opening)
        })
    }

    fn transport_bytes(&self) -> usize {
        TLS_BYTES
    }
}

/// Connects over TCP. With a reloader, presents this node's certificate and only accepts nodes of the same cluster.
#[must_use]
pub fn dialer(reloader: Option<&Reloader>) -> Dialer {
    let tcp = Dialer::tcp();
    let Some(reloader) = reloader.cloned() else { return tcp };
    Dialer::new(move |address| {
        let dialing = tcp.dial(address);
        let reloader = reloader.clone();
        Box::pin(async move {
            let io = connect(&reloader, dialing.await?).await.map_err(io::Error::other)?;
            Ok(Box::new(io) as BoxedIo)
        })
    })
}
