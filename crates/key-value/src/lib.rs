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

mod agreement;
mod callers;
mod codec;
mod command;
mod engine;
mod fence;
mod fill;
mod fill_locks;
mod flush;
mod forward;
mod gates;
mod inbox;
mod layout;
mod lineage;
mod loans;
mod log;
mod message;
mod monitor;
mod node;
mod participant;
mod placement;
mod plan;
pub mod previous;
mod primary;
mod read;
mod replica;
pub mod results;
mod round;
mod router;
mod scan;
mod server;
mod standing;
mod stream;
mod survey;
mod table;
mod workers;

pub use engine::Engine;
pub use standing::Role;
