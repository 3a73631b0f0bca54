//! A node as a cache: serving, lease expiry, purges, views, restarts and flights (K1 to K5, G1, G2, G7).

use crate::model::Model;
use crate::rules::Rule;
use crate::world::{FLIGHTS, Flight, FlightKind, Joinable, NODES, Node, OldCopy, Phase, Stage, World, bit};

impl Model {
    /// G1: the remaining ticks of the node's lease; 0 if the node must not serve copies.
    pub(crate) fn coverage(&self, world: &World, node: usize) -> u8 {
        let own = world.nodes[node].view;
        if !self.may_keep(own, node) {
            return 0;
        }
        // A node cannot know that a view is settled if it has not adopted it.
        let first = if self.rules.has(Rule::G1Majorities) { world.settled.min(own) } else { own };
        let in_effect = (first..=own).map(|view| self.view(view)).filter(|view| view.is_in_effect());
        in_effect.map(|view| view.coverage(&world.nodes[node].leases)).min().unwrap_or(0)
    }

    /// Whether the node may serve copies now.
    pub(crate) fn serves(&self, world: &World, node: usize) -> bool {
        self.coverage(world, node) > 0
    }

    /// G6: whether the node may keep copies in this view.
    fn may_keep(&self, view: u8, node: usize) -> bool {
        let view = self.view(view);
        view.caching_members() & bit(node) != 0
            || (!self.rules.has(Rule::G6Keep) && view.joining & bit(node) != 0)
    }

    /// K5: the node's lease expires.
    pub(crate) fn expire(&self, world: &mut World, node: usize) {
        world.nodes[node].lease_expires_in = 0;
        if self.rules.has(Rule::K5Copies) {
            world.nodes[node].copy = OldCopy::Nothing;
        }
        for flight in world.flights.iter_mut().filter(|flight| usize::from(flight.at) == node) {
            if self.rules.has(Rule::K5Generation) {
                flight.keep = false;
            }
            if self.rules.has(Rule::K5Flights) {
                flight.join = Joinable::Never;
            }
        }
    }

    /// Whether the rule for the kind of Remove is enabled. A purge of a tag cannot tell which flights it affects, so
    /// rules T2 to T4 decide when the result arrives. For a result with the tag, they must do what K1 and K2 do.
    fn has_rule(&self, by_key: Rule, by_tag: Rule) -> bool {
        self.rules.has(if self.scenario.by_tag { by_tag } else { by_key })
    }

    /// K1 and K2, or T1 to T4: a purge reaches the node.
    pub(crate) fn purge(&self, world: &mut World, node: usize) {
        if world.nodes[node].copy != OldCopy::Untagged {
            world.nodes[node].copy = OldCopy::Nothing;
        }
        world.nodes[node].window = self.scenario.window;
        for flight in world.flights.iter_mut().filter(|flight| usize::from(flight.at) == node) {
            let by_tag = if flight.kind == FlightKind::Load { Rule::T2Load } else { Rule::T4HotCopy };
            if self.has_rule(Rule::K1Generation, by_tag) {
                flight.keep = false;
            }
            if self.has_rule(Rule::K1Forget, Rule::T3Join) {
                flight.join = Joinable::Never;
            }
        }
    }

    /// G2: the node adopts a newer view.
    pub(crate) fn adopt(&self, world: &mut World, node: usize, view: u8) {
        world.nodes[node].view = view;
        if self.rules.has(Rule::G1UnderView) {
            world.nodes[node].leases = [0; NODES];
            world.nodes[node].delayed_leases = [0; NODES];
        }
        if !self.may_keep(view, node) && self.rules.has(Rule::G2Expiry) {
            self.expire(world, node);
        }
        self.coordinator_learns(world, node, view);
    }

    /// G7: the node's process releases its lease. It answers requests until it is replaced.
    pub(crate) fn stop(&self, world: &mut World, node: usize) {
        world.releases = (1 << self.scenario.nodes) - 1;
        if self.rules.has(Rule::G7End) {
            world.nodes[node].leases = [0; NODES];
            self.expire(world, node);
        }
        if self.rules.has(Rule::G7Final) {
            world.nodes[node].delayed_leases = [0; NODES];
        }
    }

