//! Certificates for the cluster and data ports, bearer tokens, and verification of loader certificates.
//!
//! This crate is internal to the project and has no stable API. `docs/design/security.md` describes the security model.
//!
//! The cluster port uses mutual TLS: each side verifies the other against the cluster's certificate authorities (CAs).
//! The identity in a certificate gives its role, node or operator. Addresses are not verified, because pod addresses
//! change. A certificate proves that its holder is *a* node of this cluster, not which one.
//!
//! * [`identity`]: the cluster and role in a certificate.
//! * [`credentials`]: a certificate, its key and the trusted CAs, validated before use.
//! * `pem` and `pkcs8`: their encodings. [`validity`]: their dates. [`explain`]: the causes of obscure errors.
//! * [`fingerprint`]: identifies certificates.
//! * [`reloader`]: the certificate reloader, which swaps credentials without dropping connections.
//! * [`mounted`]: watches files that are replaced at runtime.
//! * [`handshake`]: the client and server handshakes.
//! * [`signature`]: CA signatures on memberships.
//! * [`server_certificate`]: the data port, where only the server has a certificate.
//! * [`expected`]: requirements for the certificates of other servers, such as loaders.
//! * [`database`]: verifies the certificates of database servers.
//! * [`token`]: bearer tokens for clients of the data port.
//! * [`authority`]: issues certificates; needs the `issue` feature.

#[cfg(feature = "issue")]
pub mod authority;
pub mod credentials;
pub mod database;
pub mod expected;
pub mod explain;
pub mod fingerprint;
pub mod handshake;
pub mod identity;
pub mod mounted;
mod pem;
mod pkcs8;
pub mod reloader;
pub mod server_certificate;
pub mod signature;
pub mod token;
pub mod validity;
