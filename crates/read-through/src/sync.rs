//! Locks, atomics and tasks: the real ones or, with the feature `shuttle`, those of a model checker.
//!
//! All code whose correctness depends on thread interleaving imports them from here, so that the `schedules` tests
//! check the production code.

#[cfg(feature = "shuttle")]
mod checked;
#[cfg(not(feature = "shuttle"))]
mod real;

#[cfg(feature = "shuttle")]
pub(crate) use crate::sync::checked::*;
#[cfg(not(feature = "shuttle"))]
pub(crate) use crate::sync::real::*;

/// The number of lock shards of a table. The model checker uses only two, because each lock adds schedules to explore.
pub(crate) const fn shards(many: usize) -> usize {
    if cfg!(feature = "shuttle") { 2 } else { many }
}
