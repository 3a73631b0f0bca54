//! Kubernetes checks: before installation, after installation, and for one CacheCluster.

use groupcache_client::cli::check_list::Check;
use groupcache_client::cli::check_list::Verdict::{Failed, Warning};
use groupcache_crds::conditions::Severity;
use groupcache_crds::{CacheCluster, CacheClusterStatus};
use k8s_openapi::api::apps::v1::Deployment;
use kube::api::ListParams;
use kube::{Api, Client, Resource, ResourceExt};

use crate::api::{is_missing, may_create, plain};

/// The oldest Kubernetes that the chart accepts is 1.30.
const OLDEST_MINOR: u32 = 30;

/// The labels of the chart's Deployment.
const OPERATOR: &str = "app.kubernetes.io/part-of=groupcache,app.kubernetes.io/component=operator";

/// What the chart creates with its default values.
const INSTALLED: [&str; 6] = [
    "namespaces",
    "customresourcedefinitions.apiextensions.k8s.io",
    "clusterroles.rbac.authorization.k8s.io",
    "clusterrolebindings.rbac.authorization.k8s.io",
    "serviceaccounts",
    "deployments.apps",
];

pub(crate) async fn before_installation(client: &Client) -> anyhow::Result<Vec<Check>> {
    let version = version(client).await?;
    let mut forbidden = Vec::new();
    for what in INSTALLED {
        if !may_create(client, what, None).await? {
            forbidden.push(format!("you may not create {what}"));
        }
    }
    let installed = match operators(client).await {
        Ok(operators) => {
            operators.iter().map(|operator| format!("{} is installed", full_name(operator))).collect()
        }
        Err(error) => vec![format!("could not check: {error}")],
    };
    Ok(vec![
        version,
        Check::new(
            ["you have permission to install the chart", "you lack permissions to install the chart"],
            Failed,
            forbidden,
            "ask an administrator for these permissions, or to install the chart",
        ),
        Check::new(
            ["no operator is installed yet", "an operator may be installed already"],
            Warning,
            installed,
            "upgrade that release: two operators must not manage the same namespace",
        ),
    ])
}

pub(crate) async fn of_installation(client: &Client) -> anyhow::Result<Vec<Check>> {
    let version = version(client).await?;
    let api_version = CacheCluster::api_version(&());
    let unknown = match client.list_api_group_resources(&api_version).await {
        Err(error) if is_missing(&error) => Some(format!("the API server does not serve {api_version}")),
        served => served.map(|_| None).map_err(plain)?,
    };
    let name = ["the operator is running", "no running operator was found"];
    let operators = operators(client).await;
    let rollout = operators.as_deref().ok().filter(|operators| !operators.is_empty()).map(of_rollouts);
    let operator = match operators {
        Ok(operators) if operators.is_empty() => Check::new(
            name,
            Failed,
            ["no namespace has its Deployment".to_owned()],
            "install the chart groupcache-operator",
        ),
        Ok(operators) => {
            let down = operators
                .iter()
                .filter(|operator| is_down(operator))
                .map(|operator| format!("{} has no available pod", full_name(operator)));
            Check::new(name, Failed, down, "see `kubectl describe pods` and the log in its namespace")
        }
        Err(error) => Check::new(
            name,
            Warning,
            [format!("could not check: {error}")],
            "ask an administrator to run this check",
        ),
    };
    let remedy = "install the chart groupcache-operator; `check --pre` tells whether you can";
    let mut checks = vec![
        version,
        Check::new(["CacheClusters are defined", "CacheClusters are not defined"], Failed, unknown, remedy),
        operator,
    ];
    checks.extend(rollout);
    Ok(checks)
}

fn is_down(operator: &Deployment) -> bool {
    operator.status.as_ref().and_then(|status| status.available_replicas).unwrap_or(0) == 0
}

fn of_rollouts(operators: &[Deployment]) -> Check {
    let unfinished: Vec<String> = operators.iter().filter_map(unfinished_rollout).collect();
    Check::new(
        ["no rollout of the operator is pending", "the operator's rollout has not finished"],
        Warning,
        unfinished,
        "wait if it was just upgraded; otherwise see `kubectl describe pods` in its namespace, or roll back",
    )
}

/// Describes a rollout that has not replaced all pods. The old ones keep running, so nothing else shows it.
fn unfinished_rollout(operator: &Deployment) -> Option<String> {
    let status = operator.status.as_ref()?;
    let old = status.replicas? - status.updated_replicas.unwrap_or(0);
    if old <= 0 {
        return None;
    }
    let causes = status.conditions.iter().flatten().filter(|condition| condition.type_ != "Available");
    let causes: Vec<&str> = causes.filter_map(|condition| condition.message.as_deref()).collect();
    Some(format!("{} has pods with an old template ({old}): {}", full_name(operator), causes.join(" ")))
}

