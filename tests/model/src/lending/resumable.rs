//! The events in the life of a resumable lease. A frozen or partitioned party simply takes no steps while time passes.

use crate::key_value::explorer::{Machine, Violation};
use crate::lending::client::{Client, LEASE};
use crate::lending::lender::{Answer, Lender, Wait};
use crate::lending::rules::{Rule, applies};
use crate::lending::stream::{Loan, Message, Stream};

/// Something that can happen once in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Evict,
    Recall,
    /// The latest Remove does not reach the node. Only with this can the node's own lease expire.
    Fence,
    Disconnect,
    Release,
    Stop,
    Restart,
}

#[derive(Clone, Copy)]
pub(super) struct Bounds {
    pub(super) starts_with_copy: bool,
    /// Beside that copy.
    pub(super) loans: u8,
    pub(super) removes: u8,
    /// Beside those that come with a move. Without any, time stands still.
    pub(super) heartbeats: u8,
    /// How often the client moves to a new stream. With moves, there would be too many states unless loans, purges and
    /// reads took one step each, and Removes came one at a time.
    pub(super) moves: u8,
    pub(super) faults: &'static [Fault],
}

impl Bounds {
    fn interleaves(&self) -> bool {
        self.moves == 0
    }
}

pub(super) struct Setup {
    pub(super) bounds: Bounds,
    pub(super) off: Vec<Rule>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Target {
    Key,
    Tag,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Route {
    SameNode,
    /// That node forwards the request as a release.
    OtherNode,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Remove {
    Called,
    Dropped,
    /// It holds the lender's lock, and has found the client or not.
    Searched(bool),
    /// It holds that lock, and has taken its sequence too early.
    Numbered,
    Waiting(Wait),
    /// It cannot ask the process that has granted the lease.
    WaitingOut(Wait),
    Fencing,
    Done,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Resumable {
    node: Lender,
    /// The node's own lease, as the voters know it.
    own_lease: u8,
    /// That of its previous process, which a release does not end (G7).
    previous_lease: u8,
    client: Client,
    stream: Stream,
    /// True if that stream is about to answer with the id of another lease.
    is_replaced: bool,
    /// Requests to resume, with their attempts. They arrive in any order.
    resumes: Vec<(u8, Route)>,
    is_heartbeat_in_transit: bool,
    removes: Vec<Remove>,
    /// The oldest value that a Get may return.
    floor: u8,
    loans: u8,
    heartbeats: u8,
    /// One bit for each [`Fault`] so far.
    faults: u8,
}

#[derive(Debug)]
pub(super) enum Event {
    Tick,
    RenewOwnLease,
    ReleaseOwnLease,
    Get,
    ContinueLoan,
    FreeRecalled,
    SendHeartbeat,
    Renew,
    Deliver(usize),
    DeliverOtherLease,
    Acknowledge(u8),
    ReceiveRelease,
    Move(Route),
    ReceiveResume(usize),
    OldStreamTakesMessage,
    FindOldCopy,
    CallRemove,
    ContinueRemove(usize, Target),
    Happen(Fault),
}

impl Resumable {
    fn has_had(&self, fault: Fault) -> bool {
        self.faults & (1 << fault as u8) != 0
    }

    fn has_old_copy(&self) -> bool {
        self.client.copy.is_some_and(|copy| copy.value < self.floor)
    }

    fn may_continue(&self, remove: Remove, off: &[Rule]) -> bool {
        match remove {
            Remove::Waiting(wait) => self.node.is_over(wait) || !applies(Rule::N4Wait, off),
            Remove::WaitingOut(wait) => wait.ticks == 0,
            Remove::Fencing => self.own_lease.max(self.previous_lease) == 0,
            Remove::Done => false,
            _ => true,
        }
    }

    fn continue_remove(&mut self, at: usize, target: Target, off: &[Rule]) -> Remove {
        let node = &mut self.node;
        let is_holder = match self.removes[at] {
            Remove::Called if !applies(Rule::N2Sequence, off) => {
                node.sequence += 1;
                return Remove::Numbered;
            }
            Remove::Called => {
                node.cached.take_if(|_| applies(Rule::N2DropFirst, off));
                return Remove::Dropped;
            }
            Remove::Dropped if target == Target::Tag => return Remove::Searched(applies(Rule::N2Tags, off)),
            Remove::Dropped => return Remove::Searched(node.find_holder(off)),
            Remove::Searched(is_holder) => {
                node.sequence += 1;
                is_holder
            }
            Remove::Numbered => {
                node.cached = None;
                node.find_holder(off)
            }
            _ => {
                self.floor = self.floor.max(at as u8 + 1);
                return Remove::Done;
            }
        };
        node.cached.take_if(|_| !applies(Rule::N2DropFirst, off));
        match node.predecessor_leases {
            0 if is_holder => Remove::Waiting(node.invalidate(&mut self.stream, off)),
            ticks => Remove::WaitingOut(Wait { sequence: 0, ticks }),
        }
    }

    fn happen(&mut self, fault: Fault, off: &[Rule]) {
        self.faults |= 1 << fault as u8;
        let node = &mut self.node;
        match fault {
            Fault::Evict => {
                node.cached = None;
                node.record.take_if(|_| !applies(Rule::N1Eviction, off));
            }
            Fault::Recall => {
                node.recalled_below = node.sequence + 1;
                node.recall = Some(node.recall_all(&mut self.stream, off));
            }
            Fault::Fence => {
                self.removes.pop();
                self.removes.push(Remove::Fencing);
            }
            Fault::Disconnect if applies(Rule::N3Stream, off) => self.stream.is_open = false,
            Fault::Disconnect => node.release(&mut self.stream),
            Fault::Release => self.client.has_released = true,
            Fault::Stop => node.stop = Some(node.recall_all(&mut self.stream, off)),
            Fault::Restart => {
                self.previous_lease = std::mem::take(&mut self.own_lease);
                let predecessor_leases = if applies(Rule::N8Predecessor, off) { LEASE } else { 0 };
                *node = Lender { predecessor_leases, ..Lender::default() };
                node.release(&mut self.stream);
                for remove in &mut self.removes {
                    if let Remove::Waiting(wait) = *remove {
                        *remove = Remove::WaitingOut(wait);
                    }
                }
            }
        }
    }

    /// Takes the remaining steps of a loan or a purge, and reads the copy.
    fn finish_steps(&mut self, off: &[Rule]) {
        while self.node.answer.is_some() {
            self.node.continue_loan(&mut self.stream, off);
        }
        while let Some(Remove::Dropped | Remove::Searched(_) | Remove::Numbered) = self.removes.last() {
            let at = self.removes.len() - 1;
            self.removes[at] = self.continue_remove(at, Target::Key, off);
        }
        self.client.has_found_old = self.has_old_copy();
    }

    fn renew_own_lease(&mut self, off: &[Rule]) {
        if self.own_lease == 0 && self.node.record.is_some() && applies(Rule::N10OwnLease, off) {
            self.node.recall_all(&mut self.stream, off);
        }
        self.own_lease = LEASE;
    }

    fn move_client(&mut self, route: Route, off: &[Rule]) {
        self.client.resume(off);
        if applies(Rule::C11OldStream, off) {
            self.stream.messages.clear();
        }
        self.stream.is_open = false;
        self.is_replaced = route == Route::OtherNode;
        self.resumes.push((self.client.attempt, route));
    }

    fn receive_resume(&mut self, at: usize, off: &[Rule]) {
        let (attempt, route) = self.resumes.remove(at);
        let is_latest = attempt == self.client.attempt;
        if attempt <= self.node.attempt && applies(Rule::N12Attempt, off) {
            return;
        }
        if route == Route::OtherNode {
            self.node.release(&mut self.stream);
        } else if self.node.is_released {
            self.is_replaced |= is_latest;
        } else {
            self.stream.is_open = is_latest;
            self.node.resume(attempt, &mut self.stream, off);
            self.node.renew(self.own_lease, &mut self.stream, off);
        }
    }

    fn tick(&mut self, setup: &Setup) {
        self.node.tick();
        self.client.tick();
        self.previous_lease = self.previous_lease.saturating_sub(1);
        self.own_lease = self.own_lease.saturating_sub(setup.bounds.faults.contains(&Fault::Fence).into());
        for remove in &mut self.removes {
            if let Remove::Waiting(wait) | Remove::WaitingOut(wait) = remove {
                wait.tick();
            }
        }
    }

    /// The last sequence that the client has acknowledged.
    fn last_acknowledgement(&self, off: &[Rule]) -> u8 {
        match self.stream.messages.first() {
            Some(Message::Invalidation(next)) if !applies(Rule::C4Handled, off) => *next,
            _ => self.client.handled,
        }
    }
}

impl Machine for Resumable {
    type Setup = Setup;
    type Event = Event;

    fn start(setup: &Setup) -> Self {
        let copy = Some(Loan { value: 0, sequence: 0 }).filter(|_| setup.bounds.starts_with_copy);
        let record = copy.map(|copy| copy.sequence);
        Resumable {
            node: Lender { cached: Some(0), holder_lease: LEASE, record, ..Lender::default() },
            own_lease: LEASE,
            client: Client::with_lease(copy),
            stream: Stream { messages: Vec::new(), is_open: true },
            ..Resumable::default()
        }
    }

    fn events(&self, Setup { bounds, off }: &Setup, visit: &mut impl FnMut(Event)) {
        let Resumable { node, client, .. } = self;
        let mut offer = |is_possible: bool, event| {
            if is_possible {
                visit(event);
            }
        };
        offer(node.answer.is_none() && self.loans < bounds.loans && self.stream.is_open, Event::Get);
        offer(node.answer.is_some(), Event::ContinueLoan);
        let has_lock = |remove: &Remove| matches!(remove, Remove::Searched(_) | Remove::Numbered);
        if let Some(at) = self.removes.iter().position(has_lock) {
            return offer(true, Event::ContinueRemove(at, Target::Key));
        }
        offer(bounds.heartbeats > 0, Event::Tick);
        let is_member = node.stop.is_none() && !self.removes.contains(&Remove::Fencing);
        // Each expiry of the node's lease can take a sequence, so they need a bound.
        let may_renew = is_member && (self.own_lease > 0 || node.sequence <= bounds.removes);
        offer(may_renew && self.own_lease < LEASE, Event::RenewOwnLease);
        let is_over = |wait: Option<Wait>, rule: Rule| {
            wait.is_some_and(|wait| node.is_over(wait) || !applies(rule, off))
        };
        offer(self.own_lease > 0 && is_over(node.stop, Rule::N7Wait), Event::ReleaseOwnLease);
        offer(is_over(node.recall, Rule::N3Recall), Event::FreeRecalled);
        offer(client.heartbeat.is_none() && self.heartbeats < bounds.heartbeats, Event::SendHeartbeat);
        offer(!client.has_found_old && self.has_old_copy(), Event::FindOldCopy);
        for at in 0..self.stream.messages.len() {
            offer(at == 0 || !applies(Rule::C3Order, off), Event::Deliver(at));
        }
        if self.stream.is_open && !node.is_lending() {
            offer(self.is_heartbeat_in_transit, Event::Renew);
            offer(client.has_released, Event::ReceiveRelease);
            for sequence in node.acknowledged + 1..=self.last_acknowledgement(off) {
                offer(true, Event::Acknowledge(sequence));
            }
        }
        offer(self.is_replaced, Event::DeliverOtherLease);
        for route in [Route::SameNode, Route::OtherNode] {
            offer(client.attempt < bounds.moves && !client.has_other_lease, Event::Move(route));
        }
        for at in 0..self.resumes.len() {
            offer(true, Event::ReceiveResume(at));
        }
        let has_old_stream = node.attempt > 0 && !applies(Rule::N11OldStream, off);
        offer(has_old_stream && !self.stream.messages.is_empty(), Event::OldStreamTakesMessage);
        let may_remove = bounds.interleaves() || self.removes.len() == self.floor.into();
        offer(may_remove && self.removes.len() < bounds.removes.into(), Event::CallRemove);
        for (at, remove) in self.removes.iter().enumerate() {
            offer(self.may_continue(*remove, off), Event::ContinueRemove(at, Target::Key));
            offer(*remove == Remove::Dropped, Event::ContinueRemove(at, Target::Tag));
        }
        for fault in bounds.faults.iter().filter(|fault| !self.has_had(**fault)) {
            offer(
                *fault != Fault::Fence || self.removes.last() == Some(&Remove::Called),
                Event::Happen(*fault),
            );
        }
    }

    fn apply(&mut self, setup: &Setup, event: &Event) {
        let off = &setup.off;
        match *event {
            Event::Tick => self.tick(setup),
            Event::RenewOwnLease => self.renew_own_lease(off),
            Event::ReleaseOwnLease => self.own_lease = 0,
            Event::Get => {
                self.loans += 1;
                let value = *self.node.cached.get_or_insert(self.removes.len() as u8);
                self.node.answer = Some(Answer::Found(value));
            }
            Event::ContinueLoan => self.node.continue_loan(&mut self.stream, off),
            Event::FreeRecalled => self.node.free_recalled(off),
            Event::SendHeartbeat => {
                self.heartbeats += 1;
                self.client.heartbeat = Some(0);
                self.is_heartbeat_in_transit = true;
            }
            Event::Renew => {
                self.is_heartbeat_in_transit = false;
                self.node.renew(self.own_lease, &mut self.stream, off);
            }
            Event::Deliver(at) => self.client.handle(self.stream.messages.remove(at), off),
            Event::DeliverOtherLease => self.client.accept_other_lease(off),
            Event::Acknowledge(sequence) => self.node.acknowledge(sequence, off),
            Event::ReceiveRelease => self.node.release(&mut self.stream),
            Event::Move(route) => self.move_client(route, off),
            Event::ReceiveResume(at) => self.receive_resume(at, off),
            Event::OldStreamTakesMessage => _ = self.stream.messages.remove(0),
            Event::FindOldCopy => self.client.has_found_old = true,
            Event::CallRemove => self.removes.push(Remove::Called),
            Event::ContinueRemove(at, target) => self.removes[at] = self.continue_remove(at, target, off),
            Event::Happen(fault) => self.happen(fault, off),
        }
        self.is_heartbeat_in_transit &= self.stream.is_open;
        // K3 and K5.
        self.node.cached.take_if(|_| self.own_lease == 0);
        if !setup.bounds.interleaves() {
            self.finish_steps(off);
        }
    }

    fn violation(&self, Setup { off, .. }: &Setup) -> Option<Violation> {
        let is_old = |message: &Message| matches!(message, Message::Answer(loan) if loan.value < self.floor);
        let shares_old = !applies(Rule::C8Sharing, off) && self.stream.messages.iter().any(is_old);
        (shares_old || (self.client.has_found_old && self.client.may_serve(off)))
            .then_some(Violation::OldValue)
    }

    fn is_success(&self, Setup { bounds, off }: &Setup) -> bool {
        let serves = self.client.copy.is_some() && self.client.may_serve(off);
        serves && self.floor == bounds.removes && self.client.attempt == bounds.moves
    }
}
