//! Checks of the source, of the profiles of tests, and of instruction counts: `cargo xtask test checks instructions`.

// The expected counts are known only for this architecture.
#[cfg(target_arch = "x86_64")]
mod instructions;
mod profiles;
mod scenarios;
mod source;
