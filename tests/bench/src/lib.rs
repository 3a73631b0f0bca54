//! Benchmarks that compare this cache with others.
//!
//! All systems are measured in the same run, because absolute results depend on the hardware.
//!
//! * [`compare`]: compares this cache with others. Each runs in its own [`driver`] process, with the same [`keys`].
//! * [`trace`]: hit ratios of the stores for a recorded trace.
//! * [`predictions`]: predicted against real hit ratios for a recorded trace.
//! * [`pauses`]: the longest pause of a call in a large cache.
//! * [`copy`]: how long a new node takes to sync a key-value group.
//! * [`tags`]: what removal by tag and by key prefix costs.

pub mod compare;
pub mod copy;
pub mod driver;
pub mod keys;
pub mod pauses;
pub mod predictions;
pub mod tags;
pub mod trace;
