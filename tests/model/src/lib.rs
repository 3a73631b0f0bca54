//! A model of the purge protocol: tries every order of events in small clusters, with each rule on or off.

pub mod catalogue;
pub mod checker;
mod coordinator;
mod explain;
pub mod finding;
pub mod model;
mod network;
mod node;
mod pack;
pub mod rules;
pub mod scenario;
pub mod search;
mod states;
pub mod view;
mod voter;
pub mod world;
pub mod writes;
