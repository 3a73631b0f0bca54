//! The links between nodes, which can delay, hold, drop or refuse messages.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::{self, Call, PeerError};
use groupcache_group::handoff::{Page, PageRequest};
use groupcache_ring::{Snapshot, Version};
use groupcache_store::value::Entry;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::faults::{Fault, Faults, Link};
use crate::network::{Push, PushAck};
use crate::plan::{MAX_NODES, OPERATOR};
use crate::rng::SeededRng;
use crate::shared::Shared;

/// The nodes and the operator.
const ENDPOINTS: usize = MAX_NODES + 1;

/// A request or reply, stamped with the sender's clock, which differs from those of other nodes.
#[derive(Clone, Debug)]
pub struct Sent<T> {
    /// The content.
    pub content: T,
    /// The time of the sender's clock.
    pub at: Instant,
}

impl<T> Sent<T> {
    /// Returns the content, with the times of the entries that `entries` finds converted to a clock that reads `now`.
    pub fn received(mut self, now: Instant, entries: impl FnOnce(&mut T) -> Vec<&mut Entry>) -> T {
        for entry in entries(&mut self.content) {
            let age = self.at.saturating_duration_since(entry.loaded);
            entry.loaded = now.checked_sub(age).unwrap_or(now);
            entry.expires = entry.expires.map(|expires| now + expires.saturating_duration_since(self.at));
        }
        self.content
    }
}

/// A call of one process to another.
#[derive(Clone, Debug)]
pub enum Request {
    /// A call between the groups of two nodes; with the time that the caller waits.
    Peer(Box<Sent<Call>>, Duration),
    /// List a page of a handoff.
    Page(GroupName, PageRequest),
    /// Return the snapshot in use.
    Pull,
    /// Adopt a snapshot of the operator.
    Push(Arc<Snapshot>),
    /// The caller's process has started, or has released its lease.
    Announce {
        /// True if it has released its lease.
        released: bool,
    },
}

/// The reply to a call.
#[derive(Clone, Debug)]
pub enum Reply {
    /// A keepalive: the answer will follow.
    Pending,
    /// The result of a call between groups.
    Peer(Sent<Result<peer::Reply, PeerError>>),
    /// A page of a handoff.
    Page(Result<Page, PeerError>),
    /// The snapshot in use.
    Snapshot(Option<Arc<Snapshot>>),
    /// The answer to a push.
    Pushed(PushAck),
    /// The answer to an announcement.
    Announced,
    /// No process listens there, or the connection broke.
    Unreachable,
}

/// The content of a message.
#[derive(Clone, Debug)]
pub enum Body {
    /// A call, with the version of the caller's membership.
    Request(Version, Request),
    /// A reply.
    Reply(Reply),
    /// The caller no longer waits.
    Cancel,
}

/// A message in transit.
#[derive(Clone, Debug)]
pub struct Message {
    /// The call that it belongs to.
    pub call: u64,
    /// The slot of the sender.
    pub from: usize,
    /// The slot of the receiver.
    pub to: usize,
    /// The sending process, whose number is its boot id.
    pub sender: u64,
    /// The receiving process. If another one runs there on arrival, the message is not delivered.
    pub process: u64,
    /// The content.
    pub body: Body,
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{} <- n{} #{} ", self.to, self.from, self.call)?;
        match &self.body {
            Body::Request(_, Request::Peer(sent, _)) => write!(f, "{:?}", sent.content.request),
            Body::Request(_, Request::Push(snapshot)) => write!(f, "Push({:?})", snapshot.version()),
            Body::Request(_, request) => write!(f, "{request:?}"),
            Body::Reply(Reply::Peer(Sent { content: Ok(reply), .. })) => {
                write!(f, "reply {:?}", reply.answer)
            }
            Body::Reply(Reply::Snapshot(_)) => write!(f, "reply Snapshot"),
            Body::Reply(reply) => write!(f, "reply {reply:?}"),
            Body::Cancel => write!(f, "Cancel"),
        }
    }
}

/// A call whose caller waits for replies.
#[derive(Debug)]
struct PendingCall {
    from: usize,
    to: usize,
    sender: mpsc::UnboundedSender<Reply>,
}

