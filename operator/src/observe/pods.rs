//! Reads the state of pods: readiness, template, and the cause if one cannot start. Pure.

use std::collections::BTreeMap;

use groupcache_settings::quantity::Quantity;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Container, ContainerStatus, Pod, PodSpec, TopologySpreadConstraint};
use kube::ResourceExt;

use crate::decide::plan::mounts::{Mounts, TokenSecret};
use crate::decide::plan::placement::{HARD, HOSTNAME_LABEL, ZONE_LABEL};
use crate::names;

/// How long an out-of-memory kill is reported after the container runs again.
const MEMORY_KILL_REPORTED: jiff::SignedDuration = jiff::SignedDuration::from_mins(10);
/// After this time without readiness a pod counts as broken, even if Kubernetes gives no cause: a volume may fail to
/// mount, or a container from the user may fail.
const STUCK_AFTER: jiff::SignedDuration = jiff::SignedDuration::from_mins(1);
/// The label with the revision of the template from which a pod was created.
const REVISION_LABEL: &str = "controller-revision-hash";
/// The scheduler's message for Kubernetes nodes that a spread constraint rules out.
const SPREAD_VIOLATED: &str = "didn't match pod topology spread constraints";
/// Its suffix for those that lack the constraint's label.
const LABEL_MISSING: &str = " (missing required label)";
/// Maximum length of text taken from a pod's status, the API server or a node, in characters.
const MAX_TEXT: usize = 300;

/// The state of a pod, as far as decisions need it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodFacts {
    /// Its name.
    pub name: String,
    /// Its uid.
    pub uid: String,
    /// The revision of its template.
    pub revision: String,
    /// Whether its readiness probe succeeds.
    pub ready: bool,
    /// Whether it has not been ready for a minute or more.
    pub stuck: bool,
    /// Whether it is terminating.
    pub terminating: bool,
    /// Whether it belongs to a deleted CacheCluster of the same name. Such a pod rejects the memberships of this one.
    pub stray: bool,
    /// Whether it has the label of a surge pod.
    pub has_surge_label: bool,
    /// The memory available for the groups' budgets in this pod, in bytes. `None` if its flags do not give the limit,
    /// or if the pod is overdue to terminate, because its host may be lost.
    pub cache_memory: Option<u64>,
    /// The Secret with the tokens that it mounts.
    pub tokens: Option<TokenSecret>,
    /// See [`resources`].
    pub resources: BTreeMap<String, u64>,
    /// Why it does not run.
    pub problem: Option<Problem>,
}

impl PodFacts {
    /// Whether it does not serve, and is not merely starting.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        !self.ready && (self.stuck || self.problem.is_some())
    }
}

/// Why a pod does not run, or cannot be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// One of the reasons of the condition Degraded.
    pub reason: &'static str,
    /// The cause, as text.
    pub text: String,
}

/// The image cannot be pulled.
pub const IMAGE_PULL_FAILED: &str = "ImagePullFailed";
/// The memory limit is too small.
pub const OUT_OF_MEMORY: &str = "OutOfMemory";
/// The process exits repeatedly.
pub const CRASHING: &str = "Crashing";
/// The pod cannot be scheduled.
pub const UNSCHEDULABLE: &str = "Unschedulable";
/// A container cannot be created, or a sidecar has run out of memory.
pub const CONTAINER_FAILED: &str = "ContainerFailed";
/// The pod has not been ready for a while, without a known cause.
pub const NOT_READY: &str = "NotReady";
/// Nodes do not reach each other, or have no read lease.
pub const PEERS_UNREACHABLE: &str = "PeersUnreachable";
/// The pod still exists a while after its grace period.
pub const STUCK_TERMINATING: &str = "StuckTerminating";
/// The other pods have no room for entries that must not be evicted.
pub const DATA_DOES_NOT_FIT: &str = "DataDoesNotFit";
/// An object with a name that the cluster needs belongs to something else.
pub const NAME_TAKEN: &str = "NameTaken";
/// The API server rejects one of the cluster's objects.
pub const OBJECT_REFUSED: &str = "ObjectRefused";

