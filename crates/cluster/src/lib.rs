//! What read-through and key-value groups share: the view of the cluster, leases, the peer protocol and data types.
//!
//! Internal: applications use the re-exports in `groupcache-group`.
//!
//! * [`view`]: a membership as seen from one node. [`leases`]: read leases. [`fencing`]: revoking them.
//!   [`clock`]: their clock.
//! * [`peer`]: the peer protocol. [`named`]: how it identifies a group. [`handoff`]: its pages of keys.
//! * [`replica`]: fill locks.
//! * [`settings`], [`answer`], [`failure`], [`budget`], [`loader`], [`operation`], [`stats`], [`explanation`],
//!   [`prediction`], [`selector`], [`loading`], [`new_value`]: the types in the interface of a group.
//! * [`caller`]: the loader that asks waiting applications. [`write_deadlines`]: the time limits of a write.
//! * [`hot`]: which keys get a hot copy. [`expiry`]: TTLs. [`purges`]: purge notifications for client-side caches.
//! * [`direct`]: what nodes tell the voters so that writes can skip them.
//! * [`maintenance`]: frees a group's expired entries in the background.
//! * [`activity`]: hot keys and recent loads.
//! * [`rules`]: the rules of the invalidation protocol, which `docs/design/invalidation.md` states.
//! * [`trace`]: OpenTelemetry spans. [`simulation`]: test hooks. [`watch`]: a channel with a fixed order of wake-ups.

pub mod activity;
pub mod answer;
pub mod batch;
pub mod budget;
pub mod caller;
pub mod clock;
pub mod concurrent;
pub mod direct;
pub mod expiry;
pub mod explanation;
pub mod failure;
pub mod fencing;
pub mod handoff;
pub mod hot;
pub mod leases;
pub mod loader;
pub mod loading;
pub mod maintenance;
pub mod named;
pub mod new_value;
pub mod operation;
pub mod peer;
pub mod prediction;
pub mod purges;
pub mod replica;
pub mod rules;
pub mod selector;
pub mod settings;
pub mod simulation;
pub mod stats;
pub mod trace;
pub mod view;
pub mod watch;
pub mod write_deadlines;