/// All links and the messages on them.
#[derive(Debug)]
pub struct Delivery {
    shared: Arc<Shared>,
    rng: SeededRng,
    sent: u64,
    in_flight: BTreeMap<(u64, u64), Message>,
    held: Vec<Message>,
    links: [[Link; ENDPOINTS]; ENDPOINTS],
    /// The time in milliseconds by which messages to and from a node are delayed.
    slow: [u64; ENDPOINTS],
    /// The fraction (per mille) of the messages to and from a node that is lost.
    loss: [u64; ENDPOINTS],
    /// The process at each node; 0 for none.
    processes: [u64; ENDPOINTS],
    /// True while messages are occasionally delayed for a long time.
    stragglers: bool,
    window: u64,
    late_purges: u64,
    pending: BTreeMap<u64, PendingCall>,
    calls: u64,
    /// While a process ends: its cancelled calls, with caller and callee.
    cancelled: Option<BTreeMap<u64, (usize, usize)>>,
}

impl Delivery {
    /// Starts with all links open.
    #[must_use]
    pub fn new(shared: &Arc<Shared>) -> Self {
        let plan = &shared.plan;
        let mut processes = [0; ENDPOINTS];
        processes[OPERATOR] = u64::MAX;
        Delivery {
            shared: Arc::clone(shared),
            rng: SeededRng::new(plan.seed, 2),
            sent: 0,
            in_flight: BTreeMap::new(),
            held: Vec::new(),
            links: [[Link::Open; ENDPOINTS]; ENDPOINTS],
            slow: [0; ENDPOINTS],
            loss: [0; ENDPOINTS],
            processes,
            stragglers: false,
            window: plan.window,
            late_purges: plan.late_purges,
            pending: BTreeMap::new(),
            calls: 0,
            cancelled: None,
        }
    }

    /// Sends a call; returns its number and the channel for its replies.
    pub fn call(
        &mut self,
        from: usize,
        to: usize,
        version: Version,
        request: Request,
    ) -> (u64, mpsc::UnboundedReceiver<Reply>) {
        self.calls += 1;
        let (sender, replies) = mpsc::unbounded_channel();
        self.pending.insert(self.calls, PendingCall { from, to, sender });
        self.send(self.calls, from, to, Body::Request(version, request));
        (self.calls, replies)
    }

    /// Cancels a call that still waits for a reply, and tells the other node.
    pub fn cancel(&mut self, call: u64, from: usize, to: usize) {
        if self.pending.remove(&call).is_none() {
            return;
        }
        match &mut self.cancelled {
            Some(cancelled) => drop(cancelled.insert(call, (from, to))),
            None => self.send(call, from, to, Body::Cancel),
        }
    }

    /// Sends the cancellations of a process whose tasks were dropped after [`Delivery::process_ends`].
    pub fn send_cancellations(&mut self) {
        for (call, (from, to)) in self.cancelled.take().unwrap_or_default() {
            self.send(call, from, to, Body::Cancel);
        }
    }

    /// Sends a message, unless the link prevents it.
    pub fn send(&mut self, call: u64, from: usize, to: usize, body: Body) {
        let message =
            Message { call, from, to, sender: self.processes[from], process: self.processes[to], body };
        match self.links[from][to] {
            Link::Blackholed => {}
            Link::Refusing => self.refuse(&message),
            Link::Held => self.held.push(message),
            Link::Open => {
                let lost = self.loss[from].max(self.loss[to]);
                if lost == 0 || !self.rng.permille(lost) {
                    self.post(message);
                }
            }
        }
    }

    /// Tells the caller that no process accepts its call, as a closed port does.
    fn refuse(&mut self, message: &Message) {
        if matches!(message.body, Body::Request(..)) {
            let call = message.call;
            let from = message.to;
            let to = message.from;
            let body = Body::Reply(Reply::Unreachable);
            let reply =
                Message { call, from, to, sender: self.processes[from], process: self.processes[to], body };
            self.post(reply);
        }
    }

