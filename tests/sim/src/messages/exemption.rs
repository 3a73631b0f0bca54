//! Which Gets may return stale values: those at a node that is cut off and goes on serving its copies.

use crate::messages::node::Node;

/// The state of a node when a Get was called there.
#[derive(Clone, Copy, Debug)]
pub struct Exemption {
    /// True if it served stale copies.
    stale: bool,
    /// True if its grants had run out, but it had not noticed yet.
    expiring: bool,
    /// How often it had lost its grants and got new ones.
    expiries: u64,
    called: u64,
}

impl Exemption {
    /// The present state of a node.
    #[must_use]
    pub fn at_call(node: &Node) -> Self {
        let covered = node.groups.leases().covered_until();
        let expiring = covered.is_some_and(|until| until <= node.clock.now());
        Exemption { stale: serves_stale(node), expiring, expiries: expiries(node), called: node.shared.now() }
    }

    /// True if a Get that was called in this state and is answered now may return a stale value.
    #[must_use]
    pub fn applies(self, node: &Node) -> bool {
        // A node that was frozen during the call notices only afterwards that its grants had run out, and may have new
        // ones by now.
        let unaware = self.expiring || node.shared.interrupted(node.me) >= self.called;
        self.stale || (unaware && (serves_stale(node) || expiries(node) > self.expiries))
    }
}

fn serves_stale(node: &Node) -> bool {
    node.group().is_some_and(|group| group.serves_stale())
}

/// 0 if nodes that are cut off serve nothing stale.
fn expiries(node: &Node) -> u64 {
    node.group().filter(|_| node.shared.plan.serve_stale).map_or(0, |group| group.stats().lapses)
}
