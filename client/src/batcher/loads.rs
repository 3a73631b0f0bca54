//! Tracks the getters that run for one stream, and queues their results.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use groupcache_proto::cache as wire;
use groupcache_proto::cache::getter_result::Outcome;
use prost::Message;
use tokio_util::task::AbortOnDropHandle;
use tonic::Code;

use crate::getter::KeyResult;

/// The size of a part of a large value, and of the results that fill a message. It leaves room for calls.
const PART_BYTES: usize = 32 << 10;

/// A node's limits for the tags of a result, and for its texts. The client applies them too, because an oversized
/// message would end the stream for all calls.
const MAX_TAGS: usize = 1024;
const MAX_TAG_BYTES: usize = 16 << 10;
const MAX_TEXT_BYTES: usize = 1024;

#[derive(Debug)]
struct Attempt {
    /// Larger values are announced first. 0: no limit.
    announce_above_bytes: usize,
    /// The getter is dropped when none of its keys is needed any more.
    _task: Arc<AbortOnDropHandle<()>>,
}

#[derive(Debug, Default)]
pub(super) struct Loads {
    running: BTreeMap<u64, Attempt>,
    /// Results that wait until the node has memory for them.
    announced: BTreeMap<u64, wire::GetterResult>,
    results: VecDeque<wire::GetterResult>,
}

impl Loads {
    pub(super) fn start(&mut self, request: &wire::GetterRequest, task: AbortOnDropHandle<()>) {
        let task = Arc::new(task);
        let announce_above_bytes = request.announce_above_bytes as usize;
        for attempt in &request.attempts {
            self.running.insert(attempt.id, Attempt { announce_above_bytes, _task: task.clone() });
        }
    }

    /// Has the node ask another caller.
    pub(super) fn decline(&mut self, request: &wire::GetterRequest) {
        let declined =
            |attempt: &wire::LoadAttempt| bare_result(attempt.id, Outcome::Declined(wire::NoArguments {}));
        self.results.extend(request.attempts.iter().map(declined));
    }

    /// Queues a result, unless its attempt was canceled.
    pub(super) fn finish(&mut self, attempt_id: u64, result: KeyResult) {
        let Some(attempt) = self.running.remove(&attempt_id) else { return };
        let bytes = result.value_bytes();
        let result = to_wire(attempt_id, result);
        if attempt.announce_above_bytes > 0 && bytes > attempt.announce_above_bytes {
            self.announced.insert(attempt_id, result);
            self.results.push_back(bare_result(attempt_id, Outcome::AnnouncedBytes(bytes as u64)));
        } else {
            self.results.push_back(result);
        }
    }

    /// Queues an announced result.
    pub(super) fn set_ready(&mut self, attempt_id: u64) {
        self.results.extend(self.announced.remove(&attempt_id));
    }

    pub(super) fn cancel_attempt(&mut self, attempt_id: u64) {
        if self.running.remove(&attempt_id).is_none() {
            self.announced.remove(&attempt_id);
            self.results.retain(|result| result.attempt_id != attempt_id);
        }
    }

    pub(super) fn is_running(&self) -> bool {
        !self.running.is_empty() || !self.announced.is_empty()
    }

    pub(super) fn has_results(&self) -> bool {
        !self.results.is_empty()
    }

    /// The results for the next message. Large values go one after another, so that the node buffers only one.
    pub(super) fn take_results(&mut self) -> Vec<wire::GetterResult> {
        let mut taken = Vec::new();
        let mut bytes = 0;
        while bytes < PART_BYTES
            && let Some(mut result) = self.results.pop_front()
        {
            if let Some(Outcome::Value(value)) = &mut result.outcome
                && value.len() > PART_BYTES
            {
                taken.push(bare_result(result.attempt_id, Outcome::Part(value.split_to(PART_BYTES))));
                self.results.push_front(result);
                break;
            }
            bytes += result.encoded_len();
            taken.push(result);
        }
        taken
    }
}

fn bare_result(attempt_id: u64, outcome: Outcome) -> wire::GetterResult {
    wire::GetterResult { attempt_id, outcome: Some(outcome), ..Default::default() }
}

fn to_wire(attempt_id: u64, result: KeyResult) -> wire::GetterResult {
    let loaded = match result {
        KeyResult::Loaded(loaded) => loaded,
        KeyResult::Declined => return bare_result(attempt_id, Outcome::Declined(wire::NoArguments {})),
        KeyResult::Failed(message) => {
            let failure = wire::GetterFailure { code: Code::Unknown.into(), message: truncated(message) };
            return bare_result(attempt_id, Outcome::Failure(failure));
        }
    };
    let mut result = wire::GetterResult {
        attempt_id,
        outcome: Some(loaded.value.map_or(Outcome::NotFound(wire::NotFound {}), Outcome::Value)),
        ttl_ms: loaded.ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)),
        source_version: loaded.source_version,
        content_type: truncated(loaded.content_type),
        tags: loaded.tags,
    };
    if result.tags.len() > MAX_TAGS || result.tags.iter().map(String::len).sum::<usize>() > MAX_TAG_BYTES {
        // Still over the limit, so that the node knows that it lacks some of the tags.
        result.tags = vec!["x".repeat(MAX_TAG_BYTES + 1)];
    }
    result
}

fn truncated(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
    text
}
