//! An upgrade from the previous release to this one and back, under load and with every kind of group.
//!
//! First Helm replaces the operator in each direction, and then kubectl. The operator replaces the nodes. Before the
//! second rollback, the cluster is closed to anonymous clients. No read is stale, no batch fails, no acknowledged write
//! is lost, and no client loses its access.
//!
//! Guarantees: P1, P3, P20.

mod neighbors;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use groupcache_e2e::batches::Batches;
use groupcache_e2e::cachecluster::{CacheCluster, ClusterSpec, NAME};
use groupcache_e2e::caller::Address;
use groupcache_e2e::checker::Check;
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::entries::Entries;
use groupcache_e2e::fleet::Fleet;
use groupcache_e2e::http::Call;
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::load::{self, PodLoad};
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::release::Release;
use groupcache_e2e::scenario::format_time;
use groupcache_e2e::scraper::MetricsScraper;
use groupcache_e2e::sources::Sources;
use groupcache_e2e::undo::Undo;
use groupcache_e2e::versions::Versions;
use groupcache_e2e::{background, client_secret, page, settings, wait};
use serde_json::{Value, json};

use crate::alone::direct_writes::wait_for_both_paths;
use crate::alone::upgraded::neighbors::Neighbors;

/// With fewer, every write goes to all nodes.
const NODES: u32 = 4;

/// The groups in addition to the Owned read-through groups that every cluster has. The key-value groups lack fields
/// that only new ones must have.
const EXTRA_GROUPS: [&str; 6] = [
    "{name: batches, maxBytes: 4Mi, loaderName: counters}",
    "{name: direct-counters, maxBytes: 4Mi, loaderName: counters, hotCachePercent: 0}",
    "{name: replicated-counters, maxBytes: 8Mi, mode: Replicated, loaderName: counters}",
    "{name: pages, maxBytes: 4Mi, loader: None}",
    "{name: sessions, maxBytes: 4Mi, loader: None, copies: 2}",
    "{name: flags, maxBytes: 8Mi, mode: Replicated}",
];
const KEY_VALUE_GROUPS: [&str; 3] = ["pages", "sessions", "flags"];

/// Callers that read with GetMany through the Service, as an application does.
const BATCH_CALLERS: [&str; 6] =
    ["--group=unicode", "--keys=1000", "--batch=100", "--callers=4", "--rate=2000", "--until-signal"];

/// The `dataFrom` that admits whom the previous release admitted by default.
const EVERYONE: &str = r#"[{"namespaceSelector":{}},{"ipBlock":{"cidr":"0.0.0.0/0"}}]"#;
const LIMIT: Duration = Duration::from_secs(60);
/// A cluster begins only when the canary, which may be any of the three, is complete.
const ROLLOUT_LIMIT: Duration = Duration::from_secs(600);

/// Catches: a ledger, a certificate or an object that one of the releases cannot read; a message between nodes that one
/// of them misunderstands; key-value entries that one release cannot copy from the other; a direct write that skips
/// a node of the previous release; an upgrade that locks clients out, or lets others in.
#[test]
fn a_cluster_is_upgraded_from_the_previous_release_and_rolled_back_under_load() {
    scenario("upgraded", |kubectl| -> Result<String> {
        let network = ClusterNetwork::from_settings()?;
        let sources = Sources::start(&network)?;
        let _release = Undo::later("this release was not reinstalled", || {
            // Helm would not overwrite what kubectl has applied.
            Release::uninstall(kubectl)?;
            Release::current()?.install()
        });
        Release::uninstall(kubectl)?;
        Release::previous()?.install()?;
        // Every membership change takes about one staleness bound.
        let spec = ClusterSpec {
            replicas: NODES,
            bound_seconds: 2,
            extra_groups: &EXTRA_GROUPS,
            redis: true,
            ..sources.spec()
        };
        let cluster = CacheCluster::create(kubectl, &spec)?;
        let neighbors = Neighbors::create(&sources)?;
        check_stopped_without_values(kubectl, &neighbors)?;
        let uid = uid(kubectl)?;
        let fleet = Fleet::follow(kubectl, NODES as usize)?;
        sources.fill(&fleet, 1000)?;
        let versions = Versions::watch(kubectl, &network, &fleet)?;
        let mut upgrade = Upgrade {
            kubectl,
            cluster: &cluster,
            neighbors: &neighbors,
            fleet: &fleet,
            applications: Vec::new(),
            summaries: Vec::new(),
            workload: Workload {
                network: &network,
                nodes: fleet.data(),
                entries: Entries::of_groups(&KEY_VALUE_GROUPS),
                batches: Batches::new(&sources.counters, fleet.ready_redis()),
            },
        };
        network.run_inside(|| upgrade.workload.entries.write_batch(&fleet.data()))?;
        upgrade.restart_applications("anonymous")?;
        let checks = [
            sources.check(&fleet)?,
            sources.check_group(&fleet, "replicated-counters")?,
            sources.check_group(&fleet, "direct-counters")?,
        ];

        neighbors.check_during(&network, || {
            upgrade.change_release("the upgrade with Helm", upgrade_with_helm)?;
            wait_for_both_paths(&MetricsScraper::watch(kubectl, &network, &fleet)?)?;
            upgrade.change_release("the rollback with Helm", Release::roll_back)?;
            upgrade
                .change_release("the upgrade with kubectl", || upgrade_with_kubectl(kubectl, &neighbors))?;
            upgrade.close()?;
            upgrade.change_release("the rollback with kubectl", || Release::previous()?.apply())
        })?;

        upgrade.stop_applications(upgrade.applications.len())?;
        let [owned, replicated, direct] = checks.map(Check::end);
        owned.ensure_none_stale()?;
        replicated.ensure_none_stale()?;
        direct.ensure_none_stale()?;
        ensure!(uid == self::uid(kubectl)?, "the CacheCluster was replaced");
        Ok(format!(
            "{}; {} MGETs; {}; all {} key-value entries are kept; Owned: {}; Replicated: {}; direct writes: {}",
            upgrade.summaries.join("; "),
            upgrade.workload.batches.rounds,
            versions.end()?,
            upgrade.workload.entries.count(),
            owned.summary(),
            replicated.summary(),
            direct.summary()
        ))
    });
}

