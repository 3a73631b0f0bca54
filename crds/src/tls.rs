//! Certificates of the cluster port and of the data port.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// TLS configuration of the cluster port and the data port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Tls {
    /// Mutual TLS for the cluster port, which carries node-to-node and operator-to-node traffic.
    pub peer: PeerTls,

    /// TLS for the data port, which clients connect to. If unset, the port serves plaintext.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<DataTls>,
}

/// Server certificate of the data port. When set, the port accepts only TLS (HTTP/2 and HTTP/1.1). Client certificates
/// are not required.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DataTls {
    /// Name of a Secret in the same namespace with `tls.crt` and `tls.key`, such as one created by a cert-manager
    /// `Certificate`. The certificate must cover the host names that clients use. Renewals are reloaded without a
    /// restart. Setting, removing or changing this field triggers a rolling update, and takes effect on each pod when
    /// it is replaced.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
}

/// Certificates of the cluster port. They are renewed and rotated without restarting pods.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("(self.mode == 'CaSecret') == has(self.secretName)")
        .message("secretName must be set if mode is CaSecret, and only then")
        .field_path(".secretName")
)]
pub struct PeerTls {
    /// How the certificates are issued. `Disabled` leaves the port open to anyone who can reach it. The mode cannot be
    /// changed to or from `Disabled` after creation.
    #[serde(default)]
    pub mode: PeerTlsMode,

    /// Name of a Secret in the same namespace with the CA's `tls.crt` and `tls.key`, such as one created by a
    /// cert-manager `Certificate` with `isCA: true`. Required for mode `CaSecret`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// Validity of the node certificate, in days. It is renewed after one third of this period, so nodes can run
    /// without the operator for the remaining two thirds.
    #[serde(default = "default_certificate_days")]
    #[schemars(range(min = 7, max = 365))]
    pub certificate_days: i32,
}

// Not derived: the defaults are part of the CRD, and zero would be below its own minimum.
impl Default for PeerTls {
    fn default() -> Self {
        PeerTls {
            mode: PeerTlsMode::default(),
            secret_name: None,
            certificate_days: default_certificate_days(),
        }
    }
}

fn default_certificate_days() -> i32 {
    90
}

/// How the cluster port's certificates are issued.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PeerTlsMode {
    /// The operator creates a certificate authority (CA) for this cluster and stores it in the Secret `<name>-peer-ca`.
    #[default]
    OperatorManaged,
    /// The operator uses the CA in the Secret `secretName`.
    CaSecret,
    /// No TLS. Traffic is not encrypted and callers are not authenticated.
    Disabled,
}
