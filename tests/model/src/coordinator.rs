//! The Remove's coordinator: two rounds of purges, with fencing in between (R1 to R5).

use crate::model::Model;
use crate::rules::Rule;
use crate::world::{NODES, Phase, Remove, World, bit};

impl Model {
    /// R1: a client calls Remove at this node.
    pub(crate) fn call(&self, world: &mut World, node: usize) {
        let view = world.nodes[node].view;
        world.remove = Remove {
            phase: Phase::Round1,
            at: node as u8,
            settled: world.settled.min(view),
            view,
            timer: self.scenario.window,
            acked: bit(node),
            ..Remove::BEFORE
        };
        self.purge(world, node);
    }

    /// The members that a round purges.
    pub(crate) fn targets(&self, remove: &Remove) -> u8 {
        let first = if self.rules.has(Rule::R1Views) { remove.settled } else { remove.view };
        (first..=remove.view).fold(0, |set, view| set | self.view(view).members())
    }

    /// The coordinator learns a view, from the operator or from a reply.
    pub(crate) fn coordinator_learns(&self, world: &mut World, node: usize, view: u8) {
        let remove = &mut world.remove;
        if usize::from(remove.at) != node || view <= remove.view {
            return;
        }
        let rule = match remove.phase {
            Phase::Before | Phase::Done => return,
            Phase::Round1 => Rule::R1Learn,
            Phase::Fencing => Rule::R2Learn,
            Phase::Round2 => Rule::R3Learn,
        };
        if !self.rules.has(rule) {
            return;
        }
        remove.view = view;
        if remove.phase == Phase::Round2 {
            remove.phase = Phase::Fencing;
            remove.timer = 0;
            remove.confirmed = 0;
            // A member that has answered in round 2 is no longer fenced, and must acknowledge the next round.
            remove.unreached &= !remove.acked;
            remove.acked = 0;
            Self::drop_acks(world);
        }
    }

    /// A reply with the view of its sender reaches the coordinator.
    fn receive_reply(&self, world: &mut World, view: u8) {
        let at = usize::from(world.remove.at);
        if view > world.nodes[at].view {
            self.adopt(world, at, view);
        }
        self.coordinator_learns(world, at, view);
    }

    /// The acknowledgement of the current round's purge reaches the coordinator.
    pub(crate) fn receive_ack(&self, world: &mut World, node: usize, view: u8) {
        world.nodes[node].delayed_ack = 0;
        let phase = world.remove.phase;
        world.remove.acked |= bit(node);
        if phase == Phase::Round2 && world.remove.unreached & bit(node) != 0 {
            self.unfence(world, node);
        }
        self.receive_reply(world, view);
    }

    /// R4: an acknowledgement of round 1 arrives after the round.
    pub(crate) fn receive_late_ack(&self, world: &mut World, node: usize) {
        if !self.rules.has(Rule::R4LateAck) {
            self.unfence(world, node);
        }
    }

    /// R1: whether all members have acknowledged in time.
    pub(crate) fn round1_succeeds(&self, world: &World) -> bool {
        let remove = &world.remove;
        remove.phase == Phase::Round1
            && (remove.timer > 0 || !self.rules.has(Rule::R1InTime))
            && self.targets(remove) & !remove.acked == 0
    }

    /// R1: whether the coordinator may stop waiting for acknowledgements.
    pub(crate) fn round1_ends(&self, world: &World) -> bool {
        let remove = &world.remove;
        remove.phase == Phase::Round1 && (remove.timer == 0 || !self.rules.has(Rule::R1Wait))
    }

    /// R2: members that have not acknowledged count as unreached, and the coordinator asks the voters to fence them.
    pub(crate) fn end_round1(&self, world: &mut World) {
        let targets = self.targets(&world.remove);
        let remove = &mut world.remove;
        remove.unreached = targets & !remove.acked;
        remove.phase = Phase::Fencing;
        remove.timer = 0;
        remove.acked = 0;
        Self::drop_acks(world);
    }

    /// The round is over: acknowledgements that are still in transit do not count.
    fn drop_acks(world: &mut World) {
        for node in &mut world.nodes {
            node.delayed_ack = 0;
        }
    }

    /// R2: the voters that the coordinator may send a fence request to.
    pub(crate) fn may_fence(&self, world: &World) -> u8 {
        let remove = &world.remove;
        if remove.phase != Phase::Fencing || remove.unreached == 0 {
            return 0;
        }
        let voters =
            (self.first_fenced(remove)..=remove.view).fold(0, |set, view| set | self.view(view).voters);
        let excluded = if self.rules.has(Rule::R2Unreached) { remove.unreached } else { 0 };
        voters & !excluded & !remove.fencing
    }

