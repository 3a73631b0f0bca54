//! Key selection for the load generator: Zipf-distributed or sequential.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, ensure};
use bytes::Bytes;
use groupcache_proto::inspection::from_printable;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::cli::args::{KeysFrom, LoadArgs};

/// Characters whose names are generated from the code point. Loaders of names leave them out.
const GENERATED_NAMES: [&str; 2] = ["CJK UNIFIED IDEOGRAPH-", "HANGUL SYLLABLE "];

const DEFAULT_KEYS: usize = 10_000;

/// The keys of a load, the most popular first, except for warming.
#[derive(Debug)]
pub(crate) struct Keys {
    keys: Vec<Bytes>,
    /// The cumulative probability of each key; the last is 1.
    cumulative: Vec<f64>,
    /// The position in the list, if the keys are used in order.
    position: AtomicUsize,
}

/// An endless sequence of keys.
pub(crate) struct KeySequence {
    keys: Arc<Keys>,
    /// `None`: the keys are used in order.
    random: Option<StdRng>,
}

impl Keys {
    pub(crate) fn new(load: &LoadArgs) -> anyhow::Result<Keys> {
        let limit = match load.keys {
            Some(keys) => keys as usize,
            None if load.warm && load.keys_file.is_some() => usize::MAX,
            None => DEFAULT_KEYS,
        };
        let mut keys = if let Some(key) = &load.cold_key {
            vec![Bytes::from(key.clone())]
        } else if let Some(file) = &load.keys_file {
            let text = read(file).with_context(|| format!("cannot read {} as UTF-8 text", file.display()))?;
            // Editors on Windows add a byte order mark. `keys` escapes one that belongs to a key.
            let text = text.trim_start_matches('\u{feff}');
            text.lines().filter(|line| !line.is_empty()).take(limit).map(key_of_line).collect()
        } else if load.keys_from == Some(KeysFrom::Unicode) {
            unicode().take(limit).collect()
        } else {
            let pattern = load.key_pattern.as_deref().unwrap_or("key-{}");
            (0..limit).map(|n| Bytes::from(pattern.replace("{}", &n.to_string()))).collect()
        };
        ensure!(!keys.is_empty(), "there are no keys");
        if load.warm {
            // A full cache evicts unread entries in the order of their loads.
            keys.reverse();
        }
        Ok(Keys { cumulative: cumulative(keys.len(), load.zipf), keys, position: AtomicUsize::new(0) })
    }

    pub(crate) fn count(&self) -> u64 {
        self.keys.len() as u64
    }

    pub(crate) fn random(self: &Arc<Self>, seed: u64) -> KeySequence {
        KeySequence { keys: self.clone(), random: Some(StdRng::seed_from_u64(seed)) }
    }

    /// The keys in order. All callers share one position.
    pub(crate) fn in_turn(self: &Arc<Self>) -> KeySequence {
        KeySequence { keys: self.clone(), random: None }
    }
}

impl KeySequence {
    pub(crate) fn next_key(&mut self) -> Bytes {
        let count = self.keys.keys.len();
        let at = match &mut self.random {
            Some(random) => {
                let draw: f64 = random.random();
                self.keys.cumulative.partition_point(|probability| *probability <= draw).min(count - 1)
            }
            None => self.keys.position.fetch_add(1, Ordering::Relaxed) % count,
        };
        self.keys.keys[at].clone()
    }
}

fn read(file: &Path) -> std::io::Result<String> {
    if file == Path::new("-") {
        std::io::read_to_string(std::io::stdin())
    } else {
        std::fs::read_to_string(file)
    }
}

/// The key in a line of the `keys` command. One that has other backslashes was not escaped, and is taken as it is.
fn key_of_line(line: &str) -> Bytes {
    let text = line.split_once('\t').map_or(line, |(key, _)| key);
    from_printable(text).unwrap_or_else(|| text.into()).into()
}

/// Returns the keys of all individually named characters, in order.
fn unicode() -> impl Iterator<Item = Bytes> {
    ('\0'..=char::MAX).filter_map(|character| {
        let name = unicode_names2::name(character)?.to_string();
        if GENERATED_NAMES.iter().any(|generated| name.starts_with(generated)) {
            return None;
        }
        Some(Bytes::from(format!("U+{:04X}", u32::from(character))))
    })
}

/// Returns the cumulative distribution of `count` keys, where the n-th has the weight 1/n^exponent.
fn cumulative(count: usize, exponent: f64) -> Vec<f64> {
    let mut sum = 0.0;
    let mut cumulative: Vec<f64> = (1..=count)
        .map(|rank| {
            sum += (rank as f64).powf(-exponent);
            sum
        })
        .collect();
    for probability in &mut cumulative {
        *probability /= sum;
    }
    cumulative
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(names: &[&'static str], exponent: f64) -> Arc<Keys> {
        let keys: Vec<Bytes> = names.iter().copied().map(Bytes::from).collect();
        Arc::new(Keys { cumulative: cumulative(keys.len(), exponent), keys, position: AtomicUsize::new(0) })
    }

    #[test]
    fn callers_that_use_the_keys_in_order_share_one_position() {
        let keys = keys(&["a", "b", "c"], 1.0);
        let mut both = [keys.in_turn(), keys.in_turn()];
        let keys: Vec<_> = (0..6).map(|n| both[n % 2].next_key()).collect();
        assert_eq!(keys, ["a", "b", "c", "a", "b", "c"]);
    }

    #[test]
    fn a_line_has_an_escaped_key_or_a_plain_one() {
        assert_eq!(key_of_line(" a\\t\\xff \t12B\tnever"), &b" a\t\xff "[..]);
        assert_eq!(key_of_line(r"App\Models\User 7"), r"App\Models\User 7");
    }

    #[test]
    fn keys_are_drawn_by_their_zipf_weights() {
        let keys = keys(&["a", "b", "c"], 1.0);
        let mut sequence = keys.random(7);
        let drawn: Vec<_> = (0..11_000).map(|_| sequence.next_key()).collect();
        // 1 : 1/2 : 1/3 is 6 : 3 : 2.
        for (key, expected) in [("a", 6_000_i64), ("b", 3_000), ("c", 2_000)] {
            let count = drawn.iter().filter(|drawn| *drawn == key).count() as i64;
            assert!((count - expected).abs() < 200, "{key}: {count}");
        }
    }

    #[test]
    fn the_same_seed_draws_the_same_keys() {
        let keys = keys(&["a", "b"], 0.0);
        let draw = |seed| {
            let mut sequence = keys.random(seed);
            (0..64).map(|_| sequence.next_key()).collect::<Vec<_>>()
        };
        assert_eq!(draw(1), draw(1));
        assert_ne!(draw(1), draw(2));
    }

    #[test]
    fn ten_thousand_characters_have_names_of_their_own() {
        let keys: Vec<_> = unicode().take(10_000).collect();
        assert_eq!(keys.len(), 10_000);
        assert_eq!(keys[0], "U+0020", "control characters have no name");
    }
}
