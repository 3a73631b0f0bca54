//! Whether peers will accept the dates of a certificate and its intermediate certificates.

use thiserror::Error;
use x509_parser::certificate::{Validity, X509Certificate};
use x509_parser::time::ASN1Time;

/// Why a chain is not valid now.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ValidityError {
    /// The certificate has expired at this time.
    #[error("the certificate in tls.crt has expired on {0}")]
    Expired(ASN1Time),
    /// The certificate is valid from this time.
    #[error("the certificate in tls.crt is not valid before {0}")]
    NotYetValid(ASN1Time),
    /// The intermediate certificate with this subject has expired, or is not valid yet.
    #[error("the intermediate certificate {0:?} in tls.crt is valid only from {from} to {to}", from = .1.not_before, to = .1.not_after)]
    Intermediate(String, Validity),
}

/// The validity periods of a certificate and its issuers.
#[derive(Clone, Debug)]
pub struct ChainValidity {
    leaf: Validity,
    /// By subject. A CA that was renewed or cross-signed has several certificates, of which one must be valid.
    intermediates: Vec<(String, Validity)>,
}

impl ChainValidity {
    /// Ignores roots, of which peers have their own copies, and certificates that are not on the path to one.
    pub(crate) fn of(leaf: &X509Certificate<'_>, all: &[X509Certificate<'_>]) -> Self {
        let is_root = |certificate: &&X509Certificate<'_>| certificate.subject() == certificate.issuer();
        let mut unvisited: Vec<_> = all.iter().collect();
        let mut intermediates = Vec::new();
        let mut issuer = leaf.issuer();
        loop {
            let found: Vec<_> =
                unvisited.extract_if(.., |certificate| certificate.subject() == issuer).collect();
            let latest = found.iter().max_by_key(|certificate| certificate.validity().not_after);
            let Some(latest) = latest.filter(|_| !found.iter().any(is_root)) else { break };
            intermediates
                .extend(found.iter().map(|certificate| (issuer.to_string(), certificate.validity().clone())));
            issuer = latest.issuer();
        }
        ChainValidity { leaf: leaf.validity().clone(), intermediates }
    }

    /// Checks only for expiry. A certificate with the other defects is used if there is no better one: this clock may
    /// be late, and peers may know another path to a root.
    ///
    /// # Errors
    /// If the certificate has expired.
    pub fn check_expiry(&self) -> Result<(), ValidityError> {
        let end = self.leaf.not_after;
        if end <= ASN1Time::now() { Err(ValidityError::Expired(end)) } else { Ok(()) }
    }

    /// Checks all dates.
    ///
    /// # Errors
    /// If the certificate or one of its intermediate certificates is not valid now.
    pub fn check(&self) -> Result<(), ValidityError> {
        self.check_expiry()?;
        if ASN1Time::now() < self.leaf.not_before {
            return Err(ValidityError::NotYetValid(self.leaf.not_before));
        }
        for (subject, period) in &self.intermediates {
            if !self.intermediates.iter().any(|(other, period)| other == subject && period.is_valid()) {
                return Err(ValidityError::Intermediate(subject.clone(), period.clone()));
            }
        }
        Ok(())
    }

    /// Checks that this chain may replace the one in use.
    ///
    /// # Errors
    /// If it is not valid now, and the one in use is better.
    pub fn check_replaces(&self, in_use: &ChainValidity) -> Result<(), ValidityError> {
        match (self.check(), in_use.check()) {
            // The one in use is no better. A CA may append the same outdated certificate to every renewal.
            (Err(ValidityError::Intermediate(..)), Err(_))
            | (
                Err(ValidityError::NotYetValid(_)),
                Err(ValidityError::Expired(_) | ValidityError::NotYetValid(_)),
            ) => Ok(()),
            (result, _) => result,
        }
    }
}
