//! Delays a StatefulSet scale-down, which stops the excess pods, until they have handed off their entries.

use std::collections::HashMap;
use std::time::Duration;

use groupcache_ring::State;
use tokio::time::Instant;

use crate::ledger::Ledger;
use crate::quiescence;
use crate::report::Report;
use crate::roster::is_excess;

/// How long the excess pods are kept for their handoff. A longer one continues while they terminate.
const HANDOFF_TIMEOUT: Duration = Duration::from_secs(90);

/// The running scale-down, if any, kept between two steps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScaleDown(Option<Handoff>);

/// The handoff of the excess pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Handoff {
    /// The replicas in the spec.
    wanted: i32,
    since: Instant,
    is_done: bool,
}

impl ScaleDown {
    /// The replica count that the StatefulSet should have now. `present` is its current count.
    #[must_use]
    pub fn replicas(&mut self, wanted: i32, present: i32, now: Instant) -> i32 {
        // With zero replicas there is no node to hand off to.
        if wanted == 0 || wanted >= present {
            self.0 = None;
            return wanted;
        }
        let handoff = self.0.filter(|handoff| handoff.wanted == wanted);
        let handoff = handoff.unwrap_or(Handoff { wanted, since: now, is_done: false });
        self.0 = Some(handoff);
        if handoff.is_done || now >= handoff.since + HANDOFF_TIMEOUT { wanted } else { present }
    }

    /// Checks whether the excess pods have finished their handoff. Returns the time until the StatefulSet may be scaled
    /// down; `None` if it already may, or there are no excess pods. If the API server then rejects the update, the
    /// normal retries apply.
    pub fn update(
        &mut self,
        ledger: &Ledger,
        reports: &HashMap<String, Report>,
        now: Instant,
    ) -> Option<Duration> {
        let handoff = self.0.as_mut().filter(|handoff| !handoff.is_done)?;
        let staying = usize::try_from(handoff.wanted).unwrap_or(0);
        let mut excess = ledger.snapshot.members().iter().filter(|member| is_excess(&member.name, staying));
        handoff.is_done = excess.all(|member| member.state == State::Draining)
            && quiescence::has_taken_over(ledger, reports);
        let left = (handoff.since + HANDOFF_TIMEOUT).duration_since(now);
        if handoff.is_done { Some(Duration::ZERO) } else { Some(left).filter(|left| !left.is_zero()) }
    }
}

#[cfg(test)]
mod tests {
    use groupcache_ring::Version;

    use super::*;
    use crate::examples::{self, V};
    use crate::report::Applied;

    fn ledger(second: State, settled: Version) -> Ledger {
        examples::ledger([State::Active, second], settled)
    }

    fn reports(taking_over: bool) -> HashMap<String, Report> {
        let applied = Some(Applied { version: V, ring_hash: 1, boot: 1 });
        [("a".to_owned(), Report { applied, taking_over, ..Report::default() })].into()
    }

    /// Catches: a StatefulSet that is scaled down while a remaining node is still receiving its handoff.
    #[tokio::test]
    async fn the_statefulset_is_scaled_down_after_the_handoff() {
        let now = Instant::now();
        let mut scale_down = ScaleDown::default();
        assert_eq!(
            scale_down.update(&ledger(State::Active, V), &reports(false), now),
            None,
            "no excess pods"
        );
        assert_eq!(scale_down.replicas(1, 2, now), 2);
        for (ledger, reports) in [
            (ledger(State::Active, V), reports(false)),
            (ledger(State::Draining, Version::new(1, 6)), reports(false)),
            (ledger(State::Draining, V), reports(true)),
        ] {
            assert_eq!(scale_down.update(&ledger, &reports, now), Some(HANDOFF_TIMEOUT));
            assert_eq!(scale_down.replicas(1, 2, now), 2);
        }
        let drained = ledger(State::Draining, V);
        assert_eq!(scale_down.update(&drained, &reports(false), now), Some(Duration::ZERO));
        assert_eq!(scale_down.replicas(1, 2, now), 1);
        // Catches: an operator that reconciles continuously while the API server rejects the StatefulSet.
        assert_eq!(scale_down.update(&drained, &reports(false), now), None);
        // The watch has not shown the change yet.
        assert_eq!(scale_down.replicas(1, 2, now), 1);
        assert_eq!(scale_down.replicas(1, 1, now), 1);
        assert_eq!(scale_down, ScaleDown::default());
    }

    #[tokio::test]
    async fn only_a_scale_down_to_at_least_one_node_waits_and_only_for_a_limited_time() {
        let now = Instant::now();
        let mut scale_down = ScaleDown::default();
        assert_eq!((scale_down.replicas(0, 3, now), scale_down.replicas(5, 3, now)), (0, 5));
        assert_eq!(
            (scale_down.replicas(2, 3, now), scale_down.replicas(1, 3, now + HANDOFF_TIMEOUT)),
            (3, 3)
        );
        assert_eq!(scale_down.replicas(1, 3, now + HANDOFF_TIMEOUT * 2), 1);
        let active = ledger(State::Active, V);
        assert_eq!(scale_down.update(&active, &reports(true), now + HANDOFF_TIMEOUT * 2), None);
    }
}
