//! Real TLS handshakes with the certificates of the cluster port.

mod authorities;
mod certificates;
mod cluster;
mod files;
mod handshakes;
