//! A test CA, and connections in memory.

use std::time::{Duration, SystemTime};

use groupcache_tls::authority::{Authority, IssuedCertificate};
use groupcache_tls::credentials::Credentials;
use groupcache_tls::handshake::{HandshakeError, accept, connect};
use groupcache_tls::identity::{Identity, Role};
use groupcache_tls::reloader::Reloader;
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

pub(crate) const DAY: Duration = Duration::from_secs(24 * 3600);

pub(crate) fn authority(name: &str) -> Authority {
    Authority::generate(name, SystemTime::now(), 100 * DAY).expect("an authority")
}

pub(crate) fn issue(by: &Authority, cluster: &str, role: Role) -> IssuedCertificate {
    by.issue(&Identity::new(cluster, role), SystemTime::now(), DAY).expect("a certificate")
}

pub(crate) fn credentials(by: &Authority, cluster: &str, role: Role, trusted: &[&Authority]) -> Credentials {
    let issued = issue(by, cluster, role);
    let roots: String = trusted.iter().map(|authority| authority.certificate_pem()).collect();
    Credentials::from_pem(issued.chain_pem.as_bytes(), issued.key_pem.as_bytes(), roots.as_bytes())
        .expect("credentials")
}

pub(crate) fn reloader(by: &Authority, cluster: &str, role: Role) -> Reloader {
    Reloader::new(credentials(by, cluster, role, &[by]))
}

/// Connects two sides; returns the identity that the server sees, and whether a byte passed in both directions.
pub(crate) async fn meet(called: &Reloader, caller: &Reloader) -> (Result<Identity, HandshakeError>, bool) {
    let (near, far) = duplex(16 << 10);
    let server = async {
        let (mut stream, identity) = accept(called, far).await?;
        if stream.read_u8().await.is_ok() {
            let _ = stream.write_u8(2).await;
            let _ = stream.flush().await;
        }
        Ok(identity)
    };
    let client = async {
        let Ok(mut stream) = connect(caller, near).await else { return false };
        let sent = stream.write_u8(1).await.is_ok() && stream.flush().await.is_ok();
        sent && stream.read_u8().await.is_ok_and(|answer| answer == 2)
    };
    tokio::join!(server, client)
}
