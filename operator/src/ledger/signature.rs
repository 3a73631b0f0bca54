//! Signs memberships with the CA of the cluster's certificates, and checks the signatures.

use groupcache_control::ledger::{Ledger, Seal};
use groupcache_proto::cluster::SignedSnapshot;
use groupcache_tls::authority::{self, Authority};
use groupcache_tls::credentials::Credentials;
use groupcache_tls::signature;

/// Adds a signature to the ledger.
///
/// # Errors
/// If signing fails.
pub fn sign(ledger: Ledger, authority: &Authority) -> Result<Ledger, authority::AuthorityError> {
    let signature = authority.sign(&ledger.to_wire().snapshot)?;
    Ok(Ledger { seal: Some(Seal { signer: authority.fingerprint(), signature }), ..ledger })
}

/// Checks that a snapshot was signed by a CA that these credentials trust. Without credentials no signature is needed.
///
/// The signature covers the bytes as stored: another release may encode the same content differently.
///
/// # Errors
/// Why the signature is not valid.
pub fn verify(
    signed: &SignedSnapshot,
    credentials: Option<&Credentials>,
) -> Result<(), signature::SignatureError> {
    credentials
        .map_or(Ok(()), |credentials| credentials.verify(&signed.key_id, &signed.snapshot, &signed.signature))
}
