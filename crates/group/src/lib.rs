//! A read-through cache: loads each missing key once, and caches the result until it expires or is invalidated.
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
//! // Update the source first, then invalidate: every Get that starts afterwards sees the update.
//! group.remove(vec![Key::new("hello", 1024)?], None, in_a_second()).await?;
//! # Ok(())
//! # }
//! ```
//!
//! The names in this example are the public API; see `docs/reference/rust-api.md`. The rest is public only so that this
//! project's crates can build a cluster from it:
//!
//! * [`group`]: a group of either kind. One with a loader is the `ReadThrough` of `groupcache-read-through`, and one
//!   without is the `Engine` of `groupcache-key-value`. What both kinds share is in `groupcache-cluster`.
//! * [`groups`]: all groups of a node. [`pool`]: the memory that they share. [`memory`]: what they take.
//! * `dispatch`: handles peer requests. `invalidation`: answers the purges of other nodes.
//! * [`leases`]: renews the read lease. [`direct`]: when this node restricts itself, so that writes can skip it.
//! * [`handoff`]: moves the entries after a ring change. [`lending`]: the leases of near caches.
//! * [`roles`]: what key-value groups know of their process. [`keys`]: lists a node's keys.
//!
//! The library does no I/O, and knows nothing of Kubernetes, environment variables or wire formats.

pub mod direct;
mod dispatch;
pub mod group;
pub mod groups;
pub mod handoff;
mod invalidation;
pub mod keys;
pub mod leases;
pub mod lending;
pub mod memory;
pub mod pool;
pub mod roles;

pub use groupcache_cluster::loader;
pub use groupcache_store::{metadata, value};
