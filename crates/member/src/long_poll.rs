//! Long polling: a node delays its response to a push until its state changes. The operator thus learns of changes
//! immediately, without frequent requests to idle nodes.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use groupcache_proto::cluster::ApplyResponse;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

/// The longest delay of a response.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// Polling interval for state that changes without an event: certificates, Secrets, loaders, handoffs and probes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The time for which a request allows the response to be delayed.
pub(crate) fn requested_wait(millis: u32) -> Duration {
    Duration::from_millis(millis.into()).min(MAX_WAIT)
}

/// Hashes the state in a response, without the messages of failing loaders and probes, which may differ each time.
pub(crate) fn state_hash(answer: &ApplyResponse) -> u64 {
    let mut hasher = DefaultHasher::new();
    let version = answer.version.map(|version| (version.epoch, version.sequence));
    (version, answer.ring_hash, answer.boot, &answer.certificate, &answer.authorities).hash(&mut hasher);
    (answer.taking_over, answer.draining, &answer.secrets).hash(&mut hasher);
    answer.handoff.map(|handoff| handoff.percent).hash(&mut hasher);
    answer.replicas.as_ref().map(|replicas| &replicas.groups).hash(&mut hasher);
    answer.connectivity.as_ref().map(|it| (it.has_lease, &it.reached, it.held)).hash(&mut hasher);
    for loader in &answer.loaders {
        (&loader.group, &loader.loader, loader.reach, &loader.findings).hash(&mut hasher);
    }
    for feed in &answer.feeds {
        (&feed.database, feed.caught_up, feed.findings.len()).hash(&mut hasher);
    }
    hasher.finish().max(1)
}

/// Waits until the state differs from `known`, and returns the response. Also returns after `wait`, or when the node is
/// draining, because its ports are about to close.
pub(crate) async fn wait_for_change<T>(
    known: u64,
    wait: Duration,
    mut changes: watch::Receiver<T>,
    is_draining: impl Fn() -> bool,
    response: impl Fn() -> ApplyResponse,
) -> ApplyResponse {
    let deadline = Instant::now() + wait;
    loop {
        // Before reading the state, so that no change in between is missed.
        changes.mark_unchanged();
        let response = response();
        if response.state != known || is_draining() || Instant::now() >= deadline {
            return response;
        }
        let next_poll = async {
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { sleep(POLL_INTERVAL).await },
                () = sleep(POLL_INTERVAL) => {}
            }
        };
        let _ = timeout_at(deadline, next_poll).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use groupcache_proto::cluster::{LoaderReach, LoaderState};

    use super::*;

    const WAIT: Duration = Duration::from_secs(30);

    fn response(boot: u64) -> ApplyResponse {
        let answer = ApplyResponse { boot, ..ApplyResponse::default() };
        ApplyResponse { state: state_hash(&answer), ..answer }
    }

    #[test]
    fn only_the_health_of_a_loader_counts_as_a_change() {
        let hash = |reach: LoaderReach, failure: &str| {
            let group = "users".to_owned();
            let loader = "people".to_owned();
            let failure = failure.to_owned();
            let loader = LoaderState { group, loader, reach: reach.into(), failure, findings: Vec::new() };
            state_hash(&ApplyResponse { loaders: vec![loader], ..ApplyResponse::default() })
        };
        assert_eq!(hash(LoaderReach::Fails, "first"), hash(LoaderReach::Fails, "second"));
        assert_ne!(hash(LoaderReach::Fails, ""), hash(LoaderReach::Answers, ""));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unchanged_state_is_reported_after_the_wait() {
        let (_keep, changes) = watch::channel(());
        let start = Instant::now();
        let answer = wait_for_change(response(1).state, WAIT, changes, || false, || response(1)).await;
        assert_eq!((answer.boot, start.elapsed()), (1, WAIT));
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_or_unknown_state_is_reported_immediately() {
        let (_keep, changes) = watch::channel(());
        let start = Instant::now();
        assert_eq!(wait_for_change(0, WAIT, changes.clone(), || false, || response(1)).await.boot, 1);
        assert_eq!(wait_for_change(response(2).state, WAIT, changes, || false, || response(1)).await.boot, 1);
        assert_eq!(start.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_with_an_event_is_reported_immediately_and_others_at_the_next_poll() {
        for (has_event, latest) in [(true, Duration::ZERO), (false, POLL_INTERVAL)] {
            let (events, changes) = watch::channel(());
            let boot = AtomicU64::new(1);
            let later = async {
                sleep(Duration::from_millis(1500)).await;
                boot.store(2, Ordering::Relaxed);
                if has_event {
                    events.send_replace(());
                }
                Instant::now()
            };
            let current = || response(boot.load(Ordering::Relaxed));
            let (answer, changed) =
                tokio::join!(wait_for_change(response(1).state, WAIT, changes, || false, current), later);
            assert_eq!(answer.boot, 2);
            assert!(changed.elapsed() <= latest, "{:?} after the change", changed.elapsed());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_draining_node_responds_without_delay() {
        let (_keep, changes) = watch::channel(());
        let start = Instant::now();
        wait_for_change(
            response(1).state,
            WAIT,
            changes,
            || start.elapsed() >= POLL_INTERVAL,
            || response(1),
        )
        .await;
        assert_eq!(start.elapsed(), POLL_INTERVAL);
    }
}
