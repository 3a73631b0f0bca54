//! Reads the certificates of the cluster port.

use std::path::Path;

use anyhow::Context;
use groupcache_tls::credentials::Credentials;
use groupcache_tls::identity::Role;
use groupcache_tls::reloader::Reloader;

/// Loads the cluster port's certificate and trusted CAs. Without a directory, returns `None` and warns that the port
/// accepts every caller.
///
/// # Errors
/// If the directory has no valid node certificate.
pub fn certificates(folder: Option<&Path>) -> anyhow::Result<Option<Reloader>> {
    let Some(folder) = folder else {
        tracing::warn!(
            "the cluster port accepts every caller: any process that reaches it can replace cached values; --key-file or --tls-dir protects it"
        );
        return Ok(None);
    };
    let credentials = Credentials::read(folder)
        .with_context(|| format!("the certificates in --tls-dir {} cannot be used", folder.display()))?;
    anyhow::ensure!(
        credentials.identity.role == Role::Node,
        "the certificate in --tls-dir {} is for the {}, not for a node",
        folder.display(),
        credentials.identity.role
    );
    Ok(Some(Reloader::new(credentials)))
}
