//! Commands on the whole keyspace.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use groupcache_cluster::answer::GetError;
use groupcache_group::group::Group;

use crate::calls::CallError;
use crate::calls::writes::Writer;
use crate::redis::call::{Call, CallResult, CommandResult, later};
use crate::redis::commands::expiry::parse_integer;
use crate::redis::commands::{Command, MANY};
use crate::redis::key_list::{KeyList, ListTooLong};
use crate::redis::keys::Keys;
use crate::redis::pattern::{literal_length, matches};
use crate::redis::reply::Reply;

pub(super) const COMMANDS: &[Command] = &[
    Command::read("dbsize", 1..=1, Keys::Everything, |call| later(count(call.clone()))),
    Command::read("keys", 2..=2, Keys::Everything, |call| later(keys(call.clone()))),
    Command::read("scan", 2..=MANY, Keys::Everything, |call| later(scan(call.clone()))),
    Command::write("flushdb", 1..=2, Keys::Everything, |call| later(flush_database(call.clone()))),
    Command::write("flushall", 1..=2, Keys::Everything, |call| {
        later(flush(call.clone(), call.connection.server.calls.groups().all()))
    }),
];

/// Maximum number of keys that are listed in one step, to bound its memory use.
const MAX_KEYS: usize = 100_000;

/// The keys that KEYS lists in one step: about what three nodes return in one round trip.
const KEYS_PAGE_SIZE: usize = 40_000;

/// Minimum page size of SCAN. Each page visits all entries, so small pages would make a scan slow.
const MIN_SCANNED: usize = 1000;

/// Maximum number of entries of a group that DBSIZE counts one by one.
const MAX_COUNTED: u64 = 10_000;

async fn count(call: Call) -> CallResult {
    let all = call.connection.server.database.existing_groups()?.into_iter();
    let (groups, hidden): (Vec<_>, Vec<_>) =
        all.partition(|group| call.calls().may_read(&group.settings().name));
    if groups.is_empty()
        && let Some(hidden) = hidden.first()
    {
        // An error, because 0 would claim that the database is empty.
        call.calls().readable(&hidden.settings().name)?;
    }
    let entries: u64 = try_join_all(groups.iter().map(count_keys)).await?.into_iter().sum();
    Ok(Reply::Integer(entries as i64).into())
}

/// Store sizes include expired entries and are inaccurate during membership changes, so small groups are counted by
/// listing their keys.
async fn count_keys(group: &Arc<Group>) -> Result<u64, CallError> {
    let estimate = group.count_entries().await;
    let Some(group) = group.key_value().filter(|_| estimate <= MAX_COUNTED) else { return Ok(estimate) };
    let keys = group.keys(0, MAX_KEYS, vec![Bytes::new()], |_| true).await.ok_or(GetError::NotReady)?;
    Ok(keys.len() as u64)
}

async fn flush_database(call: Call) -> CallResult {
    let groups = call.connection.server.database.existing_groups()?;
    flush(call, groups).await
}

/// Removes all keys of these groups.
async fn flush(call: Call, groups: Vec<Arc<Group>>) -> CallResult {
    let is_mode = |word: &Bytes| word.eq_ignore_ascii_case(b"SYNC") || word.eq_ignore_ascii_case(b"ASYNC");
    if !call.words[1..].iter().all(is_mode) {
        return Err(Reply::error("ERR syntax error").into());
    }
    // A command that is refused flushes no group.
    for group in &groups {
        Writer::new(call.calls(), &group.settings().name).flushable()?;
    }
    for group in groups {
        Writer::new(call.calls(), &group.settings().name).flush(call.deadline).await?;
    }
    Ok(Reply::OK.into())
}

async fn keys(call: Call) -> CallResult {
    let pattern = &call.words[1];
    let mut listed = KeyList::new(&pattern[..literal_length(pattern)], call.connection.unsent.budget());
    let mut cursor = 0;
    loop {
        let Page { names, next } = page(&call, cursor, KEYS_PAGE_SIZE, pattern.clone()).await?;
        listed.extend(&names).map_err(|ListTooLong| too_many_keys(&listed))?;
        if next == 0 {
            let beginning = Reply::ArrayOf(listed.count());
            return Ok(CommandResult { listed: Some(Box::new(listed)), ..beginning.into() });
        }
        cursor = next;
    }
}