/// Checks one cluster. `waiting` lists the pods that are not running, with their states.
pub(crate) fn of_cluster(cluster: &CacheCluster, waiting: Vec<String>) -> [Check; 3] {
    let status = cluster.status.clone().unwrap_or_default();
    let is_behind = status.observed_generation < cluster.metadata.generation;
    let behind = is_behind.then(|| "the operator has not observed the latest spec".to_owned());
    let describe = format!(
        "kubectl describe gcache {} --namespace {}",
        cluster.name_any(),
        cluster.namespace().unwrap_or_default()
    );
    [
        Check::new(
            ["the CacheCluster is ready", "the CacheCluster is not ready"],
            Failed,
            behind.into_iter().chain(conditions(&status, Severity::Failure)),
            format!("wait if it was just changed; otherwise see `{describe}`"),
        ),
        Check::new(
            ["the operator reports no other problem", "the operator reports a problem"],
            Warning,
            conditions(&status, Severity::Warning),
            format!("see `{describe}`"),
        ),
        Check::new(
            ["all pods are running", "a pod is not running"],
            Failed,
            waiting,
            "see `kubectl describe pod NAME` and `kubectl logs NAME --previous`",
        ),
    ]
}

/// Describes the conditions with this severity.
fn conditions(status: &CacheClusterStatus, severity: Severity) -> Vec<String> {
    let conditions = status.conditions.iter().filter(|condition| Severity::of(condition) == severity);
    conditions.map(|it| format!("{} is {} ({}): {}", it.type_, it.status, it.reason, it.message)).collect()
}

async fn version(client: &Client) -> anyhow::Result<Check> {
    let version = client.apiserver_version().await.map_err(plain)?;
    // Some providers write `33+`.
    let is_old = version.minor.trim_end_matches('+').parse().is_ok_and(|minor: u32| minor < OLDEST_MINOR);
    let found = is_old.then(|| format!("the API server is {}", version.git_version));
    Ok(Check::new(
        ["Kubernetes is recent enough", "Kubernetes is too old"],
        Failed,
        found,
        format!("upgrade it to 1.{OLDEST_MINOR} or newer"),
    ))
}

async fn operators(client: &Client) -> anyhow::Result<Vec<Deployment>> {
    Ok(Api::all(client.clone()).list(&ListParams::default().labels(OPERATOR)).await.map_err(plain)?.items)
}

fn full_name(operator: &Deployment) -> String {
    format!("{}/{}", operator.namespace().unwrap_or_default(), operator.name_any())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn every_condition_with_a_problem_is_reported_whatever_the_ready_condition_says() {
        for (type_, status, is_reported) in [
            ("ConfigurationApplied", "False", true),
            ("MeshAdmitted", "False", true),
            ("ClientsRestricted", "False", true),
            ("OfALaterRelease", "False", true),
            ("Degraded", "True", true),
            ("Paused", "True", true),
            ("Degraded", "False", false),
            ("Paused", "False", false),
            ("Progressing", "False", false),
            ("LoadersReachable", "Unknown", false),
            ("ClientsRestricted", "True", false),
        ] {
            let condition = json!({
                "type": type_, "status": status, "reason": "Reason",
                "message": "the cause", "lastTransitionTime": "2026-01-01T00:00:00Z",
            });
            let mut cluster = super::CacheCluster::new("shop", serde_json::from_value(json!({})).unwrap());
            cluster
                .status
                .get_or_insert_default()
                .conditions
                .push(serde_json::from_value(condition).unwrap());

            let [_, problems, _] = super::of_cluster(&cluster, Vec::new());

            let finding = format!("{type_} is {status} (Reason): the cause");
            assert_eq!(problems.findings, Vec::from_iter(is_reported.then_some(finding)));
        }
    }

    #[test]
    fn a_stuck_rollout_of_the_operator_is_reported_with_its_cause() {
        let finding = |updated: u32| {
            let condition =
                json!({"type": "Progressing", "status": "False", "message": "timed out progressing"});
            let status = json!({"replicas": 3, "updatedReplicas": updated, "conditions": [condition]});
            super::unfinished_rollout(&serde_json::from_value(json!({"status": status})).unwrap())
        };
        assert!(finding(1).unwrap().ends_with("(2): timed out progressing"));
        assert_eq!(finding(3), None);
    }

    #[test]
    fn the_oldest_version_is_that_of_the_chart() {
        let chart = include_str!("../../../charts/groupcache-operator/Chart.yaml");
        assert!(chart.contains(&format!("kubeVersion: \">=1.{}.0-0\"", super::OLDEST_MINOR)));
    }
}
