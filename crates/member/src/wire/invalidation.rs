//! The messages for Removes and Sets: purges, stores, heartbeats and fencing.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::named::GroupName;
use groupcache_cluster::peer::{
    Absent, Ask, ClientCopies, ClientCopiesRequest, FenceRequest, HeartbeatOutcome, HeartbeatReply,
    HeartbeatRequest, KeyPositions, LeaseSecret, LogCursor, LogPage, LoggedPurge, PeerAnswer, PeerError,
    PurgeAck, PurgeOutcome, PurgeReport, PurgeRequest, PurgeRound, PurgeTarget, RemoveId, Reply, Request,
    Resume, StoreRequest,
};
use groupcache_cluster::selector::Selector;
use groupcache_group::direct::{PlacementId, Restriction, RestrictionReport};
use groupcache_proto::cluster::purge_response::ClientCopies as WireCopies;
use groupcache_proto::cluster::{self as wire, beat_response};
use groupcache_proto::convert;
use groupcache_ring::snapshot::MAX_MEMBERS;
use groupcache_store::value::Key;
use tokio::time::Instant;
use tonic::Status;

use crate::configuration::MAX_PURGE_TIMEOUT;
use crate::wire::MAX_KEYS;
use crate::wire::handoff::{any_key, key};
use crate::wire::{
    Head, RequestMessage, check_count, invalid, item_from_wire, item_to_wire, millis, require_caller,
};

/// The value of `round` that makes a message without keys a [`ClientCopiesRequest`].
const QUERY_ROUND: u32 = 3;

/// The requests that share the message `PurgeRequest`.
pub(crate) enum PurgeCall {
    Purge(PurgeRequest),
    ClientCopies(ClientCopiesRequest),
    ReleaseLease(Resume),
}

/// The answers that share the message `PurgeResponse`.
pub(crate) enum PurgeAnswer {
    Purge(PurgeAck),
    ClientCopies(ClientCopies),
    ReleaseLease,
}

impl Ask for PurgeCall {
    type Answer = PurgeAnswer;

    fn into_request(self) -> Request {
        match self {
            PurgeCall::Purge(request) => Request::Purge(request),
            PurgeCall::ClientCopies(request) => Request::ClientCopies(request),
            PurgeCall::ReleaseLease(request) => Request::ReleaseLease(request),
        }
    }

    fn answer(answer: PeerAnswer) -> Option<PurgeAnswer> {
        match answer {
            PeerAnswer::Purge(ack) => Some(PurgeAnswer::Purge(ack)),
            PeerAnswer::ClientCopies(copies) => Some(PurgeAnswer::ClientCopies(copies)),
            PeerAnswer::ReleaseLease(()) => Some(PurgeAnswer::ReleaseLease),
            _ => None,
        }
    }

    fn into_answer(answer: PurgeAnswer) -> PeerAnswer {
        match answer {
            PurgeAnswer::Purge(ack) => PeerAnswer::Purge(ack),
            PurgeAnswer::ClientCopies(copies) => PeerAnswer::ClientCopies(copies),
            PurgeAnswer::ReleaseLease => PeerAnswer::ReleaseLease(()),
        }
    }
}

impl RequestMessage for wire::PurgeRequest {
    type Request = PurgeCall;
    type Answer = wire::PurgeResponse;

