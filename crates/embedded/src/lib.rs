//! A distributed read-through cache that runs inside your application.
//!
//! The instances of the application form a cluster, so no separate cache nodes are needed. The crate provides:
//!
//! * **Request coalescing across instances.** Consistent hashing assigns each key to one instance, which loads it once
//!   for all concurrent callers. This prevents cache stampedes.
//! * **Strongly consistent invalidation.** Once [`Group::remove`] returns `Ok`, no instance serves the old value. The
//!   same holds for invalidation [by tag](Group::remove_tags) and [by key prefix](Group::remove_prefix).
//! * **Typed values**, stored as JSON, Protocol Buffers, raw bytes or a custom [`Format`].
//! * **Key-value groups** without a loader, with replication and atomic operations.
//! * Memory limits per group, TTLs per group or per value, and [Prometheus metrics](Running::register_metrics).
//!
//! # Example
//!
//! ```no_run
//! # #[derive(serde::Serialize, serde::Deserialize)]
//! # struct User { name: String }
//! # async fn find(id: String) -> Result<Option<User>, std::io::Error> { Ok(Some(User { name: id })) }
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use groupcache_embedded::Cache;
//!
//! let key = std::fs::read_to_string("shared.key")?;
//! let mut cache = Cache::new("app-1").join(["10.0.0.5:8081", "10.0.0.6:8081", "10.0.0.7:8081"], &key);
//! // `find` runs once per cache miss, even if many instances request the same ID concurrently.
//! let users = cache.group("users", 64 << 20, |id| async move { find(id).await });
//! let running = cache.start().await?;
//! running.ready().await?;
//!
//! let ada = users.get("ada").await?;
//! // Update the data source first, then invalidate the key. Later Gets on any instance see the update.
//! users.remove("ada").await?;
//! running.leave().await;
//! # Ok(())
//! # }
//! ```
//!
//! # Forming a cluster
//!
//! Pass the same seed addresses to [`Cache::join`] in every instance. A DNS name expands to all of its addresses, so on
//! Kubernetes one headless Service with `publishNotReadyAddresses: true` is enough, such as
//! `app-members.shop.svc:8081`.
//!
//! Each instance is a full member and owns a partition of the keyspace. It listens on TCP and UDP port 8081, which you
//! can change with [`Cache::listen`], or shares the application's port if started with [`Cache::start_on`]. Without
//! [`Cache::join`], the cache runs standalone, which is useful in tests. `examples/start.rs` in this crate shows each
//! option.
//!
//! # Formats, TTLs and batch loading
//!
//! [`Cache::group`] stores values as JSON. Use a [`Definition`] for the other options, or to [add a group at run
//! time](Running::add_group):
//!
//! ```
//! # use std::time::Duration;
//! # async fn render(path: &str) -> Result<Vec<u8>, std::io::Error> { Ok(path.into()) }
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use groupcache_embedded::{Cache, Definition, Expiring, Load, Raw, Settings};
//!
//! let running = Cache::new("app").start().await?;
//! let load = |load: Load| async move {
//!     let page = tokio::time::timeout_at(load.deadline, render(&load.key)).await??;
//!     Ok::<_, std::io::Error>(Some(Expiring { value: page.into(), ttl: Some(Duration::from_secs(30)) }))
//! };
//! let pages = running.add_group(Definition::with_loader(Settings::new("pages", 64 << 20), Raw, load))?;
//! let found = pages.get_many(["/", "/prices"]).await?;
//! assert_eq!((found.len(), pages.stats()?.loads), (2, 2));
//! # Ok(())
//! # }
//! ```
//!
//! # Changing a value's type
//!
//! Cached values outlive a rolling deploy. In a group with a loader, a Get that finds a value it cannot decode, or
//! JSON that lacks one of its type's fields, calls the loader on its own instance. It then removes the cached value if
//! that is at least 10 s old. A missing field goes unnoticed with [`Protobuf`], or if `skip_serializing_if` omits it:
//! rename the group when you add such a field. In a key-value group, missing fields get their defaults.
//!
//! # Stability
//!
//! `docs/reference/rust-api.md` in the repository describes the compatibility guarantees of this API.

mod atomic;
pub mod cache;
pub mod definition;
pub mod error;
pub mod format;
pub mod group;
mod group_list;
mod json_fields;
mod reloads;
mod running;

/// The value type of groups that use the [`Raw`] format.
pub use bytes::Bytes;
pub use cache::{Cache, Running};
pub use definition::{Definition, Expiring, Load, LoadMany, Tagged};
pub use error::{Error, MatchingError, UpdateError};
pub use format::{Format, Json, Protobuf, Raw, StrictJson};
pub use group::Group;
pub use groupcache_cluster::answer::GetError;
pub use groupcache_cluster::failure::{NodeFailure, RemoveError, SetError};
pub use groupcache_cluster::loader::LoadError;
pub use groupcache_cluster::operation::{AddError, ETag};
pub use groupcache_cluster::selector::{RemoveMatchingError, SelectorError};
/// Group configuration, such as the memory limit, TTL and replication mode.
pub use groupcache_cluster::settings::{AbandonedLoads, Eviction, Mode, NearCache, QuorumLoss, Settings};
pub use groupcache_cluster::stats::{Sizes, Stats};
/// Accepts the application's own connections on a port that it shares with the cache.
pub use groupcache_ports::shared_port::ApplicationPort;
pub use groupcache_store::tags::TagError;
pub use groupcache_store::value::KeyError;
