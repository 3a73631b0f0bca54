//! Layouts and polls for tests. Nodes are named by one letter, so `"abc"` stands for three.

use std::sync::Arc;
use std::time::Duration;

use groupcache_cluster::view::View;
use groupcache_ring::{Member, Snapshot, State, Version};
use tokio::time::Instant;

use crate::layout::cluster_status::ClusterStatus;
use crate::layout::domains::Domain;
use crate::layout::{Epoch, Instance, Layout, Participant, Slot};
use crate::wire::message::{Held, Status};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);
const BOUND: Duration = Duration::from_secs(5);

pub(crate) fn epoch(number: u64) -> Epoch {
    Epoch { number, coordinator: instance('a') }
}

/// A node's instance before any restart.
pub(crate) fn instance(node: char) -> Instance {
    node.into()
}

pub(crate) fn slots(nodes: &str) -> Vec<Slot> {
    nodes
        .chars()
        .map(|node| Slot { name: node.into(), machine: Domain::named(node), ..Slot::default() })
        .collect()
}

/// A layout of the first generation, in which these nodes hold the entries.
pub(crate) fn layout(number: u64, nodes: &str) -> Layout {
    let participant = |node: char| Participant {
        name: node.into(),
        instance: instance(node),
        address: format!("{node}:1"),
        listens: false,
    };
    Layout {
        epoch: epoch(number),
        generation: epoch(1),
        view: Version::new(1, 1),
        roster: Some(0),
        participants: nodes.chars().map(participant).collect(),
        current: slots(nodes),
        ..Layout::default()
    }
}

/// How a poll differs from that of a healthy cluster, in which all nodes serve layout 1.
#[derive(Clone, Copy)]
pub(super) enum Event {
    Silent(&'static str),
    /// These nodes have released their leases, and are silent.
    Stopped(&'static str),
    /// These nodes were restarted this many seconds ago.
    Restarted(&'static str, u32),
    /// The leases of these nodes expired this many seconds ago. They have new ones.
    Expired(&'static str, u32),
    /// The first nodes have installed layout 2, in which the second ones take part.
    Installed(&'static str, &'static str),
    /// These nodes have activated their pending layout.
    Activated(&'static str),
    /// The first nodes cannot reach the second ones.
    CannotReach(&'static str, &'static str),
    InState(&'static str, State),
    Reports(&'static str, fn(&mut Status)),
    /// A change of layout 1.
    LaidOut(fn(&mut Layout)),
}

/// The poll of the node `a`. The first three members are the voters; of two, only the first is.
pub(super) fn poll(nodes: &str, events: &[Event]) -> ClusterStatus {
    let members: Vec<Member> = nodes.chars().map(|node| member(node, events)).collect();
    let voters = nodes.chars().take(if nodes.len() < 3 { 1 } else { 3 }).map(String::from).collect();
    let version = Version::new(1, 1);
    let snapshot =
        Snapshot::new("uid", version, version, voters, members.clone()).expect("a valid membership");
    let view = Arc::new(View::new("a", Arc::new(snapshot)));
    let mut cluster = ClusterStatus::new(view, members, BOUND, Instant::now());
    for node in nodes.chars() {
        let status = Status {
            active: Some(Held { epoch: epoch(1), gap: Some(Duration::ZERO) }),
            is_confirmed: true,
            layouts: vec![layout(1, nodes)],
            entries: 1,
            ..without_layout(instance(node), HOUR)
        };
        cluster.add(node.into(), status);
    }
    for event in events {
        apply(&mut cluster, *event);
    }
    cluster
}

fn member(node: char, events: &[Event]) -> Member {
    let state = events.iter().find_map(|event| match event {
        Event::InState(nodes, state) if nodes.contains(node) => Some(*state),
        _ => None,
    });
    Member { state: state.unwrap_or(State::Active), ..Member::active(node, format!("{node}:1")) }
}

fn without_layout(instance: Instance, age: Duration) -> Status {
    Status {
        instance,
        member_for: Some(age),
        view: Version::new(1, 1),
        has_lease: true,
        serves: true,
        lease_age: age,
        is_drained: true,
        ..Status::default()
    }
}

fn apply(cluster: &mut ClusterStatus, event: Event) {
    let names = |nodes: &'static str| nodes.chars().map(String::from);
    match event {
        Event::Silent(nodes) => {
            cluster.answers.retain(|name, _| !nodes.contains(name));
            cluster.silent.extend(names(nodes));
        }
        Event::Stopped(nodes) => {
            apply(cluster, Event::Silent(nodes));
            cluster.released.extend(names(nodes));
        }
        Event::Restarted(nodes, seconds) => {
            change(cluster, nodes, |status| {
                *status = without_layout(status.instance + 1000, SECOND * seconds);
            });
        }
        Event::Expired(nodes, seconds) => change(cluster, nodes, |status| {
            status.is_confirmed = false;
            for held in status.active.iter_mut().chain(&mut status.pending) {
                held.gap = Some(SECOND * seconds);
            }
        }),
        Event::Installed(nodes, participants) => {
            cluster.layouts.insert(epoch(2), layout(2, participants));
            change(cluster, nodes, |status| {
                status.pending = Some(Held { epoch: epoch(2), gap: Some(Duration::ZERO) });
            });
        }
        Event::Activated(nodes) => change(cluster, nodes, |status| status.active = status.pending.take()),
        Event::CannotReach(nodes, others) => {
            change(cluster, nodes, |status| status.unreachable.extend(names(others)));
        }
        Event::Reports(nodes, edit) => change(cluster, nodes, edit),
        Event::LaidOut(edit) => edit(cluster.layouts.get_mut(&epoch(1)).expect("all nodes have reported it")),
        Event::InState(..) => {}
    }
}

fn change(cluster: &mut ClusterStatus, nodes: &str, edit: impl Fn(&mut Status)) {
    for node in nodes.chars() {
        edit(cluster.answers.get_mut(&node.to_string()).expect("the node has answered"));
    }
}