/// The state of a pod, for the cluster with this uid.
#[must_use]
pub fn facts(pod: &Pod, cluster_uid: &str, now: Timestamp) -> PodFacts {
    PodFacts {
        name: pod.name_any(),
        uid: pod.uid().unwrap_or_default(),
        revision: pod.labels().get(REVISION_LABEL).cloned().unwrap_or_default(),
        ready: condition(pod, "Ready").is_some_and(|(status, ..)| status == "True"),
        stuck: is_stuck(pod, now),
        terminating: pod.metadata.deletion_timestamp.is_some(),
        stray: is_stray(pod, cluster_uid),
        has_surge_label: pod.labels().contains_key(names::SURGE_LABEL),
        cache_memory: cache_memory(pod)
            .filter(|_| pod.metadata.deletion_timestamp.as_ref().is_none_or(|end| end.0 > now)),
        tokens: pod.spec.as_ref().and_then(|spec| Mounts::in_pod(spec).tokens),
        resources: pod.spec.as_ref().map(resources).unwrap_or_default(),
        problem: problem(pod, now),
    }
}

/// Whether the pod belongs to a deleted CacheCluster of the same name, and so follows only that cluster's memberships.
#[must_use]
pub fn is_stray(pod: &Pod, cluster_uid: &str) -> bool {
    pod.annotations().get(names::CLUSTER_UID).is_some_and(|uid| uid != cluster_uid)
}

fn is_stuck(pod: &Pod, now: Timestamp) -> bool {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_ref());
    let ready = conditions.into_iter().flatten().find(|condition| condition.type_ == "Ready");
    let since = match ready {
        Some(ready) if ready.status == "True" => None,
        Some(ready) => ready.last_transition_time.as_ref(),
        // The pod has not been scheduled yet.
        None => pod.metadata.creation_timestamp.as_ref(),
    };
    since.is_some_and(|since| now.duration_since(since.0) >= STUCK_AFTER)
}

/// The bytes for the groups' budgets, computed as in the node: from its flags, and from the memory limit of the
/// container, which an autoscaler or a policy may have lowered.
fn cache_memory(pod: &Pod) -> Option<u64> {
    pod.spec.as_ref()?.containers.iter().find_map(|container| {
        let args = container.args.as_ref()?;
        let value = |flag: &str| args.iter().find_map(|arg| arg.strip_prefix(flag)?.parse::<u64>().ok());
        let limit = value("--memory-limit=")?;
        let percent = value("--memory-share=")?;
        let limit = limit.min(memory_limit(container).unwrap_or(u64::MAX));
        u64::try_from(u128::from(limit) * u128::from(percent) / 100).ok()
    })
}

/// The requests and limits of the nodes' container in thousandths, by names such as `limits.memory`.
#[must_use]
pub fn resources(pod: &PodSpec) -> BTreeMap<String, u64> {
    let cache = pod.containers.iter().find(|container| container.name == names::CONTAINER);
    let Some(resources) = cache.and_then(|cache| cache.resources.as_ref()) else { return BTreeMap::new() };
    let mut amounts = BTreeMap::new();
    for (kind, list) in [("requests", &resources.requests), ("limits", &resources.limits)] {
        for (name, amount) in list.iter().flatten() {
            // The API server writes fractions with this suffix.
            let thousandths = match amount.0.strip_suffix('m') {
                Some(digits) => digits.parse().ok(),
                None => Quantity(amount.0.clone()).whole().map(|whole| whole * 1000),
            };
            amounts.extend(thousandths.map(|amount| (format!("{kind}.{name}"), amount)));
        }
    }
    amounts
}

fn memory_limit(container: &Container) -> Option<u64> {
    let limit = container.resources.as_ref()?.limits.as_ref()?.get("memory")?;
    Quantity(limit.0.clone()).whole()
}

