//! Records the operations on one key of a key-value group, and checks them against guarantee P9.
//!
//! It shares no code with the cache. The simulation and the end-to-end tests choose calls with [`workload`], record
//! them in a [`history::History`], and pass that to [`check::check`]. The rules are:
//!
//! * Writes and atomic operations are linearizable, and so are reads in an Owned group.
//! * A read in a Replicated group is never older than the last acknowledged write.
//! * A failed write takes effect at most once, and not after a Set or Delete that was called after it failed.
//! * A TTL starts no earlier than its call. Once an operation has found an entry expired, no later one finds it, not
//!   even a read in a Replicated group.
//! * An entry may go missing only in the periods that the test names. An overwritten or deleted value never returns.
//! * In a group that evicts, an eviction is a delete that nobody has called. Once an operation has found an entry
//!   missing, no later one finds it. Only reads in a Replicated group may, while the eviction is being replicated.
//! * A write that a full group has refused changes nothing.

pub mod check;
pub mod guarantee;
pub mod history;
mod linearizability;
pub mod operation;
pub mod recorder;
mod stale_reads;
#[cfg(test)]
mod tests;
pub mod workload;
