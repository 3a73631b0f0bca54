//! The keys, the values and the order of the Gets. They are the same for all systems under test.

use std::path::Path;

use anyhow::Context;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// The name of the group.
pub const GROUP: &str = "bench";

/// The size of each value.
pub const VALUE_BYTES: usize = 100;

/// The exponent of the Zipf distribution, as in the usual benchmarks of stores: a fifth of the keys gets most of the
/// Gets.
const EXPONENT: f64 = 0.99;

/// The length of the order, which is then repeated.
const ORDER_LENGTH: usize = 1_000_000;

/// The name of the key with this index.
#[must_use]
pub fn name(index: usize) -> String {
    format!("user:{index:012}")
}

/// The index of the key with this name.
#[must_use]
pub fn index(name: &[u8]) -> Option<usize> {
    std::str::from_utf8(name.strip_prefix(b"user:")?).ok()?.parse().ok()
}

/// The value of a key. It begins with the key's index.
#[must_use]
pub fn value(index: usize) -> Vec<u8> {
    let mut value = vec![0; VALUE_BYTES];
    value[..8].copy_from_slice(&(index as u64).to_le_bytes());
    value
}

/// Whether this is the value of the key with this index.
#[inline]
#[must_use]
pub fn is_value_of(value: &[u8], index: usize) -> bool {
    value.len() == VALUE_BYTES && value.starts_with(&(index as u64).to_le_bytes())
}

/// The indexes of the keys in the order of the Gets. As in applications, a few keys are popular. The order is the same
/// in every run.
#[must_use]
pub fn order(keys: usize) -> Vec<u32> {
    let mut sum = 0.0;
    let sums: Vec<f64> = (1..=keys)
        .map(|rank| {
            sum += (rank as f64).powf(-EXPONENT);
            sum
        })
        .collect();
    let mut random = SmallRng::seed_from_u64(1);
    let mut next = || {
        let random_sum = random.random::<f64>() * sum;
        // Multiplying by a prime spreads the popular keys, so that they are not neighbours in memory.
        (sums.partition_point(|sum| *sum < random_sum) * 7_919 % keys) as u32
    };
    (0..ORDER_LENGTH).map(|_| next()).collect()
}

/// Writes the order to a file for other processes, as 32-bit little-endian indexes.
///
/// # Errors
/// If the file cannot be written.
pub fn write(order: &[u32], path: &Path) -> anyhow::Result<()> {
    let bytes: Vec<u8> = order.iter().flat_map(|index| index.to_le_bytes()).collect();
    std::fs::write(path, bytes).with_context(|| format!("writing {}", path.display()))
}

/// Reads a file that [`write()`] has written.
///
/// # Errors
/// If the file cannot be read.
pub fn read(path: &Path) -> anyhow::Result<Vec<u32>> {
    let bytes = std::fs::read(path).with_context(|| format!("reading {}", path.display()))?;
    Ok(bytes.as_chunks().0.iter().map(|index| u32::from_le_bytes(*index)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fifth_of_the_keys_gets_most_of_the_gets() {
        let keys = 1_000;
        let order = order(1_000);
        let mut counts = vec![0_usize; keys];
        order.iter().for_each(|index| counts[*index as usize] += 1);
        counts.sort_unstable();
        let popular: usize = counts[keys * 4 / 5..].iter().sum();
        assert!((ORDER_LENGTH * 7 / 10..ORDER_LENGTH * 9 / 10).contains(&popular), "{popular}");
        assert!(counts[0] > 0);
    }

    #[test]
    fn a_value_belongs_to_one_key() {
        assert_eq!(index(name(7).as_bytes()), Some(7));
        assert!(is_value_of(&value(7), 7) && !is_value_of(&value(7), 8) && !is_value_of(&value(7)[..99], 7));
    }
}
