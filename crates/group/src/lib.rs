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
//! # Public API
//!
//! These modules are for applications, and stay compatible between releases (see `docs/reference/rust-api.md`):
//!
//! * [`group`]: a cache group, its settings and its errors. Create one with [`group::Group::alone`].
//! * [`loader`]: the interface to the source of truth.
//! * [`value`]: keys, values and entries. [`metadata`]: content types, validators and limits for stale use.
//! * [`tags`]: the limits for tags. [`selector`]: removal by tag or key prefix.
//! * [`operation`]: conditional writes, increments and the other atomic operations.
//! * [`stats`]: counters and metrics. [`prediction`]: the hit ratio with less or more memory.
//! * [`explanation`]: diagnostics about hot keys and cache misses.
//!
//! # Internal modules
//!
//! The other modules are public only so that this project's crates can build a cluster from them. They have no stable
//! API, and neither do the methods of `Group` that take or return their types.
//!
//! * [`groups`]: all groups of a node. [`pool`]: the memory that they share.
//! * [`named`]: how peer requests identify a group. [`caller`]: loads by the applications that ask for a key.
//! * [`peer`]: the peer protocol. [`replica`]: fill locks.
//! * [`view`]: a membership as seen from one node. [`leases`]: read leases and fencing. [`clock`]: their clock.
//! * [`purges`]: purge notifications for client-side caches. [`roles`]: what key-value groups know of their process.
//! * [`direct`]: when this node restricts itself, so that writes can skip it.
//! * [`health`]: the replicas and the memory of key-value groups.
//! * [`lending`]: leased copies in the near caches of clients.
//! * [`handoff`]: moves the entries after a ring change.
//! * [`primary`]: calls that leave a large value at its key's primary. [`attempts`]: writes that may expire.
//! * [`trace`]: OpenTelemetry spans. [`simulation`]: test hooks.
//!
//! # Implementation
//!
//! [`group::Group`] passes each call to one of two implementations. A group with a loader is the `ReadThrough` of
//! `groupcache-read-through`, and one without is the `Engine` of `groupcache-key-value`. What both kinds share is in
//! `groupcache-cluster`. The private modules are:
//!
//! * `key_value`: a group without a loader.
//! * `kind`: the two implementations behind one type. `dispatch`: handles peer requests.
//! * `invalidation`: answers the purges of other nodes.
//!
//! The library does no I/O, and knows nothing of Kubernetes, environment variables or wire formats.

pub mod attempts;
pub mod caller;
pub mod compression;
pub mod direct;
mod dispatch;
pub mod group;
pub mod groups;
pub mod handoff;
pub mod health;
mod invalidation;
mod key_value;
mod kind;
pub mod leases;
pub mod lending;
pub mod memory;
pub mod pool;
pub mod primary;
pub mod roles;

#[doc(hidden)]
pub use groupcache_cluster::concurrent;
pub use groupcache_cluster::{
    clock, explanation, loader, named, operation, peer, prediction, purges, replica, selector, simulation,
    stats, trace, view,
};
#[doc(hidden)]
pub use groupcache_store::cache::pack_medium_entries;
#[doc(hidden)]
pub use groupcache_store::scale::Scale;
pub use groupcache_store::{metadata, tags, value};
