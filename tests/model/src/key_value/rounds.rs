//! Rounds and failover (L1 to L3), for one key of which every node is a replica at first.
//!
//! A round's nodes are prepared in one step. Its Install and Activate messages arrive in any order, late or never, so
//! rounds overlap, and a coordinator can die at any point. A lease can return at any time, so only its expiry is an
//! event. A write reaches all replicas in one step.

use std::cmp::Reverse;

use crate::key_value::explorer::{Machine, Violation};
use crate::key_value::nodes::{Name, Nodes};
use crate::key_value::rules::{Rule, Rules};

/// The most layouts in a search, including the first.
const LAYOUTS: usize = 4;

#[derive(Clone, Copy)]
pub(super) struct Bounds {
    pub(super) members: Nodes,
    pub(super) rounds: u8,
    pub(super) restarts: u8,
    /// Expiries of leases other than by fencing.
    pub(super) expiries: u8,
    /// Rounds that exclude a node that answers, because of a broken link (L6) or because it leaves.
    pub(super) exclusions: u8,
    /// Whether nodes without a lease take part in rounds.
    pub(super) has_leaseless: bool,
}

/// An index of [`Cluster::layouts`]: the number of rounds up to that of the layout.
type Id = u8;

/// A number, and the coordinator's random instance.
type Epoch = (u8, i8);

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Layout {
    epoch: Epoch,
    parent: Option<Id>,
    is_emptied: bool,
    /// Without the nodes that have restarted since, which are other instances.
    participants: Nodes,
    /// The first is the primary.
    replicas: Nodes,
    /// The nodes of the round that may still install it.
    awaited: Nodes,
    /// True if a node has left the round without installing it.
    is_incomplete: bool,
    /// True once a node may have activated it, and send messages with its epoch.
    is_in_use: bool,
}

impl Layout {
    fn is_installed(&self) -> bool {
        self.awaited.is_empty() && !self.is_incomplete
    }
}

