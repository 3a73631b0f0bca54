//! The `CacheCluster` of a scenario: its YAML, its status and its pods.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::kubectl::Kubectl;
use crate::wait;

/// The name of every scenario's cluster; each scenario has its own namespace.
pub const NAME: &str = "quickstart";
/// The label that all children of a cluster carry.
pub const LABEL: &str = "groupcache.dev/cluster";
/// The port of a pod's probes and metrics.
pub const ADMIN_PORT: u16 = 9090;
/// Loaders of the kind `http` run in the scenario's own process and compete with the nodes for CPU time. So their
/// timeout is longer than the default of one second, but shorter than a Get's deadline.
const HTTP_LOADER: &str = "timeoutMilliseconds: 4000, http: {url: ";
/// Pods start within seconds; a loaded machine takes longer.
const LIMIT: Duration = Duration::from_secs(180);

/// The spec of a scenario's cluster.
#[derive(Clone, Debug)]
pub struct ClusterSpec {
    /// The number of nodes.
    pub replicas: u32,
    /// How long a node keeps serving after SIGTERM.
    pub drain_seconds: u32,
    /// Names of groups with their TTL in seconds; all of them use `loader`.
    pub groups: Vec<(&'static str, u32)>,
    /// Further entries of `spec.groups`, each as a YAML flow mapping.
    pub extra_groups: &'static [&'static str],
    /// The loader of every group: a gRPC target, or a URL with `{key}`.
    pub loader: String,
    /// The URL of the source behind the group `counters`, for scenarios with a checker.
    pub counters: Option<String>,
    /// The staleness bound in seconds; every membership change takes about one.
    pub bound_seconds: u32,
    /// The image of the nodes, if it is not the operator's default.
    pub image: Option<String>,
    /// The CPU time that a node requests.
    pub cpu: &'static str,
    /// The memory limit of a node.
    pub memory: &'static str,
    /// The memory budget of each group.
    pub max_bytes: &'static str,
    /// Whether the nodes have a Redis port.
    pub redis: bool,
}

impl ClusterSpec {
    /// Three nodes and the group `unicode`, as in the quickstart.
    #[must_use]
    pub fn three_nodes(loader: String) -> Self {
        Self {
            replicas: 3,
            drain_seconds: 35,
            groups: vec![("unicode", 3600)],
            extra_groups: &[],
            loader,
            counters: None,
            bound_seconds: 5,
            image: None,
            cpu: "50m",
            memory: "128Mi",
            max_bytes: "16Mi",
            redis: false,
        }
    }

    /// The object in YAML.
    #[must_use]
    pub fn yaml(&self) -> String {
        let mut yaml = format!(
            "apiVersion: groupcache.dev/v1alpha1\nkind: CacheCluster\nmetadata: {{name: {NAME}}}\nspec:\n  \
             replicas: {}\n  drainSeconds: {}\n  invalidation: {{stalenessBoundSeconds: {}}}\n  \
             resources: {{limits: {{memory: {}}}, requests: {{cpu: \"{}\", memory: 64Mi}}}}\n",
            self.replicas, self.drain_seconds, self.bound_seconds, self.memory, self.cpu
        );
        let mut line = |text: String| yaml.push_str(&(text + "\n"));
        if let Some(image) = &self.image {
            line(format!("  image: {image:?}"));
        }
        if self.redis {
            line("  redis: {}".to_owned());
        }
        line("  loaders:".to_owned());
        let loaders = [("names", Some(&self.loader)), ("counters", self.counters.as_ref())];
        for (name, address) in loaders.into_iter().filter_map(|(name, address)| Some((name, address?))) {
            let kind = if address.starts_with("http") { HTTP_LOADER } else { "grpc: {target: " };
            line(format!("    - {{name: {name}, {kind}{address:?}}}}}"));
        }
        line("  groups:".to_owned());
        let groups = self.groups.iter().map(|(name, ttl)| (*name, *ttl, "names"));
        for (name, ttl, loader) in groups.chain(self.counters.iter().map(|_| ("counters", 3600, "counters")))
        {
            let max = self.max_bytes;
            line(format!("    - {{name: {name}, maxBytes: {max}, ttlSeconds: {ttl}, loaderName: {loader}}}"));
        }
        for group in self.extra_groups {
            line(format!("    - {group}"));
        }
        yaml
    }
}

