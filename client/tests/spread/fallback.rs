//! Tests how calls share their getters while no node is reachable.

use std::time::Duration;

use bytes::Bytes;
use groupcache_client::client::{Client, Loaded};
use groupcache_client::error::GetError;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::connecting::Name;

/// A client without nodes, whose getters the test answers. Time is paused, so a timeout means that nothing can happen.
struct Outage {
    client: Client,
    started: mpsc::UnboundedSender<oneshot::Sender<Loaded>>,
    loads: mpsc::UnboundedReceiver<oneshot::Sender<Loaded>>,
}

impl Outage {
    async fn new() -> Self {
        let client =
            Client::builder().load_when_unreachable(true).connect_resolved(Name::default()).await.unwrap();
        let (started, loads) = mpsc::unbounded_channel();
        Outage { client, started, loads }
    }

    fn get(&self) -> JoinHandle<Result<Bytes, GetError>> {
        let client = self.client.clone();
        let started = self.started.clone();
        let getter = move |_| {
            let (finish, result) = oneshot::channel();
            started.send(finish).unwrap();
            result
        };
        tokio::spawn(async move { Ok(client.get_or_load("g", "k", getter).await?.unwrap().bytes) })
    }

    async fn next_load(&mut self) -> Option<oneshot::Sender<Loaded>> {
        timeout(Duration::from_millis(200), self.loads.recv()).await.ok()?
    }
}

#[tokio::test(start_paused = true)]
async fn calls_that_arrive_during_a_load_share_the_next_one() {
    let mut outage = Outage::new().await;
    let first = outage.get();
    let load = outage.next_load().await.unwrap();
    let later: Vec<_> = (0..100).map(|_| outage.get()).collect();
    assert!(outage.next_load().await.is_none());
    load.send(Loaded::value("old")).unwrap();
    outage.next_load().await.unwrap().send(Loaded::value("new")).unwrap();
    assert_eq!(first.await.unwrap().unwrap(), "old");
    for call in later {
        assert_eq!(call.await.unwrap().unwrap(), "new");
    }
    assert_eq!(outage.client.stats().getter_calls, 2);
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_leaves_or_declines_fails_no_other() {
    let mut outage = Outage::new().await;
    let hanging = outage.get();
    let hung_load = outage.next_load().await.unwrap();
    let [declining, leaving, waiting] = [(); 3].map(|()| outage.get());
    assert!(outage.next_load().await.is_none());
    hanging.abort();
    outage.next_load().await.unwrap().send(Loaded::declined()).unwrap();
    assert!(hung_load.is_closed());
    assert!(declining.await.unwrap().unwrap_err().to_string().contains("declined"));
    let load = outage.next_load().await.unwrap();
    leaving.abort();
    assert!(outage.next_load().await.is_none());
    load.send(Loaded::value("v")).unwrap();
    assert_eq!(waiting.await.unwrap().unwrap(), "v");
}

#[tokio::test(start_paused = true)]
async fn a_batch_loads_its_free_keys_together_and_waits_for_the_others() {
    let mut outage = Outage::new().await;
    let _running = outage.get();
    let load = outage.next_load().await.unwrap();
    let client = outage.client.clone();
    let keys = (0..500).map(|key| key.to_string().into()).chain(["k".into()]).collect();
    let count_keys = |keys: Vec<Bytes>| async move {
        Ok::<_, String>(vec![Ok(Loaded::value(keys.len().to_string())); keys.len()])
    };
    let batch = tokio::spawn(async move { client.get_or_load_many("g", keys, count_keys).await });
    assert!(outage.next_load().await.is_none());
    assert_eq!(outage.client.stats().getter_calls, 2);
    load.send(Loaded::value("old")).unwrap();
    let values: Vec<_> =
        batch.await.unwrap().unwrap().into_iter().map(|value| value.unwrap().unwrap().bytes).collect();
    assert_eq!(values[499..], ["500", "1"]);
}