    fn post(&mut self, message: Message) {
        // The additional delay varies, so that messages overtake each other.
        let slow = self.slow[message.from] + self.slow[message.to];
        let mut delay = self.rng.number(1, 4) + self.rng.number(slow / 3, slow * 5 / 3);
        if self.stragglers {
            match self.rng.number(0, 1000) {
                0..4 => delay += self.rng.number(self.window * 8 / 10, self.window * 16 / 10),
                4..40 => delay += self.rng.number(10, 200),
                _ => {}
            }
        }
        if is_purge(&message.body) && self.rng.permille(self.late_purges) {
            delay += self.rng.number(3, self.window / 3);
        }
        self.sent += 1;
        self.in_flight.insert((self.shared.now() + delay, self.sent), message);
    }

    /// Removes and returns the messages that arrive now. Messages for a process that has ended do not reach the next
    /// one.
    pub fn take_arrived(&mut self) -> Vec<Message> {
        let later = self.in_flight.split_off(&(self.shared.now() + 1, 0));
        let due = std::mem::replace(&mut self.in_flight, later).into_values();
        let not_lost = due.filter(|message| self.links[message.from][message.to] != Link::Blackholed);
        let process_runs =
            |message: &Message| message.process != 0 && message.process == self.processes[message.to];
        let (arrived, late): (Vec<Message>, Vec<Message>) = not_lost.partition(process_runs);
        for message in &late {
            self.refuse(message);
        }
        arrived
    }

    /// Hands a reply to the caller, if it still waits.
    pub fn deliver_reply(&mut self, call: u64, reply: Reply) {
        let last = !matches!(reply, Reply::Pending);
        let pending = if last { self.pending.remove(&call) } else { None };
        if let Some(pending) = pending.as_ref().or_else(|| self.pending.get(&call)) {
            let _ = pending.sender.send(reply);
        }
    }

    /// Sends a snapshot of the operator.
    pub fn push(&mut self, push: Push) {
        self.calls += 1;
        let body = Body::Request(Version::PROVISIONAL, Request::Push(push.snapshot));
        self.send(self.calls, OPERATOR, push.slot, body);
    }

    /// Applies these faults to all links. Held messages continue where the link is open again.
    pub fn apply_faults(&mut self, faults: &Faults) {
        self.slow = [0; ENDPOINTS];
        self.loss = [0; ENDPOINTS];
        self.stragglers = false;
        for fault in faults.present() {
            match fault {
                Fault::SlowNode(slot, by) => self.slow[slot] = by,
                Fault::MessageLoss(slot, of) => self.loss[slot] = of,
                Fault::Stragglers => self.stragglers = true,
                _ => {}
            }
        }
        for from in 0..ENDPOINTS {
            for to in 0..ENDPOINTS {
                self.links[from][to] = faults.link(from, to);
            }
        }
        for message in std::mem::take(&mut self.held) {
            match self.links[message.from][message.to] {
                Link::Held => self.held.push(message),
                Link::Open => self.post(message),
                Link::Blackholed | Link::Refusing => {}
            }
        }
    }

    /// Records that a process exits. About half of the nodes waiting for its replies notice immediately, if the link is
    /// open.
    ///
    /// Call this before dropping the process's tasks. The runtime drops them in an order that depends on earlier runs
    /// in the same OS process, and each dropped task cancels its calls. To stay deterministic, the cancellations are
    /// collected, and [`Delivery::send_cancellations`] sends them in call order.
    pub fn process_ends(&mut self, node: usize) {
        self.processes[node] = 0;
        let callers = self.pending.iter().filter(|(_, pending)| pending.to == node);
        let callers: Vec<(u64, usize)> = callers.map(|(call, pending)| (*call, pending.from)).collect();
        for (call, caller) in callers {
            if self.rng.permille(500) {
                self.send(call, node, caller, Body::Reply(Reply::Unreachable));
            }
        }
        self.cancelled = Some(BTreeMap::new());
    }

    /// Notes that a process has started.
    pub fn process_starts(&mut self, node: usize, process: u64) {
        self.processes[node] = process;
    }

    /// The process at a node; 0 for none.
    #[must_use]
    pub fn process(&self, node: usize) -> u64 {
        self.processes[node]
    }

    /// The number of messages so far.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.sent
    }
}

fn is_purge(body: &Body) -> bool {
    let Body::Request(_, Request::Peer(sent, _)) = body else { return false };
    matches!(sent.content.request, peer::Request::Purge(_) | peer::Request::ClientCopies(_))
}
