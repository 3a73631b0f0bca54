//! The StatefulSet and its pods. Each pod is a cache node with an address of its own.
//!
//! Groups, loaders and access rules are not in the pod template: running nodes get them with the membership, so that a
//! change restarts no pod. Pods start and stop in parallel. The StatefulSet does not replace pods itself: the operator
//! evicts them one by one.

use std::collections::BTreeMap;

use groupcache_control::handoff::handoff_time;
use groupcache_crds::CacheCluster;
use groupcache_crds::tls::PeerTlsMode;
use groupcache_tls::credentials::{CHAIN_FILE, KEY_FILE, ROOTS_FILE};
use k8s_openapi::api::apps::v1::{StatefulSet, StatefulSetSpec, StatefulSetUpdateStrategy};
use k8s_openapi::api::core::v1::{
    Capabilities, ConfigMapVolumeSource, Container, ContainerPort, ContainerResizePolicy,
    EmptyDirVolumeSource, EnvVar, EnvVarSource, HTTPGetAction, KeyToPath, LocalObjectReference,
    ObjectFieldSelector, PodSpec, PodTemplateSpec, Probe, ResourceFieldSelector, ResourceRequirements,
    SecretVolumeSource, SecurityContext, Volume, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;

use crate::decide::plan::mounts::Mounts;
use crate::decide::plan::{self, Defaults, mesh, overrides, placement, user};
use crate::names;

/// The name of the volume with the node's last membership.
const SNAPSHOT: &str = "snapshot";
/// Where it is mounted.
const SNAPSHOT_DIR: &str = "/var/lib/groupcache";
/// The mount path of the ledger. A pod that starts while the operator is down reads its membership from there.
const LEDGER_DIR: &str = "/var/run/groupcache/ledger";
/// Where the certificates are mounted.
const CERTIFICATES_DIR: &str = "/var/run/groupcache/certificates";
/// The name of the volume with the values for databases and loaders. `podOverrides` may have one called `secrets`.
const SECRETS: &str = "node-secrets";
/// Where the values for databases and loaders are mounted. Nodes look there without a flag, which an earlier image
/// would not know.
const SECRETS_DIR: &str = "/var/run/groupcache/secrets";
/// The size of the volume: a membership is below 100 kB.
const SNAPSHOT_SIZE: &str = "16Mi";
/// The seconds between the end of the drain and SIGKILL: connections are closed over 5 s, and running calls finish.
const STOP_SECONDS: i64 = 25;
/// Annotation that lists the volumes that the cluster autoscaler may discard. Any other `emptyDir` volume prevents it
/// from removing an underused Kubernetes node.
const EVICTABLE_VOLUMES: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";

/// The StatefulSet of this cluster, with the user's fields merged into its pods.
#[must_use]
pub fn statefulset(
    cluster: &CacheCluster,
    defaults: &Defaults,
    mounts: &Mounts,
    overrides: PodSpec,
) -> StatefulSet {
    let selector = LabelSelector { match_labels: Some(names::selector(cluster)), ..LabelSelector::default() };
    StatefulSet {
        metadata: names::child(cluster, names::base(cluster)),
        spec: Some(StatefulSetSpec {
            replicas: Some(cluster.spec.replicas),
            service_name: Some(names::members(cluster)),
            pod_management_policy: Some("Parallel".to_owned()),
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                rolling_update: None,
            }),
            revision_history_limit: Some(3),
            template: template(cluster, defaults, mounts, &selector, overrides),
            selector,
            ..StatefulSetSpec::default()
        }),
        ..StatefulSet::default()
    }
}

fn template(
    cluster: &CacheCluster,
    defaults: &Defaults,
    mounts: &Mounts,
    selector: &LabelSelector,
    overrides: PodSpec,
) -> PodTemplateSpec {
    let restarted_at = cluster.annotations().get_key_value(names::RESTARTED_AT);
    let restarted_at = restarted_at.into_iter().map(|(key, at)| (key.clone(), at.clone()));
    let cluster_uid = cluster.uid().map(|uid| (names::CLUSTER_UID.to_owned(), uid));
    let pods = PodSpec {
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        termination_grace_period_seconds: Some(grace_period_seconds(cluster)),
        image_pull_secrets: pull_secrets(cluster),
        containers: vec![container(cluster, plan::image(cluster, defaults), mounts)],
        volumes: Some(volumes(cluster).into_iter().chain(mounts.volumes()).collect()),
        ..PodSpec::default()
    };
    let pods = user::with_user(pods, plan::user(cluster, defaults));
    let mut metadata = names::labeled(cluster, &cluster.spec.pod_metadata);
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.extend(restarted_at.chain(cluster_uid));
    // The user's metadata may have the same annotation.
    annotations.entry(EVICTABLE_VOLUMES.to_owned()).or_insert_with(|| SNAPSHOT.to_owned());
    mesh::mark_ports_opaque(&mut metadata);
    mesh::skip_inbound_proxy(&mut metadata, cluster);
    PodTemplateSpec {
        metadata: Some(metadata),
        spec: Some(overrides::merge(
            placement::with_scheduling(pods, &cluster.spec.scheduling, selector),
            overrides,
        )),
    }
}

