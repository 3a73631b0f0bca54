//! The source of the groups: a counter for each key. It counts its loads, and tests can delay them or let them fail.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use groupcache_cluster::answer::Answer;
use groupcache_cluster::loader::{
    Admission, KeyResults, LatestDeadline, LoadError, LoadManyRequest, LoadRequest, LoadResult, Loaded,
    Loader, LoaderStatus, SourceAnswer, SourceError, SourceStatus, WaiterCount, all_at_once,
};
use groupcache_store::metadata::Metadata;
use groupcache_store::value::{Key, Outcome};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::random::random_pause;

/// The result of a load.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Response {
    /// The key's counter.
    #[default]
    Value,
    /// A value of this many bytes.
    LargeValue(usize),
    /// A number from 1 up that no other load returns.
    Token,
    NotFound,
    Failure,
    /// An answer about the key; see [`moved`].
    Moved,
    Overloaded,
    /// A failure every third time, and a value otherwise.
    Flaky,
    Panic,
}

/// The result of a call for several keys as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum BatchResponse {
    /// One result for each key.
    #[default]
    Complete,
    Failure,
    Panic,
    OneTooFew,
    OneTooMany,
}

pub(crate) struct Source {
    counters: Mutex<HashMap<Key, u64>>,
    pub(crate) response: Mutex<Response>,
    /// Exceptions from `response` for single keys.
    pub(crate) key_responses: Mutex<HashMap<Key, Response>>,
    pub(crate) batch_response: Mutex<BatchResponse>,
    max_keys: AtomicUsize,
    loads_by_key: Mutex<HashMap<Key, usize>>,
    hold_admission: watch::Sender<bool>,
    pub(crate) ttl: Mutex<Option<Duration>>,
    /// The metadata of each answer. Its validators never notice a change, like a date within the same second.
    pub(crate) metadata: Mutex<Metadata>,
    /// The number of loads that had validators.
    pub(crate) conditional_loads: AtomicUsize,
    /// Whether each value has its counter as its version.
    pub(crate) versioned: AtomicBool,
    loads: AtomicUsize,
    flaky_loads: AtomicUsize,
    tokens: AtomicU64,
    hold_answers: watch::Sender<bool>,
    started: watch::Sender<usize>,
    /// The time that every load takes.
    pub(crate) delay: Mutex<Duration>,
    /// Whether every load takes a random time.
    pub(crate) random_delays: AtomicBool,
    /// Whether the value of a single load has its key as its tag.
    pub(crate) tags_with_key: AtomicBool,
    pub(crate) capacity: AtomicUsize,
    pub(crate) has_late_feed: AtomicBool,
    /// What a call may take beyond the load timeout, as when it is repeated for each key.
    pub(crate) extra_time: Mutex<Duration>,
}

impl Default for Source {
    fn default() -> Self {
        Source {
            counters: Mutex::default(),
            response: Mutex::default(),
            key_responses: Mutex::default(),
            batch_response: Mutex::default(),
            max_keys: AtomicUsize::new(1),
            loads_by_key: Mutex::default(),
            hold_admission: watch::Sender::new(false),
            ttl: Mutex::default(),
            metadata: Mutex::default(),
            conditional_loads: AtomicUsize::new(0),
            versioned: AtomicBool::new(false),
            loads: AtomicUsize::new(0),
            flaky_loads: AtomicUsize::new(0),
            tokens: AtomicU64::new(1),
            hold_answers: watch::Sender::new(false),
            started: watch::Sender::new(0),
            delay: Mutex::default(),
            random_delays: AtomicBool::new(false),
            tags_with_key: AtomicBool::new(false),
            capacity: AtomicUsize::new(usize::MAX),
            has_late_feed: AtomicBool::new(false),
            extra_time: Mutex::default(),
        }
    }
}

impl Source {
    /// Changes a key: increments its counter, and returns it.
    pub(crate) fn bump(&self, key: &Key) -> u64 {
        let mut counters = self.counters.lock();
        let counter = counters.entry(key.clone()).or_default();
        *counter += 1;
        *counter
    }

    /// Sets a key's counter back to 0, as if a replica that is behind answered.
    pub(crate) fn reset(&self, key: &Key) {
        self.counters.lock().remove(key);
    }

    pub(crate) fn loads(&self) -> usize {
        self.loads.load(Ordering::SeqCst)
    }

    pub(crate) fn loads_of(&self, key: &Key) -> usize {
        self.loads_by_key.lock().get(key).copied().unwrap_or(0)
    }

    /// Sets how many keys one call may ask for.
    pub(crate) fn set_max_keys(&self, max_keys: usize) {
        self.max_keys.store(max_keys, Ordering::SeqCst);
    }

    /// While `hold` is true, loads wait before they start.
    pub(crate) fn hold_admission(&self, hold: bool) {
        self.hold_admission.send_replace(hold);
    }

    /// While `hold` is true, loads that have read their value wait before they answer.
    pub(crate) fn hold_answers(&self, hold: bool) {
        self.hold_answers.send_replace(hold);
    }

    /// Waits until `count` loads in all have started.
    pub(crate) async fn wait_for_loads(&self, count: usize) {
        let mut started = self.started.subscribe();
        let started = started.wait_for(|started| *started >= count);
        timeout(Duration::from_secs(60), started).await.expect("no more loads start").unwrap();
    }

    pub(crate) fn respond_with(&self, response: Response) {
        *self.response.lock() = response;
    }

    /// Starts a load: counts it, and reads the key's counter.
    fn start_load(&self, key: &Key) -> u64 {
        self.loads.fetch_add(1, Ordering::SeqCst);
        *self.loads_by_key.lock().entry(key.clone()).or_default() += 1;
        self.counters.lock().get(key).copied().unwrap_or(0)
    }

