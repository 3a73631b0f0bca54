//! Helpers for the end-to-end scenarios in `tests/`, which run the real binaries and a real Kubernetes cluster.
//!
//! The scenarios use the system as users do: through kubectl, `groupcachectl` and HTTP. Binaries, images and the
//! kubeconfig come from environment variables that start with `GROUPCACHE_E2E_`, which `cargo xtask test process` and
//! `cargo xtask test kubernetes` set. Scenarios poll for a condition with [`wait`] instead of sleeping.

pub mod audit;
pub mod background;
pub mod browser;
pub mod cachecluster;
pub mod caller;
pub mod cgroup;
pub mod checker;
pub mod child_process;
pub mod client_histories;
pub mod cluster_network;
pub mod collector;
pub mod compressible;
pub mod contract;
pub mod counting;
pub mod delayed_write;
pub mod dev_cluster;
pub mod diagnostics;
pub mod documents;
pub mod driver;
pub mod echo;
pub mod entries;
pub mod fault;
pub mod fixture;
pub mod fleet;
pub mod forward;
pub mod full_cache;
pub mod full_group;
pub mod go_fleet;
pub mod histories;
pub mod http;
pub mod http2;
pub mod key_value;
pub mod killed;
pub mod kubectl;
pub mod lan;
pub mod languages;
pub mod lease_stream;
pub mod load;
pub mod load_causes;
pub mod loader;
pub mod log;
pub mod metrics;
pub mod namespace;
pub mod near_checker;
pub mod node;
pub mod noise;
pub mod operator;
pub mod page;
pub mod peer_firewall;
pub mod postgres;
pub mod program;
pub mod promtool;
pub mod readers;
pub mod redis;
pub mod release;
pub mod scenario;
pub mod scraper;
pub mod service;
pub mod settings;
pub mod sized;
pub mod sources;
pub mod stopped;
pub mod timed_writes;
pub mod undo;
pub mod versions;
pub mod wait;
pub mod watch;
pub mod wrong_flag;

pub use groupcache_launcher::ports;
