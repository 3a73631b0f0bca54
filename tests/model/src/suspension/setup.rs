//! The bounds of a search in the model of suspension. Sets of voters, nodes and views are bits.

use crate::suspension::rules::Rule;

pub(super) const VOTERS: usize = 3;

/// Something that can happen in a run. A voter restarts or forgets once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The replies to heartbeats may be delayed or lost.
    SlowReplies,
    /// A load, or the value of a Set, is on its way at the start.
    Flight,
    /// A client has a leased copy at the start.
    Loan,
    Restart,
    /// A voter discards a log that has not been read for a long time.
    Forget,
    /// Other purges fill the logs.
    Overflow,
}

/// What the nodes with old copies are in a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Active,
    Joining,
    Absent,
}

#[derive(Clone, Copy)]
pub(super) struct View {
    pub(super) voters: u8,
    pub(super) role: Role,
    /// False if it says nothing about the voters of earlier views.
    pub(super) has_history: bool,
}

impl View {
    /// The number of voters is odd, so a majority is also the least that can deny one.
    pub(super) fn has_majority(self, voters: u8) -> bool {
        (self.voters & voters).count_ones() * 2 > self.voters.count_ones()
    }
}

#[derive(Clone, Copy)]
pub(super) struct Bounds {
    pub(super) nodes: usize,
    pub(super) views: &'static [View],
    /// How often the Remove may start, at any coordinator.
    pub(super) attempts: u8,
    pub(super) faults: &'static [Fault],
}

pub(super) struct Setup {
    pub(super) bounds: Bounds,
    pub(super) off: Vec<Rule>,
}

impl Setup {
    pub(super) fn has(&self, rule: Rule) -> bool {
        !self.off.contains(&rule)
    }

    pub(super) fn allows(&self, fault: Fault) -> bool {
        self.bounds.faults.contains(&fault)
    }

    pub(super) fn view(&self, number: u8) -> View {
        self.bounds.views[usize::from(number)]
    }

    /// True if these voters are a majority in each of these views.
    pub(super) fn has_majorities(&self, views: u8, voters: u8) -> bool {
        let mut all = self.bounds.views.iter().enumerate();
        all.all(|(number, view)| views & bit(number) == 0 || view.has_majority(voters))
    }

    /// The voters of any view.
    pub(super) fn voters(&self) -> u8 {
        self.bounds.views.iter().fold(0, |voters, view| voters | view.voters)
    }
}

pub(super) const fn bit(number: usize) -> u8 {
    1 << number
}

/// The views from `first` to `last`.
pub(super) fn views(first: u8, last: u8) -> u8 {
    (first..=last).fold(0, |views, view| views | bit(usize::from(view)))
}

/// The views that are in effect for a process that has adopted `own`.
pub(super) fn in_effect(settled: u8, own: u8) -> u8 {
    views(settled.min(own), own)
}
