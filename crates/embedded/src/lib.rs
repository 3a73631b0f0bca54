//! A cache inside every instance of an application. The instances load each value once, and a Remove reaches all.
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
//! // `find` is called once for a missing id, however many instances wait for it.
//! let users = cache.group("users", 64 << 20, |id| async move { find(id).await });
//! let running = cache.start().await?;
//!
//! let ada = users.get("ada").await?;
//! // Change the source first, then remove the key: every later Get sees the change, in every instance.
//! users.remove("ada").await?;
//! running.leave().await;
//! # Ok(())
//! # }
//! ```
//!
//! [`Cache::join`] takes the addresses of some instances, the same list in all of them. A DNS name stands for all its
//! addresses, so `app-members.shop.svc:8081` is enough for the pods behind a headless Service of Kubernetes that also
//! publishes addresses which are not ready. Each instance listens on TCP and UDP port 8081, or another
//! ([`Cache::listen`]), and is a full member: it owns its share of the keys. With [`Cache::start_on`] it shares the
//! application's own port. Without [`Cache::join`] it is a cluster of one, which suits tests.
//!
//! `examples/start.rs` in this crate has a program for each of these ways.
//!
//! [`Cache::group`] keeps values as JSON. A [`Definition`] has the other choices, also for a group that is
//! [added while the cache runs](Running::add_group):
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
//! * [`cache`]: configures and starts the cache. `running`: the cache afterwards. `group_list`: its groups.
//! * [`definition`]: loaders. [`mod@format`]: JSON, Protocol Buffers and plain bytes.
//! * [`group`]: typed values. `atomic`: their atomic operations. [`error`]: the errors of calls.

mod atomic;
pub mod cache;
pub mod definition;
pub mod error;
pub mod format;
pub mod group;
mod group_list;
mod running;

/// The values of a group in the format [`Raw`].
pub use bytes::Bytes;
pub use cache::{Cache, Running};
pub use definition::{Definition, Expiring, Load, LoadMany};
pub use error::{Error, UpdateError};
pub use format::{Format, Json, Protobuf, Raw};
pub use group::Group;
/// Limits and times of a group: its ttl, for example.
pub use groupcache_group::group::{Mode, Settings};
pub use groupcache_group::operation::{AddError, ETag};
pub use groupcache_group::stats::{Sizes, Stats};
/// Accepts the application's own connections on a port that it shares with the cache.
pub use groupcache_member::ports::shared_port::ApplicationPort;
