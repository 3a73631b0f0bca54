//! The model's transitions: which are enabled in a state, and the state that each leads to.

use crate::rules::{Rule, Rules};
use crate::scenario::Scenario;
use crate::view::View;
use crate::world::{
    FLIGHTS, Flight, FlightKind, NODES, Node, OldCopy, Phase, Remove, Stage, VIEWS, World, bit, each,
};

/// The protocol in one scenario, with a subset of its rules enabled.
#[derive(Clone, Copy, Debug)]
pub struct Model {
    /// The scenario.
    pub scenario: Scenario,
    /// The enabled rules.
    pub rules: Rules,
    /// Whether to continue from states without old values, to check that the Remove can succeed.
    pub to_the_end: bool,
}

/// A state transition. The numbers are nodes, views, or indexes into [`World::flights`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transition {
    /// All clocks advance by a tick.
    Tick,
    /// The first node sends a heartbeat to the second, a voter, which renews its lease.
    Heartbeat(usize, usize),
    /// Like `Heartbeat`, but the reply is delayed.
    DelayedHeartbeat(usize, usize),
    /// A delayed renewal from the second node reaches the first.
    LeaseArrives(usize, usize),
    /// A node adopts a view.
    Adopt(usize, u8),
    /// A node restarts, with this view.
    Restart(usize, u8),
    /// A node's process stops gracefully, and sends a release to the other nodes.
    Stop(usize),
    /// The release of the first node reaches the second.
    ReleaseArrives(usize, usize),
    /// A Get misses and starts this flight.
    Start(Flight),
    /// The request of a flight reaches its target.
    Answer(usize),
    /// The answer of a flight arrives, or is stored.
    Finish(usize),
    /// A client calls Remove at a node.
    Call(usize),
    /// A purge reaches a node and is acknowledged.
    Purge(usize),
    /// A purge reaches a node, whose acknowledgement is slow.
    SlowPurge(usize),
    /// The slow acknowledgement arrives.
    AckArrives(usize),
    /// A purge reaches a node too late, or its acknowledgement is lost.
    PurgeUnacknowledged(usize),
    /// The coordinator stops waiting for acknowledgements.
    EndRound1,
    /// A voter fences the unreached members.
    Fence(usize),
    /// The second round begins.
    Round2,
    /// A voter removes its fences, because another Remove has ended (only with a rule disabled).
    UnfenceByOther(usize),
    /// A voter confirms its fences.
    Confirm(usize),
    /// The Remove returns success.
    Succeed,
}

