//! A model checker for invalidation and for key-value writes. It explores every ordering of events in small clusters.
//!
//! Each rule can be disabled, to show that it is needed.

pub mod catalogue;
pub mod checker;
mod coordinator;
pub mod direct;
pub mod earlier_views;
mod explain;
pub mod finding;
pub mod key_value;
pub mod lending;
pub mod member_lists;
pub mod model;
mod network;
mod node;
mod pack;
pub mod rules;
pub mod scenario;
pub mod search;
mod states;
pub mod suspension;
pub mod view;
mod voter;
pub mod world;
