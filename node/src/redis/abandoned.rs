//! What still runs of a command whose client has given up.
//!
//! It must store nothing, because the client may have gone on to write the same key at another node. But an old value
//! must not stay in a read-through group.

use std::future::ready;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt};

use crate::calls::writes::Writer;
use crate::redis::call::{Call, CallResult};
use crate::redis::keys::Keys;
use crate::redis::reply::Reply;

/// The keys of an MSET that are invalidated at the same time.
const CONCURRENT_KEYS: usize = 64;

const CANCELED: &str =
    "ERR outcome unknown: the command was canceled because the client has closed the connection";

/// What runs instead of `command`.
pub(super) fn remainder(
    call: &Call,
    command: BoxFuture<'static, CallResult>,
) -> BoxFuture<'static, CallResult> {
    match &*call.words[0].to_ascii_lowercase() {
        // A later removal may depend on a WATCH.
        b"del" | b"unlink" | b"flushdb" | b"flushall" | b"watch" => command,
        b"set" | b"setex" | b"psetex" => Box::pin(invalidate(call.clone(), Keys::First)),
        b"mset" => Box::pin(invalidate(call.clone(), Keys::EverySecond)),
        _ => Box::pin(ready(Err(Reply::error(CANCELED).into()))),
    }
}

async fn invalidate(call: Call, keys: Keys) -> CallResult {
    let names: Vec<Bytes> = keys.of(&call.words).cloned().collect();
    stream::iter(names).for_each_concurrent(CONCURRENT_KEYS, |name| invalidate_key(&call, name)).await;
    Err(Reply::error(CANCELED).into())
}

async fn invalidate_key(call: &Call, name: Bytes) {
    if let Ok((group, key)) = call.split_name(&name) {
        Writer::new(call.calls(), &group).abandon_set(Bytes::copy_from_slice(key)).await;
    }
}
