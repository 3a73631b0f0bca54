//! Commands that read and store values.

use std::collections::HashSet;
use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use futures::future::Either;
use futures::stream::{self, StreamExt, TryStreamExt};
use groupcache_cluster::answer::Answer;
use groupcache_cluster::new_value::NewValue;
use groupcache_cluster::operation::{Condition, Expiry, Update, value_of};
use groupcache_member::cluster::MAX_KEYS;
use groupcache_ports::outgoing::{SMALL_BYTES, SendPermit};
use groupcache_store::value::Outcome;

use crate::access::rules::Verb;
use crate::calls::CallError;
use crate::calls::reads::{Read, Reader};
use crate::calls::writes::Writer;
use crate::redis::call::{Call, CallResult, CommandResult, Running, later, new_deadline};
use crate::redis::commands::expiry::{ExpiryFormat, parse_integer};
use crate::redis::commands::updates::{after_failed_set, set_if};
use crate::redis::commands::{Command, MANY};
use crate::redis::keys::Keys;
use crate::redis::output::Output;
use crate::redis::reply::Reply;
use crate::redis::request::detach;

/// Maximum number of keys of a MSET that are Set at the same time.
const CONCURRENT_SETS: usize = 64;

pub(super) const COMMANDS: &[Command] = &[
    Command::read("get", 2..=2, Keys::First, get),
    Command::read("mget", 2..=MANY, Keys::All, |call| later(get_many(call.clone()))),
    Command::write("set", 3..=MANY, Keys::First, |call| set(call).unwrap_or_else(refuse)),
    Command::write("setex", 4..=4, Keys::First, |call| set_for(call, "setex", ExpiryFormat::Seconds)),
    Command::write("mset", 3..=MANY, Keys::EverySecond, |call| later(set_many(call.clone()))),
    Command::read("strlen", 2..=2, Keys::First, |call| later(length(call.clone()))),
    Command::write("psetex", 4..=4, Keys::First, |call| set_for(call, "psetex", ExpiryFormat::Milliseconds)),
    Command::read("getrange", 4..=4, Keys::First, |call| later(get_range(call.clone()))),
];

fn get(call: &Call) -> Running {
    if call.watch.is_some() || call.draft.is_some() {
        return later(get_watched(call.clone()));
    }
    begin_get(call).unwrap_or_else(|error| Either::Left(Err(error.into())))
}

fn begin_get(call: &Call) -> Result<Running, CallError> {
    let name = &call.words[1];
    let (group, key) = call.split_name(name)?;
    match Reader::open(call.calls(), &group)?.begin(key, None)? {
        // Most Gets end here, without an allocation for their future.
        Read::Hit(hit) if hit.entry.value_bytes() < SMALL_BYTES => {
            Ok(Either::Left(value_result(call, &group, hit, None)))
        }
        read => Ok(later(finish_get(call.clone(), group.into_owned(), name.slice_ref(key), read))),
    }
}

async fn finish_get(call: Call, group: String, key: Bytes, read: Read) -> CallResult {
    let reader = Reader::open(call.calls(), &group)?;
    let (answer, permit) = if call.is_concurrent {
        (reader.finish(read, key, call.deadline).await?, None)
    } else {
        reader.finish_with_permit(read, key, call.deadline, &call.connection.unsent).await?
    };
    value_result(&call, &group, answer, permit)
}

/// A GET after WATCH uses the MGET code path, which handles the watched key.
async fn get_watched(call: Call) -> CallResult {
    let mut result = get_many(call).await?;
    if let Reply::Array(values) = &mut result.reply {
        result.reply = values.remove(0);
    }
    Ok(result)
}

/// The result of a GET. Without a permit, a large value needs memory until it is sent.
fn value_result(call: &Call, group: &str, answer: Answer, permit: Option<SendPermit>) -> CallResult {
    let bytes = if permit.is_some() { 0 } else { answer.entry.value_bytes() };
    let buffers = call.buffers_for(group, bytes)?;
    let copies = call.copies([(&call.words[1], &answer)]);
    Ok(CommandResult { reply: value(answer), bytes, buffers, permit, copies, listed: None })
}

async fn get_many(call: Call) -> CallResult {
    let keys = &call.words[1..];
    if keys.len() > MAX_KEYS && call.draft.is_none() {
        // Boxed, so that the future of an ordinary MGET is small.
        return Box::pin(get_in_chunks(&call)).await;
    }
    let (answers, bytes, buffers) = call.answers(keys, keep_all).await?;
    let copies = call.copies(keys.iter().zip(&answers));
    let reply = Reply::Array(answers.into_iter().map(value).collect());
    Ok(CommandResult { bytes, buffers, copies, ..reply.into() })
}

fn keep_all(all: &mut Vec<Answer>, _: &[Bytes], mut answers: Vec<Answer>) {
    if all.is_empty() {
        *all = answers;
    } else {
        all.append(&mut answers);
    }
}

/// An MGET that encodes each chunk of values as it arrives, so that small ones take little more than their own size.
async fn get_in_chunks(call: &Call) -> CallResult {
    let keys = &call.words[1..];
    let add = |(parts, copies): &mut (Vec<Bytes>, Vec<_>), names: &[Bytes], answers: Vec<Answer>| {
        copies.extend(call.copies(names.iter().zip(&answers)));
        let mut output = Output::default();
        if parts.is_empty() {
            Reply::ArrayOf(keys.len()).write(call.version, &mut output);
        }
        for answer in answers {
            value(answer).write(call.version, &mut output);
        }
        parts.extend(output.into_parts());
    };
    let ((parts, copies), bytes, buffers) = call.answers(keys, add).await?;
    Ok(CommandResult { bytes, buffers, copies, ..Reply::Encoded(parts).into() })
}