    fn new(Head { caller, group, .. }: Head, call: &PurgeCall, _: Instant) -> Self {
        let empty = wire::PurgeRequest { caller, group, store_follows: Some(false), ..Default::default() };
        match call {
            PurgeCall::Purge(request) => {
                let (keys, tags, prefixes) = target_to_wire(&request.what);
                wire::PurgeRequest {
                    keys,
                    whole_group: request.what == PurgeTarget::Group,
                    tags,
                    prefixes,
                    window_ms: millis(request.window),
                    round: round_to_wire(request.round),
                    purge_id: request.id.0,
                    source_version: request.source_version,
                    store_follows: Some(request.store_follows),
                    placement: request.placement.map(|placement| placement.0),
                    absent: request.absent.as_ref().map(|absent| absent.nodes.to_vec()).unwrap_or_default(),
                    fence_ms: request.absent.as_ref().map_or(0, |absent| millis(absent.fence_time) + 1),
                    ..empty
                }
            }
            PurgeCall::ClientCopies(request) => {
                wire::PurgeRequest { round: QUERY_ROUND, purge_id: request.id.0, ..empty }
            }
            PurgeCall::ReleaseLease(Resume { secret, attempt }) => {
                let lease =
                    wire::ClientLease { secret: Bytes::copy_from_slice(&secret.0), attempt: *attempt };
                wire::PurgeRequest { round: QUERY_ROUND, release: Some(lease), ..empty }
            }
        }
    }

    fn into_request(self, _: Instant) -> Result<(Head, PurgeCall), Status> {
        let what = target_from_wire(self.whole_group, self.keys, self.tags, self.prefixes)?;
        let id = RemoveId(self.purge_id);
        let round = if self.round > 1 { PurgeRound::Second } else { PurgeRound::First };
        let is_empty = matches!(&what, PurgeTarget::Keys(keys) if keys.is_empty());
        let call = if let Some(wire::ClientLease { secret, attempt }) = self.release {
            let secret = secret[..].try_into().map_err(|_| invalid("a lease's secret must have 16 bytes"))?;
            PurgeCall::ReleaseLease(Resume { secret: LeaseSecret(secret), attempt })
        } else if self.round == QUERY_ROUND && is_empty {
            PurgeCall::ClientCopies(ClientCopiesRequest { id })
        } else {
            PurgeCall::Purge(PurgeRequest {
                what,
                window: Duration::from_millis(self.window_ms).min(MAX_PURGE_TIMEOUT),
                source_version: self.source_version,
                id,
                round,
                placement: self.placement.map(PlacementId),
                absent: absent_from_wire(self.absent, self.fence_ms)?,
                store_follows: self.store_follows.unwrap_or_default(),
            })
        };
        Ok((Head { caller: self.caller, group: self.group, deadline_ms: None }, call))
    }

    fn new_answer(Reply { version, answer }: Reply<PurgeAnswer>, _: Instant) -> wire::PurgeResponse {
        let response = match answer {
            PurgeAnswer::Purge(ack) => wire::PurgeResponse { boot: ack.boot, ..outcome_to_wire(ack.outcome) },
            PurgeAnswer::ClientCopies(copies) => copies_to_wire(copies),
            PurgeAnswer::ReleaseLease => wire::PurgeResponse::default(),
        };
        let version = Some(convert::version_to_wire(version));
        wire::PurgeResponse { version, ..response }
    }

    /// A response does not say what it answers, so it is read as the answer to a purge; see [`as_client_copies`].
    fn read_answer(response: wire::PurgeResponse, _: Instant) -> Option<Reply<PurgeAnswer>> {
        // Release 0.8 also sets `refused` while its clients hold copies.
        let outcome = if response.refused && response.client_copies.is_none() {
            PurgeOutcome::UnknownGroup
        } else {
            PurgeOutcome::Purged(PurgeReport {
                generation: response.generation,
                marked: response.marked_keys[..].try_into().ok().map(KeyPositions),
                clients: copies_from_wire(&response),
                fenced: response.fenced,
            })
        };
        let answer = PurgeAnswer::Purge(PurgeAck { boot: response.boot, outcome });
        Some(Reply { version: convert::version(response.version.as_ref()), answer })
    }
}

/// Converts the decoded response to a [`ClientCopiesRequest`] into its answer.
pub(crate) fn as_client_copies(Reply { version, answer }: Reply) -> Result<Reply, PeerError> {
    match answer {
        PeerAnswer::Purge(PurgeAck { outcome: PurgeOutcome::Purged(report), .. }) => {
            Ok(Reply { version, answer: PeerAnswer::ClientCopies(report.clients) })
        }
        _ => Err(PeerError::Refused("it cannot report the copies of its clients".into())),
    }
}

