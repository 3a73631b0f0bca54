//! The memory account of a node or an embedded member. Whatever grows with traffic holds a charge in it.
//!
//! This crate is internal to the project and has no stable API.
//!
//! * [`account`]: all budgets of a process, and their bytes by use.
//! * [`budget`]: values in flight, which can wait for memory.
//! * [`connection_budget`]: connections, calls and loads, which can be refused.
//! * [`table_budget`]: tables, which can neither wait nor be refused, so cached entries make room for them.
//! * [`byte_counter`]: a total without a lock.

pub mod account;
pub mod budget;
pub mod byte_counter;
pub mod connection_budget;
pub mod table_budget;
