//! Benchmarks that compare this cache with others.
//!
//! All are measured in the same run, because absolute figures depend on the machine.
//!
//! * [`compare`]: compares this cache with others. Each is a [`driver`] in its own process, with the same [`keys`].
//! * [`trace`]: hit ratios of the stores for a recorded trace.
//! * [`copy`]: how long a new node takes to copy a group without a loader.

pub mod compare;
pub mod copy;
pub mod driver;
pub mod keys;
pub mod trace;
