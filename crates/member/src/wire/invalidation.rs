//! The messages for Removes and Sets: purges, stores, heartbeats and fencing (`Bar` on the wire).

use std::time::Duration;

use groupcache_group::peer::{
    BarRequest, HeartbeatOutcome, HeartbeatReply, HeartbeatRequest, PurgeAck, PurgeRequest, PurgeTarget,
    RemoveId, Reply, StoreRequest,
};
use groupcache_group::replica::Change;
use groupcache_group::selector::Selector;
use groupcache_group::value::Key;
use groupcache_proto::cluster::{self as wire, beat_response};
use groupcache_proto::convert;
use groupcache_ring::snapshot::MAX_MEMBERS;
use tokio::time::Instant;
use tonic::Status;

use crate::cluster::MAX_KEYS;
use crate::configuration::MAX_PURGE_TIMEOUT;
use crate::wire::handoff::{any_key, key};
use crate::wire::{
    Head, RequestMessage, check_count, invalid, item_from_wire, item_to_wire, millis, require_caller,
};

impl RequestMessage for wire::PurgeRequest {
    type Request = PurgeRequest;
    type Answer = wire::PurgeResponse;

    fn new(Head { caller, group, .. }: Head, request: &PurgeRequest, _: Instant) -> Self {
        let (keys, selector) = match &request.what {
            PurgeTarget::Keys(keys) => (keys.iter().map(Key::to_bytes).collect(), None),
            PurgeTarget::Group => (Vec::new(), None),
            PurgeTarget::Matching(selector) => (Vec::new(), Some(selector)),
        };
        wire::PurgeRequest {
            caller,
            group,
            keys,
            whole_group: request.what == PurgeTarget::Group,
            tags: selector.map(Selector::tags).unwrap_or_default().to_vec(),
            prefixes: selector.map(Selector::prefixes).unwrap_or_default().to_vec(),
            window_ms: millis(request.window),
            round: request.round,
            purge_id: request.id.0,
            source_version: request.source_version,
            store_follows: Some(request.store_follows),
            change: None,
        }
    }

    fn into_request(self, _: Instant) -> Result<(Head, PurgeRequest), Status> {
        let keys = self.keys.len();
        check_count(keys, MAX_KEYS, "keys")?;
        let request = PurgeRequest {
            what: if self.whole_group {
                PurgeTarget::Group
            } else if !self.tags.is_empty() || !self.prefixes.is_empty() {
                let selector = Selector::new(self.tags, self.prefixes);
                PurgeTarget::Matching(selector.map_err(|error| invalid(error.to_string()))?)
            } else {
                // A key that no group allows cannot be cached.
                PurgeTarget::Keys(self.keys.into_iter().filter_map(any_key).collect())
            },
            window: Duration::from_millis(self.window_ms).min(MAX_PURGE_TIMEOUT),
            source_version: self.source_version,
            id: RemoveId(self.purge_id),
            round: self.round,
            // Older releases omit this field, so assume that a single-key purge may belong to a Set.
            store_follows: self.store_follows.unwrap_or(keys == 1),
            // Such a write is never applied, so only its version matters.
            change: self.change.map(|change| Change { number: change.number }),
        };
        Ok((Head { caller: self.caller, group: self.group, deadline_ms: None }, request))
    }

    fn new_answer(Reply { version, answer }: Reply<PurgeAck>, _: Instant) -> wire::PurgeResponse {
        let PurgeAck {
            boot,
            barred: fenced,
            generation,
            highest,
            refused,
            checks_basis,
            holds,
            is_latest,
            knows_tags,
        } = answer;
        let version = Some(convert::version_to_wire(version));
        let is_latest = Some(is_latest);
        wire::PurgeResponse {
            version,
            boot,
            barred: fenced,
            generation,
            highest,
            refused,
            checks_basis,
            holds,
            is_latest,
            knows_tags,
        }
    }

    fn read_answer(answer: wire::PurgeResponse, _: Instant) -> Option<Reply<PurgeAck>> {
        let wire::PurgeResponse {
            version,
            boot,
            barred: fenced,
            generation,
            highest,
            refused,
            checks_basis,
            holds,
            is_latest,
            knows_tags,
        } = answer;
        let is_latest = is_latest.unwrap_or(holds);
        let answer = PurgeAck {
            boot,
            barred: fenced,
            generation,
            highest,
            refused,
            checks_basis,
            holds,
            is_latest,
            knows_tags,
        };
        Some(Reply { version: convert::version(version.as_ref()), answer })
    }
}

impl RequestMessage for wire::StoreRequest {
    type Request = StoreRequest;
    type Answer = wire::StoreResponse;

    fn new(Head { caller, group, .. }: Head, request: &StoreRequest, now: Instant) -> Self {
        let key = request.key.to_bytes();
        let value = Some(item_to_wire(&request.entry, now));
        wire::StoreRequest { caller, group, key, value, generation: request.generation }
    }

