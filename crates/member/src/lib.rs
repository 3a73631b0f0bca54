//! A ring member: it owns keys, serves other members on its cluster port, and adopts the memberships that an operator
//! or an elected leader writes. A node is a member plus ports for applications; an application can also embed a member.
//!
//! This crate is internal to the project and has no stable API. See `docs/design/membership.md` and
//! `docs/design/invalidation.md` for the design.
//!
//! Start at [`member`]; `parts` builds and wires up everything else.
//!
//! * [`config`]: startup configuration. [`program`]: hooks for the node or application that hosts the member.
//! * [`membership`]: which snapshots are adopted, and the copy on disk. [`configuration`]: their groups, loaders and
//!   access rules.
//! * [`control`]: handles pushes and fetches newer snapshots from peers. `long_poll` delays responses until something
//!   changes. [`agreement`]: compares static memberships. `member_lists`: finds out whether others are in use.
//! * [`join`]: gossip-based discovery and leader election (`--join`). [`gone_members`]: after a lost quorum.
//! * [`certificates`] and [`shared_key`]: what secures the cluster port.
//! * [`cluster`]: the server for calls between members. [`peers`]: the client. [`mod@wire`]: message conversion.
//! * [`mod@clock`]: a clock that keeps running during suspend. [`memory`]: limits and budgets.
//! * `pool_loan`: moves memory between the pooled groups and the connections.
//! * [`metrics`]: the member's counters. [`group_metrics`]: values read from its groups at scrape time.
//! * [`replicas`]: the report on its key-value groups.
//! * `first_lease` and `key_value_readiness`: delay readiness until the node holds a read lease and its key-value
//!   groups are in sync. `peer_probes`: tells the operator which members the node can connect to.
//!
//! A member does not talk to Kubernetes: the operator pushes memberships to it. Its connections are handled by
//! `groupcache-ports`.

pub mod agreement;
pub mod certificates;
pub mod clock;
pub mod cluster;
pub mod config;
pub mod configuration;
pub mod control;
mod first_lease;
pub mod gone_members;
pub mod group_metrics;
pub mod join;
mod key_value_readiness;
mod long_poll;
pub mod member;
mod member_lists;
pub mod membership;
pub mod memory;
pub mod metrics;
pub mod parts;
mod peer_probes;
pub mod peers;
mod pool_loan;
pub mod program;
pub mod replicas;
pub mod response_memory;
pub mod shared_key;
pub mod wire;
