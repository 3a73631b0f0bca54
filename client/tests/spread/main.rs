//! Tests the client against stub nodes that respond, fail, hang and stop, over loopback connections.
#![expect(clippy::unwrap_used, reason = "in a helper of a test too it fails the test")]

mod busy;
mod connecting;
mod fallback;
mod groupcachectl;
mod guides;
mod inspect;
mod lost_removals;
mod proxied;
mod secured;
mod streamed_writes;
mod stub;
mod token_variable;

use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use connecting::{Name, connected, quick_builder, until};
use futures::FutureExt;
use groupcache_client::client::{Client, Source, UpdateError};
use groupcache_client::error::{ConnectError, GetError, RemoveError};
use stub::{Reply, Stub};
use tonic::Code;

/// A short connect timeout, which a client that waits for the first node outlives.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(100);

#[tokio::test]
async fn slow_calls_on_a_session_block_no_others() {
    let stub = Stub::start(Reply::OnSession);
    let builder = quick_builder().connect_timeout(Duration::from_secs(10)).leased_near_cache(1 << 20);
    let client = builder.connect_resolved(Name::of(&[&stub])).await.unwrap();
    let mut slow: Vec<_> = (0..600).map(|n| Box::pin(client.get("g", format!("slow{n}")))).collect();
    assert!(slow.iter_mut().all(|get| get.now_or_never().is_none()));
    assert_eq!(client.get("g", "k").await, Ok(None));
    assert!(slow.iter_mut().all(|get| get.now_or_never().is_none()));
    assert_eq!(stub.streams(), 1);
}

#[tokio::test]
async fn gets_are_spread_over_all_nodes_behind_a_name() {
    let stubs = [Reply::Value; 3].map(Stub::start);
    let client = connected(&Name::of(&[&stubs[0], &stubs[1], &stubs[2]])).await;
    for _ in 0..30 {
        let value = client.get("unicode", "U+1F980").await.unwrap().unwrap();
        assert_eq!((value.source, value.ttl), (Source::Main, Some(Duration::from_millis(1_500))));
    }
    assert_eq!(stubs.each_ref().map(Stub::calls), [10, 10, 10]);
    assert_eq!(client.attempts().failed, 0);
}

/// Catches: a Remove that leaves the old answer in this process; a GetMany that also asks for keys in the near cache.
#[tokio::test]
async fn the_near_cache_keeps_answers_until_this_client_changes_them() {
    let stub = Stub::start(Reply::Value);
    let client = quick_builder().near_cache(1 << 20, Duration::from_secs(60));
    let client = client.connect_resolved(Name::of(&[&stub])).await.unwrap();
    for _ in 0..3 {
        assert_eq!(client.get("unicode", "a").await.unwrap().unwrap().bytes, stub.address().to_string());
    }
    assert_eq!(stub.calls(), 1);
    client.remove("unicode", "a").await.unwrap();
    client.get("unicode", "a").await.unwrap();
    assert_eq!(stub.calls(), 3, "the Remove, and a Get after it");
    client.get("another", "a").await.unwrap();
    assert_eq!(stub.calls(), 4);
    let many = client.get_many("unicode", ["a", "b", "a"].map(Into::into).to_vec()).await.unwrap();
    let values = many.into_iter().map(|value| value.unwrap().unwrap().bytes);
    assert!(values.eq([stub.address().to_string(); 1].iter().cycle().take(3).map(String::as_str)));
    assert_eq!(stub.calls(), 5, "only b was requested");
}

#[tokio::test]
async fn a_call_to_an_unavailable_node_is_retried_at_another() {
    let bad = Stub::start(Reply::Error(Code::Unavailable));
    let good = Stub::start(Reply::Value);
    let client = connected(&Name::of(&[&bad, &good])).await;
    for _ in 0..200 {
        let value = client.get("unicode", "key").await.unwrap().unwrap();
        assert_eq!(value.bytes, good.address().to_string());
    }
    let attempts = client.attempts();
    assert!(bad.calls() > 0);
    assert_eq!((attempts.failed, attempts.retries), (bad.calls(), bad.calls()));
    assert_eq!(attempts.sent, 200 + attempts.retries);
}

