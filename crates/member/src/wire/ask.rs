//! The message for all requests without a dedicated one. These are the requests about key-value groups.

use std::time::Duration;

use groupcache_group::metadata::Item;
use groupcache_group::peer::{Answer, Reply, Request};
use groupcache_group::replica::{
    Filling, KeyRange, Part, Reading, RecentChanges, ReplicaAnswer, ReplicaQuestion, Standing, Turn,
    WantedShare,
};
use groupcache_group::value::{Entry, Key, Outcome};
use groupcache_proto::cluster::ask_request::Question as WireQuestion;
use groupcache_proto::cluster::ask_response::Told as WireAnswer;
use groupcache_proto::cluster::{self as wire, filling};
use groupcache_proto::convert;
use groupcache_ring::snapshot::MAX_MEMBERS;
use tokio::time::Instant;
use tonic::Status;

use crate::wire::handoff::{any_key, key};
use crate::wire::invalidation::{basis_from_wire, basis_to_wire};
use crate::wire::{
    Head, RequestMessage, check_count, entry_from_wire, entry_to_wire, invalid, item_from_wire, item_to_wire,
    millis, require_caller,
};

/// Maximum prefixes in a list request. Each is compared with every key.
const MAX_PREFIXES: usize = 16;

impl RequestMessage for wire::AskRequest {
    type Request = Request;
    type Answer = wire::AskResponse;

    fn new(Head { caller, group, deadline_ms }: Head, request: &Request, _: Instant) -> Self {
        let question = match request {
            Request::Replica(question) => Some(request_to_wire(question.clone())),
            // These have messages of their own.
            Request::Fetch(_)
            | Request::FetchMany(_)
            | Request::Purge(_)
            | Request::Store(_)
            | Request::Peek(_)
            | Request::PeekMany(_)
            | Request::Keys(_)
            | Request::Heartbeat(_)
            | Request::KeyValue(_)
            | Request::Bar(_) => None,
        };
        wire::AskRequest { caller, group, deadline_ms: deadline_ms.unwrap_or_default(), question }
    }

    fn into_request(self, _: Instant) -> Result<(Head, Request), Status> {
        require_caller(&self.caller)?;
        let unknown = || invalid("the request type is not supported by this release");
        let request = request_from_wire(self.question.ok_or_else(unknown)?)?;
        Ok((Head { caller: self.caller, group: self.group, deadline_ms: Some(self.deadline_ms) }, request))
    }

    fn new_answer(Reply { version, answer }: Reply, now: Instant) -> wire::AskResponse {
        let told = match answer {
            Answer::Replica(answer) => Some(answer_to_wire(answer, now)),
            Answer::Fetch(_)
            | Answer::FetchMany(_)
            | Answer::Purge(_)
            | Answer::Store(_)
            | Answer::Peek(_)
            | Answer::PeekMany(_)
            | Answer::Keys(_)
            | Answer::Heartbeat(_)
            | Answer::KeyValue(_)
            | Answer::Bar(_) => None,
        };
        wire::AskResponse { version: Some(convert::version_to_wire(version)), told }
    }

    fn read_answer(answer: wire::AskResponse, now: Instant) -> Option<Reply> {
        let version = convert::version(answer.version.as_ref());
        Some(Reply { version, answer: answer_from_wire(answer.told?, now) })
    }
}

