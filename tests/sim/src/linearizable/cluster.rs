//! The nodes, their operator and the current faults.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::task::JoinHandle;

use crate::faults::{Fault, Faults};
use crate::linearizable::lifecycle;
use crate::messages::MessageNetwork;
use crate::messages::node::Node;
use crate::network::{Network, Pod};
use crate::operator::Operator;
use crate::shared::Shared;

/// The time between two steps of the operator, in milliseconds.
const OPERATOR_INTERVAL: u64 = 50;

/// What runs in a slot.
enum Slot {
    Running,
    /// The process stops gracefully. It restarts after this many milliseconds, or else its pod is deleted.
    Stopping(JoinHandle<()>, Option<u64>),
    /// There is no process, until a fault ends.
    Down,
    /// There is no process, and the pod is deleted at this time.
    Dead(u64),
}

pub(super) struct Cluster {
    shared: Arc<Shared>,
    network: MessageNetwork,
    operator: Operator,
    faults: Faults,
    /// The slots that have a pod.
    slots: BTreeMap<usize, (Pod, Slot)>,
    pods_created: u64,
}

impl Cluster {
    pub(super) fn start(shared: &Arc<Shared>) -> Self {
        let pods: Vec<Pod> = (0..shared.plan.nodes).map(|slot| Pod::new(slot, 0)).collect();
        let mut cluster = Cluster {
            shared: Arc::clone(shared),
            network: MessageNetwork::new(shared),
            operator: Operator::new(&shared.plan, &pods),
            faults: Faults::new(&shared.plan),
            slots: BTreeMap::new(),
            pods_created: 0,
        };
        pods.into_iter().for_each(|pod| cluster.start_process(pod));
        cluster
    }

    /// The nodes that accept calls of clients. They may be paused.
    pub(super) fn open_nodes(&self) -> Vec<usize> {
        self.slots
            .iter()
            .filter(|(_, (_, slot))| matches!(slot, Slot::Running))
            .map(|(node, _)| *node)
            .collect()
    }

    /// The nodes that are neither stopping, stopped nor paused.
    pub(super) fn running_nodes(&self) -> Vec<usize> {
        let mut nodes = self.open_nodes();
        nodes.retain(|node| self.faults.present().all(|fault| fault.stopped_node() != Some(*node)));
        nodes
    }

    /// The number of pods that are not about to be deleted.
    pub(super) fn size(&self) -> usize {
        self.slots
            .values()
            .filter(|(_, slot)| !matches!(slot, Slot::Stopping(_, None) | Slot::Dead(_)))
            .count()
    }

    /// Looks at the process of a node, if it has one.
    pub(super) fn inspect<T>(&self, node: usize, look: impl FnOnce(&Arc<Node>) -> T) -> Option<T> {
        self.network.host(node).with_node(look)
    }

