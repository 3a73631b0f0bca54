//! Tests how calls are batched into messages and matched with responses.

use std::sync::Arc;

use groupcache_proto::cache::batch_answer::Answer;
use groupcache_proto::cache::get_response::Outcome;
use groupcache_proto::cache::key_result;

use super::*;
use crate::getter::{Loaded, Start};

fn begin(calls: &mut Calls) {
    let number = calls.begin_stream(StreamState::new(Arc::default()));
    calls.open(number);
}

fn send(calls: &mut Calls) -> wire::SessionRequest {
    calls.next_message(calls.current).unwrap()
}

fn open_calls() -> Calls {
    let mut calls = Calls::default();
    begin(&mut calls);
    calls
}

fn options<'a>(group: &'a str, getter: Option<&'a Getter>) -> CallOptions<'a> {
    CallOptions { group, getter, depth: 0 }
}

fn key(bytes: usize) -> Wanted {
    Wanted::Key(Bytes::from(vec![b'k'; bytes]))
}

fn value(bytes: &[u8]) -> wire::GetResponse {
    let outcome = Some(Outcome::Value(Bytes::copy_from_slice(bytes)));
    wire::GetResponse { outcome, ..wire::GetResponse::default() }
}

fn answer(id: u64) -> wire::BatchAnswer {
    wire::BatchAnswer { id, answer: Some(Answer::Get(value(b"v"))) }
}

/// The ids of the calls in a message, by group.
fn ids(message: &wire::SessionRequest) -> Vec<(&str, Vec<u64>)> {
    let ids = |group: &'_ wire::SessionCalls| group.calls.iter().map(|call| call.id).collect();
    message.groups.iter().map(|group| (group.group.as_str(), ids(group))).collect()
}

#[test]
fn calls_are_sent_by_group_in_messages_of_limited_size() {
    let mut calls = open_calls();
    let callers: Vec<_> = ["a", "b", "a"]
        .map(|group| calls.enqueue(options(group, None), key(MESSAGE_BYTES / 2), 1).unwrap())
        .into();
    assert_eq!(ids(&send(&mut calls)), [("a", vec![1, 3])]);
    assert_eq!(ids(&send(&mut calls)), [("b", vec![2])]);
    assert!(
        calls.next_message(1).is_none()
            && calls.enqueue(options("a", None), key(MESSAGE_BYTES + 1), 1).is_err()
    );
    drop(callers);
}

#[test]
fn a_withdrawn_call_is_canceled_if_it_was_sent_and_otherwise_is_not_sent() {
    let mut calls = open_calls();
    let sent = [(); 3].map(|()| calls.enqueue(options("a", None), key(1), 1).unwrap());
    send(&mut calls);
    let queued = [(); 2].map(|()| calls.enqueue(options("a", None), key(1), 1).unwrap());
    calls.withdraw(2);
    calls.withdraw(4);
    let next = send(&mut calls);
    assert_eq!((&next.canceled[..], ids(&next)), (&[2][..], vec![("a", vec![5])]));
    assert!(calls.complete(vec![answer(2)]).is_empty(), "its caller has left");
    assert_eq!(calls.complete(vec![answer(1), answer(1)]).len(), 1);
    assert_eq!(calls.streams[&calls.current].in_flight, 2);
    drop((sent, queued));
}

#[test]
fn withdrawn_calls_are_removed_from_the_queue() {
    let mut calls = open_calls();
    for _ in 0..10 * SWEEP_THRESHOLD {
        let (id, _) = calls.enqueue(options("a", None), key(1), 1).unwrap();
        calls.withdraw(id);
    }
    assert!(calls.queued < SWEEP_THRESHOLD, "{}", calls.queued);
}

