//! Fuzzes one decoder with libFuzzer, using the checks in `node/tests/decoders/`.
#![no_main]

#[path = "../../../node/tests/decoders/gossip.rs"]
mod gossip;
#[path = "../../../node/tests/decoders/harness.rs"]
mod harness;
#[path = "../../../node/tests/decoders/key_value.rs"]
mod key_value;
#[path = "../../../node/tests/decoders/pgoutput.rs"]
mod pgoutput;
#[path = "../../../node/tests/decoders/resp.rs"]
mod resp;
#[path = "../../../node/tests/decoders/sequence.rs"]
mod sequence;

use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;

use crate::harness::{DECODERS, Decode};

/// The variable with the name of the decoder, which `cargo xtask fuzz` sets.
const DECODER: &str = "GROUPCACHE_FUZZ_DECODER";

fuzz_target!(|bytes: &[u8]| {
    static SELECTED: OnceLock<Decode> = OnceLock::new();
    let decode = SELECTED.get_or_init(|| {
        let name = std::env::var(DECODER).unwrap_or_default();
        let decoder = DECODERS.iter().find(|(decoder, _)| *decoder == name);
        let names: Vec<_> = DECODERS.iter().map(|(name, _)| *name).collect();
        decoder.unwrap_or_else(|| panic!("{DECODER} is {name:?}: set it to one of {}", names.join(", "))).1
    });
    decode(bytes);
});