fn absent_from_wire(nodes: Vec<String>, fence_ms: u64) -> Result<Option<Absent>, Status> {
    check_count(nodes.len(), MAX_MEMBERS, "nodes")?;
    if nodes.is_empty() {
        return Ok(None);
    }
    Ok(Some(Absent {
        nodes: nodes.into(),
        fence_time: Duration::from_millis(fence_ms).min(MAX_PURGE_TIMEOUT),
    }))
}

fn round_to_wire(round: PurgeRound) -> u32 {
    match round {
        PurgeRound::First => 1,
        PurgeRound::Second => 2,
    }
}

/// The keys, tags and prefixes of a target.
fn target_to_wire(what: &PurgeTarget) -> (Vec<Bytes>, Vec<String>, Vec<Bytes>) {
    match what {
        PurgeTarget::Keys(keys) => (keys.iter().map(Key::to_bytes).collect(), Vec::new(), Vec::new()),
        PurgeTarget::Group => (Vec::new(), Vec::new(), Vec::new()),
        PurgeTarget::Matching(selector) => {
            (Vec::new(), selector.tags().to_vec(), selector.prefixes().to_vec())
        }
    }
}

fn target_from_wire(
    whole_group: bool,
    keys: Vec<Bytes>,
    tags: Vec<String>,
    prefixes: Vec<Bytes>,
) -> Result<PurgeTarget, Status> {
    check_count(keys.len(), MAX_KEYS, "keys")?;
    if whole_group {
        return Ok(PurgeTarget::Group);
    }
    if !tags.is_empty() || !prefixes.is_empty() {
        let selector = Selector::new(tags, prefixes).map_err(|error| invalid(error.to_string()))?;
        return Ok(PurgeTarget::Matching(selector));
    }
    // A key that no group allows cannot be cached. Another key of the purge takes its place, because the answer refers
    // to keys by their positions.
    let Some(valid) = keys.iter().cloned().find_map(any_key) else { return Ok(PurgeTarget::Keys([].into())) };
    Ok(PurgeTarget::Keys(keys.into_iter().map(|key| any_key(key).unwrap_or_else(|| valid.clone())).collect()))
}

fn outcome_to_wire(outcome: PurgeOutcome) -> wire::PurgeResponse {
    match outcome {
        PurgeOutcome::Purged(report) => wire::PurgeResponse {
            marked_keys: report.marked.map(|keys| keys.0.to_vec()).unwrap_or_default(),
            generation: report.generation,
            fenced: report.fenced,
            ..copies_to_wire(report.clients)
        },
        PurgeOutcome::UnknownGroup => wire::PurgeResponse { refused: true, ..Default::default() },
    }
}

fn copies_to_wire(copies: ClientCopies) -> wire::PurgeResponse {
    let none = wire::PurgeResponse::default();
    let rounded_up = |time| millis(time).saturating_add(1);
    match copies {
        ClientCopies::Dropped => none,
        ClientCopies::Held(time, keys) => wire::PurgeResponse {
            client_copies: Some(WireCopies::ClientsMs(rounded_up(time))),
            held_keys: keys.0.to_vec(),
            ..none
        },
        ClientCopies::OfPredecessor(time) => wire::PurgeResponse {
            client_copies: Some(WireCopies::PredecessorClientsMs(rounded_up(time))),
            ..none
        },
    }
}

fn copies_from_wire(response: &wire::PurgeResponse) -> ClientCopies {
    match response.client_copies {
        None => ClientCopies::Dropped,
        Some(WireCopies::ClientsMs(ms)) => {
            let keys = response.held_keys[..].try_into().map_or(KeyPositions::ALL, KeyPositions);
            ClientCopies::Held(Duration::from_millis(ms), keys)
        }
        Some(WireCopies::PredecessorClientsMs(ms)) => ClientCopies::OfPredecessor(Duration::from_millis(ms)),
    }
}

