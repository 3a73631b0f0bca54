//! Gets of several keys. Their values must fit into one response.

use std::sync::Arc;

use bytes::Bytes;
use groupcache_group::group::{Answer, Group, Origin};
use groupcache_group::value::Key;
use groupcache_member::ports::outgoing::buffered::BufferRoom;
use groupcache_member::ports::outgoing::{SendPermit, UnsentResponses};
use tokio::time::Instant;

use crate::access::rules::Verb;
use crate::calls::incoming::NoRoom;
use crate::calls::{CallError, CallerCalls, MAX_MANY_BYTES, check_key_count};

/// The results of several keys in the order of the request, without a permit to send them.
#[derive(Debug)]
pub(crate) struct Gathered {
    pub(crate) results: Vec<Result<Answer, CallError>>,
    /// The size of all values.
    pub(crate) bytes: usize,
    /// Memory for the values until they have a permit.
    pub(crate) buffer: BufferRoom,
}

impl CallerCalls<'_> {
    /// The group of that name, for many Gets of this caller.
    ///
    /// # Errors
    /// If there is no such group, or the caller may not Get from it.
    pub(crate) fn readable_group(&self, group: &str) -> Result<Arc<Group>, CallError> {
        self.allow(Verb::Get, group)?;
        self.group(group)
    }

    /// Gets several keys, with one permit to send all answers. Each key has its own result, in the order of the
    /// request.
    ///
    /// # Errors
    /// If the whole request is invalid, or there is not enough memory for it.
    pub(crate) async fn get_many(
        &self,
        group: &str,
        keys: Vec<Bytes>,
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<(Vec<Result<Answer, CallError>>, Option<SendPermit>), CallError> {
        let Gathered { results, bytes, buffer: _buffer } = self.gather(group, keys, deadline, unsent).await?;
        Ok((results, unsent.reserve(bytes, deadline).await?))
    }

    /// The same without a permit to send the answers.
    ///
    /// # Errors
    /// If the whole request is invalid, or there is not enough memory for its values.
    pub(crate) async fn gather(
        &self,
        group: &str,
        keys: Vec<Bytes>,
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<Gathered, CallError> {
        self.allow(Verb::Get, group)?;
        check_key_count(keys.len())?;
        let group = self.group(group)?;
        let limit = group.settings().max_key_bytes;
        let mut checked = Vec::with_capacity(keys.len());
        let check = |key| {
            let key = Key::new(key, limit);
            checked.push(key.as_ref().map(drop).map_err(|error| *error));
            key.ok()
        };
        let valid = keys.into_iter().filter_map(check).collect();
        let mut buffer = unsent.buffer_room(MAX_MANY_BYTES);
        let answers = group.get_many(valid, Origin::Client, deadline, &mut buffer).await;
        let bytes = answers.iter().flatten().map(|answer| answer.entry.value_bytes()).sum();
        if !buffer.grow(bytes) {
            return Err(NoRoom.into());
        }
        // The group answers only the first keys if the values of all of them are too large.
        let missing = || if buffer.is_full() { NoRoom.into() } else { CallError::TooLarge };
        let mut answers = answers.into_iter();
        let mut next = || answers.next().map_or_else(|| Err(missing()), |answer| Ok(answer?));
        let results = checked.into_iter().map(|key| key.map_err(CallError::from).and_then(|()| next()));
        Ok(Gathered { results: results.collect(), bytes, buffer })
    }
}
