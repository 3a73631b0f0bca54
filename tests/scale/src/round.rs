//! The steps of a round: create clusters, leave them idle, change one, change all, replace one pod.

use std::time::Duration;

use anyhow::{Context, Result};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Namespace, Pod};
use kube::api::{DeleteParams, PostParams};
use kube::{Api, Client};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::arguments::Arguments;
use crate::cluster_watch::{self, Clusters};
use crate::kubelet::{self, RunningPods};
use crate::operator::{self, Operator};
use crate::report::{Phase, Report, RoundStep};
use crate::{audit, clusters, hosts};

/// How long after a step requests are still attributed to it.
const TRAILING_TIME: Duration = Duration::from_secs(10);

/// The running parts of a round.
struct Round<'a> {
    arguments: &'a Arguments,
    client: Client,
    operator: Operator,
    clusters: watch::Receiver<Clusters>,
    pods: watch::Receiver<RunningPods>,
    names: Vec<String>,
    phases: Vec<Phase>,
}

/// Runs a round in a Kubernetes cluster without other CacheClusters.
///
/// # Errors
/// If a state is not reached, a pod fails, or the API server or the operator exits.
pub(crate) async fn run(arguments: &Arguments) -> Result<Report> {
    let client = Client::try_default().await.context("cannot find the API server")?;
    let folder = tempfile::tempdir()?;
    let namespace = json!({"metadata": {"name": clusters::NAMESPACE}});
    let namespaces: Api<Namespace> = Api::all(client.clone());
    namespaces.create(&PostParams::default(), &serde_json::from_value(namespace)?).await?;
    let count = hosts::needed(arguments.clusters * arguments.members);
    hosts::create(&client, count).await?;

    let mut background = JoinSet::new();
    background.spawn(hosts::send_heartbeats(client.clone(), count));
    let (pods_tx, pods) = watch::channel(RunningPods::new());
    let kubelet = kubelet::run(client.clone(), folder.path().join("pods"), arguments.light, pods_tx);
    let (clusters_tx, clusters) = watch::channel(Clusters::new());
    background.spawn(cluster_watch::watch_clusters(client.clone(), clusters_tx));

    let operator =
        Operator::start(&arguments.operator, &client, &arguments.kubeconfig, folder.path(), &arguments.logs)
            .await?;
    let names = (0..arguments.clusters).map(clusters::name).collect();
    let mut round = Round { arguments, client, operator, clusters, pods, names, phases: Vec::new() };
    let (nodes_bytes, nodes) = tokio::select! {
        measured = round.measure() => measured?,
        Err(error) = kubelet => return Err(error),
    };
    let usage = round.operator.usage()?;
    let Round { operator, phases, .. } = round;
    drop(operator);
    let requests = audit::requests(&arguments.audit, &operator::user())?;
    Ok(Report::new(arguments, usage, nodes_bytes, nodes, &phases, &requests))
}

