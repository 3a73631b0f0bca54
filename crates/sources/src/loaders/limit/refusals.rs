//! Finds out whether a lower limit makes a source's refusals (429, `RESOURCE_EXHAUSTED`) rarer.
//!
//! An overloaded source refuses calls, but so does one that enforces the quota of a tenant. Sending fewer calls does
//! not help that tenant, and starves the others. So before refusals lower the limit, the node halves its calls in
//! flight for a short trial.

/// The weight that earlier calls lose with each call that is sent.
const DECAY: f64 = 1.0 / 64.0;

/// A node starts as if this many calls had been answered, so that a few refusals are not a large share.
const INITIAL_CALLS: f64 = 16.0;

/// A trial starts at this share of refusals, if there have been at least this many.
const TRIAL_SHARE: f64 = 0.25;
const MIN_REFUSALS: f64 = 10.0;

/// A larger share of refusals lowers the limit without a trial.
const OVERLOAD_SHARE: f64 = 0.5;

/// Refusals have become rarer if they begin fewer than [`TRIAL_RUNS`] times in this many calls. If a third of the keys
/// are refused, they begin about ten times.
const TRIAL_CALLS: u32 = 48;
const TRIAL_RUNS: u32 = 4;

/// For how many calls the result of a trial holds.
const HELPS_CALLS: u32 = 1024;
const DOES_NOT_HELP_CALLS: u32 = 512;

/// What is known about a lower limit.
#[derive(Debug)]
enum Phase {
    Untested,
    Trial(Trial),
    /// Refusals were rare with `floor` calls in flight.
    Helps {
        floor: usize,
        calls_left: u32,
    },
    DoesNotHelp {
        calls_left: u32,
    },
}

#[derive(Debug, Default)]
struct Trial {
    limit: usize,
    calls: u32,
    /// Consecutive refusals count once, because a source that is full for a moment refuses a whole queue of calls.
    runs: u32,
    was_refused: bool,
}

/// The recent refusals of one node and group.
#[derive(Debug)]
pub(super) struct Refusals {
    phase: Phase,
    /// Calls count when they are sent. Refusals end sooner than answers, and would otherwise seem more frequent.
    sent: f64,
    refused: f64,
}

impl Refusals {
    pub(super) fn new() -> Self {
        Refusals { phase: Phase::Untested, sent: INITIAL_CALLS, refused: 0.0 }
    }

    /// The limit of the trial that is running.
    pub(super) fn trial_limit(&self) -> Option<usize> {
        match &self.phase {
            Phase::Trial(trial) => Some(trial.limit),
            _ => None,
        }
    }

    /// How far a refusal may lower the limit, if at all.
    pub(super) fn floor(&self) -> Option<usize> {
        match self.phase {
            _ if self.share() > OVERLOAD_SHARE => Some(1),
            Phase::Helps { floor, .. } => Some(floor),
            _ => None,
        }
    }

    pub(super) fn record_sent(&mut self) {
        self.sent = self.sent * (1.0 - DECAY) + 1.0;
        self.refused *= 1.0 - DECAY;
    }

    /// Records the end of a call that was sent as one of `in_flight`. If that ends a trial in which refusals were rare,
    /// it returns the concurrency before the trial, which was too high.
    pub(super) fn record_end(&mut self, in_flight: usize, is_refused: bool) -> Option<usize> {
        self.refused += f64::from(is_refused);
        let is_overload = self.share() > OVERLOAD_SHARE;
        match &mut self.phase {
            Phase::Untested => {}
            Phase::Trial(_) | Phase::DoesNotHelp { .. } if is_overload => self.phase = Phase::Untested,
            // It was sent before the trial.
            Phase::Trial(trial) if in_flight > trial.limit => {}
            Phase::Trial(trial) => {
                trial.record(is_refused);
                if trial.runs >= TRIAL_RUNS {
                    self.phase = Phase::DoesNotHelp { calls_left: DOES_NOT_HELP_CALLS };
                } else if trial.calls >= TRIAL_CALLS {
                    let floor = trial.limit;
                    self.phase = Phase::Helps { floor, calls_left: HELPS_CALLS };
                    return Some(2 * floor);
                }
            }
            Phase::Helps { calls_left, .. } | Phase::DoesNotHelp { calls_left } => {
                *calls_left -= 1;
                if *calls_left == 0 {
                    self.phase = Phase::Untested;
                }
            }
        }
        None
    }

    /// After a refusal, starts a trial if one is due.
    pub(super) fn consider_trial(&mut self, limit: usize, in_flight: usize) {
        if matches!(self.phase, Phase::Helps { floor, .. } if limit <= floor) {
            self.phase = Phase::Untested;
        }
        let is_frequent =
            self.refused >= MIN_REFUSALS && (TRIAL_SHARE..=OVERLOAD_SHARE).contains(&self.share());
        if matches!(self.phase, Phase::Untested) && is_frequent && in_flight > 1 {
            self.phase = Phase::Trial(Trial { limit: in_flight / 2, ..Trial::default() });
        }
    }

    fn share(&self) -> f64 {
        self.refused / self.sent
    }
}

impl Trial {
    fn record(&mut self, is_refused: bool) {
        self.calls += 1;
        self.runs += u32::from(is_refused && !self.was_refused);
        self.was_refused = is_refused;
    }
}
