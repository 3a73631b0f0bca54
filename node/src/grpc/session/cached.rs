//! Answers the leading keys of a GetMany from the cache.

use bytes::Bytes;
use groupcache_cluster::answer::Answer;
use groupcache_member::cluster::MAX_KEYS;
use groupcache_ports::outgoing::{SMALL_BYTES, SendPermit};
use groupcache_proto::cache::{self as wire, key_result};
use groupcache_proto::packed::Packer;
use tokio::time::Instant;

use crate::calls::reads::OpenGroup;
use crate::calls::responses::{get_response, response_metadata};
use crate::grpc::session::answer_parts::{AnswerParts, PART_BYTES};

/// The cached answers for the first keys of a GetMany. Small ones are packed if the client supports that.
#[derive(Default)]
pub(super) struct CachedAnswers {
    packed: Packer,
    results: Vec<wire::KeyResult>,
    /// The size of all values.
    pub(super) bytes: usize,
}

impl CachedAnswers {
    /// `see` gets each answer.
    pub(super) fn of(
        group: &OpenGroup,
        keys: &[Bytes],
        packs: bool,
        now: Instant,
        mut see: impl FnMut(Answer),
    ) -> Self {
        let mut cached = CachedAnswers::default();
        if keys.len() > MAX_KEYS {
            // The call is rejected later, with the right error.
            return cached;
        }
        if packs {
            cached.packed = Packer::with_capacity(keys.len());
        } else {
            cached.results.reserve_exact(keys.len());
        }
        group.begin_many(keys, |answer| {
            let bytes = answer.bytes();
            cached.bytes += bytes;
            let is_plain = bytes < SMALL_BYTES && answer.metadata.http_status().is_none();
            if packs && is_plain && cached.results.is_empty() {
                cached.packed.add(answer.entry.value(), &response_metadata(&answer, now));
            } else {
                cached.results.push(response_of(get_response(&answer, now)));
            }
            see(answer);
            cached.bytes < PART_BYTES
        });
        cached
    }

    pub(super) fn len(&self) -> usize {
        self.packed.len() + self.results.len()
    }

    pub(super) fn into_parts(self, id: u64, permit: Option<SendPermit>) -> AnswerParts {
        let packed = (!self.packed.is_empty()).then(|| self.packed.pack());
        AnswerParts::get_many(id, packed, self.results, permit)
    }
}

pub(super) fn response_of(response: wire::GetResponse) -> wire::KeyResult {
    wire::KeyResult { result: Some(key_result::Result::Response(response)) }
}
