//! TLS handshakes of the cluster port. Both sides must belong to the same cluster.

use std::io;

use rustls::ConnectionCommon;
use rustls::pki_types::InvalidDnsNameError;
use rustls::server::Acceptor;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

use crate::identity::{Identity, IdentityError, dns_name, server_name};
use crate::reloader::Reloader;

/// Why a handshake failed.
#[derive(Debug, Error)]
pub enum HandshakeError {
    /// The other side does not use TLS, has no certificate, or has one that is expired or not signed by a trusted CA.
    #[error("the TLS handshake failed: {0}")]
    Tls(#[from] io::Error),
    /// Its certificate has no identity.
    #[error("the peer's certificate has no valid identity: {0}")]
    Identity(#[from] IdentityError),
    /// It belongs to another cluster with the same CA.
    #[error("the peer belongs to the cluster {theirs}, not {ours}")]
    OtherCluster {
        /// The uid of our cluster.
        ours: String,
        /// The uid of the other cluster.
        theirs: String,
    },
    /// The uid of our cluster does not fit into a DNS name.
    #[error("the cluster's uid does not fit in a DNS name: {0}")]
    Uid(#[from] InvalidDnsNameError),
}

/// Accepts a connection from a member or the operator of this cluster.
///
/// The caller must apply a timeout, because this waits indefinitely for the client.
///
/// # Errors
/// See [`HandshakeError`].
pub async fn accept<S>(
    reloader: &Reloader,
    stream: S,
) -> Result<(server::TlsStream<S>, Identity), HandshakeError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let ours = reloader.current();
    let stream = TlsAcceptor::from(ours.server.clone()).accept(stream).await?;
    let theirs = check_cluster(&ours.identity, stream.get_ref().1)?;
    Ok((stream, theirs))
}

/// Connects to any node of this cluster.
///
/// # Errors
/// See [`HandshakeError`]. If the other side rejects *our* certificate, that may appear only at the first read.
pub async fn connect<S>(reloader: &Reloader, stream: S) -> Result<client::TlsStream<S>, HandshakeError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let ours = reloader.current();
    let name = server_name(&ours.identity.cluster)?;
    Ok(TlsConnector::from(ours.client.clone()).connect(name, stream).await?)
}

/// Whether a connection that starts with these bytes asks for a node of this cluster, as [`connect`] does. `None` if
/// more bytes are needed.
#[must_use]
pub fn is_for_cluster(mut first_bytes: &[u8], cluster: &str) -> Option<bool> {
    let mut acceptor = Acceptor::default();
    while !first_bytes.is_empty() {
        if !matches!(acceptor.read_tls(&mut first_bytes), Ok(1..)) {
            return Some(false);
        }
    }
    match acceptor.accept() {
        Ok(accepted) => Some(accepted?.client_hello().server_name() == Some(&dns_name(cluster))),
        Err(_) => Some(false),
    }
}

fn check_cluster<T>(ours: &Identity, connection: &ConnectionCommon<T>) -> Result<Identity, HandshakeError> {
    let certificate = connection.peer_certificates().and_then(<[_]>::first);
    let theirs = certificate.map_or(Err(IdentityError::NoName), Identity::of)?;
    if theirs.cluster != ours.cluster {
        let ours = ours.cluster.to_string();
        let theirs = theirs.cluster.to_string();
        return Err(HandshakeError::OtherCluster { ours, theirs });
    }
    Ok(theirs)
}
