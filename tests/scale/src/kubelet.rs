//! A fake kubelet for all simulated hosts. It starts a cache node for each new pod and stops it on deletion.

use std::collections::HashMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures::{StreamExt, pin_mut};
use groupcache_process::shutdown::Shutdown;
use k8s_openapi::api::core::v1::Pod;
use kube::runtime::watcher::Event;
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, ResourceExt};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::addresses::Addresses;
use crate::hosts;
use crate::pod::{self, PodTask};

/// The running pods, by uid.
pub(crate) type RunningPods = HashMap<String, RunningPod>;

/// A running pod.
#[derive(Clone, Debug)]
pub(crate) struct RunningPod {
    /// Its name.
    pub(crate) name: String,
    /// Whether its node is ready.
    pub(crate) ready: bool,
}

/// The simulated kubelet.
struct Kubelet {
    client: Client,
    folder: PathBuf,
    addresses: Addresses,
    /// Whether to start stub nodes.
    light: bool,
    /// Stops the node of each pod, by uid.
    shutdowns: HashMap<String, Shutdown>,
    tasks: JoinSet<Result<()>>,
    running: watch::Sender<RunningPods>,
}

/// Runs until dropped. `running` contains every running pod by its uid.
///
/// # Errors
/// When a pod fails. Nothing restarts it, so the round could only run into its timeout.
pub(crate) async fn run(
    client: Client,
    folder: PathBuf,
    light: bool,
    running: watch::Sender<RunningPods>,
) -> Result<Infallible> {
    let pods = watcher(Api::<Pod>::all(client.clone()), watcher::Config::default()).default_backoff();
    let mut kubelet = Kubelet {
        client,
        folder,
        addresses: Addresses::default(),
        light,
        shutdowns: HashMap::new(),
        tasks: JoinSet::new(),
        running,
    };
    pin_mut!(pods);
    loop {
        tokio::select! {
            event = pods.next() => match event {
                Some(Ok(Event::Apply(pod) | Event::InitApply(pod))) => kubelet.handle(pod),
                Some(Ok(Event::Delete(pod))) => kubelet.remove(&pod.uid().unwrap_or_default()),
                Some(Ok(Event::Init | Event::InitDone)) => {}
                Some(Err(error)) => eprintln!("the watch of pods failed and will restart: {error}"),
                None => bail!("the watch of pods has ended"),
            },
            Some(ended) = kubelet.tasks.join_next() => ended??,
        }
    }
}

impl Kubelet {
    fn handle(&mut self, pod: Pod) {
        let host = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref());
        if !host.is_some_and(hosts::is_ours) {
            return;
        }
        let uid = pod.uid().unwrap_or_default();
        match (self.shutdowns.get(&uid), pod.metadata.deletion_timestamp.is_some()) {
            (None, false) => self.start(uid, pod),
            (None, true) => {
                let client = self.client.clone();
                tokio::spawn(async move { pod::remove(&client, &pod).await });
            }
            (Some(shutdown), true) if !shutdown.is_draining() => {
                shutdown.drain();
                let shutdown = shutdown.clone();
                let grace = pod.metadata.deletion_grace_period_seconds;
                tokio::spawn(async move { abort_after(&shutdown, grace).await });
            }
            (Some(_), _) => {}
        }
    }

    fn start(&mut self, uid: String, pod: Pod) {
        let shutdown = Shutdown::new();
        let ready = watch::Sender::new(false);
        let name = pod.name_any();
        let tracking = track(uid.clone(), name.clone(), ready.subscribe(), self.running.clone());
        let task = PodTask {
            client: self.client.clone(),
            address: self.addresses.next(),
            folder: pod::folder(&self.folder, &pod),
            light: self.light,
            shutdown: shutdown.clone(),
            ready,
            pod,
        };
        tokio::spawn(tracking);
        self.tasks.spawn(async move { task.run().await.with_context(|| format!("the pod {name} failed")) });
        self.shutdowns.insert(uid, shutdown);
    }

    fn remove(&mut self, uid: &str) {
        if let Some(shutdown) = self.shutdowns.remove(uid) {
            shutdown.abort();
        }
    }
}

/// Aborts the node if it has not ended within the grace period.
async fn abort_after(shutdown: &Shutdown, grace: Option<i64>) {
    let grace = Duration::from_secs(grace.and_then(|grace| u64::try_from(grace).ok()).unwrap_or(0));
    if timeout(grace, shutdown.aborted()).await.is_err() {
        shutdown.abort();
    }
}

/// Keeps a pod in `running` until its node ends.
async fn track(
    uid: String,
    name: String,
    mut ready: watch::Receiver<bool>,
    running: watch::Sender<RunningPods>,
) {
    loop {
        let pod = RunningPod { name: name.clone(), ready: *ready.borrow_and_update() };
        running.send_modify(|running| drop(running.insert(uid.clone(), pod)));
        if ready.changed().await.is_err() {
            running.send_modify(|running| drop(running.remove(&uid)));
            return;
        }
    }
}
