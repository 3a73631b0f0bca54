//! gRPC loaders whose connections end: unprocessed loads are sent again immediately, and others can be retried.

use std::path::PathBuf;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::loader::{LoadError, Loaded};
use groupcache_member::configuration::{LoaderKind, LoaderSettings};
use groupcache_sources::loaders::Loaders;
use groupcache_sources::loaders::budget::LoadMemory;
use groupcache_sources::loaders::metrics::LoadMetrics;
use groupcache_sources::secrets::Secrets;

use crate::fixtures::{key, load, make_loader, settings};
use crate::frames::{Reaction, ScriptedLoader};
use crate::virtual_time;

const DEADLINE_EXCEEDED: i32 = 4;
const UNAVAILABLE: i32 = 14;
const INTERNAL: i32 = 13;

/// Codes of HTTP/2.
const INTERNAL_ERROR: u32 = 2;
const REFUSED_STREAM: u32 = 7;
const CANCEL: u32 = 8;

fn new_loader(settings: LoaderSettings) -> std::sync::Arc<dyn groupcache_cluster::loader::Loader> {
    make_loader(
        &Loaders::new(LoadMemory::new(8 << 20), LoadMetrics::default(), Secrets::new(PathBuf::new())),
        settings,
    )
}

fn settings_of(source: &ScriptedLoader) -> LoaderSettings {
    settings(LoaderKind::Grpc { target: source.address.to_string(), authority: None })
}

/// The gRPC code of a failed load.
fn code(answer: Result<Loaded, LoadError>) -> i32 {
    match answer {
        Err(LoadError::Failed { code, .. }) => code,
        other => panic!("no failure but {other:?}"),
    }
}

#[tokio::test]
async fn a_call_that_the_loader_has_not_processed_is_sent_again_immediately() {
    for refusal in [Reaction::GoAway, Reaction::AnnounceGoAway, Reaction::Reset(REFUSED_STREAM)] {
        // The first connection answers one call and rejects the second.
        let source = ScriptedLoader::start(move |connection, place| match (connection, place, &refusal) {
            (1, 2, refusal) => refusal.clone(),
            _ => Reaction::Answer("ada"),
        })
        .await;
        let loader = new_loader(settings_of(&source));
        for _ in 0..4 {
            assert_eq!(load(&loader, "users", key(&"k")).await, Ok(Loaded::value("ada")));
        }
        assert_eq!(source.calls.lock().len(), 5, "one of four calls is sent twice");
    }
}

/// Each connection ends after 20 calls while others are in flight, as with many proxies.
#[tokio::test]
async fn no_load_fails_when_connections_end_under_load() {
    let source =
        ScriptedLoader::start(|_, place| if place > 20 { Reaction::GoAway } else { Reaction::Answer("ada") })
            .await;
    let loader = new_loader(settings_of(&source));
    for _ in 0..30 {
        let answers = join_all((0..10).map(|number| load(&loader, "users", key(&number)))).await;
        assert!(answers.iter().all(Result::is_ok), "{answers:?}");
    }
}

#[tokio::test]
async fn a_load_on_a_broken_connection_is_retried_if_the_settings_allow_it() {
    for end in [Reaction::Close, Reaction::Abort, Reaction::Reset(CANCEL)] {
        let script = end.clone();
        // The loader may have processed the call, so it is not sent again.
        let source = ScriptedLoader::start(move |connection, _| match connection {
            1 => script.clone(),
            _ => Reaction::Answer("ada"),
        })
        .await;
        assert_eq!(
            code(load(&new_loader(settings_of(&source)), "users", key(&"k")).await),
            UNAVAILABLE,
            "{end:?}"
        );

        let calls = std::sync::atomic::AtomicUsize::new(0);
        let script = end.clone();
        let source = ScriptedLoader::start(move |_, _| {
            match calls.fetch_add(1, std::sync::atomic::Ordering::Relaxed) {
                0 => script.clone(),
                _ => Reaction::Answer("ada"),
            }
        })
        .await;
        let loader = new_loader(LoaderSettings { max_attempts: 2, ..settings_of(&source) });
        assert_eq!(load(&loader, "users", key(&"k")).await, Ok(Loaded::value("ada")), "{end:?}");
    }
}

#[tokio::test]
async fn an_error_of_a_single_call_is_returned_without_a_retry() {
    let source = ScriptedLoader::start(|_, _| Reaction::Reset(INTERNAL_ERROR)).await;
    assert_eq!(code(load(&new_loader(settings_of(&source)), "users", key(&"k")).await), INTERNAL);
    assert_eq!(source.calls.lock().len(), 1);
}

/// A load balancer may have dropped an idle connection, and the node notices it only at the next call.
#[tokio::test]
async fn no_load_fails_on_a_connection_that_was_closed_while_idle() {
    for end in [Reaction::Close, Reaction::Abort] {
        let source = ScriptedLoader::start(move |connection, place| match (connection, place) {
            (1, 2) => end.clone(),
            _ => Reaction::Answer("ada"),
        })
        .await;
        let loader = new_loader(settings_of(&source));
        for _ in 0..3 {
            assert_eq!(load(&loader, "users", key(&"k")).await, Ok(Loaded::value("ada")));
        }
    }
}

/// Fails if the node still uses a connection on which a call has timed out.
#[tokio::test]
async fn an_unresponsive_connection_delays_only_one_load() {
    virtual_time::start();
    let source = ScriptedLoader::start(|connection, place| match (connection, place) {
        (1, 2) => Reaction::Hang,
        _ => Reaction::Answer("ada"),
    })
    .await;
    let loader = new_loader(LoaderSettings { timeout: Duration::from_millis(300), ..settings_of(&source) });
    assert_eq!(load(&loader, "users", key(&"k")).await, Ok(Loaded::value("ada")));
    assert_eq!(code(load(&loader, "users", key(&"k")).await), DEADLINE_EXCEEDED);
    assert_eq!(load(&loader, "users", key(&"k")).await, Ok(Loaded::value("ada")));
}

#[tokio::test]
async fn a_loader_without_a_listening_port_is_unavailable() {
    let target = "127.0.0.1:1".to_owned();
    let loader = new_loader(settings(LoaderKind::Grpc { target, authority: None }));
    assert_eq!(code(load(&loader, "users", key(&"k")).await), UNAVAILABLE);
}