/// GETRANGE. Both ends are included, and negative ones count from the end of the value.
async fn get_range(call: Call) -> CallResult {
    let first = parse_integer(&call.words[2])?;
    let last = parse_integer(&call.words[3])?;
    let (answers, bytes, buffers) = call.answers(&call.words[1..2], keep_all).await?;
    let value = value_of(Some(&answers[0].entry)).cloned().unwrap_or_default();
    let index = |end: i64| (if end < 0 { end + value.len() as i64 } else { end }).max(0) as usize;
    let range = index(first)..value.len().min(index(last).saturating_add(1));
    let part =
        if range.is_empty() || (last < first && first < 0) { Bytes::new() } else { value.slice(range) };
    let copies = call.copies([(&call.words[1], &answers[0])]);
    Ok(CommandResult { bytes, buffers, copies, ..Reply::Bulk(part).into() })
}

fn value(answer: Answer) -> Reply {
    match answer.entry.outcome {
        Outcome::Value(value) => Reply::Bulk(value),
        Outcome::NotFound => Reply::Nil,
    }
}

/// SET, with its options in any order.
fn set(call: &Call) -> Result<Running, Reply> {
    let mut condition = None;
    let mut keeps_ttl = false;
    let mut returns_former = false;
    // Redis uses the last of several expiry options of one kind, and rejects mixed kinds.
    let mut ttl: Option<(ExpiryFormat, &Bytes)> = None;
    let mut options = &call.words[3..];
    while let Some((option, rest)) = options.split_first() {
        let is = |name: &str| option.eq_ignore_ascii_case(name.as_bytes());
        options = match (ExpiryFormat::of_option(option), rest) {
            (Some(time), [number, rest @ ..]) if !keeps_ttl && ttl.is_none_or(|(kind, _)| kind == time) => {
                ttl = Some((time, number));
                rest
            }
            _ if is("KEEPTTL") && ttl.is_none() => {
                keeps_ttl = true;
                rest
            }
            _ if is("NX") && condition != Some(Condition::Present) => {
                condition = Some(Condition::Missing);
                rest
            }
            _ if is("XX") && condition != Some(Condition::Missing) => {
                condition = Some(Condition::Present);
                rest
            }
            _ if is("GET") => {
                returns_former = true;
                rest
            }
            _ => return Err(Reply::error("ERR syntax error")),
        };
    }
    // As in Redis, an invalid time is reported only if the options are valid.
    let ttl = ttl.map(|(time, number)| time.parse_ttl(number, "set")).transpose()?;
    let expiry = if keeps_ttl { Expiry::Keep } else { Expiry::After(ttl) };
    let call = call.clone();
    // Separate futures, so that a plain SET does not allocate and move the larger one.
    Ok(match expiry {
        Expiry::After(ttl) if condition.is_none() && !returns_former => {
            later(async move { store(&call, &call.words[1], &call.words[2], ttl).await })
        }
        expiry => later(async move { set_if(&call, condition, expiry, returns_former).await }),
    })
}

/// SETEX and PSETEX.
fn set_for(call: &Call, name: &str, time: ExpiryFormat) -> Running {
    time.parse_ttl(&call.words[2], name).map_or_else(refuse, |ttl| {
        let call = call.clone();
        later(async move { store(&call, &call.words[1], &call.words[3], Some(ttl)).await })
    })
}

fn refuse(reply: Reply) -> Running {
    Either::Left(Err(reply.into()))
}

/// MSET. The keys are Set concurrently and not atomically.
async fn set_many(call: Call) -> CallResult {
    if call.words.len().is_multiple_of(2) {
        return Err(Reply::error("ERR wrong number of arguments for 'mset' command").into());
    }
    // The last value of a key counts.
    let mut seen = HashSet::new();
    let mut positions = Vec::new();
    for at in (1..call.words.len()).step_by(2).rev() {
        if seen.insert(call.group_key(&call.words[at])?) {
            positions.push(at);
        }
    }
    drop(seen);
    let stores = stream::iter(positions).map(|at| store_one_of_many(&call, at));
    stores.buffered(CONCURRENT_SETS).try_for_each(|_| ready(Ok(()))).await?;
    Ok(Reply::OK.into())
}

/// Each key has its own deadline, because a long MSET may take longer than one.
async fn store_one_of_many(call: &Call, at: usize) -> CallResult {
    let call = Call { deadline: new_deadline(), ..call.clone() };
    store(&call, &call.words[at], &call.words[at + 1], None).await
}

async fn store(call: &Call, name: &Bytes, value: &Bytes, ttl: Option<Duration>) -> CallResult {
    let stored = match call.draft_for(&[Verb::Set])? {
        Some(draft) => draft.update(|_| (Update::Store(detach(value), Expiry::After(ttl)), ())),
        None => {
            let (group, key) = call.split_name(name)?;
            let key = Bytes::copy_from_slice(key);
            let own = call.announce_writes(&group, std::slice::from_ref(&key));
            let value = NewValue { ttl, ..detach(value).into() };
            Writer::new(call.calls(), &group).set(key, value, call.deadline).await.map(|()| own.confirm())
        }
    };
    match stored {
        Ok(()) => Ok(Reply::OK.into()),
        Err(error) => Err(after_failed_set(call, name, error).await),
    }
}

/// STRLEN.
async fn length(call: Call) -> CallResult {
    let length = call.lengths(&call.words[1..]).await?[0];
    Ok(Reply::Integer(length.unwrap_or(0) as i64).into())
}
