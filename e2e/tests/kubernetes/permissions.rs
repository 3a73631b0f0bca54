//! Checks that the operator has least privilege: no request was forbidden, and no permission is unused.

use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};
use groupcache_e2e::settings;
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::install;
use groupcache_tools::progress::Progress;
use groupcache_tools::run;
use serde_json::Value;

/// Permissions that may be unused in a full run, formatted as [`Permission`] prints them, each with a reason.
const MAY_BE_UNUSED: &[(&str, &str)] = &[];

/// Requests that may be forbidden. An uninstall deletes the roles first, while the operator keeps renewing its Lease
/// until it stops. Without these permissions an installed operator would never become leader, so every scenario would
/// fail anyway.
const FORBIDDEN_AT_UNINSTALL: [&str; 2] =
    ["get leases (coordination.k8s.io)", "update leases (coordination.k8s.io)"];

/// How to fix both kinds of violation.
const ADVICE: &str = "the roles are in charts/groupcache-operator/templates/rbac.yaml: grant missing permissions; remove unused ones, \
                      use them in a scenario, or allowlist them in e2e/tests/kubernetes/permissions.rs";

/// A verb on a resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Permission {
    group: String,
    /// With a subresource, as in `pods/eviction`.
    resource: String,
    verb: String,
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.verb, self.resource)?;
        if self.group.is_empty() { Ok(()) } else { write!(f, " ({})", self.group) }
    }
}

/// The requests of one account in the audit log of the API server.
#[derive(Debug, Default)]
struct AccountRequests {
    /// The permissions that allowed requests have used.
    used: BTreeSet<Permission>,
    /// The permissions that were missing, each with the time and the object of the request.
    forbidden: BTreeSet<(Permission, String)>,
}

/// Compares the requests of the operator since the start of the cluster with the roles that are bound to its account.
/// Runs after the scenarios.
#[test]
fn no_request_of_the_operator_was_forbidden_and_no_permission_is_unused() -> Result<()> {
    let progress = &Progress::default();
    let cluster = &Cluster::find(&settings::text("CLUSTER")?, progress)?;
    // Only a full run uses all permissions.
    let all_scenarios = settings::is_set("ALL_SCENARIOS");
    let user = format!("system:serviceaccount:{}:{}", install::NAMESPACE, install::RELEASE);
    let mut requests = AccountRequests::default();
    for log in logs(&cluster.logs())? {
        requests.read(&log, &user)?;
    }
    if requests.used.is_empty() {
        bail!(
            "the audit log of the API server has no request of {user}: check that the log exists, and that this is the \
             operator's account"
        );
    }
    let get = |what: &str| {
        let mut kubectl = cluster.kubectl();
        let json = run::output(kubectl.args(["get", what, "--all-namespaces", "--output", "json"]))?;
        serde_json::from_str(&json).with_context(|| format!("reading {what}"))
    };
    let granted = granted(&get("clusterrolebindings,rolebindings")?, &get("clusterroles,roles")?);
    let violations = violations(&requests, &granted, if all_scenarios { Some(MAY_BE_UNUSED) } else { None });
    if violations.is_empty() { Ok(()) } else { bail!("{}\n{ADVICE}", violations.join("\n")) }
}

/// The texts of the audit log and of its rotated files.
fn logs(folder: &Path) -> Result<Vec<String>> {
    let mut texts = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with("audit") && name.ends_with(".log") {
            texts.push(fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?);
        }
    }
    Ok(texts)
}

