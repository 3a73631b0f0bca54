//! Nodes with real sockets and loaders, all in this process and on loopback.

#![allow(clippy::unwrap_used, reason = "a test should stop at the first unexpected result")]

mod answers;
mod batches;
mod changes;
mod clocks;
mod cluster;
mod cluster_tls;
mod data_tls;
mod drain;
mod fills;
mod fixed;
mod fixtures;
mod frames;
mod go_peers;
mod go_processes;
mod handover;
mod hits;
mod hostile;
mod http1;
mod http2;
mod http_api;
mod http_loader;
mod incoming;
mod inspect;
mod loader_connections;
mod loader_credentials;
mod loader_tls;
mod loaders;
mod many;
mod membership;
mod names;
mod owner_headers;
mod proxy;
mod redis;
mod redis_commands;
mod redis_shared;
mod redis_watch;
mod same_name;
mod silence;
mod stale;
mod streams;
mod support;
mod tokens;
mod unread;
mod updates;
