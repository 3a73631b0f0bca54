//! The hashes that the Go libraries use for keys and peers: CRC-32, FNV-1 and MD5.

use md5::{Digest, Md5};

/// CRC-32 with the polynomial of Ethernet and zip.
pub(super) fn crc32(bytes: &[u8]) -> u32 {
    crc32fast::hash(bytes)
}

/// FNV-1 with 64 bits (RFC 9923). The `fnv` crate has only FNV-1a, which swaps the two steps.
pub(super) fn fnv1(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| hash.wrapping_mul(0x0100_0000_01B3) ^ u64::from(*byte);
    bytes.iter().fold(0xCBF2_9CE4_8422_2325, step)
}

/// MD5 in lower-case hexadecimal digits. It only places peers on the ring; no security depends on it.
pub(super) fn md5_hex(bytes: &[u8]) -> String {
    Md5::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Known results from the standards.
    #[test]
    fn hashes_match_the_published_test_vectors() {
        assert_eq!((crc32(b""), crc32(b"123456789")), (0, 0xCBF4_3926));
        assert_eq!((fnv1(b""), fnv1(b"a")), (0xCBF2_9CE4_8422_2325, 0xAF63_BD4C_8601_B7BE));
        assert_eq!(md5_hex(b""), "d41d8cd98f00b204e9800998ecf8427e");
        assert_eq!(md5_hex(b"abc"), "900150983cd24fb0d6963f7d28e17f72");
        let digits = b"1234567890".repeat(8);
        assert_eq!(md5_hex(&digits), "57edf4a22be3c955ac49da2e2107b67a");
    }
}
