//! The events in the model of suspension. A paused or partitioned party simply takes no steps.

use crate::key_value::explorer::{Machine, Violation};
use crate::suspension::node::{Lease, Node};
use crate::suspension::rules::Rule;
use crate::suspension::setup::{Fault, Role, Setup, VOTERS, bit, in_effect};
use crate::suspension::voter::{Log, Reply};

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    Idle,
    Round1,
    Fencing,
    Round2,
    Done,
}

/// One attempt of the Remove. A coordinator that learns of a newer view starts another.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Attempt {
    phase: Phase,
    view: u8,
    in_effect: u8,
    /// The nodes that it lists, and that have not acknowledged this round.
    waiting: u8,
    /// The nodes that it fences.
    unreached: u8,
    /// The voters that have set those fences.
    fencing: u8,
    /// The voters that have acknowledged this round, and confirmed their fences.
    confirmed: u8,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct System {
    nodes: Vec<Node>,
    voter_views: [u8; VOTERS],
    settled: u8,
    attempt: Attempt,
    attempts_left: u8,
    has_lost_log: bool,
    has_overflowed: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Heartbeat { node: usize, voter: usize, is_page_full: bool },
    ReplyArrives { node: usize },
    ReplyIsLost { node: usize },
    ReplyExpires { node: usize },
    RenewalExpires { node: usize, voter: usize },
    NodeDropsEntries { node: usize },
    Fetch { node: usize, from: usize },
    FlightEnds { node: usize },
    NodeAdopts { node: usize, view: u8 },
    VoterAdopts { voter: usize, view: u8 },
    NextViewSettles,
    VoterRestarts { voter: usize },
    VoterForgetsLog { voter: usize, node: usize },
    LogOverflows { voter: usize, node: usize },
    FenceEnds { voter: usize, node: usize },
    RemoveStarts { view: u8 },
    NodeIsPurged { node: usize },
    VoterIsPurged { voter: usize },
    Round1Ends,
    VoterFences { voter: usize },
    Round2Starts,
    RemoveSucceeds,
    CoordinatorCrashesOrRetries,
}

impl System {
    /// G6: the nodes become Active only after a view in which they are Joining has settled.
    fn newest_view(&self, setup: &Setup) -> u8 {
        let mut newest = 0;
        while let Some(next) = setup.bounds.views.get(usize::from(newest) + 1) {
            if next.role == Role::Active && setup.view(newest).role != Role::Active && self.settled < newest {
                break;
            }
            newest += 1;
        }
        newest
    }

    /// G5: a majority has had the next view for one staleness bound. That outlasts earlier leases and rounds.
    fn may_settle(&self, setup: &Setup) -> bool {
        let adopters = (0..VOTERS).filter(|voter| self.voter_views[*voter] > self.settled);
        let adopters = adopters.fold(0, |set, voter| set | bit(voter));
        let has_old_lease = |node: &Node| {
            matches!(node.lease, Lease::Held { view } if view <= self.settled)
                || (node.view <= self.settled && node.has_renewal_from(adopters))
        };
        let has_old_round = self.attempt.view <= self.settled && self.attempt.confirmed & adopters != 0;
        setup.view(self.settled).has_majority(adopters)
            && !self.nodes.iter().any(has_old_lease)
            && !has_old_round
    }

    /// R4, R5 and G4: a confirmed fence, or the wait after a restart, lasts until the end of the round.
    fn is_confirmed(&self, voter: usize, node: usize) -> bool {
        self.attempt.confirmed & bit(voter) != 0 && self.attempt.unreached & bit(node) != 0
    }

