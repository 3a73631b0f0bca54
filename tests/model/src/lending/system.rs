//! The events in the model of near caches. A frozen or partitioned party simply takes no steps while time passes.

use crate::key_value::explorer::{Machine, Violation};
use crate::lending::client::{Client, LEASE, Message};
use crate::lending::lender::{Answer, Lender, Wait};
use crate::lending::rules::{Rule, applies};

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
    pub(super) loans: u8,
    pub(super) removes: u8,
    /// Without any, time stands still.
    pub(super) heartbeats: u8,
    pub(super) faults: &'static [Fault],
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
pub(super) struct System {
    node: Lender,
    /// The node's own lease, as the voters know it.
    own_lease: u8,
    /// That of its previous process, which a release does not end (G7).
    previous_lease: u8,
    client: Client,
    /// The messages on their way to the client.
    stream: Vec<Message>,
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
    Acknowledge(u8),
    ReceiveRelease,
    FindOldCopy,
    CallRemove,
    ContinueRemove(usize, Target),
    Happen(Fault),
}

impl System {
    fn has_had(&self, fault: Fault) -> bool {
        self.faults & (1 << fault as u8) != 0
    }

    fn is_connected(&self) -> bool {
        !self.has_had(Fault::Disconnect) && !self.has_had(Fault::Restart)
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
            0 if is_holder => Remove::Waiting(node.invalidate(&mut self.stream)),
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
                node.recall = Some(node.recall_all(&mut self.stream));
            }
            Fault::Fence => {
                self.removes.pop();
                self.removes.push(Remove::Fencing);
            }
            Fault::Disconnect if applies(Rule::N3Stream, off) => {}
            Fault::Disconnect => node.holder_lease = 0,
            Fault::Release => self.client.has_released = true,
            Fault::Stop => node.stop = Some(node.recall_all(&mut self.stream)),
            Fault::Restart => {
                self.previous_lease = std::mem::take(&mut self.own_lease);
                let predecessor_leases = if applies(Rule::N8Predecessor, off) { LEASE } else { 0 };
                *node = Lender { predecessor_leases, ..Lender::default() };
                for remove in &mut self.removes {
                    if let Remove::Waiting(wait) = *remove {
                        *remove = Remove::WaitingOut(wait);
                    }
                }
            }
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
        match self.stream.first() {
            Some(Message::Invalidation(next)) if !applies(Rule::C4Handled, off) => *next,
            _ => self.client.handled,
        }
    }
}

impl Machine for System {
    type Setup = Setup;
    type Event = Event;

    fn start(_: &Setup) -> Self {
        let node = Lender { cached: Some(0), holder_lease: LEASE, ..Lender::default() };
        System { node, own_lease: LEASE, client: Client::with_lease(), ..System::default() }
    }

    fn events(&self, Setup { bounds, off }: &Setup, visit: &mut impl FnMut(Event)) {
        let System { node, client, .. } = self;
        let mut offer = |is_possible: bool, event| {
            if is_possible {
                visit(event);
            }
        };
        offer(node.answer.is_none() && self.loans < bounds.loans && self.is_connected(), Event::Get);
        offer(node.answer.is_some(), Event::ContinueLoan);
        let has_lock = |remove: &Remove| matches!(remove, Remove::Searched(_) | Remove::Numbered);
        if let Some(at) = self.removes.iter().position(has_lock) {
            return offer(true, Event::ContinueRemove(at, Target::Key));
        }
        offer(bounds.heartbeats > 0, Event::Tick);
        offer(node.stop.is_none() && !self.removes.contains(&Remove::Fencing), Event::RenewOwnLease);
        let is_over = |wait: Option<Wait>, rule: Rule| {
            wait.is_some_and(|wait| node.is_over(wait) || !applies(rule, off))
        };
        offer(is_over(node.stop, Rule::N7Wait), Event::ReleaseOwnLease);
        offer(is_over(node.recall, Rule::N3Recall), Event::FreeRecalled);
        offer(client.heartbeat.is_none() && self.heartbeats < bounds.heartbeats, Event::SendHeartbeat);
        offer(client.copy.is_some_and(|copy| copy.value < self.floor), Event::FindOldCopy);
        for at in 0..self.stream.len() {
            offer(at == 0 || !applies(Rule::C3Order, off), Event::Deliver(at));
        }
        if self.is_connected() && !node.is_lending() {
            offer(self.is_heartbeat_in_transit, Event::Renew);
            offer(client.has_released, Event::ReceiveRelease);
            for sequence in node.acknowledged + 1..=self.last_acknowledgement(off) {
                offer(true, Event::Acknowledge(sequence));
            }
        }
        offer(self.removes.len() < bounds.removes.into(), Event::CallRemove);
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
            Event::RenewOwnLease => self.own_lease = LEASE,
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
            Event::Deliver(at) => self.client.handle(self.stream.remove(at), off),
            Event::Acknowledge(sequence) => self.node.acknowledge(sequence, off),
            Event::ReceiveRelease => self.node.holder_lease = 0,
            Event::FindOldCopy => self.client.has_found_old = true,
            Event::CallRemove => self.removes.push(Remove::Called),
            Event::ContinueRemove(at, target) => self.removes[at] = self.continue_remove(at, target, off),
            Event::Happen(fault) => self.happen(fault, off),
        }
        // K3 and K5.
        self.node.cached.take_if(|_| self.own_lease == 0);
    }

    fn violation(&self, Setup { off, .. }: &Setup) -> Option<Violation> {
        let is_old = |message: &Message| matches!(message, Message::Answer(loan) if loan.value < self.floor);
        let shares_old = !applies(Rule::C8Sharing, off) && self.stream.iter().any(is_old);
        (shares_old || (self.client.has_found_old && self.client.may_serve(off)))
            .then_some(Violation::OldValue)
    }

    fn is_success(&self, Setup { bounds, off }: &Setup) -> bool {
        self.floor == bounds.removes && self.client.copy.is_some() && self.client.may_serve(off)
    }
}
