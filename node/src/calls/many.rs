//! Gets of several keys. Their values must fit into one response.

use std::borrow::Borrow;

use bytes::Bytes;
use groupcache_group::group::{Answer, Origin};
use groupcache_group::value::Key;
use groupcache_member::ports::outgoing::buffered::BufferReservation;
use groupcache_member::ports::outgoing::{SendPermit, UnsentResponses};
use tokio::time::Instant;

use crate::calls::incoming::NoRoom;
use crate::calls::{CallError, CallerCalls, MAX_MANY_BYTES, check_key_count};

/// The results of several keys in the order of the request, without a permit to send them.
#[derive(Debug)]
pub(crate) struct Gathered {
    pub(crate) results: Vec<Result<Answer, CallError>>,
    /// The size of all values.
    pub(crate) bytes: usize,
    /// Memory for the values until they have a permit.
    pub(crate) buffer: BufferReservation,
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
    pub(crate) async fn gather<K: Borrow<[u8]> + AsRef<[u8]> + Sync>(
        &self,
        group: &str,
        keys: &[K],
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<Gathered, CallError> {
        let group = self.readable(group)?;
        check_key_count(keys.len())?;
        let mut buffer = unsent.buffer_reservation(MAX_MANY_BYTES);
        let limit = group.settings().max_key_bytes;
        // The group answers its first key even without room. That should be a valid one.
        let invalid = keys.iter().take_while(|&key| Key::check(key.borrow(), limit).is_err()).count();
        let answers = group.get_many(&keys[invalid..], Origin::Client, deadline, &mut buffer).await;
        let bytes = answers.iter().flatten().map(|answer| answer.entry.value_bytes()).sum();
        if !buffer.grow(bytes) {
            return Err(NoRoom.into());
        }
        let mut answers = answers.into_iter();
        let result_of = |(at, key): (usize, &K)| {
            let error = match if at < invalid { None } else { answers.next() } {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(error)) => error.into(),
                // Only the first keys are answered if the values of all of them are too large.
                None if buffer.is_full() => NoRoom.into(),
                None => CallError::TooLarge,
            };
            Key::check(key.borrow(), limit)?;
            Err(error)
        };
        Ok(Gathered { results: keys.iter().enumerate().map(result_of).collect(), bytes, buffer })
    }
}
