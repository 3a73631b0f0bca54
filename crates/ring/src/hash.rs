//! XXH64, the hash that places keys. It exists in every language; another hash would move every key.

/// The second and third prime of XXH64.
const P2: u64 = 0xC2B2_AE3D_27D4_EB4F;
const P3: u64 = 0x1656_67B1_9E37_79F9;

/// XXH64 of `bytes` with the seed 0.
#[must_use]
pub fn xxh64(bytes: &[u8]) -> u64 {
    xxhash_rust::xxh64::xxh64(bytes, 0)
}

/// The last step of XXH64: lets every bit of `h` influence all bits of the result. Libraries do not export it.
#[must_use]
pub const fn avalanche(mut h: u64) -> u64 {
    h ^= h >> 33;
    h = h.wrapping_mul(P2);
    h ^= h >> 29;
    h = h.wrapping_mul(P3);
    h ^ (h >> 32)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Results of the reference implementation.
    #[test]
    fn the_hash_matches_the_published_test_vectors() {
        let cases: &[(&[u8], u64)] = &[
            (b"", 0xEF46_DB37_51D8_E999),
            (b"a", 0xD24E_C4F1_A98C_6E5B),
            (b"abc", 0x44BC_2CF5_AD77_0999),
            (b"Nobody inspects the spammish repetition", 0xFBCE_A83C_8A37_8BF1),
        ];
        for (bytes, hash) in cases {
            assert_eq!(xxh64(bytes), *hash, "{}", String::from_utf8_lossy(bytes));
        }
    }
}
