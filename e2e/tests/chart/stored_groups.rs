//! Checks that only new key-value groups must have `eviction` and `copies`, and that those of 0.8 stay editable.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::wait;
use groupcache_local_kubernetes::api_server::ApiServer;
use groupcache_tools::run;
use serde_json::{Value, json};

const NAME: &str = "stored";
const DEFINITION: &str = "crd/cacheclusters.groupcache.dev";
const RULES: &str = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/groups/items/x-kubernetes-validations";
const MUST_STATE: &str = "must state whether it may lose data";
const LIMIT: Duration = Duration::from_secs(30);

/// Stores a CacheCluster under the rules of 0.8, and edits it under today's. The CRD must be installed.
///
/// # Errors
/// When an edit of a stored group is rejected, or a new group without the fields is accepted.
pub(crate) fn run(server: &ApiServer, namespace: &str) -> Result<()> {
    let cluster = Cluster { server, namespace };
    let pages = json!({"name": "pages", "loader": "None", "maxBytes": "8Mi"});
    let flags = json!({"name": "flags", "mode": "Replicated", "maxBytes": "8Mi"});
    let definition: Value = serde_json::from_str(&cluster.kubectl(&["get", DEFINITION, "--output=json"])?)?;
    let rules = definition.pointer(RULES).and_then(Value::as_array).context("groups have no rules")?;
    let earlier: Vec<Value> = rules.iter().filter(|rule| rule["optionalOldSelf"] != true).cloned().collect();

    cluster.set_rules(&earlier)?;
    wait::until("the earlier rules", LIMIT, || cluster.apply(&[&pages, &flags], "--dry-run=none"))?;
    cluster.set_rules(rules)?;
    let new_pages = with(&pages, &json!({"name": "new"}));
    wait::until("today's rules", LIMIT, || cluster.refuses(&[&pages, &flags, &new_pages], MUST_STATE))?;
    cluster.refuses(&[&pages, &with(&flags, &json!({"name": "new"}))], MUST_STATE)?;

    let larger = json!({"maxBytes": "16Mi", "ttlSeconds": 60});
    let locks = with(&new_pages, &json!({"copies": 2, "eviction": "Forbidden"}));
    cluster.apply(&[&locks, &with(&flags, &larger), &with(&pages, &larger)], "--dry-run=none")?;
    cluster.kubectl(&["scale", "cachecluster", NAME, "--replicas=5"])?;
    let status = r#"--patch={"status": {"observedGeneration": 1}}"#;
    cluster.kubectl(&["patch", "cachecluster", NAME, "--subresource=status", "--type=merge", status])?;

    // What the absent fields mean can be written down, and that edit can be reverted.
    let stated_pages = with(&pages, &json!({"copies": 1, "eviction": "Allowed"}));
    let stated_flags = with(&flags, &json!({"eviction": "Allowed"}));
    cluster.apply(&[&locks, &stated_pages, &stated_flags], "--dry-run=none")?;
    cluster.apply(&[&locks, &pages, &flags], "--dry-run=none")?;
    cluster
        .refuses(&[&with(&new_pages, &json!({"copies": 2}))], "eviction: Forbidden must not be removed")?;
    cluster.kubectl(&["delete", "cachecluster", NAME]).map(drop)
}

fn with(group: &Value, fields: &Value) -> Value {
    let mut group = group.clone();
    for (name, value) in fields.as_object().into_iter().flatten() {
        group[name] = value.clone();
    }
    group
}

struct Cluster<'a> {
    server: &'a ApiServer,
    namespace: &'a str,
}

impl Cluster<'_> {
    fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        run::output(self.server.kubectl().args(["--namespace", self.namespace]).args(arguments))
    }

    /// The API server uses the rules only after a moment.
    fn set_rules(&self, rules: &[Value]) -> Result<()> {
        let patch = json!([{"op": "replace", "path": RULES, "value": rules}]);
        self.kubectl(&["patch", DEFINITION, "--type=json", "--patch", &patch.to_string()]).map(drop)
    }

    fn apply(&self, groups: &[&Value], dry_run: &str) -> Result<()> {
        let object = json!({
            "apiVersion": "groupcache.dev/v1alpha1",
            "kind": "CacheCluster",
            "metadata": {"name": NAME},
            "spec": {"resources": {"limits": {"memory": "256Mi"}}, "groups": groups},
        });
        let file = tempfile::NamedTempFile::new()?;
        fs::write(file.path(), object.to_string())?;
        let path = file.path().to_string_lossy();
        self.kubectl(&["apply", "--server-side", dry_run, "--filename", &path]).map(drop)
    }

    fn refuses(&self, groups: &[&Value], message: &str) -> Result<()> {
        let error = self.apply(groups, "--dry-run=server").err().context("the groups are accepted")?;
        ensure!(format!("{error:#}").contains(message), "{error:#}");
        Ok(())
    }
}
