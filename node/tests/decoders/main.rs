//! Malformed input for the decoders: each seed as it is, and thousands of deterministic mutations.
//!
//! `cargo xtask fuzz --target snapshot --minutes 10` searches for longer. Inputs that it finds become seeds here.

mod damage;
mod gossip;
mod harness;
mod key_value;
mod pgoutput;
mod resp;
mod sequence;

use std::fs;
use std::panic::{catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};

use crate::damage::Damage;
use crate::harness::{DECODERS, Decode};

/// The number of damaged seeds for a decoder.
fn damaged_seeds(name: &str) -> usize {
    match name {
        // These run a protocol for each input, which takes far longer than decoding it.
        "gossip" | "key-value" => 500,
        _ => 50_000,
    }
}

fn seeds(name: &str) -> Vec<(String, Vec<u8>)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fuzz/corpus").join(name);
    let files = fs::read_dir(&folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let mut paths: Vec<_> = files.map(|file| file.expect("a folder that can be listed").path()).collect();
    paths.sort();
    let seed = |path: &PathBuf| (path.display().to_string(), fs::read(path).expect("a seed is a file"));
    paths.iter().map(seed).collect()
}

/// Decodes every seed. Some must be accepted and some rejected, so that the test covers both cases.
fn decode_seeds(name: &str, decode: Decode) {
    let seeds = seeds(name);
    let accepted = seeds.iter().filter(|(path, bytes)| {
        println!("{path}");
        decode(bytes)
    });
    let accepted = accepted.count();
    assert!(
        accepted > 0 && accepted < seeds.len(),
        "{name}: {accepted} of {} seeds are accepted",
        seeds.len()
    );
}

fn decode_damaged_seeds(name: &str, decode: Decode) {
    let seeds: Vec<_> = seeds(name).into_iter().map(|(_, bytes)| bytes).collect();
    let mut damage = Damage::new(name);
    let count = damaged_seeds(name);
    let mut accepted = 0;
    for _ in 0..count {
        let bytes = damage.damaged_seed(&seeds);
        let decoded = catch_unwind(|| decode(&bytes));
        accepted += usize::from(decoded.unwrap_or_else(|panic| {
            println!("the decoder {name} panics; add these bytes as a seed: {}", bytes.escape_ascii());
            resume_unwind(panic)
        }));
    }
    assert!(
        accepted > count / 1000,
        "{name}: only {accepted} of {count} were accepted: the damage is too large"
    );
}

/// Catches: a directory of seeds whose name no decoder has, so that nothing reads them.
#[test]
fn every_folder_of_seeds_belongs_to_a_decoder() {
    let folders = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fuzz/corpus")).unwrap();
    for folder in folders {
        let name = folder.unwrap().file_name();
        assert!(DECODERS.iter().any(|(decoder, _)| name == *decoder), "{name:?} is not a decoder");
    }
}

#[test]
fn every_seed_is_accepted_or_rejected_without_a_panic() {
    for (name, decode) in DECODERS {
        decode_seeds(name, *decode);
    }
}

#[test]
fn no_damaged_seed_breaks_a_decoder() {
    std::thread::scope(|scope| {
        for (name, decode) in DECODERS {
            scope.spawn(move || decode_damaged_seeds(name, *decode));
        }
    });
}