fn request_to_wire(question: ReplicaQuestion) -> WireQuestion {
    match question {
        ReplicaQuestion::Standing => WireQuestion::Standing(wire::StandingQuestion {}),
        ReplicaQuestion::Part { copy, part, share } => {
            let share =
                share.map(|WantedShare { ring, former_ring }| wire::WantedShare { ring, former_ring });
            WireQuestion::Part(wire::PartQuestion { copy, part, share })
        }
        ReplicaQuestion::ChangesWithin(time) => WireQuestion::ChangesWithinMs(millis(time)),
        ReplicaQuestion::Read(key) => WireQuestion::Read(key.to_bytes()),
        ReplicaQuestion::List(KeyRange { from, limit, prefixes }) => WireQuestion::List(wire::ListQuestion {
            from,
            limit: u32::try_from(limit).unwrap_or(u32::MAX),
            prefixes,
        }),
        ReplicaQuestion::Turn(key) => WireQuestion::Turn(key.to_bytes()),
        ReplicaQuestion::UpdateTurn(key) => WireQuestion::UpdateTurn(key.to_bytes()),
        ReplicaQuestion::Fill(Filling { key, token, outcome, ttl }) => WireQuestion::Fill(wire::Filling {
            key: key.to_bytes(),
            token,
            outcome: outcome.map(|outcome| match outcome {
                Outcome::Value(value) => filling::Outcome::Value(value),
                Outcome::NotFound => filling::Outcome::NotFound(wire::NotFound::default()),
            }),
            ttl_ms: ttl.map(millis),
        }),
        ReplicaQuestion::Extend { key, token } => {
            WireQuestion::Extend(wire::TurnExtension { key: key.to_bytes(), token })
        }
        ReplicaQuestion::Finished(numbers) => WireQuestion::Finished(wire::FinishedChanges { numbers }),
    }
}

fn request_from_wire(question: WireQuestion) -> Result<Request, Status> {
    Ok(Request::Replica(match question {
        WireQuestion::Standing(_) => ReplicaQuestion::Standing,
        WireQuestion::Part(wire::PartQuestion { copy, part, share }) => {
            check_count(share.as_ref().map_or(0, |share| share.former_ring.len()), MAX_MEMBERS, "members")?;
            let share =
                share.map(|wire::WantedShare { ring, former_ring }| WantedShare { ring, former_ring });
            ReplicaQuestion::Part { copy, part, share }
        }
        WireQuestion::ChangesWithinMs(ms) => ReplicaQuestion::ChangesWithin(Duration::from_millis(ms)),
        WireQuestion::Read(bytes) => ReplicaQuestion::Read(key(bytes)?),
        WireQuestion::List(wire::ListQuestion { from, limit, prefixes }) => {
            check_count(prefixes.len(), MAX_PREFIXES, "prefixes")?;
            ReplicaQuestion::List(KeyRange { from, limit: limit as usize, prefixes })
        }
        WireQuestion::Turn(bytes) => ReplicaQuestion::Turn(key(bytes)?),
        WireQuestion::UpdateTurn(bytes) => ReplicaQuestion::UpdateTurn(key(bytes)?),
        WireQuestion::Fill(wire) => ReplicaQuestion::Fill(Filling {
            key: key(wire.key)?,
            token: wire.token,
            outcome: wire.outcome.map(|outcome| match outcome {
                filling::Outcome::Value(value) => Outcome::Value(value),
                filling::Outcome::NotFound(_) => Outcome::NotFound,
            }),
            ttl: wire.ttl_ms.map(Duration::from_millis),
        }),
        WireQuestion::Extend(wire::TurnExtension { key: bytes, token }) => {
            ReplicaQuestion::Extend { key: key(bytes)?, token }
        }
        WireQuestion::Finished(wire::FinishedChanges { numbers }) => ReplicaQuestion::Finished(numbers),
    }))
}

