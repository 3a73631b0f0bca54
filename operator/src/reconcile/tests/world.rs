//! A simulated cluster for reconciles, with controllers, kubelets and nodes that react to written objects.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use groupcache_control::configuration::settings;
use groupcache_control::report::{Applied, Refusal};
use groupcache_crds::CacheCluster;
use groupcache_proto::cluster::SignedSnapshot;
use groupcache_proto::convert;
use groupcache_proto::inspect::{GroupUsage, KeyValueGroup, Redundancy};
use groupcache_ring::{Ring, Snapshot, State};
use groupcache_settings::group::Group;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::runtime::controller::Action;
use prost::Message;
use serde_json::{Value, json};

use crate::api_server::ApiServer;
use crate::context::{Context, Error, ParsedCluster};
use crate::isolation::reconcile_isolated;
use crate::lease::Elector;
use crate::names::Key;

pub(super) const CLUSTER: &str = "cacheclusters/c";
/// The maximum number of reconciles until a cluster must have reached a state.
const MAX_RECONCILES: usize = 200;

pub(super) struct World {
    pub(super) server: ApiServer,
    context: Arc<Context>,
    /// The cluster as the watch showed it last.
    watched: Value,
    /// The watch has stopped without an error.
    pub(super) watch_is_dead: bool,
    /// The errors that nodes have reported.
    pub(super) refusals: Vec<String>,
    /// The real cluster port of c-0, if it has one. The other nodes have none, and `update_nodes` writes their reports.
    pub(super) first: Option<SocketAddr>,
    /// Kubelets do not update mounted Secrets.
    pub(super) secrets_are_late: bool,
    /// The size of all entries and copies in the groups that forbid eviction.
    pub(super) stored_bytes: u64,
    /// Draining nodes cannot hand off those entries.
    pub(super) migration_is_stuck: bool,
}

impl World {
    pub(super) async fn new(spec: &Value) -> Self {
        let server = ApiServer::default();
        let context = Arc::new(new_operator(&server).await);
        let metadata = json!({"name": "c", "namespace": "shop"});
        let kind = ("groupcache.dev/v1alpha1", "CacheCluster");
        server
            .put(CLUSTER, json!({"apiVersion": kind.0, "kind": kind.1, "metadata": metadata, "spec": spec}));
        let watched = server.get(CLUSTER).expect("the cluster");
        World {
            server,
            context,
            watched,
            watch_is_dead: false,
            refusals: Vec::new(),
            first: None,
            secrets_are_late: false,
            stored_bytes: 0,
            migration_is_stuck: false,
        }
    }

    /// Replaces the operator by a new process without state.
    pub(super) async fn replace_operator(&mut self) {
        self.context = Arc::new(new_operator(&self.server).await);
    }

    /// Replaces the operator by one with another default image for nodes.
    pub(super) async fn change_image(&mut self, image: &str) {
        let mut context = new_operator(&self.server).await;
        image.clone_into(&mut context.defaults.node_image);
        self.context = Arc::new(context);
    }

    /// Applies another spec.
    pub(super) fn change(&mut self, spec: &Value) {
        let mut object = self.object();
        object["spec"] = spec.clone();
        self.server.put(CLUSTER, object);
        self.update_watch();
    }

    /// The current object.
    pub(super) fn cluster(&self) -> CacheCluster {
        serde_json::from_value(self.object()).expect("a CacheCluster")
    }

    fn object(&self) -> Value {
        self.server.get(CLUSTER).expect("the cluster")
    }

    fn update_watch(&mut self) {
        if !self.watch_is_dead {
            self.watched = self.object();
        }
    }

    pub(super) async fn reconcile(&self) -> Result<Action, Error> {
        let watched: ParsedCluster = serde_json::from_value(self.watched.clone()).expect("metadata");
        reconcile_isolated(Arc::new(watched), Arc::clone(&self.context)).await
    }

    /// Reconciles and runs the controllers, kubelets and nodes, until `is_reached` returns true.
    pub(super) async fn until(&mut self, what: &str, is_reached: impl Fn(&Self) -> bool) {
        for _ in 0..MAX_RECONCILES {
            self.step().await;
            if is_reached(self) {
                return;
            }
        }
        panic!("never {what}: {:#}", self.object()["status"]["conditions"]);
    }

    pub(super) async fn step(&mut self) {
        let result = self.reconcile().await;
        assert!(result.is_ok() || self.server.is_hanging(), "{result:?}");
        self.replace_pods();
        self.update_nodes();
        self.update_watch();
        tokio::time::advance(Duration::from_secs(1)).await;
    }

    /// Whether the cluster has this condition, given as in `Progressing=False/Complete`.
    pub(super) fn has_condition(&self, condition: &str) -> bool {
        let parts =
            |c: &Value| ["type", "status", "reason"].map(|field| c[field].as_str().unwrap_or("").to_owned());
        let object = self.object();
        let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten().map(parts);
        conditions.any(|[type_, status, reason]| format!("{type_}={status}/{reason}") == condition)
    }

