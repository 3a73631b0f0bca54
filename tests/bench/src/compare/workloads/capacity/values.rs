//! Keys and their values: random bytes, or the lines of a file.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use anyhow::{Context, ensure};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

pub(super) const KEY_BYTES: usize = 20;
const SIZE_DIGITS: usize = 6;
const MAX_VALUE_BYTES: usize = 999_999;

/// The values of a file are repeated under other keys. With this much, a dictionary of 64 KiB holds under 2 % of them.
const MIN_FILE_BYTES: usize = 4_000_000;

/// Random values are parts of a buffer, which is so large that a sample of 1 MiB has next to no repeats.
const RANDOM_BYTES: usize = 32 << 20;

static RANDOM: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut bytes = vec![0; RANDOM_BYTES];
    SmallRng::seed_from_u64(1).fill(&mut bytes[..]);
    bytes
});

/// A key of [`KEY_BYTES`], which names the size of its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SizedKey {
    pub(crate) number: u64,
    pub(crate) value_bytes: usize,
}

impl SizedKey {
    pub(super) fn parse(name: &[u8]) -> Option<Self> {
        let (size, number) = str::from_utf8(name).ok()?.split_once('-')?;
        Some(SizedKey { number: number.parse().ok()?, value_bytes: size.parse().ok()? })
    }
}

impl fmt::Display for SizedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:0SIZE_DIGITS$}-{:013}", self.value_bytes, self.number)
    }
}

/// The value of each key.
#[derive(Clone)]
pub(crate) enum Values {
    /// As many random bytes as the key names.
    Random,
    /// These values in turn.
    Listed(Arc<[Vec<u8>]>),
}

impl Values {
    pub(super) fn of(&self, key: SizedKey) -> &[u8] {
        match self {
            Values::Random => {
                // The multiplier of Fibonacci hashing spreads consecutive numbers over the buffer.
                let hash = key.number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
                let start = hash as usize % (RANDOM_BYTES - MAX_VALUE_BYTES);
                &RANDOM[start..start + key.value_bytes]
            }
            Values::Listed(values) => &values[key.number as usize % values.len()],
        }
    }
}

/// Different values of one kind, in a random order.
pub(super) struct ValueList {
    pub(super) name: String,
    pub(super) mean_bytes: usize,
    values: Arc<[Vec<u8>]>,
}

impl ValueList {
    /// Their sizes vary, so that no server gains from a size class that fits.
    pub(super) fn random() -> Self {
        let mut random = SmallRng::seed_from_u64(1);
        let mut rest = &RANDOM[..];
        let mut values = Vec::new();
        while let Some(value) = rest.split_off(..random.random_range(600..=2_000)) {
            values.push(value.to_vec());
        }
        Self::new("random bytes".to_owned(), values)
    }

    pub(super) fn read(file: &Path) -> anyhow::Result<Self> {
        let name = file.file_stem().unwrap_or_default().display().to_string();
        let lines = std::fs::read(file).with_context(|| format!("reading {}", file.display()))?;
        Self::parse(name, &lines).with_context(|| file.display().to_string())
    }

    fn parse(name: String, lines: &[u8]) -> anyhow::Result<Self> {
        let mut distinct = BTreeSet::new();
        for line in lines.split(|byte| *byte == b'\n') {
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            // A JSON string is how a value with line breaks fits on one line.
            let value = match serde_json::from_slice::<String>(line) {
                Ok(text) => text.into_bytes(),
                Err(_) => line.to_vec(),
            };
            ensure!(value.len() <= MAX_VALUE_BYTES, "a value has more than {MAX_VALUE_BYTES} bytes");
            if !value.is_empty() {
                distinct.insert(value);
            }
        }
        let bytes: usize = distinct.iter().map(Vec::len).sum();
        ensure!(
            bytes >= MIN_FILE_BYTES,
            "its different values have {bytes} bytes, so a dictionary would hold too many of them: \
             at least {MIN_FILE_BYTES} are needed"
        );
        let mut values = Vec::from_iter(distinct);
        values.shuffle(&mut SmallRng::seed_from_u64(1));
        Ok(Self::new(name, values))
    }

    fn new(name: String, values: Vec<Vec<u8>>) -> Self {
        let bytes: usize = values.iter().map(Vec::len).sum();
        ValueList { name, mean_bytes: bytes / values.len(), values: values.into() }
    }

    pub(super) fn key(&self, number: u64) -> SizedKey {
        SizedKey { number, value_bytes: self.values[number as usize % self.values.len()].len() }
    }

    pub(super) fn plain(&self) -> Values {
        Values::Listed(Arc::clone(&self.values))
    }

    /// What a client stores that compresses each value by itself, at zstd's default level.
    pub(super) fn compressed(&self) -> anyhow::Result<Values> {
        let mut compressor = zstd::bulk::Compressor::new(zstd::DEFAULT_COMPRESSION_LEVEL)?;
        let values: Result<_, _> = self.values.iter().map(|value| compressor.compress(value)).collect();
        Ok(Values::Listed(values?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_values_do_not_compress_even_together() {
        let mut sample = Vec::new();
        for number in 0..5_000 {
            sample.extend_from_slice(Values::Random.of(SizedKey { number, value_bytes: 200 }));
        }
        let compressed = zstd::bulk::compress(&sample, 1).unwrap();
        assert!(compressed.len() > sample.len() * 95 / 100, "{}", compressed.len());
    }

    #[test]
    fn each_line_is_a_value_and_a_json_string_is_decoded() {
        let padding = "x".repeat(MIN_FILE_BYTES / 5);
        let mut lines = String::from("\"a\\nb\"\r\n\n{\"c\":1}\n");
        for number in 0..5 {
            lines.push_str(&format!("{number}{padding}\n"));
        }
        let list = ValueList::parse(String::new(), lines.as_bytes()).unwrap();
        let values = list.plain();
        let mut short: Vec<&[u8]> = (0..7).map(|number| values.of(list.key(number))).collect();
        short.retain(|value| value.len() < padding.len());
        short.sort_unstable();
        assert_eq!(short, [b"a\nb".as_slice(), b"{\"c\":1}"]);
    }

    #[test]
    fn a_file_that_repeats_a_few_values_is_refused() {
        let lines = format!("{}\n", "x".repeat(MIN_FILE_BYTES / 5)).repeat(10);
        let error = ValueList::parse(String::new(), lines.as_bytes()).err().unwrap();
        assert!(error.to_string().starts_with("its different values have 800000 bytes"), "{error}");
    }
}
