//! Runs a call of a history through the public interface of `Group`.

use std::error::Error;
use std::sync::Arc;

use bytes::Bytes;
use groupcache_group::group::{Expiry, Group, Origin};
use groupcache_group::operation::{Action, Condition, ETag, Effect, Operation, parse_number, value_of};
use groupcache_group::value::Key;
use groupcache_history::operation::{Call, Reply, Value};
use tokio::time::Instant;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

pub(super) async fn run(group: &Arc<Group>, key: Key, call: Call, deadline: Instant) -> Result<Reply> {
    let apply = |operation| apply(group, key.clone(), operation, deadline);
    let store = |value, ttl| Action::Store(encode(value), Expiry::After(ttl));
    Ok(match call {
        Call::Get => {
            let answer = group.get(key, Origin::Client, deadline).await?;
            Reply::Value(value_of(Some(&answer.entry)).map(decode))
        }
        Call::Set(value, ttl) => {
            group.set(key, encode(value), ttl, None, deadline).await.map(|()| Reply::Done)?
        }
        Call::SetIfAbsent(value, ttl) => {
            Reply::Flag(apply(store(value, ttl).only_if([Condition::Missing])).await?.conditions_hold)
        }
        Call::CompareAndSet(expected, value) => {
            let is_expected = Condition::OneOf(vec![ETag::of(&encode(expected))]);
            Reply::Flag(apply(store(value, None).only_if([is_expected])).await?.conditions_hold)
        }
        Call::Increment(amount) => Reply::Value(apply(Action::Add { amount, ttl: None }.into()).await?.sum),
        Call::Delete => group.remove(vec![key], None, deadline).await.map(|()| Reply::Done)?,
        Call::DeleteAndCount => Reply::Flag(group.remove_and_count(vec![key], deadline).await? == 1),
        Call::GetAndDelete => Reply::Value(apply(Action::Remove.into()).await?.former.as_ref().map(decode)),
        Call::Flush => group.flush(deadline).await.map(|()| Reply::Done)?,
    })
}

/// Runs an operation at the key's primary or, about half of the time, in the caller, as scripts do.
async fn apply(group: &Arc<Group>, key: Key, operation: Operation, deadline: Instant) -> Result<Effect> {
    if group.stats().sets.is_multiple_of(2) {
        return Ok(group.apply(key, operation, None, deadline).await??);
    }
    Ok(group.update(key, |present| operation.decide(present), deadline).await??)
}

fn encode(value: Value) -> Bytes {
    value.to_string().into()
}

/// Anything but a number becomes a value that no call stores, so the check rejects it.
fn decode(bytes: &Bytes) -> Value {
    parse_number(bytes).unwrap_or(Value::MIN)
}
