//! The expected result for each rule: a scenario that fails without it, or one that still holds.

use crate::catalogue::{
    FOUR_SHORT, JOIN_FOUR, JOIN_ONE_VOTER, LATE_LEASES, LEAVE, LEAVE_RESTART, ONE_VIEW, OWNER_CHANGE, PEEKS,
    PEEKS_EXPIRY, PEEKS_FOUR, PEEKS_RESTART, RELEASE, SHRINK, TAG, TAG_PEEKS, VOTERS_IN, VOTERS_OUT,
};
use crate::rules::Rule::{
    self, G1Majorities, G1UnderView, G2Expiry, G3Fenced, G3Newer, G3Older, G3Self, G3Sending, G4Report,
    G4RestartWait, G5Cumulative, G5WaitAll, G5WaitMajority, G6Keep, G6Settled, G7Boot, G7End, G7Final,
    K1Forget, K1Generation, K1OneStep, K2Join, K2JoinLater, K2Keep, K2Peek, K3Join, K3Keep, K3Young, K4View,
    K4Window, K5Copies, K5Flights, K5Generation, K6Forward, K6Hot, K6Serve, R1InTime, R1Learn, R1Views,
    R1Wait, R2Learn, R2Unreached, R2Views, R2Wait, R3Confirm, R3InTime, R3Learn, R3Round, R4LateAck, R4Own,
    R4Restart, R5Deadline, R5Renew, T2Load, T3Join, T4HotCopy, T5Handoff,
};
use crate::scenario::Scenario;

/// A search with a known result.
#[derive(Clone, Copy, Debug)]
pub struct Finding {
    /// The rules that are disabled.
    pub off: &'static [Rule],
    /// The scenario.
    pub scenario: Scenario,
    /// The length of the shortest counterexample, in steps; `None` if there is none in this scenario.
    pub steps: Option<usize>,
}

const fn breaks(off: &'static [Rule], scenario: Scenario, steps: usize) -> Finding {
    Finding { off, scenario, steps: Some(steps) }
}

const fn holds(off: &'static [Rule], scenario: Scenario) -> Finding {
    Finding { off, scenario, steps: None }
}

/// Necessary rules: disabling any one of them violates the guarantee.
pub const NEEDED: &[Finding] = &[
    breaks(&[K1Generation], ONE_VIEW, 6),
    breaks(&[K1Forget], ONE_VIEW, 5),
    breaks(&[K1OneStep], ONE_VIEW, 7),
    breaks(&[K2Keep], ONE_VIEW, 7),
    breaks(&[K2Join], ONE_VIEW, 6),
    breaks(&[K2JoinLater], ONE_VIEW, 7),
    breaks(&[K2Peek], OWNER_CHANGE, 7),
    breaks(&[K3Keep], ONE_VIEW, 16),
    breaks(&[K3Join], ONE_VIEW, 14),
    breaks(&[K3Young], LEAVE, 8),
    breaks(&[K4Window], ONE_VIEW, 7),
    breaks(&[K4View], LEAVE_RESTART, 12),
    breaks(&[K5Copies], ONE_VIEW, 13),
    breaks(&[K5Generation], ONE_VIEW, 15),
    breaks(&[K5Flights], ONE_VIEW, 13),
    breaks(&[T2Load], TAG, 6),
    breaks(&[T3Join], TAG, 5),
    breaks(&[T4HotCopy], TAG, 7),
    breaks(&[T5Handoff], TAG_PEEKS, 7),
    breaks(&[G1Majorities], VOTERS_IN, 13),
    breaks(&[G3Sending], LATE_LEASES, 14),
    breaks(&[G3Older], LEAVE, 8),
    breaks(&[G3Fenced], ONE_VIEW, 13),
    breaks(&[G4RestartWait], PEEKS_FOUR, 21),
    breaks(&[G4Report], ONE_VIEW, 14),
    breaks(&[G5Cumulative], SHRINK, 5),
    breaks(&[G5WaitAll], VOTERS_OUT, 15),
    breaks(&[G5WaitMajority], LEAVE, 5),
    breaks(&[G6Keep], JOIN_FOUR, 9),
    breaks(&[G6Settled], JOIN_FOUR, 9),
    breaks(&[G7End], RELEASE, 14),
    breaks(&[G7Final], RELEASE, 19),
    breaks(&[G7Boot], RELEASE, 18),
    breaks(&[R1Views], LEAVE, 4),
    breaks(&[R1Learn], JOIN_ONE_VOTER, 10),
    breaks(&[R1InTime], ONE_VIEW, 7),
    breaks(&[R2Views], LEAVE, 9),
    breaks(&[R2Wait], ONE_VIEW, 11),
    breaks(&[R3Round], ONE_VIEW, 8),
    breaks(&[R3Confirm], ONE_VIEW, 13),
    breaks(&[R3InTime], ONE_VIEW, 17),
    breaks(&[R4Restart], PEEKS_RESTART, 17),
    breaks(&[R4LateAck], PEEKS, 17),
    breaks(&[R4Own], PEEKS, 19),
];

/// Pairs of rules of which either suffices: the guarantee is only violated without both.
pub const PAIRS: &[Finding] = &[
    breaks(&[K3Young, R1Wait], ONE_VIEW, 13),
    breaks(&[R2Learn, R3Learn], VOTERS_IN, 16),
    breaks(&[R2Unreached, G3Self], VOTERS_IN, 11),
    breaks(&[R5Deadline, R5Renew], PEEKS_EXPIRY, 23),
];

/// Preconditions of the protocol: if one is not met, the guarantee is violated even with all rules enabled.
pub const BOUNDS: &[Finding] = &[breaks(&[], FOUR_SHORT, 27)];

/// Rules for which no search has found a counterexample. The named scenario was searched exhaustively.
pub const NO_COUNTEREXAMPLE: &[Finding] = &[
    holds(&[K6Hot], ONE_VIEW),
    holds(&[K6Serve], ONE_VIEW),
    holds(&[K6Forward], ONE_VIEW),
    holds(&[G1UnderView], ONE_VIEW),
    holds(&[G2Expiry], JOIN_ONE_VOTER),
    holds(&[G3Newer], JOIN_ONE_VOTER),
    holds(&[R1Wait], ONE_VIEW),
    holds(&[R5Deadline], PEEKS_EXPIRY),
    holds(&[R5Renew], PEEKS_EXPIRY),
];