fn pull_secrets(cluster: &CacheCluster) -> Option<Vec<LocalObjectReference>> {
    let secrets = &cluster.spec.image_pull_secrets;
    let references = secrets.iter().map(|secret| LocalObjectReference { name: secret.name.clone() });
    (!secrets.is_empty()).then(|| references.collect())
}

fn volumes(cluster: &CacheCluster) -> Vec<Volume> {
    let snapshot = EmptyDirVolumeSource {
        size_limit: Some(Quantity(SNAPSHOT_SIZE.to_owned())),
        ..EmptyDirVolumeSource::default()
    };
    let ledger = ConfigMapVolumeSource {
        name: names::ledger(cluster),
        items: Some(vec![KeyToPath {
            key: names::SNAPSHOT_KEY.to_owned(),
            path: names::SNAPSHOT_KEY.to_owned(),
            mode: None,
        }]),
        // The first pods start before the ledger exists.
        optional: Some(true),
        ..ConfigMapVolumeSource::default()
    };
    let certificates = is_secured(cluster).then(|| Volume {
        name: "certificates".to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(names::certificates(cluster)),
            items: Some(
                [CHAIN_FILE, KEY_FILE, ROOTS_FILE]
                    .map(|file| KeyToPath { key: file.to_owned(), path: file.to_owned(), mode: None })
                    .into(),
            ),
            ..SecretVolumeSource::default()
        }),
        ..Volume::default()
    });
    let always = [
        Volume { name: SNAPSHOT.to_owned(), empty_dir: Some(snapshot), ..Volume::default() },
        Volume { name: "ledger".to_owned(), config_map: Some(ledger), ..Volume::default() },
    ];
    // Mount all keys, so that adding a database or loader does not change the pod template.
    let secret = SecretVolumeSource {
        secret_name: Some(names::node_secrets(cluster)),
        ..SecretVolumeSource::default()
    };
    let secrets = Volume { name: SECRETS.to_owned(), secret: Some(secret), ..Volume::default() };
    always.into_iter().chain(certificates).chain([secrets]).collect()
}

/// Whether the cluster port uses TLS.
pub(super) fn is_secured(cluster: &CacheCluster) -> bool {
    cluster.spec.tls.peer.mode != PeerTlsMode::Disabled
}

fn container(cluster: &CacheCluster, image: &str, mounts: &Mounts) -> Container {
    Container {
        name: names::CONTAINER.to_owned(),
        image: Some(image.to_owned()),
        image_pull_policy: cluster.spec.image_pull_policy.map(|policy| format!("{policy:?}")),
        args: Some(args(cluster).into_iter().chain(mounts.args()).collect()),
        env: Some(variables().into_iter().chain(mounts.variable()).collect()),
        ports: Some(
            [
                port("data", names::DATA_PORT),
                port("cluster", names::CLUSTER_PORT),
                port("admin", names::ADMIN_PORT),
            ]
            .into_iter()
            .chain(cluster.spec.redis.as_ref().map(|_| port("redis", names::REDIS_PORT)))
            .collect(),
        ),
        resources: cluster.spec.resources.as_ref().map(resources),
        resize_policy: Some(vec![restart_on_memory_change()]),
        // A node that is starved or paused for a minute must not be killed, because that would empty its cache.
        liveness_probe: Some(Probe { failure_threshold: Some(9), ..probe("/healthz", 10, 5) }),
        readiness_probe: Some(Probe { failure_threshold: Some(2), ..probe("/readyz", 2, 2) }),
        startup_probe: Some(Probe { failure_threshold: Some(120), ..probe("/healthz", 1, 2) }),
        security_context: Some(SecurityContext {
            allow_privilege_escalation: Some(false),
            read_only_root_filesystem: Some(true),
            capabilities: Some(Capabilities { drop: Some(vec!["ALL".to_owned()]), add: None }),
            ..SecurityContext::default()
        }),
        // The last lines of the log, such as an error about an unknown flag, then appear in the pod's status.
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(own_mounts(cluster).into_iter().chain(mounts.mounts()).collect()),
        ..Container::default()
    }
}

