//! Decides which Gets are exempt from P1: those at a node that has lost its lease and serves stale copies.

use groupcache_group::leases::suspension::SuspensionEnd;

use crate::messages::node::Node;

/// The state of a node when a Get was called there.
#[derive(Clone, Copy, Debug)]
pub struct Exemption {
    /// True if it served stale copies.
    stale: bool,
    /// True if its lease had expired, but it had not noticed yet.
    expiring: bool,
    /// How often it had lost its lease and acquired a new one.
    expiries: u64,
    called: u64,
}

impl Exemption {
    /// The current state of a node.
    #[must_use]
    pub fn at_call(node: &Node) -> Self {
        let covered = node.groups.leases().covered_until();
        let expiring = covered.is_some_and(|until| until <= node.clock.now());
        Exemption { stale: serves_stale(node), expiring, expiries: expiries(node), called: node.shared.now() }
    }

    /// True if a Get that was called in this state and is answered now may return a stale value.
    #[must_use]
    pub fn applies(self, node: &Node) -> bool {
        // A node that was frozen during the call only notices afterwards that its lease expired, and may hold a new one
        // by now.
        let unaware = self.expiring || node.shared.interrupted(node.me) >= self.called;
        self.stale || (unaware && (serves_stale(node) || expiries(node) > self.expiries))
    }
}

fn serves_stale(node: &Node) -> bool {
    node.group().is_some_and(|group| group.serves_stale())
}

/// 0 unless isolated nodes serve stale copies.
fn expiries(node: &Node) -> u64 {
    if !node.shared.plan.serve_stale {
        return 0;
    }
    SuspensionEnd::ALL.iter().map(|end| node.groups.leases().suspensions(*end)).sum()
}