    fn node_events(&self, setup: &Setup, node: usize, visit: &mut impl FnMut(Event)) {
        let state = &self.nodes[node];
        for voter in each_voter(setup) {
            let log = state.logs[voter];
            let is_fenced = log.is_fenced || self.is_confirmed(voter, node);
            let is_answered = !is_fenced || (!setup.has(Rule::S2NotEarlier) && log.has_purge);
            let may_ask = state.reply.is_none() && setup.view(state.view).role == Role::Active;
            if may_ask && is_answered && self.voter_views[voter] == state.view {
                visit(Event::Heartbeat { node, voter, is_page_full: false });
                if setup.allows(Fault::Overflow) {
                    visit(Event::Heartbeat { node, voter, is_page_full: true });
                }
            }
            if state.renewals & bit(voter) != 0 {
                visit(Event::RenewalExpires { node, voter });
            }
            if log.is_fenced && !self.is_confirmed(voter, node) {
                visit(Event::FenceEnds { voter, node });
            }
            if setup.allows(Fault::Forget) && !self.has_lost_log {
                visit(Event::VoterForgetsLog { voter, node });
            }
            if setup.allows(Fault::Overflow) && log.has_purge && !self.has_overflowed {
                visit(Event::LogOverflows { voter, node });
            }
        }
        if state.reply.is_some() {
            visit(Event::ReplyArrives { node });
            visit(Event::ReplyIsLost { node });
            visit(Event::ReplyExpires { node });
        }
        if !matches!(state.lease, Lease::Held { .. }) && state.has_majority(setup, self.settled) {
            visit(Event::NodeDropsEntries { node });
        }
        if state.has_flight {
            visit(Event::FlightEnds { node });
        }
        for (from, other) in self.nodes.iter().enumerate() {
            let answers = other.has_copy && (other.serves(setup, self.settled) || !setup.has(Rule::S1Peers));
            if from != node && answers && state.serves(setup, self.settled) && !state.in_window {
                visit(Event::Fetch { node, from });
            }
        }
        for view in state.view + 1..=self.newest_view(setup) {
            visit(Event::NodeAdopts { node, view });
        }
    }

    fn remove_events(&self, setup: &Setup, visit: &mut impl FnMut(Event)) {
        let attempt = self.attempt;
        match attempt.phase {
            Phase::Done => return,
            Phase::Idle => {
                if self.attempts_left > 0 {
                    (0..=self.newest_view(setup)).for_each(|view| visit(Event::RemoveStarts { view }));
                }
                return;
            }
            Phase::Round1 if attempt.waiting != 0 => visit(Event::Round1Ends),
            Phase::Fencing if self.have_leases_expired(setup) => visit(Event::Round2Starts),
            _ => {}
        }
        if self.attempts_left > 0 {
            visit(Event::CoordinatorCrashesOrRetries);
        }
        // The answer of a voter with a newer view ends the attempt.
        for voter in each_voter(setup).filter(|voter| self.voter_views[*voter] <= attempt.view) {
            let is_asked = match attempt.phase {
                Phase::Round1 => attempt.waiting == 0,
                Phase::Round2 => self.still_fences(voter),
                _ => false,
            };
            if is_asked && attempt.confirmed & bit(voter) == 0 {
                visit(Event::VoterIsPurged { voter });
            }
            if attempt.phase == Phase::Fencing && attempt.fencing & bit(voter) == 0 {
                visit(Event::VoterFences { voter });
            }
        }
        if attempt.phase == Phase::Fencing {
            return;
        }
        for (node, state) in self.nodes.iter().enumerate() {
            if attempt.waiting & bit(node) != 0 && state.view <= attempt.view {
                visit(Event::NodeIsPurged { node });
            }
        }
        // Voters that do not answer are themselves fenced by a majority, so only that is known to be purged.
        if attempt.waiting & !attempt.unreached == 0
            && setup.has_majorities(attempt.in_effect, attempt.confirmed)
        {
            visit(Event::RemoveSucceeds);
        }
    }

    /// R2: enough voters fence the unreached nodes, and their renewals have expired.
    fn have_leases_expired(&self, setup: &Setup) -> bool {
        let Attempt { unreached, fencing, in_effect, .. } = self.attempt;
        let mut nodes = self.nodes.iter().enumerate();
        setup.has_majorities(in_effect, fencing)
            && nodes.all(|(node, state)| unreached & bit(node) == 0 || !state.has_renewal_from(fencing))
    }

