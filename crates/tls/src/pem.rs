//! Reads PEM text as editors and tools write it.

use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Editors on Windows begin a file with a byte order mark, which hides its first section from the parser. A bundle of
/// such files has several.
pub(crate) fn without_byte_order_marks(pem: &[u8]) -> String {
    String::from_utf8_lossy(pem).replace('\u{feff}', "")
}

pub(crate) fn read_certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    CertificateDer::pem_slice_iter(without_byte_order_marks(pem).as_bytes()).collect()
}

pub(crate) fn read_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, Error> {
    PrivateKeyDer::from_pem_slice(without_byte_order_marks(pem).as_bytes())
}

/// True for a key with a passphrase, in PKCS #8 or in OpenSSL's traditional format.
pub(crate) fn is_encrypted(pem: &[u8]) -> bool {
    let text = String::from_utf8_lossy(pem);
    ["BEGIN ENCRYPTED PRIVATE KEY", "Proc-Type: 4,ENCRYPTED"].iter().any(|mark| text.contains(mark))
}