    fn into_request(self, now: Instant) -> Result<(Head, StoreRequest), Status> {
        let entry = item_from_wire(self.value.ok_or_else(|| invalid("the value is missing"))?, now);
        let request = StoreRequest { key: key(self.key)?, entry, generation: self.generation };
        Ok((Head { caller: self.caller, group: self.group, deadline_ms: None }, request))
    }

    fn new_answer(Reply { version, answer: stored }: Reply<bool>, _: Instant) -> wire::StoreResponse {
        wire::StoreResponse { version: Some(convert::version_to_wire(version)), stored }
    }

    fn read_answer(answer: wire::StoreResponse, _: Instant) -> Option<Reply<bool>> {
        Some(Reply { version: convert::version(answer.version.as_ref()), answer: answer.stored })
    }
}

impl RequestMessage for wire::BeatRequest {
    type Request = HeartbeatRequest;
    type Answer = wire::BeatResponse;

    fn new(Head { caller, .. }: Head, _: &HeartbeatRequest, _: Instant) -> Self {
        wire::BeatRequest { caller }
    }

    fn into_request(self, _: Instant) -> Result<(Head, HeartbeatRequest), Status> {
        require_caller(&self.caller)?;
        Ok((Head { caller: self.caller, group: String::new(), deadline_ms: None }, HeartbeatRequest))
    }

    fn new_answer(Reply { version, answer }: Reply<HeartbeatReply>, _: Instant) -> wire::BeatResponse {
        let outcome = match answer.outcome {
            HeartbeatOutcome::Granted(length) => {
                beat_response::Outcome::Granted(wire::Granted { for_ms: millis(length) })
            }
            HeartbeatOutcome::Barred => beat_response::Outcome::Barred(wire::Barred {}),
            HeartbeatOutcome::Behind => beat_response::Outcome::Behind(wire::Behind {}),
            HeartbeatOutcome::NotYet(time) => {
                beat_response::Outcome::Starting(wire::Starting { for_ms: millis(time) })
            }
        };
        wire::BeatResponse {
            version: Some(convert::version_to_wire(version)),
            outcome: Some(outcome),
            lived_ms: answer.uptime.map(millis).unwrap_or_default(),
        }
    }

    fn read_answer(answer: wire::BeatResponse, _: Instant) -> Option<Reply<HeartbeatReply>> {
        use beat_response::Outcome;
        let outcome = match answer.outcome {
            Some(Outcome::Granted(granted)) => {
                HeartbeatOutcome::Granted(Duration::from_millis(granted.for_ms))
            }
            Some(Outcome::Barred(_)) => HeartbeatOutcome::Barred,
            Some(Outcome::Behind(_)) => HeartbeatOutcome::Behind,
            Some(Outcome::Starting(starting)) => {
                HeartbeatOutcome::NotYet(Duration::from_millis(starting.for_ms))
            }
            None => HeartbeatOutcome::NotYet(Duration::ZERO),
        };
        let uptime = (answer.lived_ms > 0).then(|| Duration::from_millis(answer.lived_ms));
        let version = convert::version(answer.version.as_ref());
        Some(Reply { version, answer: HeartbeatReply { outcome, uptime } })
    }
}

impl RequestMessage for wire::BarRequest {
    type Request = BarRequest;
    type Answer = wire::BarResponse;

    fn new(Head { caller, .. }: Head, request: &BarRequest, _: Instant) -> Self {
        let nodes = request.nodes.to_vec();
        let unfence = request.lift;
        wire::BarRequest { caller, purge_id: request.id.0, nodes, lift: unfence }
    }

    fn into_request(self, _: Instant) -> Result<(Head, BarRequest), Status> {
        check_count(self.nodes.len(), MAX_MEMBERS, "nodes")?;
        let request = BarRequest { id: RemoveId(self.purge_id), nodes: self.nodes.into(), lift: self.lift };
        Ok((Head { caller: self.caller, group: String::new(), deadline_ms: None }, request))
    }

    /// The caller of this method adds the names of the nodes.
    fn new_answer(Reply { version, answer }: Reply<Duration>, _: Instant) -> wire::BarResponse {
        let remaining = wire::RemainingGrant { node: String::new(), remaining_ms: millis(answer) };
        wire::BarResponse { version: Some(convert::version_to_wire(version)), remaining: vec![remaining] }
    }

    fn read_answer(answer: wire::BarResponse, _: Instant) -> Option<Reply<Duration>> {
        let remaining = answer.remaining.iter().map(|one| one.remaining_ms).max().unwrap_or(0);
        // The message rounds the time down, so add a millisecond to be safe.
        let remaining = Duration::from_millis(remaining.saturating_add(1));
        Some(Reply { version: convert::version(answer.version.as_ref()), answer: remaining })
    }
}
