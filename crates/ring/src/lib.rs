//! Key placement: members, versions, snapshots and consistent hashing.
//!
//! This crate is internal to the project and has no stable API (see `docs/reference/rust-api.md` for what is public).
//!
//! It contains only the values and pure computations that every node, client and operator must agree on: the same
//! members give the same owners everywhere, in whatever order they are listed.
//!
//! [`rendezvous`] places keys in a cluster that has only nodes. [`continuum`] implements the rings of the Go libraries,
//! for a [`fleet`] in which nodes and Go processes own keys together. [`etag`] is the hash by which values are
//! compared. [`shares`] predicts how evenly backups are spread. [`zones`] finds the replicas of a key in other zones.

pub mod continuum;
pub mod etag;
pub mod fleet;
pub mod hash;
pub mod member;
pub mod placement;
pub mod previous;
pub mod rendezvous;
pub mod shares;
pub mod snapshot;
pub mod version;
pub mod voter_history;
pub mod zones;

pub use continuum::Library;
pub use fleet::SharedRing;
pub use member::{Member, State};
pub use placement::Placement;
pub use previous::PreviousMembership;
pub use rendezvous::Ring;
pub use snapshot::{Snapshot, SnapshotError};
pub use version::Version;