impl Round<'_> {
    async fn measure(&mut self) -> Result<(u64, usize)> {
        let (began, usage, since) = self.begin()?;
        let bytes_before = operator::usage_of(std::process::id())?.resident_bytes;
        clusters::create(&self.client, self.arguments.clusters, self.arguments.members).await?;
        let took = self.wait_until_quiescent(RoundStep::Created, since, &self.all_at(0)).await?;
        self.end(RoundStep::Created, None, (began, usage), took).await?;
        let nodes = operator::usage_of(std::process::id())?.resident_bytes.saturating_sub(bytes_before);
        let ready = self.pods.borrow().values().filter(|pod| pod.ready).count();

        eprintln!("  idle for {} s", self.arguments.idle);
        let (began, usage, since) = self.begin()?;
        tokio::time::sleep(Duration::from_secs(self.arguments.idle)).await;
        self.phases.push(self.phase(RoundStep::Idle, None, (began, usage), since.elapsed())?);

        self.change(RoundStep::OneChanged, 1, "second").await?;
        if self.arguments.clusters > 1 {
            self.change(RoundStep::AllChanged, self.arguments.clusters, "third").await?;
        }
        self.replace().await?;
        Ok((nodes, ready))
    }

    async fn change(&mut self, what: RoundStep, count: usize, group: &str) -> Result<()> {
        let (began, usage, since) = self.begin()?;
        let changed = clusters::add_group(&self.client, count, group).await?;
        let took = self.wait_until_quiescent(what, since, &changed).await?;
        self.end(what, (count == 1).then(|| clusters::name(0)), (began, usage), took).await
    }

    /// Deletes one pod, and waits until its replacement is in the ring.
    async fn replace(&mut self) -> Result<()> {
        let (began, usage, since) = self.begin()?;
        let name = format!("{}-0", clusters::name(0));
        let old: Vec<String> = self.uids_of(&name);
        let api: Api<Pod> = Api::namespaced(self.client.clone(), clusters::NAMESPACE);
        api.delete(&name, &DeleteParams::default()).await.context("no pod to delete")?;
        let sequence = || {
            let clusters = self.clusters.borrow();
            let status = clusters.get(&clusters::name(0)).and_then(|cluster| cluster.status.clone());
            status.and_then(|status| status.membership).map_or(0, |membership| membership.sequence)
        };
        let before = sequence();
        let mut pods = self.pods.clone();
        let replaced = pods.wait_for(|pods| {
            pods.iter().any(|(uid, pod)| pod.name == name && pod.ready && !old.contains(uid))
        });
        tokio::time::timeout(cluster_watch::LIMIT, replaced).await.context("the pod was not replaced")??;
        let reached = |cluster: &groupcache_crds::CacheCluster| {
            let membership = cluster.status.as_ref().and_then(|status| status.membership.as_ref());
            clusters::is_quiescent(cluster, 0) && membership.is_some_and(|now| now.sequence > before + 1)
        };
        let names = [clusters::name(0)];
        let took = cluster_watch::wait_for_all(
            self.clusters.clone(),
            RoundStep::PodReplaced,
            since,
            &names,
            reached,
        )
        .await?;
        self.end(RoundStep::PodReplaced, Some(clusters::name(0)), (began, usage), took).await
    }

    fn uids_of(&self, name: &str) -> Vec<String> {
        let pods = self.pods.borrow();
        pods.iter().filter(|(_, pod)| pod.name == name).map(|(uid, _)| uid.clone()).collect()
    }

    fn all_at(&self, generation: i64) -> Vec<(String, i64)> {
        self.names.iter().map(|name| (name.clone(), generation)).collect()
    }

    async fn wait_until_quiescent(
        &self,
        what: RoundStep,
        since: Instant,
        clusters: &[(String, i64)],
    ) -> Result<Duration> {
        let names: Vec<String> = clusters.iter().map(|(name, _)| name.clone()).collect();
        let generations: std::collections::BTreeMap<&str, i64> =
            clusters.iter().map(|(name, generation)| (name.as_str(), *generation)).collect();
        let reached = |cluster: &groupcache_crds::CacheCluster| {
            let name = cluster.metadata.name.as_deref().unwrap_or_default();
            clusters::is_quiescent(cluster, generations.get(name).copied().unwrap_or_default())
        };
        cluster_watch::wait_for_all(self.clusters.clone(), what, since, &names, reached).await
    }

    fn begin(&self) -> Result<(Timestamp, operator::ResourceUsage, Instant)> {
        Ok((Timestamp::now(), self.operator.usage()?, Instant::now()))
    }

    async fn end(
        &mut self,
        what: RoundStep,
        about: Option<String>,
        start: (Timestamp, operator::ResourceUsage),
        took: Duration,
    ) -> Result<()> {
        tokio::time::sleep(TRAILING_TIME).await;
        let phase = self.phase(what, about, start, took)?;
        eprintln!("  {what}: {:.1} s", took.as_secs_f64());
        self.phases.push(phase);
        Ok(())
    }

    fn phase(
        &self,
        what: RoundStep,
        about: Option<String>,
        (began, before): (Timestamp, operator::ResourceUsage),
        took: Duration,
    ) -> Result<Phase> {
        let now = self.operator.usage()?;
        Ok(Phase {
            what,
            about,
            began,
            ended: Timestamp::now(),
            took,
            cpu: now.cpu.saturating_sub(before.cpu),
            resident_bytes: now.resident_bytes,
        })
    }
}
