//! An asynchronous Rust client for a groupcache cluster.
//!
//! [`Client`](client::Client) keeps a connection to every node and provides:
//!
//! * **Owner-aware routing.** A Get goes directly to the node that owns the key. If the owner is not directly
//!   reachable, for example behind a load balancer, any node forwards the request.
//! * **Automatic batching.** Concurrent Gets to the same node share one gRPC stream.
//! * **Deadlines and retries.** Every call has a deadline and fails over to another node once. Reads are throttled
//!   while their node sheds load.
//! * **Strongly consistent invalidation.** Once [`remove`](client::Client::remove), [`set`](client::Client::set) or
//!   [`flush`](client::Client::flush) returns `Ok`, no node serves the old value. One that fails is
//!   [repeated](config::Builder::repeat_failed_removals) in the background.
//! * **Cache-aside and atomic operations** for key-value groups (groups without a loader), such as
//!   [`get_or_fill`](client::Client::get_or_fill) and [`compare_and_set`](client::Client::compare_and_set).
//! * **Your own function as the loader.** [`get_or_load`](client::Client::get_or_load) runs it once per cluster.
//! * **Hits without a network call**, from a [near cache](config::Builder::leased_near_cache) that never returns a
//!   removed value.
//!
//! # Example
//!
//! Connect to the cluster's headless Service. The client resolves the name periodically, so it follows nodes as they
//! join and leave. It takes its token from the environment variable `GROUPCACHE_TOKEN`, and must run inside a Tokio
//! runtime.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use groupcache_client::client::Client;
//!
//! let client = Client::connect("dns:///quickstart.default:8080").await?;
//! if let Some(name) = client.get("unicode", "U+1F980").await? {
//!     println!("{}", name.bytes.escape_ascii());
//! }
//! client.remove("unicode", "U+1F980").await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Modules
//!
//! * [`client`]: the client and its operations. Start with [`client::Client::get`].
//! * [`answer`] and [`error`]: results and errors.
//! * [`config`]: timeouts and other settings. `service-config.json` in this crate has the same defaults for gRPC
//!   clients in other languages.
//! * [`tls`] and [`token`]: TLS and bearer token authentication.
//! * [`target`] and [`resolve`]: address parsing and service discovery.
//! * [`dial`]: a plain gRPC channel to a single node.
//!
//! # Feature flags
//!
//! `cli` (enabled by default) builds `groupcachectl`. Applications should disable it. The `cli` module is internal and
//! has no stable API; see `docs/reference/rust-api.md` in the repository.

pub mod answer;
mod batcher;
#[cfg(feature = "cli")]
pub mod cli;
pub mod client;
mod clock;
pub mod config;
pub mod dial;
pub mod error;
mod flights;
mod getter;
mod hot_keys;
mod leased;
mod near;
mod node_clocks;
mod nodes;
mod owners;
mod read_throttle;
pub mod resolve;
mod silence;
#[doc(hidden)]
pub mod simulation;
mod source_view;
mod stats;
pub mod target;
mod throttle;
pub mod tls;
pub mod token;
pub mod trace;
mod write_slots;
mod write_streams;
mod zone;