impl Model {
    /// The view with this index.
    #[inline]
    pub(crate) fn view(&self, view: u8) -> &'static View {
        &self.scenario.views[usize::from(view)]
    }

    /// The initial state: every node has an old copy and a fresh lease.
    pub fn start(&self) -> World {
        let scenario = &self.scenario;
        let mut world = World {
            nodes: [Node::new(0); NODES],
            flights: [Flight::EMPTY; FLIGHTS],
            remove: Remove::BEFORE,
            settled: scenario.settled,
            adopted: [0; VIEWS],
            restarts: scenario.restarts,
            releases: 0,
        };
        for node in 0..scenario.nodes {
            world.nodes[node].view = scenario.start;
        }
        for requester in 0..scenario.nodes {
            for voter in each(self.voters_of(&world, requester)) {
                self.grant_lease(&mut world, voter, requester);
            }
        }
        for node in each(self.view(scenario.start).caching_members()) {
            world.nodes[node].copy = OldCopy::Main;
        }
        self.apply_automatic_changes(&mut world);
        world
    }

    /// Applies the changes that follow every step automatically.
    fn apply_automatic_changes(&self, world: &mut World) {
        self.settle(world);
        self.renew_leases(world);
        self.update_coverage(world);
        Self::drop_useless_flights(world);
    }

    /// Calls `visit` with every possible step and the state after it.
    pub fn each_step(&self, world: &World, visit: &mut impl FnMut(Transition, World)) {
        let mut take = |step: Transition| {
            let mut next = *world;
            self.apply(&mut next, step);
            self.apply_automatic_changes(&mut next);
            visit(step, next);
        };
        if self.scenario.called_first && world.remove.phase == Phase::Before {
            self.remove_steps(world, &mut take);
            return;
        }
        take(Transition::Tick);
        self.lease_steps(world, &mut take);
        self.change_steps(world, &mut take);
        self.flight_steps(world, &mut take);
        self.remove_steps(world, &mut take);
    }

    fn lease_steps(&self, world: &World, take: &mut impl FnMut(Transition)) {
        for requester in each(self.scenario.free) {
            for voter in each(self.voters_of(world, requester) & !bit(requester)) {
                let delayed_leases = world.nodes[requester].delayed_leases[voter];
                if self.would_grant(world, voter, requester) {
                    take(Transition::Heartbeat(requester, voter));
                    if self.scenario.late_leases && delayed_leases == 0 {
                        take(Transition::DelayedHeartbeat(requester, voter));
                    }
                }
                if delayed_leases > 0 {
                    take(Transition::LeaseArrives(requester, voter));
                }
            }
        }
    }

    fn change_steps(&self, world: &World, take: &mut impl FnMut(Transition)) {
        for node in 0..self.scenario.nodes {
            let own = world.nodes[node].view;
            for view in own + 1..self.scenario.views.len() as u8 {
                if self.published(world, view) {
                    take(Transition::Adopt(node, view));
                }
            }
            // The coordinator does not restart during the Remove: the Remove would fail and guarantee nothing.
            let is_coordinating = usize::from(world.remove.at) == node
                && !matches!(world.remove.phase, Phase::Before | Phase::Done);
            if world.restarts > 0 && self.scenario.restarting & bit(node) != 0 && !is_coordinating {
                let lowest = if self.rules.has(Rule::K4View) { own } else { 0 };
                (lowest..=own).for_each(|view| take(Transition::Restart(node, view)));
            }
        }
        if let Some(node) = self.scenario.stopping {
            if world.restarts > 0 && world.releases == 0 {
                take(Transition::Stop(node));
            }
            each(world.releases & !bit(node)).for_each(|voter| take(Transition::ReleaseArrives(node, voter)));
        }
    }

    fn flight_steps(&self, world: &World, take: &mut impl FnMut(Transition)) {
        let in_flight = world.flights.iter().filter(|flight| flight.kind != FlightKind::Empty).count();
        if Self::starts_flights(world) && in_flight < self.scenario.flights {
            for node in 0..self.scenario.nodes {
                if world.remove.phase == Phase::Before {
                    take(Transition::Start(self.new_flight(world, FlightKind::Load, node, node)));
                }
                let own = world.nodes[node].view;
                for owner in each(self.view(own).fetch_targets(node)) {
                    take(Transition::Start(self.new_flight(world, FlightKind::Fetch, node, owner)));
                }
                if let Some(previous) = self.peek_target(world, node) {
                    take(Transition::Start(self.new_flight(world, FlightKind::Peek, node, previous)));
                }
            }
        }
        for (slot, flight) in world.flights.iter().enumerate() {
            match (flight.kind, flight.stage) {
                (FlightKind::Empty, _) => {}
                (_, Stage::Requested) => take(Transition::Answer(slot)),
                (_, Stage::Answered | Stage::Checked) => take(Transition::Finish(slot)),
            }
        }
    }

    fn remove_steps(&self, world: &World, take: &mut impl FnMut(Transition)) {
        let remove = &world.remove;
        let others = !bit(usize::from(remove.at));
        match remove.phase {
            Phase::Before => {
                for node in each(self.scenario.coordinators) {
                    if self.view(world.nodes[node].view).caching_members() & bit(node) != 0 {
                        take(Transition::Call(node));
                    }
                }
                return;
            }
            Phase::Done => return,
            Phase::Round1 | Phase::Fencing | Phase::Round2 => {}
        }
        let in_round = matches!(remove.phase, Phase::Round1 | Phase::Round2);
        for node in each(self.targets(remove) & others) {
            let unreliable = self.scenario.unreliable & bit(node) != 0;
            if in_round && remove.acked & bit(node) == 0 {
                take(Transition::Purge(node));
                if world.nodes[node].delayed_ack > 0 {
                    take(Transition::AckArrives(node));
                } else if unreliable {
                    take(Transition::SlowPurge(node));
                }
            }
            if unreliable {
                take(Transition::PurgeUnacknowledged(node));
            }
        }
        if !self.rules.has(Rule::R4Own) {
            let fencing = (0..self.scenario.nodes).filter(|&node| world.nodes[node].fences != 0);
            fencing.for_each(|voter| take(Transition::UnfenceByOther(voter)));
        }
        if self.round1_ends(world) {
            take(Transition::EndRound1);
        }
        each(self.may_fence(world)).for_each(|voter| take(Transition::Fence(voter)));
        if self.fences_hold(world) && self.rules.has(Rule::R3Round) {
            take(Transition::Round2);
        }
        each(self.may_confirm(world)).for_each(|voter| take(Transition::Confirm(voter)));
        if self.round1_succeeds(world) || self.round2_succeeds(world) {
            take(Transition::Succeed);
        }
    }

    fn apply(&self, world: &mut World, step: Transition) {
        match step {
            Transition::Tick => self.tick(world),
            Transition::Heartbeat(requester, voter) => self.grant_lease(world, voter, requester),
            Transition::DelayedHeartbeat(requester, voter) => {
                world.nodes[requester].delayed_leases[voter] = self.scenario.bound;
                self.record_renewal(world, voter, requester);
            }
            Transition::LeaseArrives(requester, voter) => {
                let node = &mut world.nodes[requester];
                // G3: without the rule, the renewal counts from its arrival.
                let remaining = if self.rules.has(Rule::G3Sending) {
                    node.delayed_leases[voter]
                } else {
                    self.scenario.bound
                };
                node.leases[voter] = remaining.max(node.leases[voter]);
                node.delayed_leases[voter] = 0;
            }
            Transition::Adopt(node, view) => self.adopt(world, node, view),
            Transition::Restart(node, view) => self.restart(world, node, view),
            Transition::Stop(node) => self.stop(world, node),
            Transition::ReleaseArrives(node, voter) => Self::receive_release(world, voter, node),
            Transition::Start(flight) => {
                if let Some(free) = world.flights.iter_mut().find(|flight| flight.kind == FlightKind::Empty) {
                    *free = flight;
                }
            }
            Transition::Answer(slot) => self.answer(world, slot),
            Transition::Finish(slot) => self.finish(world, slot),
            Transition::Call(node) => self.call(world, node),
            Transition::Purge(node) => {
                self.purge(world, node);
                self.receive_ack(world, node, world.nodes[node].view);
            }
            Transition::SlowPurge(node) => {
                self.purge(world, node);
                world.nodes[node].delayed_ack = world.nodes[node].view + 1;
            }
            Transition::AckArrives(node) => self.receive_ack(world, node, world.nodes[node].delayed_ack - 1),
            Transition::PurgeUnacknowledged(node) => {
                self.purge(world, node);
                if world.remove.phase != Phase::Round1 {
                    self.receive_late_ack(world, node);
                }
            }
            Transition::EndRound1 => self.end_round1(world),
            Transition::Fence(voter) => self.ask_fence(world, voter),
            Transition::Round2 => self.begin_round2(world),
            Transition::UnfenceByOther(voter) => world.nodes[voter].fences = 0,
            Transition::Confirm(voter) => self.confirm(world, voter),
            Transition::Succeed => self.succeed(world),
        }
    }

    fn tick(&self, world: &mut World) {
        self.age_views(world);
        for node in &mut world.nodes {
            node.window = node.window.saturating_sub(1);
            node.restart_wait = node.restart_wait.saturating_sub(1);
            for other in 0..NODES {
                node.leases[other] = node.leases[other].saturating_sub(1);
                node.last_leases[other] = node.last_leases[other].saturating_sub(1);
                let delayed_leases = &mut node.delayed_leases[other];
                *delayed_leases = if self.rules.has(Rule::G3Sending) {
                    delayed_leases.saturating_sub(1)
                } else {
                    delayed_leases.saturating_sub(1).max((*delayed_leases).min(1))
                };
            }
        }
        for flight in &mut world.flights {
            flight.young = flight.young.saturating_sub(1);
            if flight.young == 0 && flight.join == crate::world::Joinable::WhileYoung {
                flight.join = crate::world::Joinable::Never;
            }
        }
        self.age_fences(world);
        Self::age_remove(world);
        for node in 0..self.scenario.nodes {
            let lease_expires_in = world.nodes[node].lease_expires_in;
            world.nodes[node].lease_expires_in = lease_expires_in.saturating_sub(1);
            if lease_expires_in == 1 {
                self.expire(world, node);
            }
        }
    }
}