fn condition<'a>(pod: &'a Pod, type_: &str) -> Option<(&'a str, &'a str, &'a str)> {
    let conditions = pod.status.as_ref()?.conditions.as_ref()?;
    let condition = conditions.iter().find(|condition| condition.type_ == type_)?;
    let reason = condition.reason.as_deref();
    let message = condition.message.as_deref();
    Some((&condition.status, reason.unwrap_or(""), message.unwrap_or("")))
}

fn problem(pod: &Pod, now: Timestamp) -> Option<Problem> {
    // The deletion timestamp is the end of the grace period.
    if pod.metadata.deletion_timestamp.as_ref().is_some_and(|end| now.duration_since(end.0) >= STUCK_AFTER) {
        return Some(stuck_terminating(pod));
    }
    if let Some(("False", "Unschedulable", message)) = condition(pod, "PodScheduled") {
        return Some(unschedulable(pod, message));
    }
    let status = pod.status.as_ref()?;
    let containers = [&status.init_container_statuses, &status.container_statuses].into_iter().flatten();
    containers.flatten().find_map(|status| container_problem(status, now))
}

fn stuck_terminating(pod: &Pod) -> Problem {
    let cause = if pod.finalizers().is_empty() {
        let host = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()).unwrap_or("its host");
        format!("the kubelet of {host} has not confirmed that it has stopped")
    } else {
        format!("it has the finalizers {}", pod.finalizers().join(", "))
    };
    let text = format!("is stuck in Terminating, which blocks its replacement and rollouts: {cause}");
    Problem { reason: STUCK_TERMINATING, text: truncate(&text) }
}

/// Explains the scheduler's message, which does not say which spread constraints rule out a host.
fn unschedulable(pod: &Pod, message: &str) -> Problem {
    let constraints = pod.spec.iter().flat_map(|spec| spec.topology_spread_constraints.iter().flatten());
    let required: Vec<_> = constraints.filter(|one| one.when_unsatisfiable == HARD).collect();
    let unlabeled = message.matches(LABEL_MISSING).count();
    let mut text = String::new();
    if unlabeled > 0 {
        text.push_str(&required_labels(&required));
    }
    text.push_str(&truncate(message));
    if message.matches(SPREAD_VIOLATED).count() > unlabeled {
        text.push_str(&spread_remedies(&required));
    }
    Problem { reason: UNSCHEDULABLE, text }
}

/// A message prefix with the node labels that these constraints require.
fn required_labels(required: &[&TopologySpreadConstraint]) -> String {
    let labels: Vec<&str> =
        required.iter().map(|one| &*one.topology_key).filter(|key| *key != HOSTNAME_LABEL).collect();
    format!("needs Kubernetes nodes with the label {} (spec.scheduling): ", labels.join(" and "))
}

/// A message suffix with the possible causes. The operator may not read hosts, so it cannot tell which one applies.
fn spread_remedies(required: &[&TopologySpreadConstraint]) -> String {
    let Some(zones) = required.iter().find(|one| one.topology_key == ZONE_LABEL) else {
        return String::new();
    };
    let mut remedies = Vec::new();
    if required.iter().any(|one| one.topology_key == HOSTNAME_LABEL) {
        remedies.push(
            " If zones have different numbers of hosts, an even spread over zones conflicts with one over hosts: add \
             hosts to the smallest zone, or set spec.scheduling.hostSpread to Preferred."
                .to_owned(),
        );
    }
    if let Some(minimum) = zones.min_domains {
        remedies.push(format!(
            " If fewer than {minimum} zones have hosts, add some, or lower spec.scheduling.minZones."
        ));
    }
    remedies.concat()
}

