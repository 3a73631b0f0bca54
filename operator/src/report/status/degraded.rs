//! The Degraded condition: the most serious failure that needs user action.

use super::{Facts, peers, subject};
use crate::observe::pods::{NOT_READY, PEERS_UNREACHABLE};
use crate::report::conditions::ConditionStatus::{False, True};
use crate::report::conditions::{DEGRADED, Finding, reason};

impl Facts<'_> {
    pub(super) fn degraded(&self) -> Finding {
        let finding = |status, reason, message| Finding::new(DEGRADED, status, reason, message);
        if let Some((reason, text)) = self.first_problem() {
            return finding(True, reason, text);
        }
        if !self.guarded.is_empty() {
            return finding(True, reason::MEMBERS_MISSING, self.missing_members());
        }
        if let Some(text) = peers::failure(self) {
            return finding(True, PEERS_UNREACHABLE, text);
        }
        let stuck = self.pods.iter().filter(|pod| pod.stuck && !pod.terminating);
        let stuck: Vec<&str> = stuck.map(|pod| pod.name.as_str()).collect();
        if !stuck.is_empty() {
            let text = format!(
                "{} not been ready for a minute or more; see the events of the pods{}",
                subject(&stuck),
                peers::unreachable_pod(self)
            );
            return finding(True, NOT_READY, text);
        }
        finding(False, reason::AS_EXPECTED, String::new())
    }

    pub(super) fn problems(&self) -> Option<(&'static str, String)> {
        let first = self.problems.first()?;
        let texts: Vec<&str> = self.problems.iter().map(|problem| problem.text.as_str()).collect();
        Some((first.reason, texts.join("; ")))
    }

    pub(super) fn first_problem(&self) -> Option<(&'static str, String)> {
        self.problems().or_else(|| self.first_pod_problem())
    }

    fn first_pod_problem(&self) -> Option<(&'static str, String)> {
        let mut problems = self.pods.iter().filter_map(|pod| pod.problem.as_ref().map(|p| (pod, p)));
        let (pod, problem) = problems.next()?;
        let more = problems.count();
        let more = if more > 0 { format!(" (and {more} more)") } else { String::new() };
        Some((problem.reason, format!("{} {}{more}", pod.name, problem.text)))
    }

    pub(super) fn missing_members(&self) -> String {
        let names = self.guarded.join(", ");
        format!(
            "{names} appear lost, but are a majority of the ring: they stay in it until the loss is confirmed"
        )
    }
}
