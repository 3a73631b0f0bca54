//! A member of a ring: it owns keys, serves other members on its cluster port, and follows the memberships that an
//! operator or another member writes. A node is a member with ports for applications; an application can embed one.
//!
//! Start reading at [`member`]: `parts` builds and connects everything else.
//!
//! * [`config`]: how a member starts. [`program`]: what the program around it adds.
//! * [`membership`]: which snapshots are adopted, and the copy on disk. [`configuration`]: the groups, loaders and
//!   rules in them. [`control`]: answers pushes, and fetches newer snapshots from peers; `long_poll` delays answers
//!   until something changes. [`agreement`]: compares the fixed memberships of nodes.
//! * [`join`]: `--join`, where members find each other by gossip and write their memberships themselves.
//! * [`cluster`]: answers the calls of other members. [`peers`]: makes them. [`mod@wire`]: converts their messages.
//! * [`ports`]: accepts connections, and limits what hostile ones can cost, for all ports of a node.
//! * [`mod@clock`]: a clock that continues while the machine is suspended. [`memory`]: limits and budgets.
//! * [`metrics`]: what a member counts. [`group_metrics`]: what is read from its groups at each scrape.
//! * `first_lease` and `whole_groups`: readiness waits for the first grants, and for copies of groups without a
//!   loader.
//!
//! A member does not know Kubernetes: the operator pushes the members of the ring to it.

pub mod agreement;
pub mod certificates;
pub mod clock;
pub mod cluster;
pub mod config;
pub mod configuration;
pub mod control;
mod first_lease;
pub mod group_metrics;
pub mod join;
mod long_poll;
pub mod member;
pub mod membership;
pub mod memory;
pub mod metrics;
pub mod parts;
pub mod peers;
pub mod ports;
pub mod program;
mod whole_groups;
pub mod wire;