    fn still_fences(&self, voter: usize) -> bool {
        let Attempt { unreached, fencing, .. } = self.attempt;
        let mut nodes = self.nodes.iter().enumerate();
        fencing & bit(voter) != 0
            && nodes.all(|(node, state)| unreached & bit(node) == 0 || state.logs[voter].is_fenced)
    }

    /// The nodes that any of these views lists.
    fn listed(&self, setup: &Setup, views: u8) -> u8 {
        let mut all = setup.bounds.views.iter().enumerate();
        let is_listed = all.any(|(number, view)| views & bit(number) != 0 && view.role != Role::Absent);
        if is_listed { bit(self.nodes.len()) - 1 } else { 0 }
    }

    /// S2: a purge reaches a voter.
    fn purge_voter(&mut self, setup: &Setup, voter: usize) {
        self.attempt.confirmed |= bit(voter);
        let view = self.voter_views[voter];
        let is_unlisted = setup.view(view).role == Role::Absent && setup.has(Rule::S2Unlisted);
        let is_other_view = view != self.attempt.view && setup.has(Rule::S2OtherView);
        let logs_fenced = setup.has(Rule::S2Confirm) && setup.has(Rule::S2NotEarlier);
        for (node, state) in self.nodes.iter_mut().enumerate() {
            if is_unlisted || is_other_view || (logs_fenced && self.attempt.unreached & bit(node) != 0) {
                state.logs[voter].record();
            }
        }
    }

    fn fence(&mut self, setup: &Setup, voter: usize) {
        self.attempt.fencing |= bit(voter);
        for (node, state) in self.nodes.iter_mut().enumerate() {
            if self.attempt.unreached & bit(node) != 0 {
                state.logs[voter].is_fenced = true;
                if !setup.has(Rule::S2NotEarlier) {
                    state.logs[voter].record();
                }
            }
        }
    }

    fn answer_heartbeat(&mut self, setup: &Setup, node: usize, voter: usize, is_page_full: bool) {
        let state = &mut self.nodes[node];
        let log = &mut state.logs[voter];
        let (page, end) = log.read(setup, is_page_full);
        // A fenced node gets no renewal.
        let is_expired = log.is_fenced;
        state.reply =
            Some(Reply { voter, page, end: Some(end), latest: log.latest, is_expired, is_of_own_view: true });
        if !setup.allows(Fault::SlowReplies) {
            state.receive(setup, self.settled);
            // A record that the node has passed has no more effect.
            let log = &mut state.logs[voter];
            *log = Log { cursor: Some(0), is_fenced: log.is_fenced, ..Log::default() };
        }
    }

    fn discard_log(&mut self, voter: usize, node: usize, keeps_fence: bool) {
        self.has_lost_log = true;
        let state = &mut self.nodes[node];
        state.logs[voter] = Log { is_fenced: keeps_fence && state.logs[voter].is_fenced, ..Log::default() };
        if let Some(reply) = state.reply.as_mut().filter(|reply| reply.voter == voter) {
            reply.end = None;
        }
    }

    /// Windows close as early as they may: when the round ends.
    fn end_round(&mut self, attempt: Attempt) {
        self.attempt = attempt;
        self.nodes.iter_mut().for_each(|node| node.in_window = false);
    }
}

fn each_voter(setup: &Setup) -> impl Iterator<Item = usize> {
    let voters = setup.voters();
    (0..VOTERS).filter(move |voter| voters & bit(*voter) != 0)
}

impl Machine for System {
    type Setup = Setup;
    type Event = Event;

    fn start(setup: &Setup) -> Self {
        System {
            nodes: vec![Node::new(setup); setup.bounds.nodes],
            voter_views: [0; VOTERS],
            settled: 0,
            attempt: Attempt::default(),
            attempts_left: setup.bounds.attempts,
            has_lost_log: false,
            has_overflowed: false,
        }
    }

