//! The part of a key-value group that each node holds if every entry has a backup.

/// The failure domains of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location<'a> {
    /// Its zone.
    pub zone: &'a str,
    /// Its machine.
    pub machine: &'a str,
}

/// How far a backup is from its primary. The fields are compared in order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Distance {
    is_other_zone: bool,
    is_other_machine: bool,
}

/// For each node, the expected fraction of all keys of which it is the primary or the backup. Primaries are spread
/// evenly, and the backups of each over the nodes that are farthest from it.
#[must_use]
pub fn with_backups(nodes: &[Location<'_>]) -> Vec<f64> {
    let as_primary = 1.0 / nodes.len() as f64;
    let mut shares = vec![as_primary; nodes.len()];
    for (at, primary) in nodes.iter().enumerate() {
        let distance = |other: usize| Distance {
            is_other_zone: nodes[other].zone != primary.zone,
            is_other_machine: nodes[other].machine != primary.machine,
        };
        let others = (0..nodes.len()).filter(|other| *other != at);
        let farthest = others.clone().map(distance).max();
        let backups: Vec<usize> = others.filter(|other| Some(distance(*other)) == farthest).collect();
        for backup in &backups {
            shares[*backup] += as_primary / backups.len() as f64;
        }
    }
    shares
}
