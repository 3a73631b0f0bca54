//! The push task of one pod: sends the latest snapshot, records the response, and long-polls for changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use groupcache_control::report::{Applied, FeedReport, Reach, Refusal, Report, Reports};
use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::{
    ApplyOutcome, ApplyRequest, ApplyResponse, FeedState, LoaderReach, LoaderState,
};
use groupcache_proto::convert;
use groupcache_ring::Version;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::names::Key;
use crate::observe::pods::truncate;
use crate::push::connect::connect;
use crate::push::{Target, VersionedSnapshot};
use crate::report::metrics::{Metrics, PushResult};
use crate::triggers::TriggerQueue;

/// The timeout for a node's response.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum duration of a long poll. Each one is jittered to between 50% and 100% of this.
const LONG_POLL: Duration = Duration::from_secs(30);
/// The poll interval for nodes that do not hold long polls, because they are draining or have a newer membership.
/// Jittered to between 50% and 100%.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The minimum delay after a node reports a change, which rate-limits requests.
const MIN_PAUSE: Duration = Duration::from_millis(500);
/// The initial backoff, jittered to between 50% and 100%. It doubles up to [`POLL_INTERVAL`].
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
/// The maximum response size: a version, error messages, Secret names, and the state of every group and its loader.
const MAX_ANSWER_BYTES: usize = 128 * 1024;
/// The maximum number of errors to retain from a rejection.
const MAX_ERRORS: usize = 8;
/// The maximum number of change feeds in a report, and of findings per feed.
const MAX_FEEDS: usize = 8;
/// The maximum number of loaders in a report: one per possible group.
const MAX_LOADERS: usize = 64;

pub(super) struct Task {
    pub(super) key: Key,
    pub(super) target: Target,
    pub(super) newest: watch::Receiver<Option<Arc<VersionedSnapshot>>>,
    pub(super) reports: Reports,
    pub(super) triggers: TriggerQueue,
    pub(super) metrics: Metrics,
}

impl Task {
    /// Pushes until the cluster is deleted, or the task is aborted.
    pub(super) async fn run(mut self) {
        let Some(client) = connect(&self.target) else { return };
        let mut client = client.max_decoding_message_size(MAX_ANSWER_BYTES);
        let mut backoff = INITIAL_BACKOFF;
        // The version that the node acknowledged last, and the state in that answer.
        let mut known: Option<(Version, u64)> = None;
        loop {
            let newest = self.newest.borrow_and_update().clone();
            let mut pause = POLL_INTERVAL;
            if let Some(snapshot) = newest {
                let known_state = known.filter(|known| known.0 == snapshot.version).map(|known| known.1);
                let long_poll = known_state.map(|state| LongPoll { state, wait: jittered(LONG_POLL) });
                let began = Instant::now();
                let outcome = self.send(&mut client, &snapshot, long_poll);
                let outcome = match long_poll {
                    None => outcome.await,
                    // It is safe to cancel a long poll: the node has already acknowledged.
                    Some(_) => tokio::select! {
                        outcome = outcome => outcome,
                        changed = wait_for_newer(&self.newest) => if changed { continue } else { return },
                    },
                };
                pause = match outcome {
                    Outcome::Acknowledged { state } => {
                        backoff = INITIAL_BACKOFF;
                        known = Some((snapshot.version, state));
                        next_pause(long_poll, state, began.elapsed())
                    }
                    Outcome::Older => {
                        backoff = INITIAL_BACKOFF;
                        known = None;
                        POLL_INTERVAL
                    }
                    Outcome::Failed => {
                        known = None;
                        let pause = backoff;
                        backoff = (backoff * 2).min(POLL_INTERVAL);
                        pause
                    }
                };
            }
            // A newer snapshot ends the pause early. Dropping the pause loses nothing.
            tokio::select! {
                () = tokio::time::sleep(jittered(pause)) => {}
                changed = self.newest.changed() => if changed.is_err() { return },
            }
        }
    }

