//! The encoding of messages must stay as it was released, and any input must be safe to decode.

use groupcache_cluster::operation::{Action, Condition, ETag, Expiry};
use groupcache_ring::hash::xxh64;
use groupcache_store::metadata::Metadata;

use super::*;
use crate::layout::Absence;
use crate::wire::codec::{decode, encode};

fn requests() -> Vec<Request> {
    let key = Key::new("key", 3).unwrap();
    let epoch = Epoch { number: 7, coordinator: 9 };
    let id = CallId { origin: 3, number: 300 };
    let mut metadata = Metadata::NONE;
    metadata.set_content_type("text/plain").unwrap();
    let value = Value::new("value".into(), metadata, Some(Duration::from_millis(1500)));
    let conditions = [Condition::Present, Condition::NoneOf(vec![ETag::of(b"a")])];
    let operation = Action::Store("new".into(), Expiry::Keep).only_if(conditions);
    let commands = [Command::Set(value.clone()), Command::Apply(operation, None), Command::Fill(5, None)];
    let records = vec![
        Record::Write { key: key.clone(), value: Some(value.clone()), call: Some(id), shared: Some(4) },
        Record::Notice(None, None),
    ];
    let forwards =
        commands.map(|command| Request::Forward(Forward { epoch, id, sent: 1, key: key.clone(), command }));
    let others = [
        Request::Replicate(Batch { epoch, sender: 2, first: 1, delivered: 3, records }),
        Request::Prepare(epoch, Preparation::Switch),
        Request::Install(Layout::alone("a", epoch)),
        Request::Decide(id, Some(value), 7),
        Request::List(epoch, KeyRange { from: 1, limit: 2, prefixes: vec!["k".into()] }),
    ];
    forwards.into_iter().chain(others).collect()
}

fn responses() -> Vec<Response> {
    let active = Some(Held { epoch: Epoch::default(), gap: Some(Duration::ZERO) });
    vec![
        Response::Status(Box::new(Status {
            instance: 1,
            active,
            serves: true,
            entries: 5,
            ..Status::default()
        })),
        Response::Forwarded(Forwarded { reply: Reply::Unknown, clock: 8, has_written: true }),
        Response::Decision(Update::Remove),
        Response::Listed(KeyPage { keys: vec![Key::new("k", 1).unwrap()], has_more: true }),
    ]
}

#[test]
fn messages_decode_to_what_was_encoded() {
    requests().into_iter().for_each(|request| assert_eq!(decode(&encode(&request)), Some(request)));
    responses().into_iter().for_each(|response| assert_eq!(decode(&encode(&response)), Some(response)));
}

#[test]
fn the_shortages_of_layouts_end_the_message() {
    let complete = Layout::alone("a", Epoch::default());
    let short = Layout { shortage: Some(Shortage { nodes: 3, cause: Absence::Stop }), ..complete.clone() };
    let install = Request::Install(short.clone());
    assert!(encode(&install).ends_with(&[1, 3, 0]));
    assert_eq!(decode(&encode(&install)), Some(install));

    let memory = MemoryStatus {
        used: Size { bytes: 4, entries: 5 },
        limit: Size { bytes: 6, entries: 7 },
        copies: Some(2),
        may_evict: true,
        is_migration_stalled: false,
    };
    let status = Status { layouts: vec![complete, short], memory, ..Status::default() };
    let status = Response::Status(Box::new(status));
    let memory_bytes = [4, 5, 6, 7, 1, 2, 1, 0];
    let shortage_bytes = [2, 1, 0, 1, 1, 3, 0];
    assert!(encode(&status).ends_with(&[&memory_bytes[..], &shortage_bytes].concat()));
    assert_eq!(decode(&encode(&status)), Some(status));
}

/// If this fails, nodes of neighboring releases no longer understand each other.
#[test]
fn the_encoding_is_that_of_format_1() {
    assert_eq!(xxh64(&[encode(&requests()), encode(&responses())].concat()), 0x6b4b_3ea8_61a1_0767);
}

#[test]
fn truncated_messages_are_rejected_and_damaged_ones_cause_no_panic() {
    for bytes in requests().iter().map(encode) {
        for at in 0..bytes.len() {
            assert_eq!(decode::<Request>(&bytes.slice(..at)), None);
            let mut damaged = bytes.to_vec();
            damaged[at] = !damaged[at];
            assert_ne!(decode::<Request>(&damaged.into()), decode(&bytes));
        }
    }
}

#[test]
fn a_large_value_is_decoded_without_a_copy() {
    let message = encode(&Value::new(vec![7; 1 << 20].into(), Metadata::NONE, None));
    let value: Value = decode(&message).unwrap();
    assert!(message.as_ptr_range().contains(&value.bytes.as_ptr()));
    drop(value);
    assert!(message.is_unique(), "the decoder has kept the message");
}