impl RequestMessage for wire::StoreRequest {
    type Request = StoreRequest;
    type Answer = wire::StoreResponse;

    fn new(Head { caller, group, .. }: Head, request: &StoreRequest, now: Instant) -> Self {
        let key = request.key.to_bytes();
        let value = Some(item_to_wire(&request.entry, now));
        wire::StoreRequest {
            caller,
            group,
            key,
            value,
            generation: request.generation,
            direct: request.is_direct,
        }
    }

    fn into_request(self, now: Instant) -> Result<(Head, StoreRequest), Status> {
        let entry = item_from_wire(self.value.ok_or_else(|| invalid("the value is missing"))?, now);
        let request =
            StoreRequest { key: key(self.key)?, entry, generation: self.generation, is_direct: self.direct };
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

    fn new(Head { caller, .. }: Head, request: &HeartbeatRequest, _: Instant) -> Self {
        let (placement, lifting) = match request.report.restriction {
            Restriction::None => (None, false),
            Restriction::Active(placement) => (Some(placement.0), false),
            Restriction::Lifting(placement) => (Some(placement.0), true),
        };
        let cursor = request.cursor.map(cursor_to_wire);
        wire::BeatRequest {
            caller,
            cursor,
            placement,
            lifting,
            restriction_sequence: request.report.sequence,
        }
    }

    fn into_request(self, _: Instant) -> Result<(Head, HeartbeatRequest), Status> {
        require_caller(&self.caller)?;
        let restriction = match self.placement.map(PlacementId) {
            None => Restriction::None,
            Some(placement) if self.lifting => Restriction::Lifting(placement),
            Some(placement) => Restriction::Active(placement),
        };
        let report = RestrictionReport { restriction, sequence: self.restriction_sequence };
        let request = HeartbeatRequest { cursor: self.cursor.map(cursor_from_wire), report };
        Ok((Head { caller: self.caller, group: String::new(), deadline_ms: None }, request))
    }

    fn new_answer(Reply { version, answer }: Reply<HeartbeatReply>, _: Instant) -> wire::BeatResponse {
        let outcome = match answer.outcome {
            HeartbeatOutcome::Granted(length) => {
                beat_response::Outcome::Granted(wire::Granted { for_ms: millis(length) })
            }
            HeartbeatOutcome::Fenced => beat_response::Outcome::Fenced(wire::Fenced {}),
            HeartbeatOutcome::Behind => beat_response::Outcome::Behind(wire::Behind {}),
            HeartbeatOutcome::NotYet(time) => {
                beat_response::Outcome::Starting(wire::Starting { for_ms: millis(time) })
            }
        };
        wire::BeatResponse {
            version: Some(convert::version_to_wire(version)),
            outcome: Some(outcome),
            lived_ms: answer.uptime.map(millis).unwrap_or_default(),
            log: answer.log.as_ref().map(page_to_wire),
            rules_out_predecessor: answer.rules_out_predecessor,
            confirms_restriction: answer.confirms_restriction,
        }
    }

    fn read_answer(answer: wire::BeatResponse, _: Instant) -> Option<Reply<HeartbeatReply>> {
        use beat_response::Outcome;
        let outcome = match answer.outcome {
            Some(Outcome::Granted(granted)) => {
                HeartbeatOutcome::Granted(Duration::from_millis(granted.for_ms))
            }
            Some(Outcome::Fenced(_)) => HeartbeatOutcome::Fenced,
            Some(Outcome::Behind(_)) => HeartbeatOutcome::Behind,
            Some(Outcome::Starting(starting)) => {
                HeartbeatOutcome::NotYet(Duration::from_millis(starting.for_ms))
            }
            None => HeartbeatOutcome::NotYet(Duration::ZERO),
        };
        let uptime = (answer.lived_ms > 0).then(|| Duration::from_millis(answer.lived_ms));
        let version = convert::version(answer.version.as_ref());
        let log = answer.log.and_then(page_from_wire);
        let rules_out_predecessor = answer.rules_out_predecessor;
        let confirms_restriction = answer.confirms_restriction;
        Some(Reply {
            version,
            answer: HeartbeatReply { outcome, uptime, log, rules_out_predecessor, confirms_restriction },
        })
    }
}

fn cursor_to_wire(LogCursor { log, position }: LogCursor) -> wire::LogCursor {
    wire::LogCursor { log, position }
}

fn cursor_from_wire(wire::LogCursor { log, position }: wire::LogCursor) -> LogCursor {
    LogCursor { log, position }
}

fn page_to_wire(page: &LogPage) -> wire::LogPage {
    let mut purges = Vec::with_capacity(page.purges.len());
    for purge in &page.purges {
        let (keys, tags, prefixes) = target_to_wire(&purge.what);
        purges.push(wire::LoggedPurge {
            group: purge.group.to_string(),
            known_as: purge.group.known_as(),
            keys,
            whole_group: purge.what == PurgeTarget::Group,
            tags,
            prefixes,
            window_ms: millis(purge.window),
            source_version: purge.source_version,
        });
    }
    wire::LogPage { end: Some(cursor_to_wire(page.end)), latest: page.latest, purges }
}

/// `None` for a page without a cursor, which proves nothing.
fn page_from_wire(page: wire::LogPage) -> Option<LogPage> {
    let end = cursor_from_wire(page.end?);
    let mut purges = Vec::with_capacity(page.purges.len());
    for purge in page.purges {
        let what = target_from_wire(purge.whole_group, purge.keys, purge.tags, purge.prefixes);
        purges.push(LoggedPurge {
            group: GroupName::received(purge.group, purge.known_as),
            // A record must not be skipped, and a Flush covers whatever it meant.
            what: what.unwrap_or(PurgeTarget::Group),
            window: Duration::from_millis(purge.window_ms).min(MAX_PURGE_TIMEOUT),
            source_version: purge.source_version,
        });
    }
    Some(LogPage { purges, end, latest: page.latest })
}

impl RequestMessage for wire::FenceRequest {
    type Request = FenceRequest;
    type Answer = wire::FenceResponse;

