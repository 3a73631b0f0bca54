//! A call of a session that the cache cannot answer at once.

use std::sync::Arc;

use bytes::Bytes;
use groupcache_cluster::answer::Answer;
use groupcache_cluster::caller::{Getter, Offer};
use groupcache_member::configuration::MAX_KEY_BYTES;
use groupcache_ports::outgoing::UnsentResponses;
use groupcache_proto::cache::{self as wire, key_result};
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::calls::CallError;
use crate::calls::reads::{Admitted, QueuedHit, Read, Reader};
use crate::calls::responses::{failure, key_result as result_of};
use crate::grpc::session::answer_parts::AnswerParts;
use crate::grpc::session::options::CallOptions;
use crate::grpc::stream::StreamContext;
use crate::traces;

/// The memory for a key's offer and attempt.
const OFFER_BYTES: usize = 256;

/// The keys that are still to be answered. They are copies, because slices would keep their message in memory.
pub(super) enum MissingKeys {
    Get(Bytes),
    /// The keys after the first `answered` ones.
    GetMany {
        answered: usize,
        keys: Vec<Bytes>,
    },
}

impl MissingKeys {
    pub(super) fn of_get(key: &[u8]) -> Self {
        MissingKeys::Get(Bytes::copy_from_slice(key))
    }

    /// The answer if their call fails. For a GetMany, it follows the cached results and applies to all remaining keys.
    pub(super) fn failed(&self, id: u64, error: &CallError) -> AnswerParts {
        let result = wire::KeyResult { result: Some(key_result::Result::Failure(failure(error))) };
        match self {
            MissingKeys::Get(_) => AnswerParts::get(id, result, None),
            MissingKeys::GetMany { .. } => AnswerParts::rest_failed(id, result),
        }
    }
}

/// A call that has to wait for a load, a fetch or memory.
pub(super) struct SlowCall {
    pub(super) id: u64,
    pub(super) admitted: Admitted,
    pub(super) deadline: Instant,
    pub(super) options: Arc<CallOptions>,
    pub(super) getter: Option<Getter>,
    pub(super) missing: MissingKeys,
    /// The value of a Get that waits only for the memory to send it.
    pub(super) queued_hit: Option<Box<QueuedHit>>,
}

impl SlowCall {
    fn keys(&self) -> &[Bytes] {
        match &self.missing {
            MissingKeys::Get(key) => std::slice::from_ref(key),
            MissingKeys::GetMany { keys, .. } => keys,
        }
    }

    /// Its memory while it is queued.
    pub(super) fn queued_bytes(&self) -> usize {
        let CallOptions { target, trace, .. } = &*self.options;
        let options = size_of::<CallOptions>() + target.name.len() + trace.parent.len() + trace.state.len();
        size_of::<Self>()
            + options
            + self.keys().iter().map(|key| size_of::<Bytes>() + key.len()).sum::<usize>()
    }

    /// The memory for its keys while it runs.
    pub(super) fn key_bytes(&self) -> usize {
        let overhead = if self.getter.is_some() { OFFER_BYTES } else { 0 };
        self.keys().iter().map(|key| key.len() + overhead).sum()
    }

    pub(super) fn failed(&self, error: &CallError) -> AnswerParts {
        self.missing.failed(self.id, error)
    }

    pub(super) async fn run(mut self, context: StreamContext, unsent: UnsentResponses) -> AnswerParts {
        let queued_hit = self.queued_hit.take();
        let _offer = self.offer();
        let span = traces::session_call(&self.options.trace);
        let answer = std::pin::pin!(self.answer(queued_hit, &context, &unsent));
        span.around(answer).await.unwrap_or_else(|error| self.failed(&error))
    }

    fn offer(&self) -> Option<Offer> {
        let keys = self.keys().iter().filter_map(|key| Key::new(key.clone(), MAX_KEY_BYTES as usize).ok());
        Some(self.options.loader.as_ref()?.offer(self.getter.as_ref()?, keys.collect()))
    }

    async fn answer(
        &self,
        queued_hit: Option<Box<QueuedHit>>,
        context: &StreamContext,
        unsent: &UnsentResponses,
    ) -> Result<AnswerParts, CallError> {
        let target = &self.options.target;
        let reader = Reader::open(context.calls.of(context.caller), &target.name)?.with_mode(target.mode);
        match &self.missing {
            MissingKeys::Get(key) => {
                let read = match queued_hit {
                    Some(hit) => reader.resume(*hit, key),
                    None => Read::Miss(self.admitted),
                };
                let (answer, permit) =
                    reader.finish_with_permit(read, key.clone(), self.deadline, unsent).await?;
                let result = result_of(self.accept(key, 0, answer), context.calls.now());
                Ok(AnswerParts::get(self.id, result, permit))
            }
            MissingKeys::GetMany { answered, keys } => {
                let (results, permit) = reader.get_many(self.admitted, keys, self.deadline, unsent).await?;
                let now = context.calls.now();
                let results = results.into_iter().zip(keys).zip(*answered..).map(|((result, key), index)| {
                    result_of(result.and_then(|answer| self.accept(key, index, answer)), now)
                });
                Ok(AnswerParts::get_many(self.id, None, results.collect(), permit))
            }
        }
    }

    /// Lends an answer. A caller with a getter trusts "not found", so it gets an error if nobody has loaded the key.
    fn accept(&self, key: &[u8], index: usize, answer: Answer) -> Result<Answer, CallError> {
        if answer.lacks_getter && self.getter.is_some() {
            return Err(CallError::NotCached);
        }
        self.options.lend(key, &answer, self.id, index);
        Ok(answer)
    }
}