    /// R2: a voter fences the unreached members, and its reply reaches the coordinator.
    pub(crate) fn ask_fence(&self, world: &mut World, voter: usize) {
        if world.remove.fencing == 0 {
            world.remove.deadline = self.scenario.fence_expiry;
        }
        let last_lease = self.fence(world, voter);
        world.remove.fencing |= bit(voter);
        world.remove.wait = world.remove.wait.max(last_lease);
        self.receive_reply(world, world.nodes[voter].view);
    }

    /// The oldest view in which fencing is required.
    fn first_fenced(&self, remove: &Remove) -> u8 {
        if self.rules.has(Rule::R2Views) { remove.settled } else { remove.view }
    }

    /// Whether the fences of these voters rule out a lease majority in every view that requires fencing.
    fn blocks(&self, remove: &Remove, fencing: u8) -> bool {
        (self.first_fenced(remove)..=remove.view).all(|number| {
            let view = self.view(number);
            // The newest known view must be blocked, because later ones are not known.
            let skipped = !view.is_in_effect() && number != remove.view && self.rules.has(Rule::R2Views);
            skipped || (view.voters & fencing).count_ones() >= u32::from(view.blocking())
        })
    }

    /// R2: whether there are enough fences, and the fenced nodes' leases have expired.
    pub(crate) fn fences_hold(&self, world: &World) -> bool {
        let remove = &world.remove;
        let waited = remove.wait == 0 || !self.rules.has(Rule::R2Wait);
        let blocked = remove.unreached == 0 || self.blocks(remove, remove.fencing);
        remove.phase == Phase::Fencing && waited && blocked && self.before_deadline(remove)
    }

    /// R5: whether no fence can have expired yet.
    fn before_deadline(&self, remove: &Remove) -> bool {
        let expires = self.scenario.fence_expiry > 0 && self.rules.has(Rule::R5Deadline);
        !expires || remove.fencing == 0 || remove.deadline > 0
    }

    /// R3: the second round begins, with a purge of the coordinator's own node.
    pub(crate) fn begin_round2(&self, world: &mut World) {
        let remove = &mut world.remove;
        remove.phase = Phase::Round2;
        remove.timer = self.scenario.window;
        remove.confirmed = 0;
        // An unreached member can only have acknowledged earlier if part of R4 is disabled.
        remove.acked &= remove.unreached;
        remove.acked |= bit(usize::from(remove.at));
        let at = usize::from(remove.at);
        self.purge(world, at);
    }

    /// R3: the voters that can confirm their fences now.
    pub(crate) fn may_confirm(&self, world: &World) -> u8 {
        let remove = &world.remove;
        if remove.phase != Phase::Round2 || !self.rules.has(Rule::R3Confirm) {
            return 0;
        }
        let needed = remove.unreached & !remove.acked;
        let fences_all = |node: usize| world.nodes[node].fences & needed == needed;
        let still_fencing = (0..NODES).filter(|&node| fences_all(node)).fold(0, |set, node| set | bit(node));
        remove.fencing & !remove.confirmed & still_fencing
    }

    /// R3: a voter confirms its fences.
    pub(crate) fn confirm(&self, world: &mut World, voter: usize) {
        world.remove.confirmed |= bit(voter);
        if self.rules.has(Rule::R5Renew) {
            world.nodes[voter].fences_left = self.scenario.fence_expiry;
        }
        self.receive_reply(world, world.nodes[voter].view);
    }

    /// R3: whether round 2 has succeeded.
    pub(crate) fn round2_succeeds(&self, world: &World) -> bool {
        let remove = &world.remove;
        if remove.phase == Phase::Fencing && !self.rules.has(Rule::R3Round) {
            return self.fences_hold(world);
        }
        let fenced = remove.unreached & !remove.acked;
        let confirmed = if self.rules.has(Rule::R3Confirm) { remove.confirmed } else { remove.fencing };
        remove.phase == Phase::Round2
            && (remove.timer > 0 || !self.rules.has(Rule::R3InTime))
            && self.targets(remove) & !remove.unreached & !remove.acked == 0
            && (fenced == 0 || self.blocks(remove, confirmed))
            && self.before_deadline(remove)
    }

    /// The Remove returns success, so its fences are no longer needed.
    pub(crate) fn succeed(&self, world: &mut World) {
        world.remove = Remove { phase: Phase::Done, ..Remove::BEFORE };
        for node in &mut world.nodes {
            node.fences = 0;
            node.fences_left = 0;
            node.delayed_ack = 0;
            // Past renewals no longer matter.
            node.last_leases = [0; NODES];
        }
    }

    /// The clocks of the coordinator advance by one tick.
    pub(crate) fn age_remove(world: &mut World) {
        let remove = &mut world.remove;
        remove.timer = remove.timer.saturating_sub(1);
        remove.wait = remove.wait.saturating_sub(1);
        remove.deadline = remove.deadline.saturating_sub(1);
    }
}