    fn new(Head { caller, .. }: Head, request: &FenceRequest, _: Instant) -> Self {
        let nodes = request.nodes.to_vec();
        wire::FenceRequest { caller, purge_id: request.id.0, nodes, unfence: request.unfence }
    }

    fn into_request(self, _: Instant) -> Result<(Head, FenceRequest), Status> {
        check_count(self.nodes.len(), MAX_MEMBERS, "nodes")?;
        let request =
            FenceRequest { id: RemoveId(self.purge_id), nodes: self.nodes.into(), unfence: self.unfence };
        Ok((Head { caller: self.caller, group: String::new(), deadline_ms: None }, request))
    }

    /// The caller of this method adds the names of the nodes.
    fn new_answer(Reply { version, answer }: Reply<Duration>, _: Instant) -> wire::FenceResponse {
        let remaining = wire::RemainingLease { node: String::new(), remaining_ms: millis(answer) };
        wire::FenceResponse { version: Some(convert::version_to_wire(version)), remaining: vec![remaining] }
    }

    fn read_answer(answer: wire::FenceResponse, _: Instant) -> Option<Reply<Duration>> {
        let remaining = answer.remaining.iter().map(|one| one.remaining_ms).max().unwrap_or(0);
        // The message rounds the time down, so add a millisecond to be safe.
        let remaining = Duration::from_millis(remaining.saturating_add(1));
        Some(Reply { version: convert::version(answer.version.as_ref()), answer: remaining })
    }
}