/// Catches: CANCELLED that is mistaken for an answer of the node. It means that the connection closed during the call.
#[tokio::test]
async fn a_call_that_a_closing_connection_cancels_is_retried_at_another_node() {
    let bad = Stub::start(Reply::Error(Code::Cancelled));
    let good = Stub::start(Reply::Value);
    let client = connected(&Name::of(&[&bad, &good])).await;
    for _ in 0..20 {
        let value = client.get("unicode", "key").await.unwrap().unwrap();
        assert_eq!(value.bytes, good.address().to_string());
    }
    assert!(bad.calls() > 0, "the bad node got no call: the test shows nothing");
    assert_eq!(client.attempts().failed, bad.calls());
}

/// Catches: defaults that make calls wait too long for a dead host, simulated by a port that accepts connections and
/// never responds.
#[tokio::test]
async fn a_call_to_an_unresponsive_node_fails_over_within_seconds() {
    let unresponsive = TcpListener::bind("127.0.0.1:0").unwrap();
    let good = Stub::start(Reply::Value);
    let name = Name::of(&[]);
    name.0.lock().push(unresponsive.local_addr().unwrap());
    let client = connected(&name).await;
    // The first call starts before the client resolves the name again.
    name.0.lock().push(good.address());
    let began = Instant::now();
    for _ in 0..2 {
        let value = client.get("unicode", "key").await.unwrap().unwrap();
        assert_eq!(value.bytes, good.address().to_string());
    }
    assert_eq!(client.attempts().failed, 1, "the silent node got no call: the test shows nothing");
    assert!(began.elapsed() < Duration::from_secs(8), "{:?}", began.elapsed());
}

#[tokio::test]
async fn nodes_that_have_never_responded_get_no_calls_while_another_has() {
    let unresponsive = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let good = Stub::start(Reply::Value);
    let name = Name::of(&[&good]);
    name.0.lock().extend(unresponsive.iter().map(|listener| listener.local_addr().unwrap()));
    let client = connected(&name).await;
    for _ in 0..6 {
        client.get("unicode", "key").await.unwrap();
    }
    assert_eq!(client.attempts().failed, 0);
}

#[tokio::test]
async fn a_retry_goes_to_another_node_not_to_another_connection() {
    let bad = Stub::start(Reply::Error(Code::Unavailable));
    let good = Stub::start(Reply::Value);
    let client =
        quick_builder().connections_per_node(3).connect_resolved(Name::of(&[&bad, &good])).await.unwrap();
    assert!(client.wait_for_all(Duration::from_secs(20)).await);
    for _ in 0..60 {
        client.get("unicode", "key").await.unwrap();
    }
    assert!(bad.calls() > 0, "the bad node got no call: the test shows nothing");
}

#[tokio::test]
async fn a_call_is_retried_once_and_only_when_unavailable() {
    let stub = Stub::start(Reply::Error(Code::Unavailable));
    let client = connected(&Name::of(&[&stub])).await;
    let error = client.get("unicode", "key").await.unwrap_err();
    assert_eq!(error, GetError::Unavailable("simulated failure".to_owned()));
    assert_eq!(stub.calls(), 2);
    for (code, kind) in [
        (Code::FailedPrecondition, "unknown_group"),
        (Code::InvalidArgument, "invalid_argument"),
        (Code::ResourceExhausted, "overloaded"),
        (Code::Internal, "failed"),
    ] {
        stub.set_reply(Reply::Error(code));
        let before = stub.calls();
        assert_eq!(client.get("unicode", "key").await.unwrap_err().kind(), kind);
        assert_eq!(stub.calls(), before + 1, "{code:?}");
    }
}

#[tokio::test]
async fn a_failure_of_the_loader_is_not_retried() {
    for code in [Code::Unavailable, Code::FailedPrecondition] {
        let stub = Stub::start(Reply::Failed(code, "LOADER_FAILED"));
        let client = connected(&Name::of(&[&stub])).await;
        let failed = GetError::Failed { code, message: "simulated failure".to_owned() };
        assert_eq!(client.get("unicode", "key").await, Err(failed.clone()));
        let many = client.get_many("unicode", vec!["a".into(), "b".into()]).await.unwrap();
        assert_eq!(many, [Err(failed.clone()), Err(failed)]);
        assert_eq!(stub.calls(), 3);
    }
}

