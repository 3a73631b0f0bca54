//! Computes the owners of keys: members, versions, snapshots and ranked owners.
//!
//! This crate has only values and arithmetic on which every node, client and operator must agree: the same members have
//! the same owners everywhere, whatever the order of the list.
//!
//! [`rendezvous`] is the ring of a cluster that has only nodes. [`continuum`] has the rings of the Go libraries, for a
//! [`fleet`] in which nodes and Go processes own keys together. [`etag`] is the hash by which values are compared.
//!
//! It has no sockets, clocks, Kubernetes or cache.

pub mod continuum;
pub mod etag;
pub mod fleet;
pub mod hash;
pub mod member;
pub mod placement;
pub mod previous;
pub mod rendezvous;
pub mod snapshot;
pub mod version;

pub use continuum::Library;
pub use fleet::SharedRing;
pub use member::{Member, State};
pub use placement::Placement;
pub use previous::PreviousMembership;
pub use rendezvous::Ring;
pub use snapshot::{Snapshot, SnapshotError};
pub use version::Version;
