//! Problems between this node and Go processes: each is counted, and logged with its cause once a minute.

use std::time::Duration;

use groupcache_process::log_limiter::LogLimiter;

use crate::go_peers::metrics::GoMetrics;

/// Interval for logging the same error again.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// A kind of problem. Its name is the value of the metric label `problem`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum GoPeerProblem {
    /// A Go process lists this node with another URL than that of the settings.
    OtherUrl,
    /// A Go process asks for a key that another member owns.
    NotTheOwner,
    /// A Go process does not answer.
    Unreachable,
    /// A process does not follow the protocol.
    NoGroupcache,
    /// A Go process does not know the group.
    UnknownGroup,
    /// A value had already expired when it arrived.
    Expired,
    /// The clocks of a Go process and this node differ.
    Clock,
    /// A value exceeds the size limit.
    TooLarge,
    /// A Go process calls this node, but the settings name no library, or another one.
    NotTurnedOn,
}

impl GoPeerProblem {
    const fn as_str(self) -> &'static str {
        match self {
            GoPeerProblem::OtherUrl => "other_url",
            GoPeerProblem::NotTheOwner => "not_the_owner",
            GoPeerProblem::Unreachable => "unreachable",
            GoPeerProblem::NoGroupcache => "no_groupcache",
            GoPeerProblem::UnknownGroup => "unknown_group",
            GoPeerProblem::Expired => "expired",
            GoPeerProblem::Clock => "clock",
            GoPeerProblem::TooLarge => "too_large",
            GoPeerProblem::NotTurnedOn => "not_turned_on",
        }
    }
}

/// Counts and logs the errors.
#[derive(Debug)]
pub(crate) struct ProblemReporter {
    metrics: GoMetrics,
    log_limiter: LogLimiter,
}

impl Default for ProblemReporter {
    fn default() -> Self {
        ProblemReporter::new(GoMetrics::default())
    }
}

impl ProblemReporter {
    pub(crate) fn new(metrics: GoMetrics) -> Self {
        ProblemReporter { metrics, log_limiter: LogLimiter::new(LOG_INTERVAL) }
    }

    /// Counts a problem, and logs it at most once a minute per kind and `process`.
    pub(crate) fn report(&self, problem: GoPeerProblem, process: &str, message: impl FnOnce() -> String) {
        self.metrics.problems.with([problem.as_str()]).inc();
        if self.log_limiter.is_due((problem, process)) {
            tracing::warn!(fault = problem.as_str(), "{}", message());
        }
    }
}