fn too_many_keys(listed: &KeyList) -> Reply {
    Reply::error(format!(
        "ERR at least {} keys match, which is more than this node has memory to list; use SCAN (in Spring: \
         BatchStrategies.scan), or raise the node's memory limit",
        listed.count()
    ))
}

/// SCAN. The cursor is the hash of the next key, so that the list can be continued at any node.
async fn scan(call: Call) -> CallResult {
    let cursor = std::str::from_utf8(&call.words[1]).ok().and_then(|text| text.parse().ok());
    let cursor: u64 = cursor.ok_or_else(|| Reply::error("ERR invalid cursor"))?;
    let mut pattern = Bytes::from_static(b"*");
    let mut limit = MIN_SCANNED;
    for option in call.words[2..].chunks(2) {
        match option {
            [name, value] if name.eq_ignore_ascii_case(b"MATCH") => pattern = value.clone(),
            [name, value] if name.eq_ignore_ascii_case(b"COUNT") => {
                let count = usize::try_from(parse_integer(value)?).unwrap_or(0);
                limit = count.clamp(MIN_SCANNED, MAX_KEYS);
            }
            // All values are strings.
            [name, kind] if name.eq_ignore_ascii_case(b"TYPE") => {
                if !kind.eq_ignore_ascii_case(b"string") {
                    return Ok(Reply::Array(vec![Reply::text("0"), Reply::Array(Vec::new())]).into());
                }
            }
            _ => return Err(Reply::error("ERR syntax error").into()),
        }
    }
    let Page { names, next } = page(&call, cursor, limit, pattern).await?;
    let names = names.into_iter().map(Reply::Bulk).collect();
    Ok(Reply::Array(vec![Reply::text(next.to_string()), Reply::Array(names)]).into())
}

/// Some names in the order of their keys' hashes.
struct Page {
    names: Vec<Bytes>,
    /// The cursor of the next page; 0 after the last one.
    next: u64,
}

/// The first `limit` names from the cursor on.
async fn page(call: &Call, cursor: u64, limit: usize, pattern: Bytes) -> Result<Page, Reply> {
    let mut keys = list(call, cursor, limit, pattern).await?;
    keys.sort_unstable_by_key(|(hash, _)| *hash);
    let last = keys.get(limit - 1).map_or(u64::MAX, |(hash, _)| *hash);
    // Equal keys of several groups have the same hash, so the next page would skip those beyond the limit.
    let names = keys.into_iter().take_while(|(hash, _)| *hash <= last).map(|(_, name)| name).collect();
    Ok(Page { names, next: last.wrapping_add(1) })
}

/// The names of the database's keys that match. Each key has one name: with a single group, that is the key alone,
/// unless it begins with the name of a group.
async fn list(call: &Call, from: u64, limit: usize, pattern: Bytes) -> Result<Vec<(u64, Bytes)>, Reply> {
    let database = call.connection.server.database.clone();
    let groups = database.existing_groups().map_err(|error| Reply::failure(&error))?;
    let groups: Arc<[Arc<str>]> = groups.iter().map(|group| Arc::clone(&group.settings().name)).collect();
    let prefix = pattern.slice(..literal_length(&pattern));
    let name = move |group: &str, key: &[u8]| {
        if !groups.iter().any(|name| **name == *group) {
            return None;
        }
        if groups.len() == 1 && !database.needs_prefix(key) {
            return matches(&pattern, key).then(|| Bytes::copy_from_slice(key));
        }
        let name = [group.as_bytes(), b":", key].concat();
        if matches(&pattern, &name) { Some(name.into()) } else { None }
    };
    call.calls().keys(from, limit, &prefix, name).await.map_err(|error| Reply::failure(&error))
}
