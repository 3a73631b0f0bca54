//! The kinds of fault and of membership change that a run injects.

use crate::faults::{Fault, Link};
use crate::linearizable::BOUND;
use crate::linearizable::cluster::Cluster;
use crate::plan::MAX_NODES;
use crate::rng::SeededRng;

/// The cluster never shrinks below this size.
const MIN_NODES: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disruption {
    Kill,
    /// The node is back before its lease expires.
    QuickRestart,
    /// A new pod with an empty disk replaces the node.
    LostPod,
    KillAndRemove,
    /// The membership does not change, as with `--members`.
    GracefulRestart,
    ScaleUp,
    ScaleDown,
    Pause,
    Suspend,
    /// One node is cut off from all others.
    Isolation,
    BrokenLink,
    SlowNode,
    MessageLoss,
    Stragglers,
    /// Any split of the nodes into two sides.
    Partition,
    /// All nodes that are not paused crash and restart.
    RestartAll,
    /// Some nodes do not hear from the operator.
    LateViews,
}

impl Disruption {
    /// The single failures, which lose no entry that has two copies.
    pub(super) const SINGLE: [Self; 14] = [
        Self::Kill,
        Self::QuickRestart,
        Self::LostPod,
        Self::KillAndRemove,
        Self::GracefulRestart,
        Self::ScaleUp,
        Self::ScaleDown,
        Self::Pause,
        Self::Suspend,
        Self::Isolation,
        Self::BrokenLink,
        Self::SlowNode,
        Self::MessageLoss,
        Self::Stragglers,
    ];

    /// Those that are only injected in addition to another.
    pub(super) const LARGE: [Self; 5] =
        [Self::Partition, Self::Partition, Self::RestartAll, Self::RestartAll, Self::LateViews];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Kill => "kills",
            Self::QuickRestart => "quick restarts",
            Self::LostPod => "lost pods",
            Self::KillAndRemove => "kills with removal",
            Self::GracefulRestart => "graceful restarts",
            Self::ScaleUp => "scale-ups",
            Self::ScaleDown => "scale-downs",
            Self::Pause => "pauses",
            Self::Suspend => "suspends",
            Self::Isolation => "isolated nodes",
            Self::BrokenLink => "broken links",
            Self::SlowNode => "slow nodes",
            Self::MessageLoss => "message losses",
            Self::Stragglers => "delayed messages",
            Self::Partition => "partitions",
            Self::RestartAll => "restarts of all",
            Self::LateViews => "late views",
        }
    }

    /// True if it loses no entry even with one copy.
    pub(super) fn is_scaling(self) -> bool {
        matches!(self, Self::ScaleUp | Self::ScaleDown)
    }

    /// True if the cluster has less memory afterwards.
    pub(super) fn shrinks(self) -> bool {
        matches!(self, Self::KillAndRemove | Self::ScaleDown)
    }

    /// Begins it. Returns the nodes that it hits, or `None` if it is not possible now.
    pub(super) fn inject(self, cluster: &mut Cluster, rng: &mut SeededRng) -> Option<Vec<usize>> {
        let nodes = cluster.running_nodes();
        let lasts = rng.number(BOUND / 20, 4 * BOUND);
        let mask = rng.number(1, 1 << MAX_NODES) as u16;
        let without_victim = match self {
            Self::Stragglers => Some(Fault::Stragglers),
            Self::Partition => Some(Fault::Partition(mask)),
            Self::LateViews => Some(Fault::OperatorCut(mask)),
            _ => None,
        };
        if let Some(fault) = without_victim {
            cluster.add_fault(fault, lasts);
            return Some(Vec::new());
        }
        let node = *nodes.get(rng.index(nodes.len()))?;
        match self {
            Self::KillAndRemove | Self::ScaleDown if cluster.size() <= MIN_NODES => return None,
            Self::KillAndRemove => cluster.kill_and_remove(node, lasts),
            Self::ScaleDown => cluster.stop(node, None),
            Self::ScaleUp => return Some(vec![cluster.add_node()?]),
            Self::GracefulRestart => cluster.stop(node, Some(lasts / 2)),
            Self::RestartAll => {
                nodes.iter().for_each(|node| cluster.add_fault(Fault::Crashed(*node), rng.number(1, BOUND)));
                return Some(nodes);
            }
            Self::BrokenLink => {
                let other = Some(rng.one_of(&nodes)).filter(|other| *other != node)?;
                let cuts = [Fault::OneWayCut(node, other), Fault::OneWayCut(other, node)];
                let faults = rng.one_of(&[&cuts[..], &cuts[..1], &[Fault::HeldLink(node, other)]]).to_vec();
                faults.into_iter().for_each(|fault| cluster.add_fault(fault, lasts));
                return Some(Vec::new());
            }
            Self::Kill => cluster.add_fault(Fault::Crashed(node), lasts.max(BOUND)),
            Self::QuickRestart => cluster.add_fault(Fault::Crashed(node), lasts / 10),
            Self::LostPod => cluster.add_fault(Fault::PodLost(node), lasts),
            Self::Pause => cluster.add_fault(Fault::Frozen(node), lasts),
            Self::Suspend => cluster.add_fault(Fault::Suspended(node), lasts),
            Self::Isolation => {
                let cut = |link| Fault::CutOff(node, link);
                let faults = [
                    Fault::Partition(1 << node),
                    cut(Link::Blackholed),
                    cut(Link::Held),
                    cut(Link::Refusing),
                ];
                cluster.add_fault(rng.one_of(&faults), lasts);
            }
            Self::SlowNode => {
                cluster.add_fault(Fault::SlowNode(node, rng.one_of(&[20, 80, 200, 600])), lasts);
            }
            Self::MessageLoss => {
                cluster.add_fault(Fault::MessageLoss(node, rng.one_of(&[20, 100, 400])), lasts);
            }
            Self::Stragglers | Self::Partition | Self::LateViews => return None,
        }
        Some(vec![node])
    }
}