/// A CacheCluster in the namespace of a scenario.
#[derive(Debug)]
pub struct CacheCluster<'a> {
    kubectl: &'a Kubectl,
}

impl<'a> CacheCluster<'a> {
    /// Applies a cluster, and waits until it is available and its ring has converged.
    ///
    /// # Errors
    /// When that does not happen.
    pub fn create(kubectl: &'a Kubectl, spec: &ClusterSpec) -> Result<Self> {
        kubectl.apply(&spec.yaml())?;
        let cluster = Self::existing(kubectl);
        cluster.wait_converged(spec.replicas)?;
        Ok(cluster)
    }

    /// A cluster that exists already.
    #[must_use]
    pub fn existing(kubectl: &'a Kubectl) -> Self {
        Self { kubectl }
    }

    /// Applies another spec, and does not wait.
    ///
    /// # Errors
    /// When it is rejected.
    pub fn apply(&self, spec: &ClusterSpec) -> Result<()> {
        self.kubectl.apply(&spec.yaml())
    }

    /// The address for applications.
    #[must_use]
    pub fn address(&self) -> String {
        format!("dns:///{NAME}.{}:8080", self.kubectl.namespace())
    }

    /// Merges these fields into the spec, and does not wait.
    ///
    /// # Errors
    /// When they are rejected.
    pub fn patch(&self, spec: &Value) -> Result<()> {
        let patch = json!({"spec": spec}).to_string();
        self.kubectl.run(&["patch", "cc", NAME, "--type=merge", "--patch", &patch]).map(drop)
    }

    /// The data port of the Service that leads only to ready pods.
    ///
    /// # Errors
    /// When the Service does not exist.
    pub fn load_balancer(&self) -> Result<SocketAddr> {
        let service = self.kubectl.get("service", &format!("{NAME}-lb"))?;
        let address = service["spec"]["clusterIP"].as_str().context("the Service has no address")?;
        Ok(SocketAddr::new(address.parse()?, 8080))
    }

    /// Waits until the status of the latest generation reports this many ready nodes and a converged ring.
    ///
    /// # Errors
    /// With the last status.
    pub fn wait_converged(&self, nodes: u32) -> Result<()> {
        let reached = |cc: &Value| {
            let count = |pointer: &str| cc.pointer(pointer).and_then(Value::as_u64) == Some(u64::from(nodes));
            cc["status"]["observedGeneration"] == cc["metadata"]["generation"]
                && ["Available", "RingConverged"].iter().all(|condition| condition_holds(cc, condition))
                && count("/status/readyReplicas")
                && count("/status/replicas")
                && count("/status/membership/active")
        };
        let what = format!("{nodes} nodes, available, ring converged");
        self.kubectl.wait(("cc", NAME), &what, LIMIT, reached, |cc| cc["status"].to_string()).map(drop)
    }

    /// Like [`CacheCluster::wait_converged`], and waits until excess pods, such as a surge pod, are gone.
    ///
    /// # Errors
    /// With the last status.
    pub fn wait_complete(&self, nodes: u32) -> Result<()> {
        self.wait_converged(nodes)?;
        self.wait_condition("Progressing", "False", "Complete")?;
        self.wait_converged(nodes)
    }

    /// Waits until a condition has a status and a reason; returns its message.
    ///
    /// # Errors
    /// With the last condition.
    pub fn wait_condition(&self, kind: &str, status: &str, reason: &str) -> Result<String> {
        let reached = |cc: &Value| {
            let found = condition(cc, kind);
            found["status"] == status && found["reason"] == reason
        };
        let what = format!("{kind}={status}/{reason}");
        let shown = |cc: &Value| condition(cc, kind).to_string();
        let cc = self.kubectl.wait(("cc", NAME), &what, LIMIT, reached, shown)?;
        Ok(condition(&cc, kind)["message"].as_str().unwrap_or_default().to_owned())
    }

    /// The pods, sorted by name.
    ///
    /// # Errors
    /// When the API server does not respond.
    pub fn pods(&self) -> Result<Vec<Pod>> {
        let pods = self.kubectl.list("pods", &format!("{LABEL}={NAME}"))?;
        let mut pods: Vec<Pod> = pods.iter().map(Pod::of).collect::<Result<_>>()?;
        pods.sort();
        Ok(pods)
    }

