//! The messages for reading entries from another node's main cache during a handoff.

use bytes::Bytes;
use groupcache_cluster::peer::{PeekManyRequest, PeekRequest, Reply};
use groupcache_proto::cluster as wire;
use groupcache_proto::convert;
use groupcache_store::metadata::Item;
use groupcache_store::value::Key;
use tokio::time::Instant;
use tonic::Status;

use crate::configuration::MAX_KEY_BYTES;
use crate::wire::{
    Head, MAX_KEYS, RequestMessage, check_count, invalid, item_from_wire, item_to_wire, not_found_from_wire,
    not_found_to_wire,
};

/// Parses a key that may be cached. The group's limit does not apply, because entries may predate a lower limit.
pub(super) fn any_key(bytes: Bytes) -> Option<Key> {
    key(bytes).ok()
}

/// The key of a request.
pub(super) fn key(bytes: Bytes) -> Result<Key, Status> {
    Key::new(bytes, MAX_KEY_BYTES as usize).map_err(|error| invalid(error.to_string()))
}

/// The keys of a request.
pub(super) fn keys(keys: Vec<Bytes>) -> Result<Vec<Key>, Status> {
    check_count(keys.len(), MAX_KEYS, "keys")?;
    keys.into_iter().map(key).collect()
}

impl RequestMessage for wire::PeekRequest {
    type Request = PeekRequest;
    type Answer = wire::PeekResponse;

    fn new(Head { caller, group, .. }: Head, request: &PeekRequest, _: Instant) -> Self {
        wire::PeekRequest { caller, group, key: request.key.to_bytes(), is_read: request.is_read }
    }

    fn into_request(self, _: Instant) -> Result<(Head, PeekRequest), Status> {
        let request = PeekRequest { key: key(self.key)?, is_read: self.is_read };
        Ok((Head { caller: self.caller, group: self.group, deadline_ms: None }, request))
    }

    fn new_answer(Reply { version, answer }: Reply<Option<Item>>, now: Instant) -> wire::PeekResponse {
        let (value, not_found) = match answer {
            Some(item) if item.value().is_none() => {
                (None, Some(Box::new(not_found_to_wire(&item, true, now))))
            }
            item => (item.map(|item| item_to_wire(&item, now)), None),
        };
        wire::PeekResponse { version: Some(convert::version_to_wire(version)), value, not_found }
    }

    fn read_answer(answer: wire::PeekResponse, now: Instant) -> Option<Reply<Option<Item>>> {
        let entry = answer.value.map(|entry| item_from_wire(entry, now));
        let entry = entry.or(answer.not_found.map(|absent| not_found_from_wire(*absent, now)));
        Some(Reply { version: convert::version(answer.version.as_ref()), answer: entry })
    }
}

impl RequestMessage for wire::PeekManyRequest {
    type Request = PeekManyRequest;
    type Answer = wire::PeekManyResponse;

    fn new(Head { caller, group, .. }: Head, request: &PeekManyRequest, _: Instant) -> Self {
        wire::PeekManyRequest { caller, group, keys: request.keys.iter().map(Key::to_bytes).collect() }
    }

    fn into_request(self, _: Instant) -> Result<(Head, PeekManyRequest), Status> {
        let request = PeekManyRequest { keys: keys(self.keys)? };
        Ok((Head { caller: self.caller, group: self.group, deadline_ms: None }, request))
    }

    fn new_answer(
        Reply { version, answer }: Reply<Vec<Option<Item>>>,
        now: Instant,
    ) -> wire::PeekManyResponse {
        let entries = answer
            .into_iter()
            .map(|entry| wire::PeekedEntry { value: entry.map(|entry| item_to_wire(&entry, now)) });
        wire::PeekManyResponse {
            version: Some(convert::version_to_wire(version)),
            entries: entries.collect(),
        }
    }

    fn read_answer(answer: wire::PeekManyResponse, now: Instant) -> Option<Reply<Vec<Option<Item>>>> {
        let entry = |entry: wire::PeekedEntry| entry.value.map(|value| item_from_wire(value, now));
        let entries = answer.entries.into_iter().map(entry).collect();
        Some(Reply { version: convert::version(answer.version.as_ref()), answer: entries })
    }
}
