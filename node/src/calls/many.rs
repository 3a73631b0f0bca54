//! Gets of several keys. Their values must fit into one response.

use std::borrow::Borrow;

use bytes::Bytes;
use groupcache_group::group::{Answer, Origin, ValueRoom};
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
        let Gathered { results, bytes, buffer: _buffer } =
            self.gather(group, &keys, deadline, unsent).await?;
        Ok((results, unsent.reserve(bytes, deadline).await?))
    }

    /// The same without a permit to send the answers.
    ///
    /// # Errors
    /// If the whole request is invalid, or there is not enough memory for its values.
    pub(crate) async fn gather<K: Borrow<[u8]>>(
        &self,
        group: &str,
        keys: &[K],
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<Gathered, CallError> {
        self.allow(Verb::Get, group)?;
        check_key_count(keys.len())?;
        let group = self.group(group)?;
        let mut buffer = unsent.buffer_room(MAX_MANY_BYTES);
        let (mut results, mut bytes, mut seen) = (Vec::with_capacity(keys.len()), 0, 0);
        // Most calls end here, without a copy of their keys.
        group.cached_first(keys, Origin::Client, |answer| {
            let all = bytes + answer.entry.value_bytes();
            seen += 1;
            if (&mut buffer).holds(all) || results.is_empty() {
                bytes = all;
                results.push(Ok(answer));
            }
            results.len() == seen
        });
        let limit = group.settings().max_key_bytes;
        let check = |key: &K| Key::new(Bytes::copy_from_slice(key.borrow()), limit);
        let rest: Vec<_> = keys[results.len()..].iter().map(check).collect();
        let mut answers = Vec::new();
        if seen < keys.len() {
            let valid =
                if results.len() == seen { rest.iter().flatten().cloned().collect() } else { Vec::new() };
            let mut room = RoomLeft { buffer: &mut buffer, taken: bytes };
            answers = Box::pin(group.get_many(valid, Origin::Client, deadline, &mut room)).await;
            let more = answers.iter().flatten().map(|answer| answer.entry.value_bytes()).sum();
            // The group answers its first key even without room.
            if results.is_empty() || (&mut room).holds(more) {
                bytes += more;
            } else {
                answers.clear();
            }
        }
        if !buffer.grow(bytes) {
            return Err(NoRoom.into());
        }
        // Only the first keys are answered if the values of all of them are too large.
        let missing = || if buffer.is_full() { NoRoom.into() } else { CallError::TooLarge };
        let mut answers = answers.into_iter();
        let mut next = || answers.next().map_or_else(|| Err(missing()), |answer| Ok(answer?));
        results.extend(rest.into_iter().map(|key| key.map_err(CallError::from).and_then(|_| next())));
        Ok(Gathered { results, bytes, buffer })
    }
}

/// The room for further values of a call.
struct RoomLeft<'a> {
    buffer: &'a mut BufferRoom,
    taken: usize,
}

impl ValueRoom for &mut RoomLeft<'_> {
    fn holds(&mut self, bytes: usize) -> bool {
        self.buffer.holds(self.taken + bytes)
    }
}
