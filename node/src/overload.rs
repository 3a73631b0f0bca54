//! Load shedding when the node is short of CPU. See `docs/design/overload.md`.
//!
//! * `monitor`: measures the queue delay, and finds the groups that cause it.
//! * [`shedder`]: decides from these which reads are refused.

pub(crate) mod monitor;
pub mod shedder;
