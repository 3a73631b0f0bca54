//! The key that the members of a ring share, and the certificates that they derive from it.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::ensure;
use groupcache_tls::authority::Authority;
use groupcache_tls::credentials::Credentials;
use groupcache_tls::identity::{Identity, Role};

use crate::join::gossip::cipher::MIN_KEY_BYTES;

/// The cluster name in certificates. It is the same everywhere, because the shared key distinguishes clusters.
pub(crate) const CLUSTER: &str = "shared-key";

/// Each process issues its own certificate when it starts. It is backdated for hosts whose clocks are behind.
const BACKDATED: Duration = Duration::from_secs(30 * 24 * 3600);
const VALIDITY: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// A key that is long enough to be secure.
#[derive(Clone)]
pub struct SharedKey(Arc<[u8]>);

impl fmt::Debug for SharedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedKey")
    }
}

impl SharedKey {
    /// The key in this text, without the white space around it.
    ///
    /// # Errors
    /// If it is too short.
    pub fn new(text: &str) -> anyhow::Result<Self> {
        let key = text.trim();
        ensure!(
            key.len() >= MIN_KEY_BYTES,
            "the shared key has {} bytes, but needs at least {MIN_KEY_BYTES}: `openssl rand -hex 32` creates a good one",
            key.len()
        );
        Ok(SharedKey(key.as_bytes().into()))
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// The CA that every process with this key derives.
    pub(crate) fn authority(&self) -> anyhow::Result<Authority> {
        Ok(Authority::of_shared_key(&self.0)?)
    }

    /// Issues the certificate with which a process calls the members.
    pub(crate) fn node_credentials(&self) -> anyhow::Result<Credentials> {
        let authority = self.authority()?;
        let identity = Identity::new(CLUSTER, Role::Node);
        let issued = authority.issue(&identity, SystemTime::now() - BACKDATED, VALIDITY)?;
        let chain = issued.chain_pem.as_bytes();
        let key = issued.key_pem.as_bytes();
        Ok(Credentials::from_pem(chain, key, authority.certificate_pem().as_bytes())?)
    }
}