/// A layout at a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Held {
    id: Id,
    is_confirmed: bool,
    /// `None` while the lease is unbroken. Then the nodes that have been running since before it ended.
    gap: Option<Nodes>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Entry {
    #[default]
    Missing,
    Current,
    Overwritten,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Node {
    promised: u8,
    /// The open round, and whether the lease has been unbroken since it began.
    round: Option<(Id, bool)>,
    active: Option<Held>,
    pending: Option<Held>,
    entry: Entry,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Cluster {
    nodes: [Node; 3],
    layouts: [Layout; LAYOUTS],
    rounds: u8,
    restarts: u8,
    expiries: u8,
    exclusions: u8,
    /// The nodes that have restarted, lost their lease or been excluded. `None` if there are several.
    failed: Option<Nodes>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Round {
    /// The other members are fenced.
    nodes: Nodes,
    leaseless: Nodes,
    excluded: Nodes,
    /// Decides the order of two epochs with the same number.
    wins_tie: bool,
}

#[derive(Debug)]
pub(super) enum Event {
    Prepare(Round),
    Install(Name, Id),
    Activate(Name),
    Write(Name),
    LeaseExpires(Name),
    Restart(Name),
}

impl Machine for Cluster {
    type Setup = (Bounds, Rules);
    type Event = Event;

    fn start((Bounds { members, .. }, _): &Self::Setup) -> Self {
        let mut nodes = [Node::default(); 3];
        let mut layouts = [Layout::default(); LAYOUTS];
        let active = Some(Held { id: 0, is_confirmed: true, gap: None });
        for name in members.iter() {
            nodes[name] = Node { promised: 1, active, entry: Entry::Current, ..Node::default() };
        }
        layouts[0] = Layout { epoch: (1, 0), participants: *members, replicas: *members, ..layouts[0] };
        let failed = Some(Nodes::NONE);
        Cluster { nodes, layouts, rounds: 0, restarts: 0, expiries: 0, exclusions: 0, failed }
    }

    fn events(&self, (bounds, rules): &Self::Setup, visit: &mut impl FnMut(Event)) {
        // After the last round has begun, a failure only stops a node from serving.
        let has_next_round = self.rounds < bounds.rounds;
        if has_next_round {
            self.possible_rounds(bounds, *rules, &mut |round| visit(Event::Prepare(round)));
        }
        for name in bounds.members.iter() {
            let node = &self.nodes[name];
            for id in (1..=self.rounds).filter(|id| self.layout(*id).awaited.has(name)) {
                if node.round.is_some_and(|(open, _)| open == id) || !rules.has(Rule::L1Promise) {
                    visit(Event::Install(name, id));
                }
            }
            if let Some(layout) = node.pending.map(|pending| self.layout(pending.id))
                && (layout.is_installed() || layout.is_in_use || !rules.has(Rule::L1AllInstall))
            {
                visit(Event::Activate(name));
            }
            if self.may_commit(name, *rules) {
                visit(Event::Write(name));
            }
            if has_next_round && self.expiries < bounds.expiries && self.has_lease(name) {
                visit(Event::LeaseExpires(name));
            }
            if has_next_round && self.restarts < bounds.restarts {
                visit(Event::Restart(name));
            }
        }
    }

    fn apply(&mut self, (bounds, rules): &Self::Setup, event: &Event) {
        match *event {
            Event::Prepare(round) => self.prepare(bounds.members, round, *rules),
            Event::Install(name, id) => self.install(name, id),
            Event::Activate(name) => self.activate(name),
            Event::Write(name) => {
                // An open round has timed out.
                self.nodes[name].round = None;
                self.overwrite();
                let replicas = self.nodes[name].active.map(|active| self.layout(active.id).replicas);
                replicas.unwrap_or_default().iter().for_each(|name| self.nodes[name].entry = Entry::Current);
            }
            Event::LeaseExpires(name) => {
                self.expiries += 1;
                self.expire(name, bounds.members, *rules);
            }
            Event::Restart(name) => {
                self.restarts += 1;
                self.nodes[name] = Node::default();
                self.layouts.iter_mut().for_each(|layout| layout.participants.set(name, false));
                self.reset_uptime(name);
                self.note_failure(Nodes::of(name));
            }
        }
        // Once a client may have seen that the key is missing, its value must not return.
        if self.primaries(*rules).iter().any(|name| self.nodes[name].entry == Entry::Missing) {
            self.overwrite();
        }
        if rules.has(Rule::L1Promise) {
            self.forget_closed_rounds();
        }
        if self.rounds == bounds.rounds {
            self.forget_statuses();
        }
    }

    fn violation(&self, (_, rules): &Self::Setup) -> Option<Violation> {
        let primaries = self.primaries(*rules);
        match self.nodes[primaries.iter().next()?].entry {
            _ if primaries.len() > 1 => Some(Violation::TwoPrimaries),
            Entry::Overwritten => Some(Violation::OldValue),
            Entry::Missing if self.failed.is_some() => Some(Violation::LostWrite),
            Entry::Missing | Entry::Current => None,
        }
    }

    fn is_success(&self, (_, rules): &Self::Setup) -> bool {
        self.primaries(*rules).has(Name::B) && self.nodes[Name::B].entry == Entry::Current
    }
}

impl Cluster {
    fn layout(&self, id: Id) -> &Layout {
        &self.layouts[usize::from(id)]
    }

    /// The nodes that answer reads of the key.
    fn primaries(&self, rules: Rules) -> Nodes {
        Nodes::first(3).filter(|name| {
            let node = &self.nodes[name];
            let active = node.active.filter(|active| active.is_confirmed);
            (node.pending.is_none() || !rules.has(Rule::L1Close))
                && active.is_some_and(|active| self.layout(active.id).replicas.iter().next() == Some(name))
        })
    }

    /// A backup needs no lease to accept a write, and accepts it even with a pending layout.
    fn may_commit(&self, primary: Name, rules: Rules) -> bool {
        let active = |name: Name| self.nodes[name].active.map(|active| active.id);
        self.primaries(rules).has(primary)
            && active(primary)
                .is_some_and(|id| self.layout(id).replicas.iter().all(|it| active(it) == Some(id)))
    }

    fn overwrite(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| node.entry == Entry::Current) {
            node.entry = Entry::Overwritten;
        }
    }

    fn note_failure(&mut self, nodes: Nodes) {
        self.failed = self.failed.map(|failed| failed | nodes).filter(|failed| failed.len() <= 1);
    }

    /// True if the node certainly has a lease. Any other node may have one.
    fn has_lease(&self, name: Name) -> bool {
        let node = &self.nodes[name];
        node.round.is_some_and(|(_, has_lease)| has_lease)
            || node.active.iter().chain(&node.pending).any(|held| held.gap.is_none())
    }

    fn expire(&mut self, name: Name, running: Nodes, rules: Rules) {
        let node = &mut self.nodes[name];
        node.round.iter_mut().for_each(|(_, has_lease)| *has_lease &= !rules.has(Rule::L2Round));
        for held in node.active.iter_mut().chain(&mut node.pending) {
            held.is_confirmed &= !rules.has(Rule::L2Expiry);
            held.gap.get_or_insert(running);
        }
        self.note_failure(Nodes::of(name));
    }

    fn reset_uptime(&mut self, name: Name) {
        let held = self.nodes.iter_mut().flat_map(|node| node.active.iter_mut().chain(&mut node.pending));
        held.filter_map(|held| held.gap.as_mut()).for_each(|running| running.set(name, false));
    }

    fn possible_rounds(&self, bounds: &Bounds, rules: Rules, visit: &mut impl FnMut(Round)) {
        let needed = if rules.has(Rule::L1Majority) { bounds.members.len() / 2 + 1 } else { 1 };
        for nodes in bounds.members.subsets().filter(|nodes| nodes.len() >= needed) {
            let uncertain = nodes.filter(|name| bounds.has_leaseless && !self.has_lease(name));
            let excludable = nodes.filter(|_| self.exclusions < bounds.exclusions);
            let is_tie = self.layouts.iter().any(|layout| layout.epoch.0 == self.next_number(nodes));
            for leaseless in uncertain.subsets() {
                for excluded in excludable.subsets().filter(|excluded| excluded.len() <= 1) {
                    // The coordinator has a lease.
                    if !(nodes - leaseless - excluded).is_empty() {
                        visit(Round { nodes, leaseless, excluded, wins_tie: false });
                        is_tie.then(|| visit(Round { nodes, leaseless, excluded, wins_tie: true }));
                    }
                }
            }
        }
    }

    fn next_number(&self, nodes: Nodes) -> u8 {
        nodes.iter().map(|name| self.nodes[name].promised).max().unwrap_or(0) + 1
    }

    /// Fences the silent members, prepares the others, and plans the next layout.
    fn prepare(&mut self, members: Nodes, round: Round, rules: Rules) {
        for name in (members - round.nodes).iter().filter(|_| rules.has(Rule::L1Fence)) {
            self.expire(name, members, rules);
        }
        self.note_failure(round.excluded | round.leaseless | (members - round.nodes));
        self.exclusions += round.excluded.len();
        self.rounds += 1;
        let survey = Survey { cluster: self, answers: round.nodes, members, rules };
        let parent = survey.base();
        let available = round.nodes - round.excluded;
        let intact = parent.map_or(Nodes::NONE, |id| {
            let base = self.layout(id);
            let is_checked = rules.has(Rule::L3Instance);
            let is_intact = |name| survey.holds(name, id) && base.participants.has(name);
            (base.replicas & available).filter(|name| is_intact(name) || !is_checked)
        });
        let id = self.rounds;
        let number = self.next_number(round.nodes);
        let serving = available - round.leaseless;
        self.layouts[usize::from(id)] = Layout {
            epoch: (number, if round.wins_tie { id as i8 } else { -(id as i8) }),
            parent,
            is_emptied: intact.is_empty(),
            participants: intact | serving,
            replicas: if intact.is_empty() { serving } else { intact },
            awaited: round.nodes,
            is_incomplete: false,
            is_in_use: false,
        };
        for name in round.nodes.iter() {
            let node = &mut self.nodes[name];
            node.promised = number;
            node.round = Some((id, !round.leaseless.has(name)));
        }
    }

    fn install(&mut self, name: Name, id: Id) {
        let parent = self.layout(id).parent;
        let round = self.nodes[name].round;
        if self.nodes[name].pending.is_some_and(|pending| Some(pending.id) == parent) {
            self.activate(name);
        }
        let node = &mut self.nodes[name];
        if node.active.take_if(|active| Some(active.id) != parent).is_some() {
            node.entry = Entry::Missing;
        }
        let has_lease = round.is_some_and(|(_, has_lease)| has_lease);
        let gap = (!has_lease).then_some(Nodes::NONE);
        self.nodes[name].pending = Some(Held { id, is_confirmed: has_lease, gap });
        self.nodes[name].round.take_if(|(open, _)| *open == id);
        self.layouts[usize::from(id)].awaited.set(name, false);
    }

    fn activate(&mut self, name: Name) {
        let node = &mut self.nodes[name];
        let Some(pending) = node.pending.take() else { return };
        let layout = &mut self.layouts[usize::from(pending.id)];
        if layout.is_emptied || !layout.replicas.has(name) {
            node.entry = Entry::Missing;
        }
        node.active = Some(pending);
        layout.is_in_use = true;
    }

    /// Merges states that differ only in messages that would be refused, or in layouts that no node has.
    fn forget_closed_rounds(&mut self) {
        for (layout, id) in self.layouts.iter_mut().zip(0..=self.rounds) {
            let open =
                Nodes::first(3).filter(|name| self.nodes[name].round.is_some_and(|(open, _)| open == id));
            let holds = |node: &Node| node.active.iter().chain(&node.pending).any(|held| held.id == id);
            layout.is_incomplete |= layout.awaited != open;
            layout.awaited = open;
            layout.is_in_use |= layout.is_installed();
            if open.is_empty() {
                layout.parent = None;
                layout.is_incomplete = true;
                if !self.nodes.iter().any(holds) {
                    *layout = Layout::default();
                }
            }
        }
    }

    /// Merges states that differ only in what another round would look at.
    fn forget_statuses(&mut self) {
        self.restarts = 0;
        self.expiries = 0;
        self.exclusions = 0;
        for node in &mut self.nodes {
            node.promised = 0;
            node.active.iter_mut().chain(&mut node.pending).for_each(|held| held.gap = None);
        }
        for layout in &mut self.layouts {
            (layout.epoch, layout.participants) = Default::default();
        }
    }
}

/// The answers to a Prepare, from which the coordinator chooses the layout to continue (L3).
struct Survey<'a> {
    cluster: &'a Cluster,
    answers: Nodes,
    members: Nodes,
    rules: Rules,
}

impl Survey<'_> {
    fn base(&self) -> Option<Id> {
        let held = self.answers.iter().filter_map(|name| Some(self.held_by(name)?.id));
        held.filter(|id| self.is_latest(*id) || !self.rules.has(Rule::L3Latest))
            .min_by_key(|id| Reverse(self.cluster.layout(*id).epoch))
    }

    fn held_by(&self, name: Name) -> Option<Held> {
        let node = &self.cluster.nodes[name];
        let counts = |pending: &Held| self.rules.has(Rule::L3Pending) && !self.is_abandoned(pending.id);
        node.pending.filter(counts).or(node.active)
    }

    fn holds(&self, name: Name, id: Id) -> bool {
        self.held_by(name).is_some_and(|held| held.id == id)
    }

    fn is_abandoned(&self, id: Id) -> bool {
        let nodes = &self.cluster.nodes;
        let layout = self.cluster.layout(id);
        let lacks = |name: Name| match (nodes[name].active, nodes[name].pending) {
            (_, Some(pending)) if pending.id == id => false,
            (Some(held), _) | (None, Some(held)) => self.cluster.layout(held.id).epoch < layout.epoch,
            (None, None) => true,
        };
        let was_asked = |name: Name| match layout.participants.has(name) {
            true => self.rules.has(Rule::L3Abandoned),
            false => {
                self.rules.has(Rule::L3Excluded) && nodes[name].active.is_some_and(|it| it.gap.is_none())
            }
        };
        !self.answers.iter().any(|name| nodes[name].active.is_some_and(|active| active.id == id))
            && self.answers.iter().any(|name| was_asked(name) && lacks(name))
    }

    fn is_latest(&self, id: Id) -> bool {
        let holders = self.answers.filter(|name| self.holds(name, id));
        let mut have_seen_gap = if self.rules.has(Rule::L3Uptime) { Nodes::NONE } else { self.members };
        for held in holders.iter().filter_map(|name| self.held_by(name)) {
            let Some(running) = held.gap else { return true };
            have_seen_gap = have_seen_gap | running;
        }
        let may_have_dropped =
            |name: Name| self.cluster.nodes[name].pending.is_some() && self.rules.has(Rule::L3Dropped);
        let have_no_other =
            holders | self.answers.filter(|name| self.held_by(name).is_none() && !may_have_dropped(name));
        let witnesses = (holders & self.cluster.layout(id).participants) | (have_no_other & have_seen_gap);
        witnesses.len() * 2 >= self.members.len()
    }
}