fn container_problem(status: &ContainerStatus, now: Timestamp) -> Option<Problem> {
    let terminated = [status.state.as_ref(), status.last_state.as_ref()]
        .into_iter()
        .find_map(|state| state?.terminated.as_ref());
    if let Some(terminated) =
        terminated.filter(|terminated| terminated.reason.as_deref() == Some("OOMKilled"))
    {
        let is_recent =
            terminated.finished_at.as_ref().is_none_or(|at| now.duration_since(at.0) < MEMORY_KILL_REPORTED);
        if (is_recent || !status.ready) && status.name != names::CONTAINER {
            let text = format!(
                "has a container {} that was killed for using too much memory; raise that container's limit",
                status.name
            );
            return Some(Problem { reason: CONTAINER_FAILED, text });
        }
        if is_recent || !status.ready {
            let text = "was killed for using more than resources.limits.memory; raise it, or lower memory.cachePercent";
            return Some(Problem { reason: OUT_OF_MEMORY, text: text.to_owned() });
        }
    }
    let waiting = status.state.as_ref()?.waiting.as_ref()?;
    let kind = waiting.reason.as_deref()?;
    let message = waiting.message.as_deref().unwrap_or("");
    let reason = match kind {
        "ErrImagePull"
        | "ImagePullBackOff"
        | "InvalidImageName"
        | "ErrImageNeverPull"
        | "ImageInspectError"
        | "RegistryUnavailable" => IMAGE_PULL_FAILED,
        "CrashLoopBackOff" => CRASHING,
        "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => CONTAINER_FAILED,
        _ => return None,
    };
    let text = match terminated.filter(|_| reason == CRASHING) {
        Some(terminated) => {
            let last = terminated.message.as_deref().unwrap_or("see its log");
            format!("exits repeatedly with exit code {}: {last}", terminated.exit_code)
        }
        None => format!("{kind}: {message}"),
    };
    let sidecar =
        if status.name == names::CONTAINER { String::new() } else { format!("(container {}) ", status.name) };
    Some(Problem { reason, text: truncate(&format!("{sidecar}{text}")) })
}

/// Truncates text that comes from another component.
#[must_use]
pub fn truncate(text: &str) -> String {
    text.chars().take(MAX_TEXT).collect()
}

#[cfg(test)]
mod tests {
    use groupcache_crds::CacheCluster;
    use serde_json::json;

    use super::*;
    use crate::decide::plan::{Defaults, children};

    fn read(status: &serde_json::Value) -> PodFacts {
        let pod = json!({"metadata": {"name": "c-0", "uid": "u", "labels": {REVISION_LABEL: "c-1"}}, "status": status});
        facts(
            &serde_json::from_value(pod).expect("a pod"),
            "uid",
            "2026-01-01T00:10:00Z".parse().expect("a time"),
        )
    }

    fn waiting(reason: &str) -> serde_json::Value {
        json!({"containerStatuses": [{"name": "cache", "ready": false, "restartCount": 3, "image": "i", "imageID": "",
            "state": {"waiting": {"reason": reason, "message": "because"}},
            "lastState": {"terminated": {"exitCode": 2, "reason": "Error", "message": "bad flag"}}}]})
    }

