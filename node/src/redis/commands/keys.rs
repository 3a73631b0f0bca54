//! Generic key commands, which do not depend on the value.

use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::operation::{Update, value_of};
use groupcache_member::cluster::MAX_KEYS;

use crate::access::rules::Verb;
use crate::calls::CallError;
use crate::calls::writes::Writer;
use crate::redis::call::{Call, CallResult, later};
use crate::redis::commands::{Command, MANY};
use crate::redis::keys::Keys;
use crate::redis::reply::Reply;

pub(super) const COMMANDS: &[Command] = &[
    Command::read("exists", 2..=MANY, Keys::All, |call| later(exists(call.clone()))),
    Command::read("ttl", 2..=2, Keys::First, |call| {
        later(remaining(call.clone(), |time| time.as_secs_f64().round() as i64))
    }),
    Command::read("pttl", 2..=2, Keys::First, |call| {
        later(remaining(call.clone(), |time| time.as_millis() as i64))
    }),
    Command::read("touch", 2..=MANY, Keys::All, |call| later(exists(call.clone()))),
    Command::read("type", 2..=2, Keys::First, |call| later(kind(call.clone()))),
    Command::write("del", 2..=MANY, Keys::All, |call| later(remove(call.clone()))),
    Command::write("unlink", 2..=MANY, Keys::All, |call| later(remove(call.clone()))),
];

async fn exists(call: Call) -> CallResult {
    let existing = call.lengths(&call.words[1..]).await?.into_iter().flatten().count();
    Ok(Reply::Integer(existing as i64).into())
}

/// TYPE.
async fn kind(call: Call) -> CallResult {
    let exists = call.lengths(&call.words[1..]).await?[0].is_some();
    Ok(Reply::Simple(if exists { "string" } else { "none" }).into())
}

/// TTL and PTTL.
async fn remaining(call: Call, number: fn(Duration) -> i64) -> CallResult {
    let reply = Reply::Integer(match call.summary(&call.words[1]).await? {
        None => -2,
        Some(summary) => summary.ttl.map_or(-1, number),
    });
    Ok(reply.into())
}

/// Replies with the number of keys that existed.
async fn remove(call: Call) -> CallResult {
    // The permissions of GETDEL are enough on a draft, so that whoever can take a lock can release it.
    if let Some(draft) =
        call.draft_for(&[Verb::Remove]).or_else(|_| call.draft_for(&[Verb::Set, Verb::Get]))?
    {
        let existed = draft.update(|present| (Update::Remove, value_of(present).is_some()))?;
        return Ok(Reply::Integer(existed.into()).into());
    }
    Ok(Reply::Integer(remove_keys(&call).await?).into())
}

/// Runs a DEL or a part of one outside of an atomic transaction. Returns the number of keys that existed.
pub(in crate::redis) async fn remove_keys(call: &Call) -> Result<i64, CallError> {
    let mut removed = 0;
    for (group, _, keys) in call.by_group(&call.words[1..])? {
        for chunk in keys.chunks(MAX_KEYS) {
            let keys: Vec<_> = chunk.iter().map(|key| Bytes::copy_from_slice(key)).collect();
            let own = call.announce_writes(&group, &keys);
            removed += Writer::new(call.calls(), &group).remove_and_count(keys, call.deadline).await?;
            own.confirm();
        }
    }
    Ok(removed as i64)
}