    async fn send(
        &self,
        client: &mut ClusterServiceClient<Channel>,
        snapshot: &VersionedSnapshot,
        long_poll: Option<LongPoll>,
    ) -> Outcome {
        let wait = long_poll.map(|long_poll| long_poll.wait).unwrap_or_default();
        let request = ApplyRequest {
            snapshot: Some(snapshot.signed.clone()),
            expected_node: self.target.name.clone(),
            expected_pod_uid: self.target.pod_uid.clone(),
            wait_ms: u32::try_from(wait.as_millis()).unwrap_or_default(),
            known_state: long_poll.map(|long_poll| long_poll.state).unwrap_or_default(),
            probe_peers: true,
            held: snapshot.held.contains(&self.target.pod_uid),
        };
        let limit = ANSWER_TIMEOUT + wait;
        let answer = match tokio::time::timeout(limit, client.apply(request)).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(format!("{:?}: {}", status.code(), truncate(status.message()))),
            Err(_) => Err(format!("timed out after {} s", limit.as_secs())),
        };
        let (outcome, result) = match &answer {
            Err(_) => (Outcome::Failed, PushResult::Unreachable),
            Ok(answer) => match answer.outcome() {
                ApplyOutcome::Adopted | ApplyOutcome::Unchanged => {
                    (Outcome::Acknowledged { state: answer.state }, PushResult::Acknowledged)
                }
                ApplyOutcome::Older => (Outcome::Older, PushResult::Older),
                ApplyOutcome::Refused | ApplyOutcome::Unspecified => (Outcome::Failed, PushResult::Refused),
            },
        };
        self.metrics.count_push(result);
        if self.reports.update(&self.target.pod_uid, |report| update_report(report, snapshot, answer)) {
            tracing::debug!(node = %self.target.name, version = %snapshot.version, ?result, "a node responded");
            self.triggers.trigger(&self.key);
        }
        outcome
    }
}

/// A request that the node answers only when its state changes, or after a while.
#[derive(Clone, Copy, Debug)]
struct LongPoll {
    /// The known state.
    state: u64,
    /// The longest delay.
    wait: Duration,
}

/// The delay before the next request to the node, after an answer with this state.
fn next_pause(long_poll: Option<LongPoll>, state: u64, elapsed: Duration) -> Duration {
    match long_poll {
        None => Duration::ZERO,
        Some(long_poll) if long_poll.state != state => MIN_PAUSE,
        // It answered early without a change.
        Some(long_poll) if elapsed < long_poll.wait / 2 => POLL_INTERVAL,
        Some(_) => Duration::ZERO,
    }
}

/// Waits for a newer snapshot; returns false if there will be none.
async fn wait_for_newer(newest: &watch::Receiver<Option<Arc<VersionedSnapshot>>>) -> bool {
    // A clone, so that the receiver of the loop does not mark the new version as seen.
    newest.clone().changed().await.is_ok()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The node has the snapshot that was sent.
    Acknowledged { state: u64 },
    /// The node has a newer one.
    Older,
    /// The node could not be reached, or rejected the snapshot.
    Failed,
}