    #[test]
    fn the_cause_of_a_pod_that_does_not_run_is_found() {
        let unschedulable = json!({"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable",
            "message": "0/2 nodes"}]});
        // A container that a webhook has inserted before ours.
        let mut injected = waiting("PodInitializing");
        injected["initContainerStatuses"] = waiting("CrashLoopBackOff")["containerStatuses"].clone();
        let table = [
            (waiting("ImagePullBackOff"), Some((IMAGE_PULL_FAILED, "ImagePullBackOff: because"))),
            (waiting("CrashLoopBackOff"), Some((CRASHING, "exits repeatedly with exit code 2: bad flag"))),
            (
                waiting("CreateContainerConfigError"),
                Some((CONTAINER_FAILED, "CreateContainerConfigError: because")),
            ),
            (waiting("ContainerCreating"), None),
            (injected, Some((CRASHING, "exits repeatedly with exit code 2: bad flag"))),
            (unschedulable, Some((UNSCHEDULABLE, "0/2 nodes"))),
            (json!({}), None),
        ];
        for (status, expected) in table {
            let problem = read(&status).problem;
            assert_eq!(problem.as_ref().map(|p| (p.reason, p.text.as_str())), expected, "{status}");
        }
    }

    #[test]
    fn a_pod_that_outlasts_its_grace_period_is_reported_with_its_host_or_finalizer() {
        let text = |end: &str, finalizers: &[&str]| {
            let metadata = json!({"deletionTimestamp": end, "finalizers": finalizers});
            let pod = json!({"metadata": metadata, "spec": {"containers": [], "nodeName": "host-7"}});
            let now = "2026-01-01T00:10:00Z".parse().unwrap();
            problem(&serde_json::from_value(pod).unwrap(), now).map(|problem| problem.text)
        };
        assert_eq!(text("2026-01-01T00:09:30Z", &[]), None);
        assert!(text("2026-01-01T00:09:00Z", &[]).unwrap().contains("the kubelet of host-7"));
        assert!(text("2026-01-01T00:09:00Z", &["a.example/b"]).unwrap().contains("finalizers a.example/b"));
    }

    #[test]
    fn a_label_that_hosts_lack_is_named() {
        let spread = |key: &str, when: &str| json!({"maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": when, "labelSelector": {}});
        let message = "0/2 nodes are available: 2 node(s) didn't match pod topology spread constraints (missing required label).";
        let pod = json!({
            "metadata": {"name": "c-0"},
            "spec": {"containers": [], "topologySpreadConstraints": [
                spread("topology.kubernetes.io/zone", "DoNotSchedule"),
                spread("kubernetes.io/hostname", "DoNotSchedule"),
                spread("rack", "ScheduleAnyway"),
            ]},
            "status": {"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message}]},
        });
        let problem = problem(&serde_json::from_value(pod).expect("a pod"), Timestamp::UNIX_EPOCH);
        let text = problem.map(|problem| problem.text).unwrap_or_default();
        let label =
            "needs Kubernetes nodes with the label topology.kubernetes.io/zone (spec.scheduling): 0/2 nodes";
        assert!(text.starts_with(label), "{text}");
    }

    /// The first message is that of kube-scheduler 1.34 for the sixth pod, with three, two and one hosts in the zones.
    #[test]
    fn a_conflict_between_zones_and_hosts_is_named_with_its_remedy() {
        let conflict = "0/6 nodes are available: 6 node(s) didn't match pod topology spread constraints. no new claims \
            to deallocate, preemption: 0/6 nodes are available: 6 No preemption victims found for incoming pod.";
        let unlabeled = "0/2 nodes are available: 2 node(s) didn't match pod topology spread constraints (missing \
            required label).";
        let full = "0/6 nodes are available: 6 Insufficient memory.";
        let required = json!({"spread": "Required", "minZones": 3});
        let shared_hosts = json!({"spread": "Required", "minZones": 3, "hostSpread": "Preferred"});
        for (scheduling, message, expected) in [
            (&required, conflict, [true, true]),
            (&json!({"spread": "Required"}), conflict, [true, false]),
            (&shared_hosts, conflict, [false, true]),
            (&required, unlabeled, [false, false]),
            (&required, full, [false, false]),
        ] {
            let spec = serde_json::from_value(json!({"scheduling": scheduling})).expect("a spec");
            let plan = children(&CacheCluster::new("c", spec), &Defaults::default(), &Mounts::default());
            let mut pod = json!(plan.statefulset.expect("one"))["spec"]["template"].take();
            pod["status"] = json!({"conditions": [
                {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message},
            ]});
            let pod = serde_json::from_value(pod).expect("a pod");
            let text = problem(&pod, Timestamp::UNIX_EPOCH).expect("a problem").text;
            let remedies = ["set spec.scheduling.hostSpread to Preferred", "fewer than 3 zones"];
            assert_eq!(remedies.map(|remedy| text.contains(remedy)), expected, "{text}");
            assert!(text.contains(message), "{text}");
        }
    }

    /// Catches: a rollback that waits forever for a pod without a known cause.
    #[test]
    fn a_pod_that_is_not_ready_for_a_minute_is_stuck() {
        let stuck = |status: &str, since: &str| {
            let ready = json!({"type": "Ready", "status": status, "lastTransitionTime": since});
            read(&json!({"conditions": [ready]})).stuck
        };
        assert!(stuck("False", "2026-01-01T00:09:00Z"));
        assert!(!stuck("False", "2026-01-01T00:09:01Z"), "it may be starting");
        assert!(!stuck("True", "2025-12-31T00:00:00Z"));
        let unscheduled = json!({"metadata": {"name": "c-0", "creationTimestamp": "2026-01-01T00:00:00Z"}});
        let now = "2026-01-01T00:10:00Z".parse().expect("a time");
        assert!(
            facts(&serde_json::from_value(unscheduled).expect("a pod"), "uid", now).stuck,
            "no machine runs it"
        );
    }

    #[test]
    fn an_out_of_memory_kill_is_reported_for_ten_minutes() {
        let killed = |ready: bool, at: &str| {
            json!({"containerStatuses": [{"name": "cache", "ready": ready, "restartCount": 1, "image": "i", "imageID": "",
                "state": {"running": {}},
                "lastState": {"terminated": {"exitCode": 137, "reason": "OOMKilled", "finishedAt": at}}}]})
        };
        let reason = |status: serde_json::Value| read(&status).problem.map(|p| p.reason);
        assert_eq!(reason(killed(true, "2026-01-01T00:05:00Z")), Some(OUT_OF_MEMORY));
        assert_eq!(reason(killed(true, "2025-12-31T23:00:00Z")), None);
        assert_eq!(reason(killed(false, "2025-12-31T23:00:00Z")), Some(OUT_OF_MEMORY));
    }

    #[test]
    fn a_failing_sidecar_is_named_and_not_taken_for_the_cache() {
        let mut status = waiting("CrashLoopBackOff");
        status["containerStatuses"][0]["name"] = json!("proxy");
        assert!(read(&status).problem.expect("one").text.starts_with("(container proxy) exits repeatedly"));
        status["containerStatuses"][0]["lastState"]["terminated"]["reason"] = json!("OOMKilled");
        let problem = read(&status).problem.expect("one");
        assert_eq!(problem.reason, CONTAINER_FAILED);
        assert!(problem.text.contains("proxy") && !problem.text.contains("cachePercent"), "{problem:?}");
    }

    #[test]
    fn resources_are_read_in_thousandths() {
        let cache =
            json!({"name": "cache", "resources": {"requests": {"cpu": "250m"}, "limits": {"memory": "1Ki"}}});
        let pod = serde_json::from_value(json!({"containers": [{"name": "proxy"}, cache]})).expect("a pod");
        assert_eq!(json!(resources(&pod)), json!({"requests.cpu": 250, "limits.memory": 1_024_000}));
    }

    #[test]
    fn the_cache_memory_is_a_share_of_the_lower_memory_limit() {
        let cache_memory = |end: Option<&str>, limit: &str| {
            let args = ["--name=a", "--memory-share=50", "--memory-limit=1024000"];
            let cache = json!({"name": "cache", "args": args, "resources": {"limits": {"memory": limit}}});
            let containers = json!([{"name": "proxy", "args": ["--memory-limit=7"]}, cache]);
            let pod = json!({"metadata": {"deletionTimestamp": end}, "spec": {"containers": containers}});
            let now = "2026-01-01T00:10:00Z".parse().expect("a time");
            facts(&serde_json::from_value(pod).expect("a pod"), "uid", now).cache_memory
        };
        let ends = |end| cache_memory(Some(end), "1000Ki");
        assert_eq!(
            (cache_memory(None, "1000Ki"), ends("2026-01-01T00:10:30Z")),
            (Some(512_000), Some(512_000))
        );
        assert_eq!(ends("2026-01-01T00:09:00Z"), None, "its machine may be lost");
        assert_eq!(
            cache_memory(None, "500Ki"),
            Some(256_000),
            "an autoscaler has changed the limit, not the flags"
        );
        assert_eq!(cache_memory(None, "1Gi"), Some(512_000), "the flags have the lower limit");
    }
}