impl AccountRequests {
    /// Adds the requests of the user in this log.
    fn read(&mut self, log: &str, user: &str) -> Result<()> {
        // The API server is still running: the last line may be incomplete.
        for line in log.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
            let event: Value = serde_json::from_str(line).context("reading a line of the audit log")?;
            if event["user"]["username"] == user {
                self.add(&event);
            }
        }
        Ok(())
    }

    fn add(&mut self, event: &Value) {
        let object = &event["objectRef"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        // A request without an object, such as for the version, needs no permission.
        if !object.is_object() {
            return;
        }
        let subresource = object["subresource"].as_str().map_or(String::new(), |name| format!("/{name}"));
        let permission = Permission {
            group: text(&object["apiGroup"]),
            resource: text(&object["resource"]) + &subresource,
            verb: text(&event["verb"]),
        };
        // The status 403 is not enough: requests into a namespace that is being deleted get it, too.
        if event["annotations"]["authorization.k8s.io/decision"] == "forbid" {
            let time = text(&event["requestReceivedTimestamp"]);
            let request = format!("{time} {}/{}", text(&object["namespace"]), text(&object["name"]));
            self.forbidden.insert((permission, request));
            return;
        }
        // A server-side apply that creates the object also needs the permission to create it.
        if permission.verb == "patch" && event["responseStatus"]["code"] == 201 {
            self.used.insert(Permission { verb: "create".to_owned(), ..permission.clone() });
        }
        self.used.insert(permission);
    }
}

/// The permissions that the roles of the operator's account grant, each with the name of the role.
fn granted(bindings: &Value, roles: &Value) -> BTreeSet<(Permission, String)> {
    let items = |list: &Value| list["items"].as_array().cloned().unwrap_or_default();
    let words = |list: &Value| -> Vec<String> {
        list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
    };
    let is_operator = |subject: &Value| {
        subject["kind"] == "ServiceAccount"
            && subject["name"] == install::RELEASE
            && subject["namespace"] == install::NAMESPACE
    };
    let mut granted = BTreeSet::new();
    for binding in items(bindings) {
        if !binding["subjects"].as_array().into_iter().flatten().any(is_operator) {
            continue;
        }
        let role_ref = &binding["roleRef"];
        let is_bound = |role: &&Value| {
            let same_namespace = role_ref["kind"] == "ClusterRole"
                || role["metadata"]["namespace"] == binding["metadata"]["namespace"];
            role["kind"] == role_ref["kind"] && role["metadata"]["name"] == role_ref["name"] && same_namespace
        };
        for role in items(roles).iter().filter(is_bound) {
            let name = role["metadata"]["name"].as_str().unwrap_or_default();
            for rule in role["rules"].as_array().into_iter().flatten() {
                for group in words(&rule["apiGroups"]) {
                    for resource in words(&rule["resources"]) {
                        granted.extend(words(&rule["verbs"]).into_iter().map(|verb| {
                            let permission =
                                Permission { group: group.clone(), resource: resource.clone(), verb };
                            (permission, name.to_owned())
                        }));
                    }
                }
            }
        }
    }
    granted
}

/// The violations, one per line. Unused permissions are reported only if `may_be_unused` is given and does not list
/// them.
fn violations(
    requests: &AccountRequests,
    granted: &BTreeSet<(Permission, String)>,
    may_be_unused: Option<&[(&str, &str)]>,
) -> Vec<String> {
    let forbidden = requests
        .forbidden
        .iter()
        .filter(|(permission, _)| !FORBIDDEN_AT_UNINSTALL.contains(&permission.to_string().as_str()));
    let mut violations: Vec<String> =
        forbidden.map(|(permission, request)| format!("forbidden: {permission}, at {request}")).collect();
    let Some(may_be_unused) = may_be_unused else { return violations };
    let excused =
        |permission: &Permission| may_be_unused.iter().any(|(name, _)| *name == permission.to_string());
    let unused =
        granted.iter().filter(|(permission, _)| !requests.used.contains(permission) && !excused(permission));
    violations.extend(
        unused.map(|(permission, role)| format!("granted and never used: {permission}, by the role {role}")),
    );
    // An allowlist entry for a permission that no role grants could hide an unused permission later.
    let stale = may_be_unused
        .iter()
        .filter(|(name, _)| !granted.iter().any(|(permission, _)| permission.to_string() == *name));
    violations.extend(stale.map(|(name, _)| {
        format!("e2e/tests/kubernetes/permissions.rs allowlists {name}, which no role grants")
    }));
    violations
}

#[cfg(test)]
mod tests;