    async fn wait_before_answer(&self) {
        let delay = *self.delay.lock();
        if !delay.is_zero() {
            sleep(delay).await;
        }
        if self.random_delays.load(Ordering::Relaxed) {
            random_pause().await;
        }
        self.hold_answers.subscribe().wait_for(|hold| !hold).await.unwrap();
    }

    fn finish_load(&self, key: &Key, counter: u64) -> Result<Loaded, LoadError> {
        let response = self.key_responses.lock().get(key).unwrap_or(&self.response.lock()).clone();
        let mut loaded = match response {
            Response::Value => Loaded::value(counter.to_le_bytes().to_vec()),
            Response::LargeValue(bytes) => Loaded::value(vec![0; bytes]),
            Response::Token => {
                Loaded::value(self.tokens.fetch_add(1, Ordering::SeqCst).to_le_bytes().to_vec())
            }
            Response::NotFound => Loaded::not_found(),
            Response::Failure => return Err(unavailable()),
            Response::Moved => return Err(moved().error),
            Response::Overloaded => {
                let message = "source: too many".into();
                return Err(LoadError::Overloaded { message, retry_after: Duration::from_secs(1) });
            }
            Response::Flaky if self.flaky_loads.fetch_add(1, Ordering::SeqCst).is_multiple_of(3) => {
                return Err(unavailable());
            }
            Response::Flaky => Loaded::value(counter.to_le_bytes().to_vec()),
            Response::Panic => panic!("the loader panics on purpose"),
        };
        loaded.ttl = *self.ttl.lock();
        loaded.version = self.versioned.load(Ordering::Relaxed).then_some(counter);
        Ok(loaded)
    }

    fn describe(&self, result: Result<Loaded, LoadError>) -> Result<SourceAnswer, SourceError> {
        let metadata = self.metadata.lock().clone();
        match result {
            Ok(loaded) => Ok(SourceAnswer::new(loaded, metadata)),
            Err(error) if error == moved().error => {
                let mut moved = moved();
                moved.status.is_private = metadata.is_private();
                Err(moved)
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// The error of [`Response::Moved`].
pub(crate) fn moved() -> SourceError {
    let mut status = SourceStatus::default();
    (status.is_about_key, status.http_status, status.location) = (true, Some(301), Some("/new".into()));
    SourceError::new(LoadError::Failed { code: 9, message: "source: it has moved".into() }, status)
}

/// The error of [`Response::Failure`].
pub(crate) fn unavailable() -> LoadError {
    LoadError::Failed { code: 14, message: "source: it is down".into() }
}

impl Loader for Source {
    fn name(&self) -> &str {
        "source"
    }

    fn status(&self) -> LoaderStatus {
        LoaderStatus {
            max_keys: self.max_keys.load(Ordering::SeqCst),
            capacity: self.capacity.load(Ordering::Relaxed),
            has_late_feed: self.has_late_feed.load(Ordering::Relaxed),
        }
    }

    fn admit<'a>(
        &'a self,
        _: &'a Key,
        _: LatestDeadline<'a>,
        _: WaiterCount<'a>,
    ) -> BoxFuture<'a, Result<Admission, LoadError>> {
        Box::pin(async {
            self.hold_admission.subscribe().wait_for(|hold| !hold).await.unwrap();
            Ok(Admission::free().with_extra_time(*self.extra_time.lock()))
        })
    }

    fn load(&self, LoadRequest { key, .. }: LoadRequest, cached: Metadata) -> BoxFuture<'_, LoadResult> {
        Box::pin(async move {
            self.conditional_loads.fetch_add(cached.has_validators().into(), Ordering::SeqCst);
            let counter = self.start_load(&key);
            self.started.send_modify(|started| *started += 1);
            self.wait_before_answer().await;
            let mut answer = self.describe(self.finish_load(&key, counter))?;
            if self.tags_with_key.load(Ordering::Relaxed) {
                answer.metadata.set_source_tags([key.as_bytes()]);
            }
            let is_unchanged = cached.has_validators() && cached.etag() == answer.metadata.etag();
            Ok(if is_unchanged { SourceAnswer::not_modified(answer.ttl, answer.metadata) } else { answer })
        })
    }

    fn load_many(&self, LoadManyRequest { keys, .. }: LoadManyRequest) -> KeyResults<'_> {
        all_at_once(self.name(), keys.len(), async move {
            assert!((2..=self.status().max_keys).contains(&keys.len()));
            let counters: Vec<_> = keys.iter().map(|key| self.start_load(key)).collect();
            self.started.send_modify(|started| *started += counters.len());
            self.wait_before_answer().await;
            let mut loaded: Vec<_> =
                keys.iter().zip(counters).map(|(key, counter)| self.finish_load(key, counter)).collect();
            let batch_response = *self.batch_response.lock();
            match batch_response {
                BatchResponse::Complete => {}
                BatchResponse::Failure => return Err(unavailable().into()),
                BatchResponse::Panic => panic!("the loader panics on purpose"),
                BatchResponse::OneTooFew => drop(loaded.pop()),
                BatchResponse::OneTooMany => loaded.push(Ok(Loaded::not_found())),
            }
            Ok(loaded.into_iter().map(|result| self.describe(result)).collect())
        })
    }
}

/// The counter that an answer has as its value.
pub(crate) fn counter(answer: &Answer) -> u64 {
    match &answer.entry.outcome {
        Outcome::Value(bytes) => u64::from_le_bytes(bytes.as_ref().try_into().unwrap()),
        Outcome::NotFound => panic!("no such key"),
    }
}