    /// The work of the StatefulSet's controller and the kubelets.
    fn replace_pods(&mut self) {
        let Some(mut set) = self.server.get("statefulsets/c") else { return };
        let template = &set["spec"]["template"];
        let mut hasher = DefaultHasher::new();
        template.to_string().hash(&mut hasher);
        let revision = format!("{:x}", hasher.finish());
        let replicas = set["spec"]["replicas"].as_u64().expect("a number");
        for name in self.server.evicted() {
            self.server.delete(&format!("pods/{name}"));
        }
        for name in (replicas..).map(|ordinal| format!("pods/c-{ordinal}")) {
            if self.server.get(&name).is_none() {
                break;
            }
            self.server.delete(&name);
        }
        let mut endpoints = Vec::new();
        let mut updated = 0;
        for name in (0..replicas).map(|ordinal| format!("c-{ordinal}")) {
            let path = format!("pods/{name}");
            if self.server.get(&path).is_none() {
                let mut pod = template.clone();
                pod["metadata"]["name"] = json!(name);
                pod["metadata"]["namespace"] = json!("shop");
                pod["metadata"]["labels"]["controller-revision-hash"] = json!(revision);
                let ready =
                    json!({"type": "Ready", "status": "True", "lastTransitionTime": Timestamp::now()});
                pod["status"] = json!({"phase": "Running", "conditions": [ready]});
                self.server.put(&path, pod);
            }
            let metadata = self.server.get(&path).expect("a pod")["metadata"].take();
            updated += u64::from(metadata["labels"]["controller-revision-hash"] == revision);
            let uid = &metadata["uid"];
            let real = self.first.filter(|_| name == "c-0").map(|first| first.ip().to_string());
            endpoints
                .push(json!({"addresses": [real.unwrap_or(name.clone())], "conditions": {"serving": true},
                "targetRef": {"kind": "Pod", "name": name, "uid": uid}}));
        }
        let ports: Vec<Value> =
            self.first.iter().map(|first| json!({"name": "cluster", "port": first.port()})).collect();
        let slice =
            json!({"addressType": "IPv4", "metadata": {"name": "c"}, "endpoints": endpoints, "ports": ports});
        self.server.put("endpointslices/c", slice);
        set["status"] = json!({"replicas": replicas, "updatedReplicas": updated, "updateRevision": revision,
            "observedGeneration": set["metadata"]["generation"]});
        self.server.put("statefulsets/c", set);
    }

    /// The content of the ledger, as it is pushed.
    pub(super) fn ledger(&self) -> SignedSnapshot {
        let ledger = self.server.get("configmaps/c-ledger").expect("a ledger");
        let map: ConfigMap = serde_json::from_value(ledger).expect("a ConfigMap");
        SignedSnapshot::decode(&map.binary_data.expect("data")["snapshot"].0[..]).expect("a snapshot")
    }

    /// What a node reports about a group that is spread evenly over the Active members.
    fn state_of(&self, group: &Group, membership: &Snapshot, node: &str) -> KeyValueGroup {
        let active = || membership.members().iter().filter(|member| member.state == State::Active);
        let is_active = active().any(|member| member.name == node);
        let bytes = if is_active { self.stored_bytes / active().count() as u64 } else { 0 };
        KeyValueGroup {
            name: group.name.clone(),
            redundancy: Redundancy::Complete.into(),
            is_replica: is_active || self.migration_is_stuck,
            usage: Some(GroupUsage { bytes, max_bytes: group.required_bytes(), ..GroupUsage::default() }),
            ..KeyValueGroup::default()
        }
    }

    /// Each node adopts the ledger, unless the groups' budgets exceed its memory.
    fn update_nodes(&mut self) {
        let snapshot = convert::open(&self.ledger()).expect("a snapshot");
        let version = convert::version(snapshot.version.as_ref());
        let membership = convert::membership(&snapshot).expect("sound");
        let ring_hash = Ring::new(membership.members()).hash();
        let settings = settings(&snapshot.configuration.unwrap_or_default()).expect("sound");
        let budgets = settings.budgets();
        let secrets = self.server.get("secrets/c-node-secrets").expect("it exists before the pods");
        let secrets = secrets["data"].as_object().into_iter().flatten().map(|(file, _)| file.clone());
        let secrets: Vec<String> = secrets.collect();
        let reports = self.context.push.reports(&Key::new("c").within("shop"));
        for ordinal in 0.. {
            let Some(pod) = self.server.get(&format!("pods/c-{ordinal}")) else { break };
            let rejects = budgets > cache_memory(&pod);
            if rejects {
                self.refusals.push(format!("c-{ordinal} refuses {version}"));
            }
            let _ = reports.update(pod["metadata"]["uid"].as_str().expect("a uid"), |report| {
                if rejects {
                    report.refusal = Some(Refusal { version, faults: vec!["no room".into()] });
                } else {
                    report.applied = Some(Applied { version, ring_hash, boot: 1 });
                    report.refusal = None;
                }
                let groups = settings.groups.iter().filter(|group| group.forbids_eviction());
                report.key_value_groups =
                    groups.map(|group| self.state_of(group, &membership, &format!("c-{ordinal}"))).collect();
                if !self.secrets_are_late {
                    report.secrets.clone_from(&secrets);
                }
            });
        }
    }
}

/// The bytes for groups, computed as in the node: a share of its memory limit.
fn cache_memory(pod: &Value) -> u64 {
    let args = pod["spec"]["containers"][0]["args"].as_array().expect("arguments");
    let value =
        |flag: &str| args.iter().find_map(|arg| arg.as_str()?.strip_prefix(flag)?.parse::<u64>().ok());
    let limit = value("--memory-limit=");
    let share = value("--memory-share=");
    limit.expect("a limit") * share.expect("a share") / 100
}

async fn new_operator(server: &ApiServer) -> Context {
    let mut elector = Elector::new(server.client(), "shop", "lease".into(), "me".into());
    elector.acquire().await;
    Context::of(server, elector.claim())
}
