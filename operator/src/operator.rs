//! The operator's lifecycle: wait for the CRD, acquire the Lease, watch and reconcile, then shut down in reverse order.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::{Stream, StreamExt, TryStreamExt};
use groupcache_process::admin::Admin;
use groupcache_process::build_info;
use groupcache_process::listen::listen;
use groupcache_process::process_metrics::ProcessMetrics;
use groupcache_process::readiness::{Condition, Readiness};
use groupcache_process::shutdown::Shutdown;
use groupcache_process::telemetry::LogFilter;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::PartialObjectMeta;
use kube::runtime::controller::Controller;
use kube::runtime::events::{Recorder, Reporter};
use kube::runtime::reflector::store::Writer;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::{WatchStreamExt, controller, reflector, watcher};
use kube::{Api, Client, ResourceExt};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::apply::applied;
use crate::args::Args;
use crate::context::{Context, ParsedCluster};
use crate::decide::plan::Defaults;
use crate::isolation::{backoff, reconcile_isolated};
use crate::lease::{Claim, Elector};
use crate::names::{self, Child};
use crate::observe::definition;
use crate::observe::stale::KnownVersions;
use crate::observe::watches;
use crate::push::Push;
use crate::report::metrics::Metrics;
use crate::triggers::TriggerQueue;

/// Changes within this time cause one reconcile.
pub const DEBOUNCE: Duration = Duration::from_millis(200);
/// The timeout of the watches on CacheClusters and on objects that affect the ring. It bounds how long a dead
/// connection can hide changes.
const WATCH_SECONDS: u32 = 60;
/// The time for running reconciles to finish when the operator stops.
const GRACE: Duration = Duration::from_secs(10);

/// Runs until a signal stops it, or it may no longer write.
///
/// # Errors
/// If it cannot start, or has lost the Lease. The process must end then.
pub async fn run(args: Args, log: LogFilter) -> anyhow::Result<()> {
    let shutdown = Shutdown::new();
    shutdown.listen_to_signals().context("cannot listen to signals")?;
    let mut registry = Registry::default();
    let metrics = Metrics::new(&mut registry);
    build_info::register(&mut registry, "operator", env!("CARGO_PKG_VERSION"));
    registry.register_collector(Box::new(ProcessMetrics));
    let readiness = Readiness::new();
    let definition = readiness.condition("definition", "not checked yet");
    let lease = readiness.condition("lease", "not read yet");

    let listener = listen(args.admin_address)
        .with_context(|| format!("cannot listen on {} for the admin port", args.admin_address))?;
    let closing = CancellationToken::new();
    let admin = Admin::new(Arc::new(registry), readiness.clone()).with_log_filter(log);
    let admin = tokio::spawn(admin.serve(listener, closing.clone()));

    let client = client().await.context("cannot find the API server")?;
    let result = tokio::select! {
        () = definition::wait_until_established(&client, &definition) => {
            run_elected(args, client, &metrics, &readiness, lease, &shutdown).await
        }
        () = shutdown.draining() => Ok(()),
    };
    closing.cancel();
    let _ = admin.await;
    result
}

/// Builds a client without retries. An eviction that a disruption budget forbids returns 429, and client retries would
/// block the cluster for minutes. The reconciler has its own backoff.
async fn client() -> anyhow::Result<Client> {
    let mut config = kube::Config::infer().await?;
    config.default_retry = false;
    Ok(Client::try_from(config)?)
}

/// Waits for the Lease, and reconciles while this process holds it.
async fn run_elected(
    args: Args,
    client: Client,
    metrics: &Metrics,
    readiness: &Readiness,
    lease: Condition,
    shutdown: &Shutdown,
) -> anyhow::Result<()> {
    let hostname =
        || std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned();
    let name = args.identity.clone().unwrap_or_else(hostname);
    // Two processes on one host need different identities.
    let identity = format!("{name}_{:08x}", rand::random::<u32>());
    let mut elector =
        Elector::new(client.clone(), &args.lease_namespace, args.lease_name.clone(), identity.clone())
            .with_condition(lease);
    tokio::select! {
        () = elector.acquire() => {}
        () = shutdown.draining() => {
            // It may have just acquired the Lease.
            elector.release().await;
            return Ok(());
        }
    }
    tracing::info!(%identity, "leading");
    metrics.set_leader(true);

    let deposed = CancellationToken::new();
    let stop = CancellationToken::new();
    let leadership = Leadership { name, claim: elector.claim(), deposed: deposed.clone() };
    let listed = readiness
        .condition("clusters", "this operator is the leader but has not listed the CacheClusters yet");
    let mut controller =
        tokio::spawn(run_controller(args, client, metrics.clone(), leadership, stop.clone(), listed));
    let is_deposed = tokio::select! {
        () = elector.hold() => true,
        () = deposed.cancelled() => true,
        () = shutdown.draining() => false,
        result = &mut controller => {
            metrics.set_leader(false);
            elector.release().await;
            return result.context("the controller failed").and_then(|()| anyhow::bail!("the controller ended"));
        }
    };
    metrics.set_leader(false);
    if is_deposed {
        // All writes stop before the process ends, because another operator may be writing already.
        deposed.cancel();
        controller.abort();
        anyhow::bail!("this operator is no longer the leader");
    }
    stop.cancel();
    tokio::select! {
        _ = &mut controller => {}
        () = tokio::time::sleep(GRACE) => controller.abort(),
        () = shutdown.aborted() => controller.abort(),
        // The Lease is kept while reconciles finish.
        () = elector.hold() => controller.abort(),
    }
    elector.release().await;
    Ok(())
}

/// This process as the holder of the Lease.
struct Leadership {
    name: String,
    claim: Claim,
    deposed: CancellationToken,
}

