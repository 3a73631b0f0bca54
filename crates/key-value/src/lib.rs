//! Key-value groups: each key has a primary, which orders its writes and replicates them to its backups.
//!
//! Internal: applications use `Group` in `groupcache-group`. `docs/design/writes.md` explains the protocol, states the
//! rules (O1, L3 and so on) that comments refer to, and names the function for each step of a write and a failover.
//!
//! | Module | Job |
//! |---|---|
//! | `engine`, `server` | The entry points: [`Engine`] for this node's callers, `server` for other nodes |
//! | `write` | Takes a command to its key's primary, and evaluates it there |
//! | `replication` | Sends writes to the backups, commits them, and moves entries |
//! | `layout` | Decides which nodes hold which keys: polling, recovery, planning and rounds |
//! | `memory`, `recency` | Reserves memory for writes, and evicts the least recently used entries |
//! | `read`, `many`, `scan`, `fill` | Gets, lists of keys, and fill locks |
//! | `summary`, `program` | Reads and updates that leave the value at its primary |
//! | `handoff` | The waits of a node that stops |
//! | `replica` | The state that changes under the group's lock. No other module takes that lock |
//! | `table` | The entries, which readers use without a lock |
//! | `health` | What metrics, the operator and `groupcachectl check` report |
//! | `node` | What the tasks of a group share |
//! | `wire` | Messages and their encoding |

mod engine;
mod fill;
mod fill_locks;
mod handoff;
pub mod health;
mod layout;
mod many;
mod memory;
mod node;
pub mod program;
mod read;
mod recency;
mod replica;
mod replication;
pub mod results;
mod scan;
mod server;
mod summary;
mod table;
mod wire;
mod write;

pub use engine::Engine;
pub use layout::agreement::LeaseEnd;
pub use layout::history::LayoutChanges;
pub use layout::local_status::Role;
