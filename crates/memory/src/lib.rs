//! The memory account of a node or an embedded member. Whatever grows with traffic holds a charge in it.
//!
//! This crate is internal to the project and has no stable API.
//!
//! * [`account`]: all memory of a process beside its entries, and its bytes by use.
//! * [`working_memory`]: the one pool for connections, calls and values in flight.
//! * [`budget`]: the queues in which values wait for that memory.
//! * [`holders`]: takes memory back from slow clients while calls wait. [`retry`]: how they wait.
//! * [`table_budget`]: tables, which can neither wait nor be refused, so cached entries make room for them.
//! * [`refusals`]: counts what the node has refused, by reason.
//! * [`byte_counter`]: a total without a lock.

pub mod account;
pub mod budget;
pub mod byte_counter;
pub mod holders;
pub mod refusals;
pub mod retry;
pub mod table_budget;
pub mod working_memory;
