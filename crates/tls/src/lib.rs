//! Certificates of the cluster port and of the data port, tokens, and the checks of loaders' certificates.
//!
//! On the cluster port both sides have a certificate and check the other's against the cluster's authorities. The
//! identity in it gives the role: a node of this cluster, or its operator. Addresses are not checked, because those of
//! pods change. A certificate proves that a node is *a* node of this cluster, not which one.
//!
//! * [`identity`]: the cluster and the role in a certificate.
//! * [`credentials`]: a certificate, its key and the trusted authorities, checked before use.
//! * [`fingerprint`]: identifies certificates.
//! * [`reloader`]: the credentials in use, which can be replaced while connections run.
//! * [`mounted`]: follows files that are replaced while a process runs.
//! * [`handshake`]: both sides of a connection.
//! * [`signature`]: signatures of an authority on memberships.
//! * [`server_certificate`]: the data port, where only the server has a certificate.
//! * [`expected`]: the requirements for certificates of other servers, such as loaders.
//! * [`token`]: the tokens of clients of the data port.
//! * [`authority`]: issues certificates; only with the feature `issue`.

#[cfg(feature = "issue")]
pub mod authority;
pub mod credentials;
pub mod expected;
pub mod fingerprint;
pub mod handshake;
pub mod identity;
pub mod mounted;
pub mod reloader;
pub mod server_certificate;
pub mod signature;
pub mod token;
