//! Random numbers and text from a seed, for values that must not compress.

/// The number that a seed stands for, by SplitMix64. It is the same in every run.
#[must_use]
pub fn number(seed: u64) -> u64 {
    let mut mixed = seed.wrapping_add(0x9E37_79B9_7F4A_7C15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}

/// The seed that a name stands for.
#[must_use]
pub fn seed(name: &str) -> u64 {
    name.bytes().fold(0, |seed, byte| number(seed ^ u64::from(byte)))
}

/// One line of ASCII. A node does not compress it, so it fills a cache by its length.
///
/// It includes control characters, because printable ones alone would shrink by almost a fifth.
#[must_use]
pub fn text(seed: u64, bytes: usize) -> String {
    let mut text = String::with_capacity(bytes);
    let mut random = seed;
    while text.len() < bytes {
        random = number(random);
        for byte in random.to_le_bytes() {
            let byte = byte & 0x7F;
            if byte != b'\r' && byte != b'\n' {
                text.push(char::from(byte));
            }
        }
    }
    text.truncate(bytes);
    text
}
