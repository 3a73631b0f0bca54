//! Multi-key Gets, whose values must fit into one response.

use std::borrow::Borrow;

use bytes::Bytes;
use groupcache_group::group::{Origin, Served};
use groupcache_group::value::Key;
use groupcache_member::ports::outgoing::buffered::BufferReservation;
use groupcache_member::ports::outgoing::{SendPermit, UnsentResponses};
use tokio::time::Instant;

use crate::calls::incoming::BudgetExhausted;
use crate::calls::{CallError, CallerCalls, MAX_MANY_BYTES, check_key_count};

/// The results of a multi-key Get in request order, before a send permit is acquired.
#[derive(Debug)]
pub(crate) struct ManyResults {
    pub(crate) results: Vec<Result<Served, CallError>>,
    /// The size of all values.
    pub(crate) bytes: usize,
    /// Reserves memory for the values until the permit is acquired.
    pub(crate) buffer: BufferReservation,
}

impl CallerCalls<'_> {
    /// Gets several keys and acquires one send permit for all of them. Returns one result per key, in request order.
    ///
    /// # Errors
    /// If the request as a whole is invalid, or the memory budget is exhausted.
    pub(crate) async fn get_many(
        &self,
        group: &str,
        keys: Vec<Bytes>,
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<(Vec<Result<Served, CallError>>, Option<SendPermit>), CallError> {
        let ManyResults { results, bytes, buffer: _buffer } =
            self.collect_many(group, &keys, deadline, unsent).await?;
        Ok((results, unsent.reserve(group, bytes, deadline).await?))
    }

    /// Like [`Self::get_many`], but without acquiring a send permit.
    ///
    /// # Errors
    /// If the request as a whole is invalid, or the memory budget for its values is exhausted.
    pub(crate) async fn collect_many<K: Borrow<[u8]> + AsRef<[u8]> + Sync>(
        &self,
        group: &str,
        keys: &[K],
        deadline: Instant,
        unsent: &UnsentResponses,
    ) -> Result<ManyResults, CallError> {
        let mut buffer = unsent.buffer_reservation(group, MAX_MANY_BYTES);
        let group = self.readable(group)?;
        check_key_count(keys.len())?;
        let limit = group.settings().max_key_bytes;
        // The group always answers its first key, even if the budget is exhausted, so skip leading invalid keys.
        let invalid = keys.iter().take_while(|&key| Key::check(key.borrow(), limit).is_err()).count();
        let answers = group.serve_many(&keys[invalid..], Origin::Client, deadline, &mut buffer).await;
        let bytes = answers.iter().flatten().map(Served::bytes).sum();
        if !buffer.grow(bytes) {
            return Err(BudgetExhausted.into());
        }
        let mut answers = answers.into_iter();
        let result_of = |(at, key): (usize, &K)| {
            let error = match if at < invalid { None } else { answers.next() } {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(error)) => error.into(),
                // Only the first keys are answered if the values of all of them are too large.
                None if buffer.is_full() => BudgetExhausted.into(),
                None => CallError::TooLarge,
            };
            Key::check(key.borrow(), limit)?;
            Err(error)
        };
        Ok(ManyResults { results: keys.iter().enumerate().map(result_of).collect(), bytes, buffer })
    }
}
