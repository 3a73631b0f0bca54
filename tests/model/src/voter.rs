//! A node as a voter: lease renewals, fences, and the settling of views (G3 to G7, R4).

use crate::model::Model;
use crate::rules::Rule;
use crate::world::{NODES, Phase, World, bit, each};

impl Model {
    /// G3 and G4: whether the voter would renew the requester's lease now, given both their views.
    pub(crate) fn would_grant(&self, world: &World, voter: usize, requester: usize) -> bool {
        let giver = &world.nodes[voter];
        let taker = &world.nodes[requester];
        // A process that has stopped sends no heartbeats.
        if self.scenario.stopping == Some(requester) && world.releases & bit(requester) != 0 {
            return false;
        }
        if taker.view < giver.view && self.rules.has(Rule::G3Older) {
            return false;
        }
        if taker.view > giver.view && self.rules.has(Rule::G3Newer) {
            return false;
        }
        if giver.restart_wait > 0 && self.rules.has(Rule::G4RestartWait) {
            return false;
        }
        let rule = if voter == requester { Rule::G3Self } else { Rule::G3Fenced };
        giver.fences & bit(requester) == 0 || !self.rules.has(rule)
    }

    /// The voters whose renewals count for this node.
    pub(crate) fn voters_of(&self, world: &World, node: usize) -> u8 {
        let own = world.nodes[node].view;
        (world.settled.min(own)..=own).fold(0, |set, view| set | self.view(view).voters)
    }

    /// A heartbeat and the voter's renewal, without delay.
    pub(crate) fn grant_lease(&self, world: &mut World, voter: usize, requester: usize) {
        world.nodes[requester].leases[voter] = self.scenario.bound;
        self.record_renewal(world, voter, requester);
    }

    /// The voter records a renewal that it has issued.
    pub(crate) fn record_renewal(&self, world: &mut World, voter: usize, requester: usize) {
        world.nodes[voter].last_leases[requester] = self.scenario.bound;
        // G7: this renewal is for a successor, so a release that is still in transit will have no effect.
        if self.scenario.stopping == Some(requester) && self.rules.has(Rule::G7Boot) {
            world.releases &= !bit(voter);
        }
    }

    /// G7: the node's release reaches the voter, which forgets its renewals.
    pub(crate) fn receive_release(world: &mut World, voter: usize, node: usize) {
        world.releases &= !bit(voter);
        world.nodes[voter].last_leases[node] = 0;
    }

    /// Performs all possible renewals for the nodes that are not in `free`, and every node's renewal of its own lease.
    pub(crate) fn renew_leases(&self, world: &mut World) {
        for requester in 0..self.scenario.nodes {
            let free = self.scenario.free & bit(requester) != 0;
            for voter in each(self.voters_of(world, requester)) {
                if (!free || voter == requester) && self.would_grant(world, voter, requester) {
                    self.grant_lease(world, voter, requester);
                }
            }
        }
    }

    /// Extends each node's lease expiry to the latest time that its renewals have covered since the last expiry.
    pub(crate) fn update_coverage(&self, world: &mut World) {
        for node in 0..self.scenario.nodes {
            let coverage = self.coverage(world, node);
            let lease_expires_in = &mut world.nodes[node].lease_expires_in;
            *lease_expires_in = coverage.max(*lease_expires_in);
        }
    }

    /// R2: the voter fences the unreached members, and returns the remaining ticks of its last renewals for them.
    pub(crate) fn fence(&self, world: &mut World, voter: usize) -> u8 {
        let unreached = world.remove.unreached;
        let node = &mut world.nodes[voter];
        node.fences |= unreached;
        node.fences_left = self.scenario.fence_expiry;
        let last_leases = each(unreached).map(|other| node.last_leases[other]).max().unwrap_or(0);
        if self.rules.has(Rule::G4Report) { last_leases.max(node.restart_wait) } else { last_leases }
    }

    /// R4: every voter unfences the node, and the coordinator counts it as reached.
    pub(crate) fn unfence(&self, world: &mut World, fenced: usize) {
        for node in &mut world.nodes {
            node.fences &= !bit(fenced);
        }
        if matches!(world.remove.phase, Phase::Fencing | Phase::Round2) {
            world.remove.acked |= world.remove.unreached & bit(fenced);
        }
    }

    /// Ages all fences by one tick.
    pub(crate) fn age_fences(&self, world: &mut World) {
        if self.scenario.fence_expiry == 0 {
            return;
        }
        for node in &mut world.nodes {
            node.fences_left = node.fences_left.saturating_sub(1);
            if node.fences_left == 0 {
                node.fences = 0;
            }
        }
    }

    /// G5: how many of these nodes have adopted the view or a newer one.
    fn adopters(world: &World, of: u8, view: u8) -> u8 {
        each(of).filter(|&node| world.nodes[node].view >= view).count() as u8
    }

    fn majority_adopted(&self, world: &World, view: u8) -> bool {
        let before = self.view(view - 1);
        Self::adopters(world, before.voters, view) >= before.majority()
    }

    fn all_adopted(&self, world: &World, view: u8) -> bool {
        let before = self.view(view - 1);
        Self::adopters(world, before.members(), view) == before.members().count_ones() as u8
    }

    /// Counts the ticks since each view was adopted by a majority.
    pub(crate) fn age_views(&self, world: &mut World) {
        for view in 1..self.scenario.views.len() as u8 {
            // One count is enough for G5WaitAll and G5WaitMajority, because all members include all voters.
            let ticks = if self.majority_adopted(world, view) {
                (world.adopted[usize::from(view)] + 1).min(self.scenario.bound)
            } else {
                0
            };
            world.adopted[usize::from(view)] = ticks;
        }
    }

    /// G5: settles views as early as possible. Settling later would only require more renewals, purges and fences.
    pub(crate) fn settle(&self, world: &mut World) {
        for view in world.settled + 1..self.scenario.views.len() as u8 {
            let waited = world.adopted[usize::from(view)] >= self.scenario.bound;
            let holds = waited
                || (!self.rules.has(Rule::G5WaitMajority) && self.majority_adopted(world, view))
                || (!self.rules.has(Rule::G5WaitAll) && self.all_adopted(world, view));
            if holds {
                world.settled = view;
            } else if self.rules.has(Rule::G5Cumulative) {
                break;
            }
        }
    }

    /// G6: whether the operator can have published the view: its new members must have joined before.
    pub(crate) fn published(&self, world: &World, view: u8) -> bool {
        (self.scenario.start + 1..=view).all(|view| {
            let new = self.view(view).caching_members() & !self.view(view - 1).caching_members();
            !self.rules.has(Rule::G6Settled)
                || each(new & ((1 << NODES) - 1)).all(|node| self.joined(world, view - 1, node))
        })
    }

    /// Whether one of the consecutive views up to `last` in which the node is Joining has settled. For early owners it
    /// is enough that all members of the views still in effect have adopted it.
    fn joined(&self, world: &World, last: u8, node: usize) -> bool {
        let is_known_to_all = |view: u8| {
            let members = (world.settled..=view).fold(0, |set, view| set | self.view(view).members());
            each(members).all(|member| world.nodes[member].view >= view)
        };
        (0..=last)
            .rev()
            .take_while(|&view| self.view(view).joining & bit(node) != 0)
            .any(|view| view <= world.settled || (self.scenario.early_owners && is_known_to_all(view)))
    }
}