fn update_report(report: &mut Report, snapshot: &VersionedSnapshot, answer: Result<ApplyResponse, String>) {
    let mut answer = match answer {
        Ok(answer) => answer,
        Err(error) => {
            report.unreachable = Some(error);
            return;
        }
    };
    report.handoff = answer.handoff.unwrap_or_default();
    let replicas = answer.replicas.take().unwrap_or_default();
    report.machine = replicas.machine;
    report.key_value_groups = replicas.groups;
    report.unreachable = None;
    report.applied = Some(Applied {
        version: convert::version(answer.version.as_ref()),
        ring_hash: answer.ring_hash,
        boot: answer.boot,
    });
    report.fingerprints = Some((answer.certificate.clone(), answer.authorities.clone()));
    report.connectivity = answer.connectivity.take();
    if let Some(connectivity) = &mut report.connectivity {
        connectivity.probe_error = truncate(&connectivity.probe_error);
    }
    report.taking_over = answer.taking_over;
    report.draining = answer.draining;
    report.secrets.clone_from(&answer.secrets);
    report.loaders = loader_reports(&answer, &report.loaders);
    let findings = answer.loaders.iter().flat_map(|loader| {
        loader.findings.iter().map(|finding| truncate(&format!("group {}: {finding}", loader.group)))
    });
    report.query_findings = findings.take(MAX_FEEDS).collect();
    let feed = |FeedState { database, caught_up, findings }: &FeedState| {
        let findings = findings.iter().take(MAX_FEEDS).map(|finding| truncate(finding)).collect();
        (truncate(database), FeedReport { caught_up: *caught_up, findings })
    };
    report.feeds = answer.feeds.iter().take(MAX_FEEDS).map(feed).collect();
    report.refusal = match answer.outcome() {
        ApplyOutcome::Refused | ApplyOutcome::Unspecified => {
            let faults = answer.faults.iter().take(MAX_ERRORS).map(|error| truncate(error)).collect();
            Some(Refusal { version: snapshot.version, faults })
        }
        _ => None,
    };
}

/// The reports on the loaders. A loader that keeps failing keeps its first error.
fn loader_reports(
    answer: &ApplyResponse,
    before: &BTreeMap<(String, String), Reach>,
) -> BTreeMap<(String, String), Reach> {
    let reach = |state: &LoaderState| {
        let name = (truncate(&state.group), truncate(&state.loader));
        let reach = match (state.reach(), before.get(&name)) {
            (LoaderReach::Unspecified | LoaderReach::NotAsked, _) => Reach::NotAsked,
            (LoaderReach::Answers, _) => Reach::Answers,
            (LoaderReach::Fails, Some(failing @ Reach::Fails(_))) => failing.clone(),
            (LoaderReach::Fails, _) => Reach::Fails(truncate(&state.failure)),
        };
        (name, reach)
    };
    answer.loaders.iter().take(MAX_LOADERS).map(reach).collect()
}

fn jittered(pause: Duration) -> Duration {
    pause.mul_f64(rand::random_range(0.5..=1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_request_follows_soon_after_a_change_and_later_after_an_early_answer() {
        let wait = Duration::from_secs(20);
        let long_poll = Some(LongPoll { state: 1, wait });
        assert_eq!(
            next_pause(None, 1, Duration::ZERO),
            Duration::ZERO,
            "it has the newest snapshot, and delays its next answer"
        );
        assert_eq!(next_pause(long_poll, 2, Duration::ZERO), MIN_PAUSE);
        assert_eq!(next_pause(long_poll, 1, Duration::ZERO), POLL_INTERVAL, "it drains");
        assert_eq!(next_pause(long_poll, 1, wait), Duration::ZERO);
    }

    #[test]
    fn a_failing_loader_keeps_its_first_error() {
        let answer = |reach: LoaderReach, failure: &str| {
            let group = "users".to_owned();
            let loader = "people".to_owned();
            let state = LoaderState {
                group,
                loader,
                reach: reach.into(),
                failure: failure.to_owned(),
                findings: Vec::new(),
            };
            ApplyResponse { loaders: vec![state], ..ApplyResponse::default() }
        };
        let first = loader_reports(&answer(LoaderReach::Fails, "first"), &BTreeMap::new());
        assert_eq!(first.values().next(), Some(&Reach::Fails("first".to_owned())));
        assert_eq!(loader_reports(&answer(LoaderReach::Fails, "second"), &first), first);
        let recovered = loader_reports(&answer(LoaderReach::Answers, ""), &first);
        assert_eq!(recovered.values().next(), Some(&Reach::Answers));
        assert_eq!(
            loader_reports(&answer(LoaderReach::Fails, "second"), &recovered).values().next(),
            Some(&Reach::Fails("second".to_owned()))
        );
    }
}
