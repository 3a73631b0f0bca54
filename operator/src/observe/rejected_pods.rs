//! Finds out why pods cannot be created, for example a quota, a policy or a missing priority class. Only events record
//! the cause.

use std::time::Duration;

use groupcache_crds::CacheCluster;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::events::v1::Event;
use kube::api::ListParams;
use kube::{Client, ResourceExt};
use tokio::time::Instant;

use crate::names;
use crate::observe::pods::{self, OBJECT_REFUSED, Problem};

/// How long pods must be missing before their events are read. In a rollout each pod is missing for a moment.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// The reason of the StatefulSet's event for a pod that could not be created.
const CREATE_FAILED: &str = "FailedCreate";
/// The reason of the event for a created pod.
const CREATED: &str = "SuccessfulCreate";
/// The maximum number of events to read.
const MAX_EVENTS: u32 = 200;

/// The cause of missing pods, if the StatefulSet has reported a failure since it last created one. `since` is the time
/// of the first reconcile with missing pods.
///
/// # Errors
/// If the API server does not respond.
pub async fn find_cause(
    client: &Client,
    cluster: &CacheCluster,
    statefulset: &StatefulSet,
    missing: bool,
    since: &mut Option<Instant>,
) -> kube::Result<Option<Problem>> {
    let Some(uid) = statefulset.uid().filter(|_| missing) else {
        *since = None;
        return Ok(None);
    };
    if since.get_or_insert_with(Instant::now).elapsed() < GRACE_PERIOD {
        return Ok(None);
    }
    let events = names::api::<Event>(client, cluster);
    let selector = format!("regarding.uid={uid}");
    let events = events.list(&ListParams::default().fields(&selector).limit(MAX_EVENTS)).await?;
    Ok(last_failure(&events.items))
}

/// The newest event about pods, if it reports a failure.
fn last_failure(events: &[Event]) -> Option<Problem> {
    let is_creation = |event: &&Event| matches!(event.reason.as_deref(), Some(CREATE_FAILED | CREATED));
    let newest = events.iter().filter(is_creation).max_by_key(|event| last_time(event))?;
    let text = newest.note.as_deref().filter(|_| newest.reason.as_deref() == Some(CREATE_FAILED))?;
    Some(Problem { reason: OBJECT_REFUSED, text: pods::truncate(text) })
}

/// The last time of an event. Repeated events are counted in one object.
fn last_time(event: &Event) -> Option<Timestamp> {
    let series = event.series.as_ref().map(|series| series.last_observed_time.0);
    let legacy = event.deprecated_last_timestamp.as_ref().map(|time| time.0);
    let created = event.metadata.creation_timestamp.as_ref().map(|time| time.0);
    [series, event.event_time.as_ref().map(|time| time.0), legacy, created].into_iter().flatten().max()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn event(reason: &str, second: u32) -> Event {
        let event = json!({
            "metadata": {"name": format!("{reason}{second}"), "creationTimestamp": "2026-01-01T00:00:00Z"},
            "eventTime": null,
            "deprecatedLastTimestamp": format!("2026-01-01T00:00:{second:02}Z"),
            "reason": reason,
            "note": format!("{reason} at {second}"),
        });
        serde_json::from_value(event).expect("an event")
    }

    #[test]
    fn only_the_newest_event_about_pods_counts() {
        let text = |events: &[Event]| last_failure(events).map(|problem| problem.text);
        assert_eq!(text(&[]), None);
        assert_eq!(text(&[event(CREATED, 1), event(CREATE_FAILED, 2)]).as_deref(), Some("FailedCreate at 2"));
        assert_eq!(text(&[event(CREATE_FAILED, 3), event(CREATED, 4)]), None, "a pod was created later");
        let later = [event(CREATE_FAILED, 3), event("FailedDelete", 9), event(CREATED, 1)];
        assert_eq!(text(&later).as_deref(), Some("FailedCreate at 3"));
    }
}