fn variables() -> [EnvVar; 5] {
    [
        field("POD_NAME", "metadata.name"),
        field("POD_UID", "metadata.uid"),
        field("POD_IP", "status.podIP"),
        // Not a flag, which an older image would reject.
        field("GROUPCACHE_MACHINE", "spec.nodeName"),
        cpu_request(),
    ]
}

fn own_mounts(cluster: &CacheCluster) -> Vec<VolumeMount> {
    let mount = |name: &str, path: &str, read_only: bool| VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        read_only: read_only.then_some(true),
        ..VolumeMount::default()
    };
    let certificates = is_secured(cluster).then(|| mount("certificates", CERTIFICATES_DIR, true));
    [mount(SNAPSHOT, SNAPSHOT_DIR, false), mount("ledger", LEDGER_DIR, true)]
        .into_iter()
        .chain(certificates)
        .chain([mount(SECRETS, SECRETS_DIR, true)])
        .collect()
}

/// The node's flags; `groupcache-node --help` explains them.
fn args(cluster: &CacheCluster) -> Vec<String> {
    let spec = &cluster.spec;
    let mut args = vec![
        "--name=$(POD_NAME)".to_owned(),
        "--pod-uid=$(POD_UID)".to_owned(),
        "--advertise=$(POD_IP)".to_owned(),
        format!("--snapshot-dir={SNAPSHOT_DIR}"),
        format!("--ledger={LEDGER_DIR}/{}", names::SNAPSHOT_KEY),
        format!("--drain-delay={}s", spec.drain_seconds),
        format!("--memory-share={}", spec.memory.cache_percent),
    ];
    args.extend(is_secured(cluster).then(|| format!("--tls-dir={CERTIFICATES_DIR}")));
    args.extend(spec.redis.as_ref().map(|_| format!("--redis-address=0.0.0.0:{}", names::REDIS_PORT)));
    // Set explicitly, so that node and validation rules use the same number: the kernel rounds the limit down to whole
    // pages.
    args.extend(memory_limit(cluster).map(|bytes| format!("--memory-limit={bytes}")));
    args
}

fn memory_limit(cluster: &CacheCluster) -> Option<u64> {
    cluster.spec.resources.as_ref()?.limits.get("memory")?.whole()
}

/// An upper bound: a node exits as soon as it has drained and its entries are handed off.
fn grace_period_seconds(cluster: &CacheCluster) -> i64 {
    let handoff = handoff_time(memory_limit(cluster)).as_secs();
    (i64::from(cluster.spec.drain_seconds) + STOP_SECONDS).saturating_add_unsigned(handoff)
}

fn resources(resources: &groupcache_settings::resources::Resources) -> ResourceRequirements {
    let convert = |amounts: &BTreeMap<String, groupcache_settings::quantity::Quantity>| {
        let converted = amounts.iter().map(|(name, amount)| (name.clone(), Quantity(amount.0.clone())));
        (!amounts.is_empty()).then(|| converted.collect())
    };
    ResourceRequirements {
        requests: convert(&resources.requests),
        limits: convert(&resources.limits),
        ..ResourceRequirements::default()
    }
}

/// Restarts the container when its memory limit is changed in place. A node reads the limit only when it starts: it
/// could exceed a smaller one and be killed.
fn restart_on_memory_change() -> ContainerResizePolicy {
    ContainerResizePolicy {
        resource_name: "memory".to_owned(),
        restart_policy: "RestartContainer".to_owned(),
    }
}

fn field(name: &str, path: &str) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector {
                api_version: Some("v1".to_owned()),
                field_path: path.to_owned(),
            }),
            ..EnvVarSource::default()
        }),
        ..EnvVar::default()
    }
}

/// Tells the node its CPU request, rounded up to whole cores, from which it derives the number of its threads.
fn cpu_request() -> EnvVar {
    let request = ResourceFieldSelector {
        container_name: None,
        divisor: Some(Quantity("1".to_owned())),
        resource: "requests.cpu".to_owned(),
    };
    EnvVar {
        name: "GROUPCACHE_CPU_REQUEST".to_owned(),
        value_from: Some(EnvVarSource { resource_field_ref: Some(request), ..EnvVarSource::default() }),
        ..EnvVar::default()
    }
}

fn port(name: &str, number: i32) -> ContainerPort {
    ContainerPort {
        name: Some(name.to_owned()),
        container_port: number,
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    }
}

fn probe(path: &str, period_seconds: i32, timeout_seconds: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String("admin".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period_seconds),
        timeout_seconds: Some(timeout_seconds),
        ..Probe::default()
    }
}
