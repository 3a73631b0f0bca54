//! Fault injection: the kinds of faults, their duration, and their effect on links.

use crate::database::SourceFault;
use crate::plan::{MAX_NODES, OPERATOR, Plan};
use crate::rng::SeededRng;

/// The state of a link from one node to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Link {
    /// Messages arrive.
    #[default]
    Open,
    /// Messages are dropped without an error.
    Blackholed,
    /// Calls fail immediately, as at a closed port.
    Refusing,
    /// Messages wait until the link is open again.
    Held,
}

/// A fault, with the slots of the nodes concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The nodes whose bits are set cannot exchange messages with the others.
    Partition(u16),
    /// Messages from the first node to the second are lost.
    OneWayCut(usize, usize),
    /// All links of a node are in this state.
    CutOff(usize, Link),
    /// Messages between two nodes are held.
    HeldLink(usize, usize),
    /// Messages to and from a node are delayed by this many milliseconds.
    SlowNode(usize, u64),
    /// This fraction (per mille) of the messages to and from a node is lost.
    MessageLoss(usize, u64),
    /// A process is paused and later resumed.
    Frozen(usize),
    /// A host is suspended.
    Suspended(usize),
    /// A process has crashed. It is started again with its disk.
    Crashed(usize),
    /// A pod and its disk are lost. A new pod replaces it.
    PodLost(usize),
    /// The source fails or is slow.
    Source(SourceFault),
    /// No operator runs, until another one takes over.
    NoOperator,
    /// The operator's messages to the nodes whose bits are set are lost.
    OperatorCut(u16),
    /// Occasionally a message is delayed for a long time.
    Stragglers,
}

impl Fault {
    /// The name under which the fault is counted. It is part of the journal's digest.
    #[must_use]
    pub fn kind(self) -> &'static str {
        match self {
            Fault::Partition(_) => "partitions",
            Fault::OneWayCut(..) => "one-way cuts",
            Fault::CutOff(_, Link::Refusing) => "refusals",
            Fault::CutOff(..) => "cut-offs",
            Fault::HeldLink(..) => "holds",
            Fault::SlowNode(..) => "slow nodes",
            Fault::MessageLoss(..) => "losses",
            Fault::Frozen(_) => "freezes",
            Fault::Suspended(_) => "sleeps",
            Fault::Crashed(_) => "crashes",
            Fault::PodLost(_) => "lost pods",
            Fault::Source(_) => "loader faults",
            Fault::NoOperator => "operator losses",
            Fault::OperatorCut(_) => "late views",
            Fault::Stragglers => "straggles",
        }
    }

    /// The node whose process does not run during the fault, if there is one.
    #[must_use]
    pub fn stopped_node(self) -> Option<usize> {
        match self {
            Fault::Frozen(node) | Fault::Suspended(node) | Fault::Crashed(node) | Fault::PodLost(node) => {
                Some(node)
            }
            _ => None,
        }
    }

    /// The effect on one link.
    fn link(self, from: usize, to: usize) -> Link {
        let bit = |mask: u16, node: usize| mask & (1 << node) != 0;
        match self {
            Fault::Partition(mask)
                if from != OPERATOR && to != OPERATOR && bit(mask, from) != bit(mask, to) =>
            {
                Link::Blackholed
            }
            Fault::OneWayCut(one, other) if (from, to) == (one, other) => Link::Blackholed,
            Fault::CutOff(node, link) if from == node || to == node => link,
            Fault::HeldLink(one, other) if (from, to) == (one, other) || (to, from) == (one, other) => {
                Link::Held
            }
            Fault::OperatorCut(mask) if from == OPERATOR && bit(mask, to) => Link::Blackholed,
            _ => Link::Open,
        }
    }
}

/// The current faults, and the time of the next one.
#[derive(Debug)]
pub struct Faults {
    rng: SeededRng,
    next: u64,
    between: u64,
    max_faults: usize,
    /// True if a partition isolates only one node, because two could be all the replicas of a key.
    separates_one: bool,
    present: Vec<(Fault, u64)>,
}

impl Faults {
    /// Adds a fault that lasts until all faults are ended.
    pub fn add(&mut self, fault: Fault) {
        self.add_until(fault, u64::MAX);
    }

    /// Adds a fault that lasts until this time.
    pub fn add_until(&mut self, fault: Fault, until: u64) {
        self.present.push((fault, until));
    }

