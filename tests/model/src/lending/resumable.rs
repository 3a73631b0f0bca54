//! The model of a lease that outlasts its expiry and its stream (N10 to N12, C9 to C12).
//!
//! Loans and purges take one step here; `system` interleaves their parts.

use crate::key_value::explorer::{Machine, Violation};
use crate::lending::client::{LEASE, Loan, Message};
use crate::lending::lender::Wait;
use crate::lending::rules::{Rule, applies};

#[derive(Clone, Copy)]
pub(super) struct ResumeBounds {
    /// Beside the copy that the client starts with.
    pub(super) loans: u8,
    pub(super) removes: u8,
    /// Beside those that come with a move.
    pub(super) heartbeats: u8,
    /// How often the client moves to a new stream.
    pub(super) moves: u8,
    /// Whether the node's own lease can expire, and a Remove can fence it.
    pub(super) fences: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Route {
    SameNode,
    /// That node forwards the request as a release.
    OtherNode,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Remove {
    Waiting(Wait),
    Fencing,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Node {
    own_lease: u8,
    holder_lease: u8,
    attempt: u8,
    is_released: bool,
    /// The sequence of the last loan, while the client is recorded.
    record: Option<u8>,
    sequence: u8,
    acknowledged: u8,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Client {
    lease: u8,
    copy: Option<Loan>,
    handled: u8,
    /// The age of the heartbeat that has no answer yet.
    heartbeat: Option<u8>,
    attempt: u8,
    has_other_lease: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Resumable {
    node: Node,
    client: Client,
    /// The messages on the client's current stream.
    stream: Vec<Message>,
    /// True if that stream is about to answer with the id of another lease.
    is_replaced: bool,
    is_heartbeat_in_transit: bool,
    /// Requests to resume, with their attempts. They arrive in any order.
    resumes: Vec<(u8, Route)>,
    remove: Option<Remove>,
    /// The oldest value that a Get may return.
    floor: u8,
    loans: u8,
    heartbeats: u8,
}

#[derive(Debug)]
pub(super) enum Event {
    Tick,
    RenewOwnLease,
    Lend,
    SendHeartbeat,
    Renew,
    Deliver,
    DeliverOtherLease,
    Acknowledge,
    Move(Route),
    ReceiveResume(usize),
    OldStreamTakesMessage,
    Purge,
    Fence,
    EndRemove,
}

impl Resumable {
    fn is_connected(&self) -> bool {
        self.node.attempt == self.client.attempt && !self.node.is_released
    }

    fn send(&mut self, message: Message) {
        if self.is_connected() {
            self.stream.push(message);
        }
    }

    fn invalidate(&mut self, off: &[Rule]) -> Wait {
        if self.node.record.is_none() || (self.node.holder_lease == 0 && !applies(Rule::N10Expired, off)) {
            return Wait::default();
        }
        self.node.sequence += 1;
        self.send(Message::Invalidation(self.node.sequence));
        Wait { sequence: self.node.sequence, ticks: self.node.holder_lease }
    }

    fn renew(&mut self) {
        self.node.holder_lease = self.node.holder_lease.max(self.node.own_lease);
        self.send(Message::Renewal(self.node.own_lease));
    }

    fn tick(&mut self, fences: bool) {
        self.node.own_lease = self.node.own_lease.saturating_sub(fences.into());
        self.node.holder_lease = self.node.holder_lease.saturating_sub(1);
        self.client.lease = self.client.lease.saturating_sub(1);
        self.client.heartbeat = self.client.heartbeat.map(|age| LEASE.min(age + 1));
        if let Some(Remove::Waiting(wait)) = &mut self.remove {
            wait.tick();
        }
    }

    fn deliver(&mut self) {
        let client = &mut self.client;
        match self.stream.remove(0) {
            Message::Invalidation(sequence) => {
                client.handled = client.handled.max(sequence);
                client.copy = client.copy.filter(|copy| copy.sequence >= sequence);
            }
            Message::Renewal(length) => {
                let age = client.heartbeat.take().unwrap_or(LEASE);
                client.lease = client.lease.max(length.saturating_sub(age));
            }
            Message::Answer(loan) => client.copy = Some(loan),
        }
    }

    fn move_client(&mut self, route: Route, off: &[Rule]) {
        if applies(Rule::C11Suspend, off) {
            self.client.lease = 0;
        }
        if applies(Rule::C11OldStream, off) {
            self.stream.clear();
        }
        self.client.attempt += 1;
        self.client.heartbeat = Some(0);
        self.is_heartbeat_in_transit = false;
        self.is_replaced = route == Route::OtherNode;
        self.resumes.push((self.client.attempt, route));
    }

    fn receive_resume(&mut self, at: usize, off: &[Rule]) {
        let (attempt, route) = self.resumes.remove(at);
        if attempt <= self.node.attempt && applies(Rule::N12Attempt, off) {
            return;
        }
        if route == Route::OtherNode {
            self.node = Node { own_lease: self.node.own_lease, is_released: true, ..Node::default() };
        } else if self.node.is_released {
            self.is_replaced |= attempt == self.client.attempt;
        } else {
            self.node.attempt = attempt;
            if self.node.acknowledged < self.node.sequence && applies(Rule::N11Replay, off) {
                self.send(Message::Invalidation(self.node.sequence));
            }
            self.renew();
        }
    }

    fn may_end(&self, remove: Remove) -> bool {
        match remove {
            Remove::Waiting(wait) => {
                wait.ticks == 0 || self.node.holder_lease == 0 || self.node.acknowledged >= wait.sequence
            }
            Remove::Fencing => self.node.own_lease == 0,
        }
    }
}

impl Machine for Resumable {
    type Setup = (ResumeBounds, Vec<Rule>);
    type Event = Event;

    fn start(_: &Self::Setup) -> Self {
        let node = Node { own_lease: LEASE, holder_lease: LEASE, record: Some(0), ..Node::default() };
        let client = Client { lease: LEASE, copy: Some(Loan { value: 0, sequence: 0 }), ..Client::default() };
        Resumable { node, client, ..Resumable::default() }
    }

    fn events(&self, (bounds, off): &Self::Setup, visit: &mut impl FnMut(Event)) {
        let Resumable { node, client, .. } = self;
        let mut offer = |is_possible: bool, event| {
            if is_possible {
                visit(event);
            }
        };
        offer(true, Event::Tick);
        // Each expiry of the node's lease can take a sequence, so they need a bound.
        offer(self.remove != Some(Remove::Fencing) && node.sequence <= bounds.removes, Event::RenewOwnLease);
        if self.is_connected() {
            offer(self.loans < bounds.loans && node.own_lease > 0, Event::Lend);
            offer(client.heartbeat.is_none() && self.heartbeats < bounds.heartbeats, Event::SendHeartbeat);
            offer(self.is_heartbeat_in_transit, Event::Renew);
            offer(client.handled > node.acknowledged, Event::Acknowledge);
        }
        if !self.stream.is_empty() {
            offer(true, Event::Deliver);
            offer(node.attempt > 0 && !applies(Rule::N11OldStream, off), Event::OldStreamTakesMessage);
        }
        offer(self.is_replaced, Event::DeliverOtherLease);
        for route in [Route::SameNode, Route::OtherNode] {
            offer(client.attempt < bounds.moves && !client.has_other_lease, Event::Move(route));
        }
        for at in 0..self.resumes.len() {
            offer(true, Event::ReceiveResume(at));
        }
        if let Some(remove) = self.remove {
            offer(self.may_end(remove), Event::EndRemove);
        } else if self.floor < bounds.removes {
            offer(true, Event::Purge);
            offer(bounds.fences, Event::Fence);
        }
    }

    fn apply(&mut self, (bounds, off): &Self::Setup, event: &Event) {
        match *event {
            Event::Tick => self.tick(bounds.fences),
            Event::RenewOwnLease => {
                if self.node.own_lease == 0 && applies(Rule::N10OwnLease, off) {
                    self.invalidate(off);
                }
                self.node.own_lease = LEASE;
            }
            Event::Lend => {
                self.loans += 1;
                self.node.record = Some(self.node.sequence);
                let value = self.floor + u8::from(matches!(self.remove, Some(Remove::Waiting(_))));
                self.send(Message::Answer(Loan { value, sequence: self.node.sequence }));
            }
            Event::SendHeartbeat => {
                self.heartbeats += 1;
                self.client.heartbeat = Some(0);
                self.is_heartbeat_in_transit = true;
            }
            Event::Renew => {
                self.is_heartbeat_in_transit = false;
                self.renew();
            }
            Event::Deliver => self.deliver(),
            Event::DeliverOtherLease => {
                self.client.copy.take_if(|_| applies(Rule::C12OtherLease, off));
                self.client.lease = LEASE;
                self.client.has_other_lease = true;
            }
            Event::Acknowledge => {
                self.node.acknowledged = self.client.handled;
                self.node.record.take_if(|loan| *loan < self.client.handled);
            }
            Event::Move(route) => self.move_client(route, off),
            Event::ReceiveResume(at) => self.receive_resume(at, off),
            Event::OldStreamTakesMessage => _ = self.stream.remove(0),
            Event::Purge => self.remove = Some(Remove::Waiting(self.invalidate(off))),
            Event::Fence => self.remove = Some(Remove::Fencing),
            Event::EndRemove => {
                self.remove = None;
                self.floor += 1;
            }
        }
    }

    fn violation(&self, _: &Self::Setup) -> Option<Violation> {
        let has_old_copy = self.client.copy.is_some_and(|copy| copy.value < self.floor);
        (has_old_copy && self.client.lease > 0).then_some(Violation::OldValue)
    }

    fn is_success(&self, (bounds, _): &Self::Setup) -> bool {
        let serves = self.client.copy.is_some() && self.client.lease > 0;
        serves && self.floor == bounds.removes && self.client.attempt == bounds.moves
    }
}