async fn run_controller(
    args: Args,
    client: Client,
    metrics: Metrics,
    leadership: Leadership,
    stop: CancellationToken,
    listed_condition: Condition,
) {
    let triggers = TriggerQueue::new();
    let (clusters, clusters_writer) = reflector::store();
    let (services, services_writer) = reflector::store();
    let (statefulsets, statefulsets_writer) = reflector::store();
    let (budgets, budgets_writer) = reflector::store();
    let (policies, policies_writer) = reflector::store();
    let reporter = Reporter { controller: names::FIELD_MANAGER.to_owned(), instance: Some(leadership.name) };
    let context = Arc::new(Context {
        client: client.clone(),
        defaults: Defaults {
            node_image: args.node_image.clone().unwrap_or_default(),
            namespace: args.lease_namespace.clone(),
            pod_user: args.pod_user,
            cluster: args.cluster_defaults.clone(),
            cluster_label: args.cluster_label.clone(),
            // The API server's Service has an address of the primary family.
            is_ipv6: std::env::var("KUBERNETES_SERVICE_HOST").is_ok_and(|host| host.contains(':')),
        },
        push: Push::new(triggers.clone(), metrics.clone()),
        recorder: Recorder::new(client.clone(), reporter),
        metrics,
        claim: leadership.claim,
        deposed: leadership.deposed,
        clusters: clusters.clone(),
        started: Instant::now(),
        children: applied::Children { services, statefulsets, budgets, policies },
        states: Mutex::default(),
        failures: Mutex::default(),
        known_versions: KnownVersions::default(),
    });
    let for_deleted = Arc::clone(&context);
    controller(&args, &client, clusters, clusters_writer, triggered_clusters(triggers), listed_condition)
        .owns_stream(watch_children::<Service>(&args, &client, services_writer))
        .owns_stream(watch_children::<StatefulSet>(&args, &client, statefulsets_writer))
        .owns_stream(watch_children::<PodDisruptionBudget>(&args, &client, budgets_writer))
        .owns_stream(watch_children::<NetworkPolicy>(&args, &client, policies_writer))
        .graceful_shutdown_on(stop.cancelled_owned())
        .run(reconcile_isolated, backoff, context)
        .for_each(|result| {
            if let Err(controller::Error::ObjectNotFound(deleted)) = &result {
                let namespace = deleted.namespace.as_deref().unwrap_or("");
                for_deleted.forget(&ObjectRef::new(&deleted.name).within(namespace));
            }
            std::future::ready(())
        })
        .await;
}

fn triggered_clusters(triggers: TriggerQueue) -> impl Stream<Item = ObjectRef<ParsedCluster>> + Send {
    futures::stream::unfold(triggers, |triggers| async {
        let key = triggers.next().await;
        Some((ObjectRef::new(&key.name).within(key.namespace.as_deref().unwrap_or("")), triggers))
    })
}

fn controller(
    args: &Args,
    client: &Client,
    store: Store<ParsedCluster>,
    writer: Writer<ParsedCluster>,
    triggers: impl Stream<Item = ObjectRef<ParsedCluster>> + Send + 'static,
    listed_condition: Condition,
) -> Controller<ParsedCluster> {
    let ring_objects = managed_objects().timeout(WATCH_SECONDS);
    let config = controller::Config::default().debounce(DEBOUNCE).concurrency(args.concurrency);
    // Waiting for the store instead would not work: it wakes only one of several waiters, and the controller is one.
    let clusters = watcher::Config::default().timeout(WATCH_SECONDS);
    let clusters = watches::stored_events(apis(args, client), &clusters, writer)
        .inspect_ok(move |event| {
            if matches!(event, watcher::Event::InitDone) {
                listed_condition.met();
            }
        })
        .applied_objects();
    Controller::for_stream(clusters, store)
        .with_config(config)
        // Only the metadata of ledgers is watched: the content is read when it is needed.
        .owns_stream(watches::changed_objects(
            apis::<PartialObjectMeta<ConfigMap>>(args, client),
            &managed_objects(),
        ))
        .watches_stream(
            watches::changed_objects(apis::<EndpointSlice>(args, client), &ring_objects),
            |slice| cluster_of(&slice),
        )
        .watches_stream(watches::changed_objects(apis::<Pod>(args, client), &ring_objects), |pod| {
            cluster_of(&pod)
        })
        .reconcile_on(triggers)
}

/// Selects the objects that this operator has created.
fn managed_objects() -> watcher::Config {
    watcher::Config::default().labels(&format!("{}={}", names::MANAGED_BY_LABEL, names::MANAGED_BY))
}

/// Watches children of one kind and keeps them in a store, so that reading them costs no request.
fn watch_children<K: Child>(
    args: &Args,
    client: &Client,
    writer: Writer<K>,
) -> impl Stream<Item = watcher::Result<K>> + Send + use<K> {
    watches::stored_events(apis(args, client), &managed_objects(), writer).touched_objects()
}

/// The APIs of one kind in all managed namespaces.
fn apis<K: Child>(args: &Args, client: &Client) -> Vec<Api<K>> {
    match args.namespaces() {
        namespaces if namespaces.is_empty() => vec![Api::all(client.clone())],
        namespaces => namespaces.into_iter().map(|name| Api::namespaced(client.clone(), name)).collect(),
    }
}

/// The cluster that an object belongs to, by its label.
fn cluster_of<K: kube::Resource>(object: &K) -> Option<ObjectRef<ParsedCluster>> {
    let name = object.labels().get(names::CLUSTER_LABEL)?;
    Some(ObjectRef::new(name).within(&object.namespace()?))
}
