//! The data port: what it serves, and what it checks before.
//!
//! * [`endpoints`]: the routes of all protocols. [`hits`]: answers Gets of cached keys before the routes.
//! * `misses`: answers the usual misses over HTTP/1.1 before the routes, too.
//! * [`encrypted`]: TLS. `gate`: checks the tokens of the callers. `busy`: the responses to shed Gets.

mod busy;
pub mod encrypted;
pub mod endpoints;
pub(crate) mod gate;
pub mod hits;
mod misses;