    /// Starts without any fault.
    #[must_use]
    pub fn new(plan: &Plan) -> Self {
        let between = plan.between_faults;
        let max_faults = plan.max_faults;
        Faults {
            rng: SeededRng::new(plan.seed, 5),
            next: 0,
            between,
            max_faults,
            separates_one: plan.copies.is_some(),
            present: Vec::new(),
        }
    }

    /// The current faults.
    pub fn present(&self) -> impl Iterator<Item = Fault> + '_ {
        self.present.iter().map(|(fault, _)| *fault)
    }

    /// Removes and returns the faults that have expired, or all of them.
    pub fn take_ended(&mut self, now: u64, all: bool) -> Vec<Fault> {
        let over = |until: u64| all || until <= now;
        let ended = self.present.iter().filter(|(_, until)| over(*until)).map(|(fault, _)| *fault).collect();
        self.present.retain(|(_, until)| !over(*until));
        ended
    }

    /// True if the next event is due and another fault is allowed.
    pub fn is_due(&mut self, now: u64) -> bool {
        if now < self.next {
            return false;
        }
        self.next = now + self.rng.number(self.between / 4, self.between * 2);
        self.present.len() < self.max_faults
    }

    /// Draws whether the next event is a membership change instead of a fault.
    pub fn is_membership_change(&mut self) -> bool {
        self.rng.permille(220)
    }

    /// The random numbers for faults and membership changes.
    pub fn rng(&mut self) -> &mut SeededRng {
        &mut self.rng
    }

    /// Adds a random fault at one of these nodes; `None` if a fault has already stopped the node.
    pub fn add_random(&mut self, now: u64, nodes: &[usize]) -> Option<Fault> {
        let fault = self.random_fault(nodes);
        if fault
            .stopped_node()
            .is_some_and(|node| self.present().any(|other| other.stopped_node() == Some(node)))
        {
            return None;
        }
        let lasts = match self.rng.number(0, 100) {
            0..50 => self.rng.number(50, 1500),
            50..85 => self.rng.number(1500, 6000),
            _ => self.rng.number(6000, 15_000),
        };
        self.present.push((fault, now + lasts));
        Some(fault)
    }

    fn random_fault(&mut self, nodes: &[usize]) -> Fault {
        let rng = &mut self.rng;
        let node = nodes[rng.index(nodes.len())];
        let other = nodes[rng.index(nodes.len())];
        let mask = rng.number(1, 1 << MAX_NODES) as u16;
        match rng.number(0, 100) {
            0..12 => Fault::Partition(if self.separates_one { 1 << node } else { mask }),
            12..18 => Fault::OneWayCut(node, other),
            18..28 => Fault::CutOff(
                node,
                rng.one_of(&[Link::Blackholed, Link::Blackholed, Link::Held, Link::Refusing]),
            ),
            28..36 => Fault::HeldLink(node, other),
            36..42 => Fault::SlowNode(node, rng.one_of(&[20, 80, 200, 600])),
            42..48 => Fault::MessageLoss(node, rng.one_of(&[20, 100, 400])),
            48..57 => Fault::Frozen(node),
            57..64 => Fault::Suspended(node),
            64..75 => Fault::Crashed(node),
            75..80 => Fault::PodLost(node),
            80..86 => Fault::Source(rng.one_of(&[
                SourceFault::Slow,
                SourceFault::Slow,
                SourceFault::Failing,
                SourceFault::Panicking,
                SourceFault::Hanging,
            ])),
            86..90 => Fault::NoOperator,
            90..95 => Fault::OperatorCut(mask),
            _ => Fault::Stragglers,
        }
    }

    /// True if a node's process runs and messages between it and the operator arrive.
    #[must_use]
    pub fn operator_reaches(&self, node: usize) -> bool {
        let runs = self.present().all(|fault| fault.stopped_node() != Some(node));
        runs && self.link(OPERATOR, node) == Link::Open && self.link(node, OPERATOR) == Link::Open
    }

    /// The combined effect of all faults on a link: the most severe state.
    #[must_use]
    pub fn link(&self, from: usize, to: usize) -> Link {
        let severity = |link: &Link| match link {
            Link::Open => 0,
            Link::Held => 1,
            Link::Refusing => 2,
            Link::Blackholed => 3,
        };
        self.present().map(|fault| fault.link(from, to)).max_by_key(severity).unwrap_or_default()
    }
}
