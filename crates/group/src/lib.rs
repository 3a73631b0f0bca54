//! A read-through cache: loads each missing key once, and keeps the results until they expire or are purged.
//!
//! Applications embed this library; the cache node adds the network around it.
//!
//! ```
//! use std::sync::Arc;
//! use std::time::Duration;
//!
//! use groupcache_group::group::{Group, Origin, Settings};
//! use groupcache_group::loader::{FnLoader, LoadRequest, Loaded};
//! use groupcache_group::value::{Key, Outcome};
//! use tokio::time::Instant;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // Called once per missing key, however many callers wait for it.
//! let loader = FnLoader::new("shout", |request: LoadRequest| async move {
//!     Ok(Loaded::value(request.key.as_bytes().to_ascii_uppercase()))
//! });
//! let mut settings = Settings::new("greetings", 64 * 1024 * 1024);
//! settings.ttl = Some(Duration::from_secs(60));
//! let group = Group::alone(settings, Arc::new(loader));
//!
//! let in_a_second = || Instant::now() + Duration::from_secs(1);
//! let answer = group.get("hello", Origin::Client, in_a_second()).await?;
//! assert_eq!(answer.entry.outcome, Outcome::Value("HELLO".into()));
//!
//! // Change the source first, then say so: every Get that starts afterwards sees it.
//! group.remove(vec![Key::new("hello", 1024)?], None, in_a_second()).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Start reading at [`group::Group::get`], which has the steps of a Get in order. Each mechanism is in a file of its
//! own:
//!
//! * [`value`]: keys, values and entries. [`named`]: how nodes refer to a group in requests to each other.
//! * [`loader`] and [`peer`]: the interfaces to the source and to the other nodes. `answers`: what other nodes get.
//! * [`view`]: a membership, as one node sees it.
//! * `generation`: the fence between loads and purges. `flight`: one load or fetch per key, however many Gets wait.
//! * `hot`: which keys are worth a hot copy. `expiry`: when entries expire. The caches themselves are the crate
//!   `groupcache-store`.
//! * [`group`]: one group. [`groups`]: all groups of a node, by name. [`stats`]: their statistics. [`leases`]: the
//!   right to serve copies.
//! * [`operation`]: conditions, additions and the other atomic operations.
//! * `activity`: the most used keys and the last loads. [`explanation`]: what a group tells of them.
//! * [`trace`]: spans for OpenTelemetry.
//! * [`purges`]: tells listeners of purges, for clients that keep copies.
//! * [`replica`]: messages about a group without a loader.
//! * `sync`: locks and tasks, which a model checker can replace. [`simulation`]: switches for the simulation.
//!
//! * `rules`: the rules that keep a removed value from coming back, each as a function. Comments refer to them as K1 to
//!   K6, G1 to G6, R1 to R5 and W1 to W7.
//!
//! The library uses no socket, Kubernetes, file, environment variable or wire format.

mod activity;
mod answers;
pub mod clock;
mod expiry;
pub mod explanation;
mod flight;
mod generation;
pub mod group;
pub mod groups;
mod hot;
pub mod leases;
pub mod loader;
pub mod named;
pub mod operation;
pub mod peer;
pub mod purges;
pub mod replica;
mod rules;
pub mod simulation;
pub mod stats;
mod sync;
pub mod trace;
pub mod view;

pub use groupcache_store::value;
