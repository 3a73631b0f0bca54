//! Deterministic seed mutation: changes, removes or repeats bytes, or copies them from another seed.

/// Maximum number of changes to one seed.
const MAX_CHANGES: u64 = 4;

/// Maximum number of bytes that are removed, repeated or copied at once.
const MAX_PIECE: u64 = 64;

/// Bytes that parsers often treat in a special way.
const SPECIAL_BYTES: [u8; 12] = [0x00, 0xFF, 0x7F, 0x80, b'%', b'/', b'?', b'{', b'"', b'\n', b'.', b'9'];

/// A generator of damaged seeds, with the state of its random numbers.
pub(crate) struct Damage(u64);

impl Damage {
    /// Each name gives its own sequence of damaged seeds.
    pub(crate) fn new(name: &str) -> Self {
        Damage(name.bytes().fold(1, |state: u64, byte| state.wrapping_mul(31) + u64::from(byte)))
    }

    /// Copies one of the seeds and damages it.
    pub(crate) fn damaged_seed(&mut self, seeds: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = seeds[self.below(seeds.len() as u64)].clone();
        // Mostly one change: with more, hardly any result would still be a message.
        let max_changes = 1 + self.below(MAX_CHANGES) as u64;
        for _ in 0..=self.below(max_changes) {
            self.change(&mut bytes, seeds);
        }
        bytes
    }

    fn change(&mut self, bytes: &mut Vec<u8>, seeds: &[Vec<u8>]) {
        let at = self.below(bytes.len() as u64 + 1);
        let end = bytes.len().min(at + 1 + self.below(MAX_PIECE));
        match self.below(7) {
            0 if at < bytes.len() => bytes[at] ^= 1 << self.below(8),
            1 if at < bytes.len() => bytes[at] = SPECIAL_BYTES[self.below(SPECIAL_BYTES.len() as u64)],
            2 => bytes.insert(at, SPECIAL_BYTES[self.below(SPECIAL_BYTES.len() as u64)]),
            3 => drop(bytes.drain(at..end)),
            4 => bytes.truncate(at),
            5 => {
                let piece = bytes[at..end].to_vec();
                bytes.splice(at..at, piece);
            }
            _ => {
                let other = &seeds[self.below(seeds.len() as u64)];
                let from = self.below(other.len() as u64 + 1);
                let to = other.len().min(from + self.below(MAX_PIECE));
                bytes.splice(at..end.min(at + to - from), other[from..to].iter().copied());
            }
        }
    }

    /// A random number below `bound`, by SplitMix64.
    fn below(&mut self, bound: u64) -> usize {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((z ^ (z >> 31)) % bound) as usize
    }
}