    fn events(&self, setup: &Setup, visit: &mut impl FnMut(Event)) {
        // Without an old value nothing can go wrong any more.
        if !self.nodes.iter().any(|node| node.has_copy || node.has_flight || node.has_loan) {
            return;
        }
        (0..self.nodes.len()).for_each(|node| self.node_events(setup, node, visit));
        self.remove_events(setup, visit);
        for voter in each_voter(setup) {
            for view in self.voter_views[voter] + 1..=self.newest_view(setup) {
                visit(Event::VoterAdopts { voter, view });
            }
            if setup.allows(Fault::Restart) && !self.has_lost_log {
                visit(Event::VoterRestarts { voter });
            }
        }
        if self.may_settle(setup) {
            visit(Event::NextViewSettles);
        }
    }

    fn apply(&mut self, setup: &Setup, event: &Event) {
        let settled = self.settled;
        let attempt = self.attempt;
        match *event {
            Event::Heartbeat { node, voter, is_page_full } => {
                self.answer_heartbeat(setup, node, voter, is_page_full);
            }
            Event::ReplyArrives { node } => self.nodes[node].receive(setup, settled),
            Event::ReplyIsLost { node } => self.nodes[node].reply = None,
            Event::ReplyExpires { node } => {
                self.nodes[node].reply.iter_mut().for_each(|reply| reply.is_expired = true);
            }
            Event::RenewalExpires { node, voter } => self.nodes[node].expire_renewal(setup, settled, voter),
            Event::NodeDropsEntries { node } => self.nodes[node].drop_entries(),
            Event::Fetch { node, from } => self.nodes[node].has_flight = self.nodes[from].has_copy,
            Event::FlightEnds { node } => {
                let state = &mut self.nodes[node];
                state.has_flight = false;
                state.has_copy |= state.serves(setup, settled);
            }
            Event::NodeAdopts { node, view } => self.nodes[node].adopt(setup, settled, view),
            Event::VoterAdopts { voter, view } => self.voter_views[voter] = view,
            Event::NextViewSettles => self.settled += 1,
            Event::VoterRestarts { voter } => {
                (0..self.nodes.len()).for_each(|node| self.discard_log(voter, node, false));
            }
            Event::VoterForgetsLog { voter, node } => self.discard_log(voter, node, true),
            Event::LogOverflows { voter, node } => {
                self.has_overflowed = true;
                self.nodes[node].logs[voter].overflow(setup);
            }
            Event::FenceEnds { voter, node } => self.nodes[node].logs[voter].unfence(setup),
            Event::RemoveStarts { view } => {
                self.attempts_left -= 1;
                let in_effect = in_effect(settled, view);
                let waiting = self.listed(setup, in_effect);
                self.attempt =
                    Attempt { phase: Phase::Round1, view, in_effect, waiting, ..Attempt::default() };
            }
            Event::NodeIsPurged { node } => {
                self.nodes[node].purge(setup);
                self.attempt.waiting &= !bit(node);
                self.attempt.unreached &= !bit(node);
            }
            Event::VoterIsPurged { voter } => self.purge_voter(setup, voter),
            Event::Round1Ends => {
                self.end_round(Attempt { phase: Phase::Fencing, unreached: attempt.waiting, ..attempt });
            }
            Event::VoterFences { voter } => self.fence(setup, voter),
            Event::Round2Starts => {
                let waiting = self.listed(setup, attempt.in_effect);
                self.attempt = Attempt { phase: Phase::Round2, waiting, ..attempt };
            }
            Event::RemoveSucceeds => self.end_round(Attempt { phase: Phase::Done, ..Attempt::default() }),
            Event::CoordinatorCrashesOrRetries => self.end_round(Attempt::default()),
        }
    }

    fn violation(&self, setup: &Setup) -> Option<Violation> {
        let returns_old = |node: &Node| {
            node.has_flight || (node.serves(setup, self.settled) && (node.has_copy || node.has_loan))
        };
        (self.attempt.phase == Phase::Done && self.nodes.iter().any(returns_old))
            .then_some(Violation::OldValue)
    }

    /// A node has missed the Remove, and has resumed.
    fn is_success(&self, _: &Setup) -> bool {
        self.attempt.phase == Phase::Done && self.nodes.iter().any(|node| node.has_resumed)
    }
}