fn check_stopped_without_values(kubectl: &Kubectl, neighbors: &Neighbors) -> Result<()> {
    let operator = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
    // Helm keeps each revision in a Secret.
    let format = "--output=jsonpath={range .items[*]}{.metadata.name} {.metadata.generation} {end}";
    let state = || operator.run(&["get", "crd,deployment,secret", format]);
    let before = state()?;
    let Err(error) = Release::current()?.install() else { bail!("Helm upgrades without the two values") };
    let error = format!("{error:#}");
    let open = kubectl.namespace();
    let guarded = neighbors.guarded.name();
    let pinned = neighbors.pinned.name();
    for expected in [
        format!("would refuse them: {pinned}/{NAME}, {open}/{NAME}\n"),
        format!("their own namespace: {guarded}/{NAME}, {open}/{NAME}\n"),
    ] {
        ensure!(error.contains(&expected), "Helm does not say {expected:?}: {error}");
    }
    let after = state()?;
    ensure!(before == after, "the stopped upgrade has changed {before} to {after}");
    Ok(())
}

fn upgrade_with_helm() -> Result<()> {
    Release::current()?.install_with(&[
        "--set=clusterDefaults.anonymousClients=Allowed",
        &format!("--set-json=clusterDefaults.networkPolicy.dataFrom={EVERYONE}"),
    ])
}

/// First the CRD, then the fields that each cluster lacks, and then the operator.
fn upgrade_with_kubectl(kubectl: &Kubectl, neighbors: &Neighbors) -> Result<()> {
    let definition = page::workspace().join("crds/cacheclusters.yaml");
    kubectl.run(&["apply", "--server-side", "--force-conflicts", "-f", &definition.to_string_lossy()])?;
    let policy = json!({"dataFrom": serde_json::from_str::<Value>(EVERYONE)?});
    let [guarded, pinned] = neighbors.clusters();
    // Until the API server uses the new CRD, it drops the field.
    wait::until("the new field", LIMIT, || {
        CacheCluster::existing(kubectl)
            .patch(&json!({"anonymousClients": "Allowed", "networkPolicy": policy}))?;
        ensure!(kubectl.get("cc", NAME)?["spec"]["anonymousClients"] == "Allowed", "it was dropped");
        Ok(())
    })?;
    guarded.patch(&json!({"networkPolicy": policy}))?;
    pinned.patch(&json!({"anonymousClients": "Allowed"}))?;
    Release::current()?.apply()
}

/// The clusters, and the clients of the largest one.
struct Upgrade<'a> {
    kubectl: &'a Kubectl,
    cluster: &'a CacheCluster<'a>,
    neighbors: &'a Neighbors,
    fleet: &'a Fleet,
    /// The oldest come first.
    applications: Vec<PodLoad<'a>>,
    workload: Workload<'a>,
    summaries: Vec<String>,
}

