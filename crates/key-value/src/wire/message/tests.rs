//! The encoding of messages must stay as it was released, and any input must be safe to decode.

use groupcache_cluster::operation::{Action, Condition, ETag, Expiry};
use groupcache_ring::hash::xxh64;
use groupcache_store::metadata::Metadata;

use super::*;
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
        Request::Install(Layout { protocol: Protocol::V1, ..Layout::alone("a", epoch) }),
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
fn newer_fields_follow_the_released_message() {
    let shortage = Some(Shortage { nodes: 3, cause: crate::layout::Absence::Stop });
    let new = Layout { shortage, ..Layout::alone("a", Epoch::default()) };
    let old = Layout { protocol: Protocol::V1, shortage: None, ..new.clone() };
    let install = Request::Install(new.clone());
    assert!(encode(&install).starts_with(&encode(&Request::Install(old.clone()))));
    assert_eq!(decode(&encode(&install)), Some(install));

    let status =
        |layouts, memory| Response::Status(Box::new(Status { layouts, memory, ..Status::default() }));
    let newer = status(vec![old.clone(), new], Some(MemoryStatus::default()));
    assert!(encode(&newer).starts_with(&encode(&status(vec![old.clone(), old], None))));
    assert_eq!(decode(&encode(&newer)), Some(newer));
}

/// If this fails, nodes of neighboring releases no longer understand each other.
#[test]
fn the_encoding_is_that_of_format_1() {
    assert_eq!(xxh64(&[encode(&requests()), encode(&responses())].concat()), 0x4f50_7eb1_b861_e102);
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
