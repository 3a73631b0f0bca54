//! Key-value groups: each key has a primary, which orders its writes and replicates them to its backups.
//!
//! Internal: applications use `Group` in `groupcache-group`. `docs/design/writes.md` explains the protocol, and states
//! the rules (O1, L3 and so on) that comments refer to.
//!
//! [`Engine`] is the interface. Behind it, `node` holds what all tasks share, and `replica` the state under its lock.
//!
//! * **A write** (`command`) is sent to its primary by `forward` and `router`; `callers` tracks who still waits.
//!   `primary` admits it through `gates`, and appends it to the `log`, which commits it to the `table` once the backups
//!   have acknowledged its `stream`. They receive it in their `inbox`.
//! * **A read**: `read`. Hot copies: `loans`. Fill locks: `fill` and `fill_locks`. Listing keys: `scan`.
//! * **Where keys are** is a `layout`, from which `placement` computes the replicas. The `monitor` takes a `survey`,
//!   derives the next layout with `lineage` and `plan`, and puts it into effect in a `round`, after a `fence` if a node
//!   is silent. `participant` answers it from the node's `agreement` and `standing`. `workers` then replicate and move
//!   entries. A `flush` is a round, too.
//! * **Between nodes**: `message`, encoded by `codec`, is handled by `server`. [`previous`]: the upgrade.

mod engine;
mod fill;
mod fill_locks;
mod layout;
mod node;
pub mod previous;
mod read;
mod replica;
mod replication;
pub mod results;
mod scan;
mod server;
mod table;
mod wire;
mod write;

pub use engine::Engine;
pub use layout::local_status::Role;