impl Upgrade<'_> {
    /// Replaces the operator, and waits until it has replaced the pods of all clusters.
    fn change_release(&mut self, what: &str, change: impl FnOnce() -> Result<()>) -> Result<()> {
        let [guarded, pinned] = self.neighbors.clusters();
        let clusters = [(self.cluster, NODES), (&guarded, neighbors::NODES), (&pinned, neighbors::NODES)];
        let before = clusters.iter().map(|(cluster, _)| cluster.pods()).collect::<Result<Vec<_>>>()?;
        let summary = self.workload.during(what, || {
            change()?;
            for ((cluster, nodes), pods) in clusters.iter().zip(&before) {
                wait::until("new pods", ROLLOUT_LIMIT, || {
                    let now = cluster.pods()?;
                    ensure!(now.iter().all(|pod| pods.iter().all(|old| old.uid != pod.uid)), "{now:?}");
                    Ok(())
                })?;
                cluster.wait_complete(*nodes)?;
            }
            Ok(())
        })?;
        self.summaries.push(summary);
        self.neighbors.ensure_still_pinned()
    }

    /// Gives all clients the token, waits until the nodes count no call without it, and forbids such calls.
    fn close(&mut self) -> Result<()> {
        let before = self.cluster.pods()?;
        let network = self.workload.network;
        let scraper = MetricsScraper::watch(self.kubectl, network, self.fleet)?;
        let count_anonymous = || scraper.sum("groupcache_access_anonymous_total", &[]);
        load::wait_running(|| Ok(count_anonymous()))?;
        client_secret::use_token(self.kubectl)?;
        self.restart_applications("with-token")?;
        wait::until("only calls with the token", LIMIT, || {
            let counted = count_anonymous();
            load::wait_running(|| Ok(scraper.sum("groupcache_gets_total", &[])))?;
            ensure!(count_anonymous() == counted, "some still lack it");
            Ok(())
        })?;

        let nodes = self.fleet.data();
        let summary = self.workload.during("closing the cluster", || {
            self.cluster.patch(&json!({"anonymousClients": "Forbidden"}))?;
            self.cluster.wait_condition("ClientsRestricted", "True", "TokensRequired")?;
            network.run_inside(|| nodes[..NODES as usize].iter().try_for_each(|node| wait_closed(node.now())))
        })?;
        self.summaries.push(summary);
        let after = self.cluster.pods()?;
        ensure!(before == after, "pods changed: before {before:?}, after {after:?}");
        Ok(())
    }

    /// Starts pods that have the token if the Secret exists by now, and then stops the old ones.
    fn restart_applications(&mut self, name: &str) -> Result<()> {
        let old = self.applications.len();
        for (suffix, arguments) in [("callers", &load::FEW_CALLERS[..]), ("batches", &BATCH_CALLERS)] {
            let pod = format!("{name}-{suffix}");
            self.applications.push(PodLoad::start(self.kubectl, &pod, &self.cluster.address(), arguments)?);
        }
        self.stop_applications(old)
    }

    fn stop_applications(&mut self, count: usize) -> Result<()> {
        for application in self.applications.drain(..count) {
            let report = application.stop()?;
            report.ensure_no_errors(&format!("after {:?}", self.summaries))?;
            self.summaries.push(report.summary());
        }
        Ok(())
    }
}

fn wait_closed(node: SocketAddr) -> Result<()> {
    wait::until(&format!("{node} to refuse a wrong token"), LIMIT, || {
        let header = "Authorization: Bearer not-the-token\r\n";
        let response = Call::begin("GET", node, "/v1/groups/unicode/keys/key-1", header)?.finish()?;
        ensure!(response.status == 401, "{response:?}");
        Ok(())
    })
}

/// The calls whose every result is checked.
struct Workload<'a> {
    network: &'a ClusterNetwork,
    nodes: Vec<Address>,
    entries: Entries,
    batches: Batches<'a>,
}

impl Workload<'_> {
    /// Writes entries and reads batches during the steps, and then reads all entries. Returns a summary.
    fn during(&mut self, what: &str, steps: impl FnOnce() -> Result<()>) -> Result<String> {
        let Self { network, nodes, entries, batches } = self;
        let started = Instant::now();
        let with_batches =
            || background::during(|is_over| network.run_inside(|| batches.read_until(is_over)), steps);
        background::during(
            |is_over| network.run_inside(|| entries.write_until(nodes, is_over)),
            with_batches,
        )
        .with_context(|| format!("during {what}"))?;
        let took = started.elapsed();
        network.run_inside(|| entries.ensure_readable(nodes, &format!("after {what}")))?;
        Ok(format!("{what} took {}", format_time(took)))
    }
}

fn uid(kubectl: &Kubectl) -> Result<String> {
    Ok(kubectl.get("cacheclusters.groupcache.dev", NAME)?["metadata"]["uid"].to_string())
}