    /// Starts a task in the process of a node, if it has one.
    pub(super) fn spawn<F>(&self, node: usize, task: impl FnOnce(Arc<Node>) -> F) -> Option<JoinHandle<()>>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.inspect(node, |node| tokio::spawn(task(Arc::clone(node))))
    }

    /// Begins a fault that lasts for this many milliseconds.
    pub(super) fn add_fault(&mut self, fault: Fault, lasts: u64) {
        self.shared.journal().describe(self.shared.now(), || format!("fault: {fault:?} for {lasts} ms"));
        self.faults.add_until(fault, self.shared.now() + lasts);
        if let Fault::Crashed(node) | Fault::PodLost(node) = fault {
            self.end_process(node, Slot::Down);
        }
        self.network.apply_faults(&self.faults);
    }

    /// Stops a node gracefully. It restarts after `down` milliseconds, or else drains and leaves the membership.
    pub(super) fn stop(&mut self, node: usize, down: Option<u64>) {
        if down.is_none() {
            self.operator.drain(node);
        }
        if let Some(task) = self.spawn(node, |node| lifecycle::stop(node, down.is_none())) {
            self.set_slot(node, Slot::Stopping(task, down));
        }
    }

    /// Kills a node for good. It stays a member for this many milliseconds.
    pub(super) fn kill_and_remove(&mut self, node: usize, after: u64) {
        self.end_process(node, Slot::Dead(self.shared.now() + after));
    }

    /// Adds a node, if a slot is free.
    pub(super) fn add_node(&mut self) -> Option<usize> {
        let node = (0..self.shared.plan.slots).find(|node| !self.slots.contains_key(node))?;
        self.start_new_pod(node);
        self.operator.join(node);
        Some(node)
    }

    /// Simulates one millisecond.
    pub(super) fn step(&mut self) {
        let now = self.shared.now();
        for fault in self.faults.take_ended(now, false) {
            self.shared.journal().describe(now, || format!("fault: {fault:?} ends"));
            match fault {
                Fault::Crashed(node) => self.start_process(self.slots[&node].0.clone()),
                Fault::PodLost(node) => self.start_new_pod(node),
                _ => self.network.apply_faults(&self.faults),
            }
        }
        self.complete_stops(now);
        if now.is_multiple_of(OPERATOR_INTERVAL) {
            self.operator.step(now, &self.shared).into_iter().for_each(|push| self.network.push(push));
        }
        self.network.advance().into_iter().for_each(|ack| self.operator.acknowledged(ack));
    }

    /// Why the cluster has not healed; `None` if it has.
    pub(super) fn unhealthy_reason(&self) -> Option<String> {
        if self.faults.present().next().is_some() || self.open_nodes().len() < self.slots.len() {
            return Some("a fault continues, or a node is stopping".to_owned());
        }
        let newest = self.operator.newest();
        if !self.operator.is_quiescent() {
            return Some(format!("membership {:?} has not settled", newest.version()));
        }
        let reason = |node: &Arc<Node>| match node.group()? {
            _ if node.version() != newest.version() => Some("the newest membership".to_owned()),
            _ if !node.groups.leases().serves_now() => Some("a lease".to_owned()),
            group => {
                let missing = group.key_value().and_then(|group| group.waiting_for());
                missing.or(group.is_taking_over().then_some("a handoff")).map(str::to_owned)
            }
        };
        let waits = |node: &usize| Some(format!("n{node} waits for {}", self.inspect(*node, reason)??));
        self.slots.keys().find_map(waits)
    }

    /// Ends the processes that have stopped gracefully, and deletes the pods that are due.
    fn complete_stops(&mut self, now: u64) {
        let due = self.slots.iter().find_map(|(node, (_, slot))| match slot {
            Slot::Stopping(task, down) if task.is_finished() => Some((*node, *down)),
            Slot::Dead(at) if *at <= now => Some((*node, None)),
            _ => None,
        });
        match due {
            Some((node, Some(down))) => self.add_fault(Fault::Crashed(node), down),
            Some((node, None)) => {
                self.shared.journal().describe(now, || format!("fault: the pod of n{node} is deleted"));
                self.end_process(node, Slot::Down);
                self.slots.remove(&node);
                self.operator.pod_deleted(node);
            }
            None => {}
        }
    }

    fn start_new_pod(&mut self, node: usize) {
        self.pods_created += 1;
        let pod = Pod::new(node, self.pods_created);
        self.operator.pod_replaced(&pod);
        self.start_process(pod);
    }

    fn start_process(&mut self, pod: Pod) {
        self.network.start(&pod);
        self.network.apply_faults(&self.faults);
        self.spawn(pod.slot, |node| lifecycle::announce(node, false));
        self.slots.insert(pod.slot, (pod, Slot::Running));
    }

    fn end_process(&mut self, node: usize, next: Slot) {
        self.network.crash(node);
        self.set_slot(node, next);
    }

    fn set_slot(&mut self, node: usize, next: Slot) {
        self.slots.entry(node).and_modify(|(_, slot)| *slot = next);
    }
}