#[test]
fn a_large_answer_is_assembled_from_its_parts() {
    let mut calls = open_calls();
    let keys = |count| Wanted::Keys(wire::Keys { keys: vec![Bytes::from("k"); count], packed: true });
    let get = calls.enqueue(options("a", None), key(1), 1).unwrap();
    let many = calls.enqueue(options("a", None), keys(3), 1).unwrap();
    let fails = calls.enqueue(options("a", None), keys(2), 1);
    send(&mut calls);
    let part = |id, part: &'static str| wire::BatchAnswer { id, answer: Some(Answer::Part(part.into())) };
    let results = |id, values: &[&str]| {
        let result = |text: &&str| key_result::Result::Response(value(text.as_bytes()));
        let results = values.iter().map(|text| wire::KeyResult { result: Some(result(text)) }).collect();
        wire::BatchAnswer { id, answer: Some(Answer::GetMany(wire::GetManyResponse { results })) }
    };
    let packed = |id, text: &'static str| {
        let lengths = vec![text.len() as u32 + 1];
        let packed = wire::Packed { values: text.into(), lengths, ..wire::Packed::default() };
        wire::BatchAnswer { id, answer: Some(Answer::Packed(packed)) }
    };
    let failure = wire::Failure { code: 4, ..wire::Failure::default() };
    assert!(calls.complete(vec![part(1, "la"), packed(2, "x"), part(2, "lar"), part(1, "r")]).is_empty());
    assert!(calls.complete(vec![results(3, &["x"])]).is_empty());
    let last = wire::BatchAnswer { id: 1, answer: Some(Answer::Get(value(b"ge"))) };
    let failed = wire::BatchAnswer { id: 3, answer: Some(Answer::Failure(failure.clone())) };
    let done = calls.complete(vec![last, results(2, &["ge", "y"]), failed]);
    let answers: Vec<_> = done.into_iter().map(|(_, answer)| answer).collect();
    let [CallAnswer::Get(large), CallAnswer::GetMany(three), CallAnswer::GetMany(two)] = &answers[..] else {
        panic!("{answers:?}");
    };
    assert_eq!(*large, value(b"large"));
    let response = |result: &wire::KeyResult| match &result.result {
        Some(key_result::Result::Response(response)) => response.clone(),
        other => panic!("{other:?}"),
    };
    assert_eq!(three.iter().map(response).collect::<Vec<_>>(), [b"x", &b"large"[..], b"y"].map(value));
    assert_eq!(two[1].result, Some(key_result::Result::Failure(failure)));
    drop((get, many, fails));
}

/// Catches: calls that fail because another stream than their own has ended.
#[test]
fn the_end_of_a_stream_fails_only_its_own_calls() {
    let mut calls = open_calls();
    let first = calls.enqueue(options("a", None), key(1), 1).unwrap();
    send(&mut calls);
    begin(&mut calls);
    let second = calls.enqueue(options("a", None), key(1), 1).unwrap();
    send(&mut calls);
    let unsent = calls.enqueue(options("a", None), key(1), 1).unwrap();
    assert_eq!((calls.remove_lost(Some(1)).len(), calls.streams[&calls.current].in_flight), (1, 1));
    assert_eq!((calls.remove_lost(None).len(), calls.next_message(2).is_some()), (1, false));
    assert_eq!(calls.complete(vec![answer(1), answer(2)]).len(), 1);
    drop((first, second, unsent));
}

/// Catches: a getter's call that goes out as a plain Get, whose miss would look like "not found".
#[test]
fn a_call_with_a_getter_is_sent_only_on_a_session() {
    let getter = Getter::new(
        |_| async { Ok::<_, String>(vec![Ok(Loaded::not_found())]) },
        Start::InTask,
        0,
        Arc::default(),
    );
    let is_unavailable = |error| matches!(error, CallError::Failed(failure) if failure.is_unavailable());
    let mut calls = open_calls();
    let (_, mut plain) = calls.enqueue(options("a", None), key(1), 1).unwrap();
    let (_, mut loading) = calls.enqueue(options("a", Some(&getter)), key(1), 1).unwrap();
    assert_eq!(ids(&send(&mut calls)), [("a", vec![1]), ("a", vec![2])]);
    calls.reject(Status::unimplemented(""));
    assert!(matches!(plain.try_recv(), Ok(Err(CallError::NoStream))));
    assert!(is_unavailable(loading.try_recv().unwrap().unwrap_err()));
    assert!(matches!(calls.enqueue(options("a", None), key(1), 1), Err(CallError::NoStream)));
    assert!(is_unavailable(calls.enqueue(options("a", Some(&getter)), key(1), 1).unwrap_err()));
    begin(&mut calls);
    assert!(calls.enqueue(options("a", Some(&getter)), key(1), 1).is_ok());
}

#[test]
fn a_replaced_stream_stays_open_for_its_own_calls_only() {
    let mut calls = open_calls();
    let (id, _first) = calls.enqueue(options("a", None), key(1), 1).unwrap();
    send(&mut calls);
    begin(&mut calls);
    let _second = calls.enqueue(options("a", None), key(1), 1).unwrap();
    assert!(calls.next_message(1).is_none() && !calls.streams[&1].is_finished());
    calls.withdraw(id);
    assert_eq!(calls.next_message(1).unwrap().canceled, [id]);
    assert!(calls.streams[&1].is_finished());
}

#[test]
fn a_call_waits_for_others_unless_recent_calls_came_one_at_a_time() {
    let mut calls = open_calls();
    for id in 1..=2 * SEQUENTIAL_CALLS {
        calls.complete(vec![answer(id - 1)]);
        calls.enqueue(options("g", None), key(1), 1).unwrap();
        assert_eq!(calls.has_single_caller(), id > SEQUENTIAL_CALLS);
        send(&mut calls);
    }
    calls.enqueue(options("g", None), key(1), 1).unwrap();
    assert!(!calls.has_single_caller());
}