fn answer_to_wire(answer: ReplicaAnswer, now: Instant) -> WireAnswer {
    match answer {
        ReplicaAnswer::Standing(Standing {
            whole,
            remembers,
            uptime,
            barred: fenced,
            highest,
            entries,
            complete_for,
        }) => WireAnswer::Standing(wire::Standing {
            whole,
            remembers,
            lived_ms: millis(uptime),
            barred_ms: fenced.map(millis),
            highest,
            entries,
            complete_for,
        }),
        ReplicaAnswer::Reading(Reading { entry, basis, is_certain }) => WireAnswer::Reading(wire::Reading {
            entry: entry.map(|entry| item_to_wire(&entry, now)),
            basis: Some(basis_to_wire(basis)),
            certain: is_certain,
        }),
        ReplicaAnswer::Changes(RecentChanges { keys, flushed, highest, is_whole }) => {
            let (hashes, numbers) = keys.into_iter().unzip();
            WireAnswer::Changes(wire::RecentChanges { hashes, numbers, flushed, highest, whole: is_whole })
        }
        ReplicaAnswer::Listed { keys, has_more } => WireAnswer::Listed(wire::ListedKeys {
            keys: keys.iter().map(Key::to_bytes).collect(),
            more: has_more,
        }),
        ReplicaAnswer::Part(Part { parts, highest, entries }) => {
            let keyed = |(key, entry): &(Key, Item)| wire::KeyedEntry {
                key: key.to_bytes(),
                entry: Some(item_to_wire(entry, now)),
            };
            WireAnswer::Part(wire::CopiedPart {
                parts,
                highest,
                entries: entries.iter().map(keyed).collect(),
            })
        }
        ReplicaAnswer::Entry(Entry { outcome: Outcome::NotFound, .. }) => {
            WireAnswer::NotFound(wire::NotFound::default())
        }
        ReplicaAnswer::Entry(entry) => WireAnswer::Entry(entry_to_wire(&entry, now)),
        ReplicaAnswer::Turn(Turn { token, lapses }) => {
            WireAnswer::Turn(wire::GivenTurn { token, lapses_in_ms: millis(lapses) })
        }
        ReplicaAnswer::Done => WireAnswer::Done(wire::Done {}),
        ReplicaAnswer::Foreign => WireAnswer::Foreign(wire::ForeignToken {}),
        ReplicaAnswer::Lapsed => WireAnswer::Lapsed(wire::LapsedToken {}),
        ReplicaAnswer::Failed(reason) => WireAnswer::Failed(reason),
        ReplicaAnswer::NotWhole => WireAnswer::NotWhole(wire::NotWhole {}),
    }
}

fn answer_from_wire(answer: WireAnswer, now: Instant) -> Answer {
    Answer::Replica(match answer {
        WireAnswer::Standing(wire) => ReplicaAnswer::Standing(Standing {
            whole: wire.whole,
            remembers: wire.remembers,
            uptime: Duration::from_millis(wire.lived_ms),
            barred: wire.barred_ms.map(Duration::from_millis),
            highest: wire.highest,
            entries: wire.entries,
            complete_for: wire.complete_for,
        }),
        WireAnswer::Reading(wire::Reading { entry, basis, certain }) => ReplicaAnswer::Reading(Reading {
            entry: entry.map(|entry| item_from_wire(entry, now)),
            basis: basis_from_wire(basis.unwrap_or_default()),
            is_certain: certain,
        }),
        WireAnswer::Changes(wire::RecentChanges { hashes, numbers, flushed, highest, whole }) => {
            let keys = hashes.into_iter().zip(numbers).collect();
            ReplicaAnswer::Changes(RecentChanges { keys, flushed, highest, is_whole: whole })
        }
        WireAnswer::Listed(wire::ListedKeys { keys, more }) => {
            ReplicaAnswer::Listed { keys: keys.into_iter().filter_map(any_key).collect(), has_more: more }
        }
        WireAnswer::Part(wire::CopiedPart { parts, highest, entries }) => {
            let keyed = |wire: wire::KeyedEntry| Some((any_key(wire.key)?, item_from_wire(wire.entry?, now)));
            ReplicaAnswer::Part(Part {
                parts,
                highest,
                entries: entries.into_iter().filter_map(keyed).collect(),
            })
        }
        WireAnswer::Entry(entry) => ReplicaAnswer::Entry(entry_from_wire(entry, now)),
        WireAnswer::NotFound(_) => {
            let outcome = Outcome::NotFound;
            ReplicaAnswer::Entry(Entry { outcome, loaded: now, expires: None, source_version: None })
        }
        WireAnswer::Turn(wire::GivenTurn { token, lapses_in_ms }) => {
            ReplicaAnswer::Turn(Turn { token, lapses: Duration::from_millis(lapses_in_ms) })
        }
        WireAnswer::Done(_) => ReplicaAnswer::Done,
        WireAnswer::Foreign(_) => ReplicaAnswer::Foreign,
        WireAnswer::Lapsed(_) => ReplicaAnswer::Lapsed,
        WireAnswer::Failed(reason) => ReplicaAnswer::Failed(reason),
        WireAnswer::NotWhole(_) => ReplicaAnswer::NotWhole,
    })
}
