//! The CEL rules for the field `caBundle`, which the TLS settings of loaders and databases share.

use serde::Serialize;

/// An entry of `x-kubernetes-validations`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CelRule {
    rule: &'static str,
    message: &'static str,
    field_path: &'static str,
}

pub(crate) const HAS_CERTIFICATE: CelRule = CelRule {
    rule: "!has(self.caBundle) || self.caBundle.contains('-----BEGIN CERTIFICATE-----')",
    message: "caBundle must be PEM text with at least one certificate (-----BEGIN CERTIFICATE-----)",
    field_path: ".caBundle",
};

pub(crate) const HAS_NO_PRIVATE_KEY: CelRule = CelRule {
    rule: "!has(self.caBundle) || !self.caBundle.contains('PRIVATE KEY-----')",
    message: "caBundle must not hold a private key: anyone who can read the object would see it",
    field_path: ".caBundle",
};
