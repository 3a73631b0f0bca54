//! Which callers a load asks when getters fail, hang or lose their callers.

use std::collections::HashSet;
use std::task::{Context, Waker};
use std::time::Duration;

use groupcache_store::value::Outcome;
use tokio::time::advance;

use futures::FutureExt;

use super::*;
use crate::loader::{Loaded, SourceAnswer};

const TIMEOUT: Duration = Duration::from_secs(5);

fn key(name: &'static str) -> Key {
    Key::new(name, 100).unwrap()
}

fn start(loader: &CallerLoader, name: &'static str) -> GetterLoad {
    loader.ask(vec![WantedKey::with_max_view_age(key(name), None)], Instant::now() + TIMEOUT)
}

#[derive(Debug, PartialEq)]
enum LoadState {
    Running,
    Loaded,
    Failed,
    NoGetter,
}

fn step(load: &mut GetterLoad) -> LoadState {
    while let Some(Some((_, progress))) = load.next().now_or_never() {
        match progress {
            LoadProgress::Finished(Some(result)) if result.answer.is_ok() => return LoadState::Loaded,
            LoadProgress::Finished(Some(_)) => return LoadState::Failed,
            LoadProgress::Finished(None) => return LoadState::NoGetter,
            LoadProgress::Status(_) => {}
        }
    }
    LoadState::Running
}

struct Client {
    loader: CallerLoader,
    attempts: Attempts,
}

impl Client {
    fn new(loader: &CallerLoader) -> Self {
        Client { loader: loader.clone(), attempts: Attempts::default() }
    }

    fn ejected(loader: &CallerLoader) -> Self {
        let client = Client::new(loader);
        for _ in 0..3 {
            assert!(!client.getter("group").is_ejected());
            let (_load, attempt) = client.begin("failing");
            client.fail(attempt);
        }
        assert!(client.getter("group").is_ejected());
        client
    }

    fn getter(&self, group: &str) -> Getter {
        self.attempts.getter(GetterCall { finishes_getter: true, ..GetterCall::only(group.into()) })
    }

    fn join(&self, name: &'static str) -> Offer {
        let offer = self.loader.offer(&self.getter("group"), vec![key(name)]);
        self.loader.note_joined(&key(name));
        offer
    }

    /// Starts a load with this client's getter.
    fn begin(&self, name: &'static str) -> (GetterLoad, u64) {
        let _offer = self.loader.offer(&self.getter("group"), vec![key(name)]);
        (start(&self.loader, name), self.attempt().unwrap())
    }

    fn attempt(&self) -> Option<u64> {
        let events = self.attempts.take_events(&Context::from_waker(Waker::noop()));
        events.requests.first().map(|request| request.attempts[0].0)
    }

    fn succeed(&self, attempt: u64) {
        self.attempts.finish(attempt, Ok(Loaded::value("value").into()).into());
    }

    fn fail(&self, attempt: u64) {
        self.attempts.finish(attempt, Err(LoadError::internal("broken".into())).into());
    }

    fn leave(&self) {
        self.attempts.cancel_calls(&HashSet::from([0]));
    }
}

#[tokio::test(start_paused = true)]
async fn an_ejected_client_is_passed_over_until_it_loads_a_value() {
    let loader = CallerLoader::default();
    let sick = Client::ejected(&loader);
    let healthy = Client::new(&loader);
    assert!(!sick.getter("another group").is_ejected());
    let _offers = [healthy.join("a"), sick.join("a")];
    let _load = start(&loader, "a");
    assert!(healthy.attempt().is_some() && sick.attempt().is_none());

    let (_load, attempt) = sick.begin("alone");
    sick.succeed(attempt);
    let _offers = [healthy.join("b"), sick.join("b")];
    let _load = start(&loader, "b");
    assert!(healthy.attempt().is_none() && sick.attempt().is_some());
}

#[tokio::test(start_paused = true)]
async fn the_error_of_an_ejected_client_does_not_reach_a_healthy_one() {
    let loader = CallerLoader::default();
    let sick = Client::ejected(&loader);
    let healthy = Client::new(&loader);
    let (mut load, attempt) = sick.begin("a");
    let _offer = healthy.join("a");
    sick.fail(attempt);
    assert_eq!(step(&mut load), LoadState::Running);
    healthy.succeed(healthy.attempt().unwrap());
    assert_eq!(step(&mut load), LoadState::Loaded);
}