    /// K4 and G4: a new process replaces the node's, and starts with `view`.
    pub(crate) fn restart(&self, world: &mut World, node: usize, view: u8) {
        world.restarts -= 1;
        // A stopped node runs again, and a restarted voter has no renewals that a release could cancel.
        world.releases &= !bit(node);
        let mut fresh = Node::new(view);
        if self.rules.has(Rule::K4Window) {
            fresh.window = self.scenario.window;
        }
        fresh.restart_wait = self.scenario.bound;
        // Messages that were in transit when the process died still arrive.
        fresh.delayed_ack = world.nodes[node].delayed_ack;
        world.nodes[node] = fresh;
        for flight in &mut world.flights {
            if usize::from(flight.at) == node {
                *flight = Flight::EMPTY;
            }
        }
        if !self.rules.has(Rule::R4Restart) {
            self.unfence(world, node);
        }
    }

    /// The flight that a Get at the node would start now, with the permitted uses of its result.
    pub(crate) fn new_flight(&self, world: &World, kind: FlightKind, node: usize, target: usize) -> Flight {
        let serves = self.serves(world, node);
        let mut keep = serves || !self.rules.has(Rule::K3Keep);
        let mut join = Joinable::Never;
        let mut young = 0;
        if serves || !self.rules.has(Rule::K3Join) {
            join = Joinable::Always;
        } else if kind == FlightKind::Load
            && !self.rules.has(Rule::K3Young)
            && self.view(world.nodes[node].view).caching_members() & bit(node) != 0
        {
            // Without the rule, a member without a lease lets Gets join loads that started recently.
            join = Joinable::WhileYoung;
            young = self.scenario.window;
        }
        let windowed =
            kind == FlightKind::Fetch || (kind == FlightKind::Peek && self.rules.has(Rule::K2Peek));
        if windowed && world.nodes[node].window > 0 {
            keep &= !self.has_rule(Rule::K2Keep, Rule::T4HotCopy);
            if self.has_rule(Rule::K2Join, Rule::T3Join) && join == Joinable::Always {
                join =
                    if self.rules.has(Rule::K2JoinLater) { Joinable::Never } else { Joinable::AfterWindow };
            }
        }
        let stage = if kind == FlightKind::Load { Stage::Answered } else { Stage::Requested };
        Flight { kind, at: node as u8, target: target as u8, stage, keep, join, young }
    }

    /// Whether a Get that arrives now at the flight's node may join the flight.
    pub(crate) fn joinable(&self, world: &World, flight: &Flight) -> bool {
        match flight.join {
            Joinable::Never => false,
            Joinable::Always => true,
            Joinable::AfterWindow => world.nodes[usize::from(flight.at)].window == 0,
            Joinable::WhileYoung => flight.young > 0,
        }
    }

    /// K1: the result of a flight arrives. It is kept if the key's generation has not changed since the flight started.
    pub(crate) fn finish(&self, world: &mut World, slot: usize) {
        let flight = world.flights[slot];
        let checked = flight.stage == Stage::Checked;
        if flight.keep && !checked && !self.rules.has(Rule::K1OneStep) {
            world.flights[slot].stage = Stage::Checked;
            return;
        }
        world.flights[slot] = Flight::EMPTY;
        if flight.keep || checked {
            let kept = match flight.kind {
                FlightKind::Peek if self.scenario.by_tag && !self.rules.has(Rule::T5Handoff) => {
                    OldCopy::Untagged
                }
                FlightKind::Load | FlightKind::Peek => OldCopy::Main,
                _ => OldCopy::Hot,
            };
            let copy = &mut world.nodes[usize::from(flight.at)].copy;
            *copy = kept.max(*copy);
        }
    }

    /// Removes duplicate flights, and those that can neither be kept nor joined: they have no effect.
    pub(crate) fn drop_useless_flights(world: &mut World) {
        for slot in 0..FLIGHTS {
            let flight = world.flights[slot];
            let useless = !flight.keep && flight.join == Joinable::Never && flight.stage != Stage::Checked;
            if useless || world.flights[..slot].contains(&flight) {
                world.flights[slot] = Flight::EMPTY;
            }
        }
        // A fixed order, so that equal sets of flights are equal states.
        world.flights.sort_unstable();
    }

    /// Whether the search still starts flights. After success there is no need: the first old answer is a violation.
    pub(crate) fn starts_flights(world: &World) -> bool {
        world.remove.phase != Phase::Done
    }
}
