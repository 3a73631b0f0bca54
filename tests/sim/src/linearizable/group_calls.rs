//! Runs a call of a history through the public interface of `Group`.

use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::failure::{RemoveError, SetError};
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::operation::{
    Action, Condition, ETag, Effect, Expiry, Operation, parse_number, value_of,
};
use groupcache_group::group::Group;
use groupcache_history::operation::{Call, Reply, Value};
use groupcache_key_value::program::Decided;
use groupcache_key_value::results::{Applied, Former, Returning, UpdateError};
use groupcache_ring::hash::xxh64;
use groupcache_store::value::Key;
use tokio::time::Instant;

use crate::linearizable::memory::PAGE_BYTES;

/// How the values of a key are stored.
#[derive(Clone, Copy, Debug)]
pub(super) enum Encoding {
    Number,
    /// The number, padded to a length that depends on it and on this salt.
    Page(u64),
}

impl Encoding {
    fn encode(self, value: Value) -> Bytes {
        let number = value.to_string().into_bytes();
        let Encoding::Page(salt) = self else { return number.into() };
        let padding = (xxh64(&number) ^ salt) as usize % (PAGE_BYTES - number.len());
        [number, vec![0; padding]].concat().into()
    }

    /// Anything but an intact value becomes one that no call stores, so the check rejects it.
    fn decode(self, bytes: &Bytes) -> Value {
        let number = bytes.split(|byte| *byte == 0).next().and_then(parse_number);
        number.filter(|value| self.encode(*value) == *bytes).unwrap_or(Value::MIN)
    }
}

/// Why a call has no reply.
#[derive(Clone, Debug)]
pub(super) enum CallError {
    GroupFull,
    Other(String),
}

impl CallError {
    fn other(error: impl Display) -> Self {
        CallError::Other(format!("{error}"))
    }
}

impl From<SetError> for CallError {
    fn from(error: SetError) -> Self {
        if error.is_full() { CallError::GroupFull } else { CallError::other(error) }
    }
}

impl From<UpdateError> for CallError {
    fn from(error: UpdateError) -> Self {
        if let UpdateError::Set(error) = error { error.into() } else { CallError::other(error) }
    }
}

impl From<RemoveError> for CallError {
    fn from(error: RemoveError) -> Self {
        SetError::Remove(error).into()
    }
}

pub(super) async fn run(
    group: &Arc<Group>,
    key: Key,
    encoding: Encoding,
    call: Call,
    deadline: Instant,
) -> Result<Reply, CallError> {
    let encode = |value| encoding.encode(value);
    let decode = |bytes: &Bytes| encoding.decode(bytes);
    let equals = |value| Condition::OneOf(vec![ETag::of(&encode(value))]);
    let apply = |operation| apply(group, key.clone(), operation, deadline);
    let store = |value, ttl| Action::Store(encode(value), Expiry::After(ttl));
    Ok(match call {
        Call::Get => {
            let answer = group.get(key, Origin::Client, deadline).await.map_err(CallError::other)?;
            Reply::Value(value_of(Some(&answer.entry)).map(decode))
        }
        Call::Set(value, ttl) => {
            group.set(key, NewValue { ttl, ..encode(value).into() }, deadline).await.map(|()| Reply::Done)?
        }
        Call::SetIfAbsent(value, ttl) => {
            Reply::Flag(apply(store(value, ttl).only_if([Condition::Missing])).await?.conditions_hold)
        }
        Call::CompareAndSet(expected, value) => {
            Reply::Flag(apply(store(value, None).only_if([equals(expected)])).await?.conditions_hold)
        }
        Call::SetIfPresent(value) => {
            Reply::Flag(apply(store(value, None).only_if([Condition::Present])).await?.conditions_hold)
        }
        Call::CompareAndDelete(expected) => {
            Reply::Flag(apply(Action::Remove.only_if([equals(expected)])).await?.conditions_hold)
        }
        Call::Increment(amount) => Reply::Value(apply(Action::Add { amount, ttl: None }.into()).await?.sum),
        Call::Expire(ttl) => {
            Reply::Flag(apply(Action::Expire(Some(ttl)).only_if([Condition::Present])).await?.conditions_hold)
        }
        Call::Delete => group.remove(vec![key], None, deadline).await.map(|_| Reply::Done)?,
        Call::DeleteAndCount => Reply::Flag(group.remove(vec![key], None, deadline).await?.existed == 1),
        Call::GetAndDelete => Reply::Value(apply(Action::Remove.into()).await?.former.as_ref().map(decode)),
        Call::Flush => group.flush(None, deadline).await.map(|()| Reply::Done)?,
    })
}

/// Runs an operation at the key's primary or, about half of the time, in the caller, as scripts do.
async fn apply(
    group: &Arc<Group>,
    key: Key,
    operation: Operation,
    deadline: Instant,
) -> Result<Effect, CallError> {
    let group = group.for_updates()?;
    if group.stats().sets.is_multiple_of(2) {
        let applied = group.apply(&key, operation, None, Returning::Value, deadline.into()).await?;
        let Applied { conditions_hold, former, sum } = applied.map_err(CallError::other)?;
        return Ok(Effect { conditions_hold, former: former.and_then(Former::into_value), sum });
    }
    match group.update(&key, None, |present| operation.decide(present), deadline).await? {
        Decided::Here(effect) => effect.map_err(CallError::other),
        Decided::AtPrimary(_) => unreachable!("there is no program"),
    }
}
