//! Lends copies of entries to the near caches of clients (rules N1 to N12 in `docs/design/near-caches.md`).
//!
//! A part uses only parts that are listed after it.
//!
//! * `borrower`: one client's stream. `group_loans`: one group's side.
//! * `lender`: what all streams and groups of a node share. `table`: its part under a lock.
//! * `pending`: what a Remove waits for. `holder`: one lease. `directory`: who holds which key.
//! * `queue`: invalidations on their way. `budget`: the memory for all that. `messages`: what clients are told.

pub(crate) mod borrower;
mod budget;
mod directory;
pub(crate) mod group_loans;
mod holder;
pub(crate) mod lender;
pub(crate) mod messages;
pub(crate) mod pending;
mod queue;
pub(crate) mod table;

#[cfg(test)]
mod tests;
