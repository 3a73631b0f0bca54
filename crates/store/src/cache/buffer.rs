//! Stores an entry's key, metadata and value in one buffer, together with its reference count.
//!
//! `Bytes::from` allocates the count separately. For small entries that would cost a tenth of their memory, and each
//! hit the time to fetch another cache line.

use bytes::Bytes;

/// Longer entries lose little by a second allocation.
const MAX_BLOCK: usize = 8 + 16 * (BLOCKS.len() - 1);

/// Creates a buffer of a fixed size for these parts.
type NewBlock = fn(&[&[u8]]) -> Bytes;

/// Buffer sizes without waste: together with the count and the allocator's header they are multiples of 16 bytes.
macro_rules! blocks {
    ($($size:literal)*) => { [$(new_block::<$size>),*] };
}

const BLOCKS: [NewBlock; 32] = blocks! {
    8 24 40 56 72 88 104 120 136 152 168 184 200 216 232 248
    264 280 296 312 328 344 360 376 392 408 424 440 456 472 488 504
};

/// Copies the parts into one new buffer.
pub(super) fn concat(parts: &[&[u8]]) -> Bytes {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    if length > MAX_BLOCK {
        return Bytes::from(parts.concat());
    }
    let mut bytes = BLOCKS[(length + 7) / 16](parts);
    bytes.truncate(length);
    bytes
}

fn new_block<const SIZE: usize>(parts: &[&[u8]]) -> Bytes {
    let mut block = [0; SIZE];
    let mut at = 0;
    for part in parts {
        block[at..at + part.len()].copy_from_slice(part);
        at += part.len();
    }
    Bytes::from_owner(block)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_length_fits() {
        for length in 0..=MAX_BLOCK + 20 {
            let text: Vec<u8> = (0..length).map(|at| at as u8).collect();
            for split in [0, length / 3, length] {
                assert_eq!(concat(&[&text[..split], &text[split..]]), text);
            }
        }
    }
}