/// Catches: a GetMany that counts as answered although all of its results are errors.
#[tokio::test]
async fn a_get_many_that_fails_for_every_key_is_retried_at_another_node() {
    let bad = Stub::start(Reply::Failed(Code::Unavailable, "NOT_READY"));
    let good = Stub::start(Reply::Value);
    let client = connected(&Name::of(&[&bad, &good])).await;
    for _ in 0..20 {
        let values = client.get_many("unicode", vec!["a".into(), "b".into()]).await.unwrap();
        assert!(values.iter().all(Result::is_ok), "{values:?}");
    }
    assert!(bad.calls() > 0, "the bad node got no call: the test shows nothing");
}

#[tokio::test]
async fn no_such_key_is_not_an_error() {
    let stub = Stub::start(Reply::NotFound);
    let client = connected(&Name::of(&[&stub])).await;
    assert_eq!(client.get("unicode", "key").await, Ok(None));
    assert_eq!(client.answer("unicode", "key").await.unwrap().source, Source::Main);
    assert_eq!(stub.calls(), 2);
}

#[tokio::test]
async fn a_call_to_a_node_that_hangs_fails_at_its_deadline() {
    let stub = Stub::start(Reply::Nothing);
    let client = connected(&Name::of(&[&stub])).await.with_deadline(Duration::from_millis(200));
    assert_eq!(client.get("unicode", "key").await, Err(GetError::DeadlineExceeded));
    assert_eq!(client.remove("unicode", "key").await, Err(RemoveError::Call(GetError::DeadlineExceeded)));
    until(|| stub.calls() >= 2).await;
    assert_eq!(stub.calls(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_call_fails_when_a_node_dies_under_load() {
    let mut stubs = [Reply::Value; 3].map(Stub::start);
    let client = connected(&Name::of(&[&stubs[0], &stubs[1], &stubs[2]])).await;
    let done = Arc::new(AtomicU64::new(0));
    let callers: Vec<_> = (0..8)
        .map(|_| {
            let client = client.clone();
            let done = done.clone();
            tokio::spawn(async move {
                for _ in 0..500 {
                    client.get("unicode", "key").await.unwrap();
                    done.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    until(|| done.load(Ordering::Relaxed) > 500).await;
    stubs[1].kill();
    for caller in callers {
        caller.await.expect("a call failed");
    }
    until(|| client.addresses().len() == 2).await;
    assert_eq!(client.attempts().retries, client.attempts().failed);
    assert!(client.attempts().failed > 0, "no call met the dead node: the test shows nothing");
}

#[tokio::test]
async fn new_addresses_are_used_and_removed_ones_are_not() {
    let old = Stub::start(Reply::Value);
    let new = Stub::start(Reply::Value);
    let name = Name::of(&[&old]);
    let client = connected(&name).await;
    name.set(&[&old, &new]);
    until(|| client.addresses().len() == 2).await;
    name.set(&[&new]);
    until(|| client.addresses() == [new.address()]).await;
    let before = old.calls();
    for _ in 0..4 {
        client.get("unicode", "key").await.unwrap();
    }
    assert_eq!((old.calls(), new.calls()), (before, 4));

    // After an error of the resolver the client keeps its connections.
    name.set(&[]);
    for _ in 0..4 {
        client.get("unicode", "key").await.unwrap();
    }
    assert_eq!(client.addresses(), [new.address()]);
}

#[tokio::test]
async fn many_keys_have_a_result_each_and_are_removed_together() {
    let stub = Stub::start(Reply::Value);
    let client = connected(&Name::of(&[&stub])).await;
    let results = client.get_many("unicode", vec!["a".into(), "bad".into(), "c".into()]).await.unwrap();
    assert!(results[0].as_ref().is_ok_and(Option::is_some) && results[2].is_ok());
    let failed = GetError::Failed { code: Code::Internal, message: "simulated failure".to_owned() };
    assert_eq!(results[1].as_ref().unwrap_err(), &failed);
    client.remove_many("unicode", vec!["a".into(), "b".into()]).await.unwrap();
}

/// Catches: a client that gives up before its deadline, so that an application has to start after the cache.
#[tokio::test]
async fn a_client_waits_for_the_first_node_until_its_deadline() {
    let stub = Stub::start(Reply::Value);
    let name = Name::of(&[]);
    let connecting =
        tokio::spawn(quick_builder().connect_timeout(CONNECT_TIMEOUT).connect_resolved(name.clone()));
    tokio::time::sleep(CONNECT_TIMEOUT * 5).await;
    assert!(!connecting.is_finished());
    name.set(&[&stub]);
    assert!(connecting.await.unwrap().unwrap().get("unicode", "key").await.is_ok());
}

#[tokio::test]
async fn the_error_names_an_address_that_refuses_connections() {
    // Nothing listens on this port.
    let address = "127.0.0.1:1";
    let client = Client::builder().deadline(Duration::from_millis(300)).connect(address).await;
    match client.unwrap_err() {
        ConnectError::NoNode(reason) => assert!(reason.contains(address), "{reason}"),
        other => panic!("{other}"),
    }
    assert!(matches!(Client::connect("redis://a:1").await, Err(ConnectError::Address(_))));
}

/// Catches: an `add` that is applied twice.
#[tokio::test]
async fn an_operation_is_repeated_only_if_no_node_has_begun_it() {
    // The reply of both nodes, the expected number of calls, and whether the outcome is unknown.
    for (reply, calls, is_unclear) in [
        (Reply::Failed(Code::Unavailable, "NOT_READY"), 2, false),
        (Reply::Error(Code::Unimplemented), 1, false),
        (Reply::Failed(Code::PermissionDenied, "NOT_ALLOWED"), 1, false),
        (Reply::Failed(Code::Unknown, "PARTIAL"), 1, true),
        (Reply::Failed(Code::DeadlineExceeded, "DEADLINE"), 1, true),
        (Reply::Error(Code::Unavailable), 1, true),
    ] {
        let stubs = [reply; 2].map(Stub::start);
        let error =
            connected(&Name::of(&[&stubs[0], &stubs[1]])).await.add("g", "k", 1, None).await.unwrap_err();
        let found = (stubs[0].calls() + stubs[1].calls(), matches!(error, UpdateError::Unclear(_)));
        assert_eq!(found, (calls, is_unclear), "{reply:?}: {error}");
    }
}

#[tokio::test]
async fn an_operation_whose_node_dies_is_not_sent_to_another_one() {
    let mut stubs = [Reply::Nothing; 2].map(Stub::start);
    let client = connected(&Name::of(&[&stubs[0], &stubs[1]])).await;
    let added = tokio::spawn(async move { client.add("g", "k", 1, None).await });
    until(|| stubs.iter().any(|stub| stub.calls() == 1)).await;
    for stub in &mut stubs {
        if stub.calls() == 0 {
            stub.set_reply(Reply::Value);
        }
    }
    stubs.iter_mut().filter(|stub| stub.calls() == 1).take(1).for_each(Stub::kill);
    assert!(matches!(added.await.unwrap(), Err(UpdateError::Unclear(_))));
    assert_eq!(stubs[0].calls() + stubs[1].calls(), 1);
}

#[tokio::test]
async fn answers_of_the_source_are_not_retried_and_do_not_use_up_retries() {
    let a = Stub::start(Reply::Forbidden);
    let b = Stub::start(Reply::Forbidden);
    let client = connected(&Name::of(&[&a, &b])).await;
    for _ in 0..100 {
        let refused = client.lookup("g", "k").await.unwrap_err();
        assert_eq!(
            (refused.error.kind(), refused.is_about_key, refused.http_status),
            ("failed", true, Some(403))
        );
    }
    assert_eq!(a.calls() + b.calls(), 100);
    a.set_reply(Reply::Error(Code::Unavailable));
    b.set_reply(Reply::Value);
    for _ in 0..4 {
        client.get("g", "k").await.unwrap();
    }
    assert!(client.attempts().retries > 0);
}
