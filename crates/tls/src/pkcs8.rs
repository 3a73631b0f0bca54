//! Converts a private key from any common encoding to the one that the signing library accepts.
//!
//! cert-manager writes PKCS #1 and SEC 1 by default, openssl writes either, and Java writes PKCS #8 without the public
//! key. The library accepts only PKCS #8, and elliptic-curve keys only with the public key, which is taken from the
//! certificate.

#![expect(
    clippy::redundant_closure_for_method_calls,
    reason = "yasna's readers borrow from the closure's argument, which a method path cannot express"
)]

use rustls::pki_types::PrivateKeyDer;
use yasna::models::ObjectIdentifier;
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, Tag, construct_der, parse_der};

/// `rsaEncryption`.
const RSA: [u64; 7] = [1, 2, 840, 113_549, 1, 1, 1];
/// `id-ecPublicKey`.
const ELLIPTIC: [u64; 6] = [1, 2, 840, 10_045, 2, 1];
/// The first byte of an uncompressed point.
const UNCOMPRESSED: u8 = 4;

/// The key as PKCS #8 with the public key and without other optional parts. `public` is the `SubjectPublicKeyInfo` of
/// its certificate, for keys that are written without the public key.
pub(crate) fn to_pkcs8(key: &PrivateKeyDer<'_>, public: &[u8]) -> ASN1Result<Vec<u8>> {
    match key {
        PrivateKeyDer::Pkcs1(key) => {
            let algorithm = algorithm(&RSA, &construct_der(|writer| writer.write_null()));
            Ok(private_key_info(&algorithm, key.secret_pkcs1_der()))
        }
        PrivateKeyDer::Sec1(key) => elliptic(key.secret_sec1_der(), None, public),
        PrivateKeyDer::Pkcs8(key) => {
            let (algorithm, key) = parse_der(key.secret_pkcs8_der(), |reader| {
                reader.read_sequence(|reader| {
                    reader.next().read_i64()?;
                    let algorithm = reader.next().read_der()?;
                    let key = reader.next().read_bytes()?;
                    // Attributes and similar fields.
                    while reader.read_optional(|reader| reader.read_der())?.is_some() {}
                    Ok((algorithm, key))
                })
            })?;
            match curve(&algorithm)? {
                Some(curve) => elliptic(&key, Some(curve), public),
                None => Ok(private_key_info(&algorithm, &key)),
            }
        }
        _ => Err(ASN1Error::new(ASN1ErrorKind::Invalid)),
    }
}

/// Converts an elliptic-curve key (RFC 5915) to PKCS #8. Only the private scalar is always present.
fn elliptic(key: &[u8], outer_curve: Option<Vec<u8>>, public: &[u8]) -> ASN1Result<Vec<u8>> {
    let (number, inner_curve, inner_point) = parse_der(key, |reader| {
        reader.read_sequence(|reader| {
            reader.next().read_i64()?;
            let number = reader.next().read_bytes()?;
            let curve = reader
                .read_optional(|reader| reader.read_tagged(Tag::context(0), |reader| reader.read_der()))?;
            let point = reader.read_optional(|reader| {
                reader.read_tagged(Tag::context(1), |reader| reader.read_bitvec_bytes())
            })?;
            Ok((number, curve, point))
        })
    })?;
    let (certificate_algorithm, (certificate_point, _)) = parse_der(public, |reader| {
        reader.read_sequence(|reader| Ok((reader.next().read_der()?, reader.next().read_bitvec_bytes()?)))
    })?;
    let curve = match outer_curve.or(inner_curve) {
        Some(curve) => Some(curve),
        None => curve(&certificate_algorithm)?,
    };
    let curve = curve.ok_or(ASN1Error::new(ASN1ErrorKind::Invalid))?;
    let point = inner_point.map(|(point, _)| point).filter(|point| point.first() == Some(&UNCOMPRESSED));
    let point = point.unwrap_or(certificate_point);
    // Some tools omit the scalar's leading zeros.
    let mut padded = vec![0; (point.len() / 2).saturating_sub(number.len())];
    padded.extend(number);
    let key = construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_i64(1);
            writer.next().write_bytes(&padded);
            let bits = point.len() * 8;
            writer.next().write_tagged(Tag::context(1), |writer| writer.write_bitvec_bytes(&point, bits));
        });
    });
    Ok(private_key_info(&algorithm(&ELLIPTIC, &curve), &key))
}

/// The curve in an `AlgorithmIdentifier`; `None` for another kind of key.
fn curve(algorithm: &[u8]) -> ASN1Result<Option<Vec<u8>>> {
    parse_der(algorithm, |reader| {
        reader.read_sequence(|reader| {
            let kind = reader.next().read_oid()?;
            let parameters = reader.read_optional(|reader| reader.read_der())?;
            Ok(parameters.filter(|_| kind.components()[..] == ELLIPTIC))
        })
    })
}

/// An `AlgorithmIdentifier`.
fn algorithm(kind: &[u64], parameters: &[u8]) -> Vec<u8> {
    construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_oid(&ObjectIdentifier::from_slice(kind));
            writer.next().write_der(parameters);
        });
    })
}

/// A `PrivateKeyInfo` (RFC 5208).
fn private_key_info(algorithm: &[u8], key: &[u8]) -> Vec<u8> {
    construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_i64(0);
            writer.next().write_der(algorithm);
            writer.next().write_bytes(key);
        });
    })
}
