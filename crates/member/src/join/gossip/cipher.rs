//! Encrypts datagrams with the cluster's shared key, so that other processes can neither join nor eavesdrop.
//!
//! Each process derives its own key from the shared key and a random salt. A counter therefore suffices as the nonce:
//! it never repeats under the same key.

use std::sync::atomic::{AtomicU64, Ordering};

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, KeyType, Prk, Salt};
use thiserror::Error;

/// Minimum length of the shared key in bytes. 128 random bits in hexadecimal take twice as many.
pub const MIN_KEY_BYTES: usize = 16;

/// The beginning of every datagram: the protocol and its version.
const MAGIC: &[u8; 4] = b"gcg1";
const SALT_BYTES: usize = 16;
const COUNT_BYTES: usize = 8;
/// The magic bytes, a four-byte id of the shared key, the salt and the counter.
const HEADER_BYTES: usize = 8 + SALT_BYTES + COUNT_BYTES;

/// Bytes that encryption adds to a datagram.
pub const OVERHEAD_BYTES: usize = HEADER_BYTES + 16;

/// Why a datagram is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DatagramError {
    /// It comes from another program.
    #[error("it is not a datagram of groupcache")]
    Foreign,
    /// It comes from another cluster.
    #[error("it is encrypted with a different key")]
    OtherKey,
    /// It was corrupted in transit, or forged.
    #[error("it was corrupted in transit, or forged")]
    Damaged,
}

/// Encrypts and decrypts datagrams.
pub struct Cipher {
    shared: Prk,
    key_id: [u8; 4],
    salt: [u8; SALT_BYTES],
    key: LessSafeKey,
    sealed: AtomicU64,
}

impl std::fmt::Debug for Cipher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The keys are left out.
        f.debug_struct("Seal").field("key_id", &self.key_id).finish_non_exhaustive()
    }
}

struct Length(usize);

impl KeyType for Length {
    fn len(&self) -> usize {
        self.0
    }
}

impl Cipher {
    /// Creates this process's cipher from the shared key.
    #[must_use]
    pub fn new(shared_key: &[u8]) -> Self {
        let shared = Salt::new(HKDF_SHA256, b"groupcache gossip").extract(shared_key);
        let mut key_id = [0; 4];
        let expanded = shared.expand(&[b"key id"], Length(key_id.len()));
        // This fails only for lengths above 8160 bytes.
        let _ = expanded.and_then(|expanded| expanded.fill(&mut key_id));
        let salt: [u8; SALT_BYTES] = rand::random();
        let key = process_key(&shared, &salt);
        Cipher { shared, key_id, salt, key, sealed: AtomicU64::new(0) }
    }

    /// Encrypts a message into a datagram.
    #[must_use]
    pub fn seal(&self, message: &[u8]) -> Vec<u8> {
        let count = self.sealed.fetch_add(1, Ordering::Relaxed).to_be_bytes();
        let mut datagram = Vec::with_capacity(message.len() + OVERHEAD_BYTES);
        for part in [MAGIC, &self.key_id, &self.salt[..], &count] {
            datagram.extend_from_slice(part);
        }
        let mut body = message.to_vec();
        let aad = Aad::from(datagram.clone());
        // This fails only for messages above 256 GiB.
        let _ = self.key.seal_in_place_append_tag(nonce(count), aad, &mut body);
        datagram.append(&mut body);
        datagram
    }

    /// Decrypts the message of a datagram.
    ///
    /// # Errors
    /// See [`DatagramError`].
    pub fn open<'a>(&self, datagram: &'a mut [u8]) -> Result<&'a [u8], DatagramError> {
        if datagram.len() < OVERHEAD_BYTES || !datagram.starts_with(MAGIC) {
            return Err(DatagramError::Foreign);
        }
        let (header, body) = datagram.split_at_mut(HEADER_BYTES);
        if header[4..8] != self.key_id {
            return Err(DatagramError::OtherKey);
        }
        let (salt, count) = header[8..].split_at(SALT_BYTES);
        let count = <[u8; COUNT_BYTES]>::try_from(count).unwrap_or_default();
        let opened = process_key(&self.shared, salt).open_in_place(nonce(count), Aad::from(&*header), body);
        opened.map(|message| &*message).map_err(|_| DatagramError::Damaged)
    }
}

/// Derives the key of the process with this salt.
fn process_key(shared: &Prk, salt: &[u8]) -> LessSafeKey {
    let info = [b"datagrams", salt];
    match shared.expand(&info, &CHACHA20_POLY1305) {
        Ok(expanded) => LessSafeKey::new(UnboundKey::from(expanded)),
        Err(_) => unreachable!("the key of this cipher is shorter than the longest output of HKDF"),
    }
}

fn nonce(count: [u8; COUNT_BYTES]) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - COUNT_BYTES..].copy_from_slice(&count);
    Nonce::assume_unique_for_key(nonce)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_processes_with_the_same_key_can_decrypt() {
        let [one, other, stranger] =
            [&b"the key of a cluster"[..], b"the key of a cluster", b"the key of another"].map(Cipher::new);
        let mut datagram = one.seal(b"alive");
        assert_eq!(datagram.len(), 5 + OVERHEAD_BYTES);
        assert_eq!(stranger.open(&mut datagram.clone()), Err(DatagramError::OtherKey));
        assert_eq!(other.open(&mut datagram), Ok(&b"alive"[..]));
        // Catches: a nonce that is used twice.
        assert_ne!(one.seal(b"alive")[HEADER_BYTES..], one.seal(b"alive")[HEADER_BYTES..]);
    }

    #[test]
    fn a_datagram_with_any_changed_bit_is_rejected() {
        let cipher = Cipher::new(b"the key of a cluster");
        let datagram = cipher.seal(b"alive");
        for at in 0..datagram.len() {
            let mut changed = datagram.clone();
            changed[at] ^= 1;
            assert!(cipher.open(&mut changed).is_err(), "byte {at}");
        }
        assert_eq!(cipher.open(&mut datagram[..OVERHEAD_BYTES - 1].to_vec()), Err(DatagramError::Foreign));
        assert_eq!(
            cipher.open(&mut b"GET / HTTP/1.1\r\nhost: a.very.long.name.of.a.host\r\n".to_vec()),
            Err(DatagramError::Foreign)
        );
    }
}
