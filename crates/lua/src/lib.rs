//! A sandbox for the Lua 5.1 scripts of Redis clients.
//!
//! Each run has an interpreter of its own, so scripts share nothing. A script reaches the outside only through the
//! function that serves `redis.call`.
//!
//! * `sandbox`: the interpreter and its libraries. `meter`: the limits. `value`: conversions to and from Lua.
//! * `strings` and `pattern`: Lua's pattern matching, in a form that can be interrupted. `bulk`: the same for the
//!   functions that build strings.
//! * `json`: `cjson`. `bit`: bit operations.

mod bit;
mod bulk;
mod json;
mod meter;
mod pattern;
mod sandbox;
mod strings;
mod value;

pub use meter::{Abort, Limits};
pub use sandbox::{check_syntax, digest, run};
pub use value::Value;

#[cfg(test)]
mod tests;