    /// The host with the fewest cache nodes, and the one with the most.
    ///
    /// # Errors
    /// When all cache nodes are on one host.
    pub fn emptiest_and_fullest_host(&self) -> Result<(String, String)> {
        let mut nodes: BTreeMap<String, usize> = BTreeMap::new();
        for pod in self.pods()? {
            *nodes.entry(pod.host).or_default() += 1;
        }
        let few = nodes.iter().min_by_key(|(_, count)| **count).context("the cluster has no pods")?.0.clone();
        let many =
            nodes.iter().rev().max_by_key(|(_, count)| **count).context("the cluster has no pods")?.0.clone();
        ensure!(few != many, "all cache nodes are on one host: {nodes:?}");
        Ok((few, many))
    }

    /// Waits until there is a ready pod of this name with a new UID.
    ///
    /// # Errors
    /// With the last pods.
    pub fn wait_replaced(&self, old: &Pod) -> Result<Pod> {
        wait::until(&format!("a ready replacement of pod {}", old.name), LIMIT, || {
            let pods = self.pods()?;
            let new = pods.iter().find(|pod| pod.name == old.name && pod.uid != old.uid && pod.ready);
            new.cloned().with_context(|| format!("{pods:?}"))
        })
    }

    /// Waits until there is a ready pod with a new UID for each of these names.
    ///
    /// # Errors
    /// With the last pods.
    pub fn wait_all_replaced(&self, old: &[Pod]) -> Result<()> {
        // A rollout begins with the highest ordinal.
        old.iter().rev().try_for_each(|pod| self.wait_replaced(pod).map(drop))
    }
}

/// One pod of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pod {
    /// Such as `quickstart-0`.
    pub name: String,
    /// Changes when the pod is replaced.
    pub uid: String,
    /// How often its container was restarted.
    pub restarts: u64,
    /// Whether it is ready.
    pub ready: bool,
    /// The host that it runs on; empty if it has none yet.
    pub host: String,
}

impl Pod {
    fn of(pod: &Value) -> Result<Self> {
        let text = |pointer: &str| {
            let value = pod.pointer(pointer).and_then(Value::as_str).map(ToOwned::to_owned);
            value.with_context(|| format!("a pod without {pointer}"))
        };
        Ok(Self {
            name: text("/metadata/name")?,
            uid: text("/metadata/uid")?,
            restarts: pod
                .pointer("/status/containerStatuses/0/restartCount")
                .and_then(Value::as_u64)
                .unwrap_or(0),
            ready: condition_holds(pod, "Ready"),
            host: text("/spec/nodeName").unwrap_or_default(),
        })
    }
}

/// A condition of an object, or null.
#[must_use]
pub fn condition(object: &Value, kind: &str) -> Value {
    let conditions = object["status"]["conditions"].as_array();
    let found = conditions.into_iter().flatten().find(|condition| condition["type"] == kind);
    found.cloned().unwrap_or_default()
}

/// Whether a condition of an object is `True`.
#[must_use]
pub fn condition_holds(object: &Value, kind: &str) -> bool {
    condition(object, kind)["status"] == "True"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_yaml_has_only_the_fields_that_are_set() {
        let plain = ClusterSpec::three_nodes("dns:///loader:9000".to_owned());
        assert!(plain.yaml().contains("grpc: {target: \"dns:///loader:9000\"}"), "{}", plain.yaml());
        assert!(!plain.yaml().contains("image:") && !plain.yaml().contains("counters"), "{}", plain.yaml());

        let counters = Some("http://10.0.0.1:80/{key}".to_owned());
        let full = ClusterSpec { counters, image: Some("none".to_owned()), ..plain };
        for part in
            ["http: {url: \"http://10.0.0.1:80/{key}\"}", "name: counters, maxBytes", "image: \"none\""]
        {
            assert!(full.yaml().contains(part), "{part} in {}", full.yaml());
        }
    }

    #[test]
    fn a_condition_holds_only_when_it_is_true() {
        let object = json!({"status": {"conditions": [
            {"type": "Available", "status": "True"}, {"type": "RingConverged", "status": "False"}]}});

        assert!(condition_holds(&object, "Available"));
        assert!(!condition_holds(&object, "RingConverged"));
        assert!(!condition_holds(&json!({}), "Available"));
    }
}
