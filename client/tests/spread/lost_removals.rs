//! Removals that cannot be repeated are counted, and logged once.

use std::io::{self, Write};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use groupcache_client::client::Client;
use groupcache_client::config::Builder;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Code;
use tracing::Dispatch;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::DefaultGuard;

use crate::connecting::{Name, until};
use crate::stub::{Reply, Stub};

/// A second subscriber. With only one, tracing lets the first thread that reaches an event decide for all threads
/// whether it is enabled, and that may be the thread of a test that captures nothing.
static SILENT: LazyLock<Dispatch> =
    LazyLock::new(|| Dispatch::new(tracing_subscriber::fmt().with_max_level(LevelFilter::OFF).finish()));

/// What this thread has logged.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    fn capture() -> (Log, DefaultGuard) {
        LazyLock::force(&SILENT);
        let log = Log::default();
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).finish();
        (log, tracing::subscriber::set_default(subscriber))
    }

    fn count(&self, text: &str) -> usize {
        self.0.lock().iter().filter(|line| line.contains(text)).count()
    }
}

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.lock().push(String::from_utf8_lossy(line).into_owned());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A client that finds no node, after its first failed removal.
async fn cut_off(builder: Builder) -> Client {
    let client = builder.load_when_unreachable(true).connect_resolved(Name::default()).await.unwrap();
    client.remove("g", "k").await.unwrap_err();
    client
}

#[tokio::test(start_paused = true)]
async fn removals_beyond_the_limits_are_counted_and_logged_once() {
    let (log, _capturing) = Log::capture();
    let client = cut_off(Client::builder()).await;
    let names = |count| (0..count).map(|number: u32| number.to_string());
    client.remove_many("g", names(10_004).map(Into::into).collect()).await.unwrap_err();
    client.remove_tags("g", names(1_000)).await.unwrap_err();
    client.remove_prefix("g", "one too many").await.unwrap_err();
    client.remove("g", "k").await.unwrap_err();

    assert_eq!(client.stats().pending_removals, 11_000);
    assert_eq!(client.stats().lost_removals, 6);
    assert_eq!(log.count("too many are pending"), 1);
}

/// Python tells an outage by that, and then stops waiting for each removal of a transaction.
#[tokio::test(start_paused = true)]
async fn a_removal_by_tag_that_reaches_no_node_has_a_known_outcome() {
    let client = cut_off(Client::builder()).await;

    assert!(!client.remove_tags("g", ["t"]).await.unwrap_err().is_outcome_unknown());
}

#[tokio::test(start_paused = true)]
async fn close_gives_up_within_the_write_timeout() {
    let (log, _capturing) = Log::capture();
    let client = cut_off(Client::builder().change_deadline(Duration::from_millis(500))).await;
    let started = Instant::now();
    client.close().await;

    assert_eq!(started.elapsed(), Duration::from_millis(500));
    client.remove("g", "later").await.unwrap_err();
    assert_eq!(client.stats().pending_removals, 0);
    assert_eq!(client.stats().lost_removals, 2);
    assert_eq!(log.count("the client is closed"), 1);
}

#[tokio::test(start_paused = true)]
async fn dropping_the_last_clone_logs_the_loss_and_ends_all_tasks() {
    let (log, _capturing) = Log::capture();
    let client = cut_off(Client::builder()).await;
    drop(client.clone());
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(client.stats().pending_removals, 1);

    drop(client);
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(log.count("the client is closed (1 pending)"), 1);
    assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), 0);
}

#[test]
fn the_end_of_the_runtime_logs_the_loss() {
    let (log, _capturing) = Log::capture();
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let client = runtime.block_on(cut_off(Client::builder()));
    drop(runtime);

    assert_eq!(client.stats().lost_removals, 1);
    assert_eq!(log.count("the client is closed (1 pending)"), 1);
}

#[tokio::test(start_paused = true)]
async fn repeats_can_be_disabled() {
    let client = cut_off(Client::builder().repeat_failed_removals(false)).await;

    assert_eq!(client.stats().pending_removals, 0);
    assert_eq!(client.stats().lost_removals, 0);
}

/// The stub has no Session, on which it could report its time.
#[tokio::test]
async fn a_removal_is_repeated_without_a_session() {
    let stub = Stub::start(Reply::Error(Code::Internal));
    let client = Client::connect(&stub.address().to_string()).await.unwrap();
    client.remove("g", "k").await.unwrap_err();
    stub.set_reply(Reply::Value);
    until(|| client.stats().pending_removals == 0).await;

    assert!(stub.removed().attempt.unwrap().may_have_applied);
    assert_eq!(client.stats().lost_removals, 0);
}
