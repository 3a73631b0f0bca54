//! A client that spreads calls over the nodes of a cluster and retries once at another node.
//!
//! Give it the headless Service of a cluster. It resolves every address behind the name and keeps a connection to each:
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
//! Start reading at [`client::Client::get`].
//!
//! * [`client`]: the calls and the retry; [`client::Client::get_or_fill`] and atomic operations such as
//!   [`client::Client::add`] are for groups without a loader.
//! * [`answer`]: the answer of a node. `near`: the cache in this process, which [`config::Builder::near_cache`] turns
//!   on.
//! * [`config`]: the settings and their defaults. `service-config.json` in this crate has the same settings for gRPC in
//!   other languages.
//! * [`dial`]: one connection to one node.
//! * [`error`]: the errors, with one variant per reaction of the caller.
//! * [`tls`] and [`token`]: the trusted authorities, and the token that the client sends.
//! * [`target`] and [`resolve`]: from names to addresses. `nodes` keeps the connections, `throttle` limits the retries.
//! * `owners` finds the connections to the owner of a key. `batcher` sends Gets there, many in each message.
//! * `cli`, with the feature of that name: the commands of `groupcachectl`.
//!
//! Nodes report the owners of the keys when the client connects and after each change, so a Get needs no second node.
//! If the owner has no address of its own, such as behind a load balancer, the client asks any node, which asks the
//! owner.

pub mod answer;
mod batcher;
#[cfg(feature = "cli")]
pub mod cli;
pub mod client;
pub mod config;
pub mod dial;
pub mod error;
mod near;
mod nodes;
mod owners;
mod popular;
pub mod resolve;
pub mod target;
mod throttle;
pub mod tls;
pub mod token;