#[tokio::test(start_paused = true)]
async fn a_source_that_fails_for_all_clients_gets_one_load_per_key() {
    let loader = CallerLoader::default();
    let first = Client::ejected(&loader);
    let second = Client::ejected(&loader);
    let (mut load, attempt) = first.begin("a");
    let _offer = second.join("a");
    assert_eq!(step(&mut load), LoadState::Running);
    first.fail(attempt);
    assert_eq!(step(&mut load), LoadState::Failed);
    assert_eq!(second.attempt(), None);
}

#[tokio::test(start_paused = true)]
async fn a_timeout_ejects_a_client_unless_it_has_loaded_other_keys_meanwhile() {
    for loads_others in [false, true] {
        let loader = CallerLoader::default();
        let client = Client::new(&loader);
        let backup = Client::new(&loader);
        let (hung, _) = client.begin("hung");
        advance(TIMEOUT / 2).await;
        if loads_others {
            let (_load, attempt) = client.begin("quick");
            client.succeed(attempt);
        }
        let (mut later, _) = client.begin("later");
        let _offer = backup.join("later");
        advance(TIMEOUT / 2).await;
        step(&mut later);
        assert_eq!(backup.attempt(), None, "a slow getter is not duplicated");
        drop(hung);
        step(&mut later);
        assert_eq!(backup.attempt().is_none(), loads_others);
    }
}

#[tokio::test(start_paused = true)]
async fn attempts_that_fail_together_count_once() {
    let client = Client::new(&CallerLoader::default());
    for (_load, attempt) in ["a", "b", "c", "d"].map(|name| client.begin(name)) {
        client.fail(attempt);
    }
    assert!(!client.getter("group").is_ejected());
}

#[tokio::test(start_paused = true)]
async fn impatient_callers_start_two_getters_and_the_first_value_wins() {
    let loader = CallerLoader::default();
    let client = Client::new(&loader);
    let (mut load, first) = client.begin("a");
    let mut backups = 0;
    for _ in 0..5 {
        client.leave();
        assert_eq!(step(&mut load), LoadState::Running);
        let _offer = client.join("a");
        step(&mut load);
        backups += usize::from(client.attempt().is_some());
    }
    assert_eq!(backups, 1);
    client.succeed(first);
    assert_eq!(step(&mut load), LoadState::Loaded);
    assert!(client.attempts.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_healthy_caller_replaces_an_ejected_attempt_when_two_are_running() {
    let loader = CallerLoader::default();
    let sick = Client::ejected(&loader);
    let healthy = Client::new(&loader);
    let (mut load, _) = sick.begin("a");
    for _ in 0..2 {
        let _offer = healthy.join("a");
        step(&mut load);
        assert!(healthy.attempt().is_some());
        healthy.leave();
    }
    assert!(sick.attempts.is_empty());
    drop(healthy);
    assert_eq!(step(&mut load), LoadState::NoGetter);
}

#[tokio::test(start_paused = true)]
async fn a_purged_load_takes_no_getter_of_a_later_one() {
    let loader = CallerLoader::default();
    let sick = Client::ejected(&loader);
    let healthy = Client::new(&loader);
    let (mut purged, _) = sick.begin("a");
    let _current = healthy.begin("a");
    let _offer = healthy.join("a");
    step(&mut purged);
    assert_eq!(healthy.attempt(), None);
}

/// Catches: the holder of a token is answered before its value is cached, and then misses it.
#[test]
fn a_reservation_lasts_as_long_as_the_answer_that_the_group_caches() {
    let reservation = Arc::new(());
    let loaded = Loaded { outcome: Outcome::NotFound, ttl: None, version: None };
    let answer = Ok(SourceAnswer::new(loaded, Metadata::NONE));
    let answer = answer_of(Some(GetterResult { answer, reservation: Some(Box::new(reservation.clone())) }));
    assert_eq!(Arc::strong_count(&reservation), 2);
    drop(answer);
    assert_eq!(Arc::strong_count(&reservation), 1);
}
