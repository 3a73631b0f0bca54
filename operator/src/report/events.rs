//! Emits events for significant condition transitions, rather than for every reconcile.

use groupcache_crds::CacheCluster;
use groupcache_ring::hash::xxh64;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::runtime::events::{Event, EventType, Recorder};
use kube::{Resource, ResourceExt};

use crate::report::conditions::ConditionStatus::{self, False, True};
use crate::report::conditions::{
    AVAILABLE, CERTIFICATES_READY, CONFIGURATION_APPLIED, DEGRADED, LOADERS_REACHABLE, PAUSED, PROGRESSING,
    REPLICATED, reason,
};

/// The longest note that the API server accepts, in bytes.
const MAX_NOTE_BYTES: usize = 1024;

/// Writes events for the changes between two states of the conditions.
pub async fn publish_changes(recorder: &Recorder, cluster: &CacheCluster, now: &[Condition]) {
    let before = cluster.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    for (type_, condition) in important_changes(before, now) {
        let event = Event {
            type_,
            reason: condition.reason.clone(),
            note: Some(truncate(&condition.message).to_owned()),
            action: condition.type_.clone(),
            secondary: None,
        };
        publish(recorder, cluster, &event).await;
    }
}

/// Logs a warning about a cluster, and writes it as an event.
pub async fn warn(recorder: &Recorder, cluster: &CacheCluster, reason: &str, note: &str) {
    tracing::warn!(cluster = %cluster.name_any(), namespace = ?cluster.namespace(), "{note}");
    let event = Event {
        type_: EventType::Warning,
        reason: reason.to_owned(),
        note: Some(truncate(note).to_owned()),
        // The recorder merges events that differ only in their notes, and keeps the first note.
        action: format!("Apply/{:016x}", xxh64(note.as_bytes())),
        secondary: None,
    };
    publish(recorder, cluster, &event).await;
}

/// Writes one event. If that fails, the error is only logged.
pub async fn publish(recorder: &Recorder, cluster: &CacheCluster, event: &Event) {
    if let Err(error) = recorder.publish(event, &cluster.object_ref(&())).await {
        tracing::warn!(%error, reason = %event.reason, "an event could not be written");
    }
}

/// The part of a text that fits into a note.
fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_NOTE_BYTES)]
}

/// The important changes of conditions, and the type of the event for each.
fn important_changes<'a>(before: &[Condition], now: &'a [Condition]) -> Vec<(EventType, &'a Condition)> {
    let changed = now.iter().filter(|condition| {
        let old = before.iter().find(|old| old.type_ == condition.type_);
        old.map(|old| (&old.status, &old.reason)) != Some((&condition.status, &condition.reason))
    });
    changed.filter_map(|condition| event_type(before, condition).map(|type_| (type_, condition))).collect()
}

fn event_type(before: &[Condition], condition: &Condition) -> Option<EventType> {
    let old = before.iter().find(|old| old.type_ == condition.type_);
    let was = |status| old.is_some_and(|old| ConditionStatus::of(old) == status);
    // Progressing is True with Reconciling at first, before the operator knows what the change needs.
    let is_reported = was(True) && old.is_some_and(|old| old.reason != reason::RECONCILING);
    match (condition.type_.as_str(), ConditionStatus::of(condition), condition.reason.as_str()) {
        (AVAILABLE, True, _) if !was(True) => Some(EventType::Normal),
        (AVAILABLE, False, reason::NO_NODE_SERVES) if was(True) => Some(EventType::Warning),
        (DEGRADED, True, _) => Some(EventType::Warning),
        (DEGRADED, False, _) if was(True) => Some(EventType::Normal),
        (LOADERS_REACHABLE | REPLICATED, False, _) => Some(EventType::Warning),
        (LOADERS_REACHABLE | REPLICATED, True, _) if was(False) => Some(EventType::Normal),
        (CONFIGURATION_APPLIED, False, reason::INVALID | reason::REFUSED | reason::SECRET_PENDING)
        | (CERTIFICATES_READY, False, _) => Some(EventType::Warning),
        (CERTIFICATES_READY, True, _) if was(False) => Some(EventType::Normal),
        (PAUSED, True, _) => Some(EventType::Normal),
        (PAUSED, False, _) if was(True) => Some(EventType::Normal),
        (CONFIGURATION_APPLIED, True, _) if !was(True) => Some(EventType::Normal),
        // The reason changes with every pod of a rollout. Only the beginning and the end are reported.
        (PROGRESSING, True, reason::SCALING | reason::ROLLING_OUT) if !is_reported => Some(EventType::Normal),
        (PROGRESSING, False, reason::COMPLETE) if was(True) => Some(EventType::Normal),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;

    fn condition(type_: &str, status: ConditionStatus, reason: &str) -> Condition {
        Condition {
            type_: type_.into(),
            status: status.as_str().into(),
            reason: reason.into(),
            message: String::new(),
            observed_generation: None,
            last_transition_time: Time(jiff::Timestamp::UNIX_EPOCH),
        }
    }

    #[test]
    fn only_important_changes_are_reported_each_once() {
        let serving = condition(AVAILABLE, True, reason::SERVING);
        let down = condition(AVAILABLE, False, reason::NO_NODE_SERVES);
        let pulling = condition(DEGRADED, True, crate::observe::pods::IMAGE_PULL_FAILED);
        let killed = condition(DEGRADED, True, crate::observe::pods::OUT_OF_MEMORY);
        let events = |before: Option<&Condition>, now: &Condition| {
            let before: Vec<Condition> = before.into_iter().cloned().collect();
            let now = std::slice::from_ref(now);
            important_changes(&before, now)
                .into_iter()
                .map(|(type_, c)| (type_, c.reason.clone()))
                .collect::<Vec<_>>()
        };
        let one = |type_, reason: &str| vec![(type_, reason.to_owned())];
        assert_eq!(events(None, &down), []);
        assert_eq!(events(Some(&down), &serving), one(EventType::Normal, "Serving"));
        assert_eq!(events(Some(&serving), &serving), []);
        assert_eq!(events(Some(&serving), &down), one(EventType::Warning, "NoNodeServes"));
        assert_eq!(events(Some(&pulling), &pulling), []);
        assert_eq!(events(Some(&pulling), &killed), one(EventType::Warning, "OutOfMemory"));
    }

    #[test]
    fn a_long_note_is_cut_to_the_bytes_that_the_api_server_accepts() {
        let long = "é".repeat(600);
        assert_eq!((truncate(&long).len(), truncate("short")), (1024, "short"));
        assert_eq!(truncate(&format!("a{long}")).len(), 1023, "no character is cut in two");
    }

    #[test]
    fn the_beginning_and_the_end_of_a_rollout_are_reported() {
        let progress = |status, reason: &str| condition(PROGRESSING, status, reason);
        let row = [
            progress(False, reason::COMPLETE),
            progress(True, reason::RECONCILING),
            progress(True, reason::ROLLING_OUT),
            progress(True, reason::SCALING),
            progress(True, reason::WAITING_FOR_PODS),
            progress(True, reason::ROLLING_OUT),
            progress(True, reason::RING_CHANGING),
            progress(False, reason::COMPLETE),
        ];
        let events = row.windows(2).flat_map(|two| important_changes(&two[..1], &two[1..]));
        let events: Vec<_> = events.map(|(type_, condition)| (type_, condition.reason.as_str())).collect();
        assert_eq!(events, [(EventType::Normal, "RollingOut"), (EventType::Normal, "Complete")]);
    }
}
