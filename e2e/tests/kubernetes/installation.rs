//! Installs the operator from an earlier chart, upgrades, tests and uninstalls it, and installs it again.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use groupcache_e2e::settings;
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::images::archive::ImageRef;
use groupcache_local_kubernetes::install::{self, NAMESPACE, RELEASE};
use groupcache_tools::progress::Progress;
use groupcache_tools::run;
use serde_json::{Value, json};
use walkdir::WalkDir;

/// A field of the spec that is removed from the earlier chart.
const LATER_FIELD: &str = "managementState";
/// The chart's CRD.
const DEFINITION: &str = "files/cacheclusters.yaml";
/// The namespace and name of a CacheCluster.
type Object = (&'static str, &'static str);
/// The CacheCluster that must survive every step.
const KEPT: Object = ("default", "kept");
/// A CacheCluster in the only namespace that one of the installed operators watches.
const WATCHED: Object = ("release-watched", "watched");
/// How long an operator may take to observe a change.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Runs before the scenarios, and leaves the operator installed for them.
#[test]
fn the_operator_is_upgraded_and_reinstalled_without_losing_a_cluster() -> Result<()> {
    let progress = &Progress::default();
    let cluster = &Cluster::find(&settings::text("CLUSTER")?, progress)?;
    let operator = image("OPERATOR_IMAGE")?;
    let node = image("NODE_IMAGE")?;
    let with = |chart: &Path, values: &[(&str, &str)]| {
        install::operator_from(chart, cluster.helm(), &operator, &node, values)
    };
    let from = |chart: &Path| with(chart, &[]);
    let earlier = tempfile::tempdir()?;
    write_earlier_chart(&install::chart(), earlier.path())?;
    progress.step("creating a namespace that accepts only restricted pods", || {
        create_restricted_namespace(cluster)
    })?;
    progress.step("installing an earlier chart, and a CacheCluster", || {
        from(earlier.path())?;
        create(cluster, KEPT)
    })?;
    let original = get(cluster, KEPT)?;
    progress.step("helm test reports a field that is missing in the earlier CRD", || {
        match helm_test(cluster).map_err(|error| format!("{error:#}")) {
            Ok(()) => bail!("helm test accepts a CRD without {LATER_FIELD}"),
            Err(error) if error.contains(&format!("lacks v1alpha1 .spec.{LATER_FIELD}:")) => Ok(()),
            Err(error) => bail!("helm test does not report {LATER_FIELD}: {error}"),
        }
    })?;
    progress.step("upgrading the operator and the CRD; the CacheCluster stays", || {
        from(&install::chart())?;
        check_unchanged(&original, &get(cluster, KEPT)?)
    })?;
    progress.step("helm test, in a namespace that rejects other pods", || {
        helm_test(cluster)?;
        check_enforcement(cluster)
    })?;
    progress.step("uninstalling; the CRD and the CacheCluster stay", || {
        run::output(cluster.helm().args(["uninstall", RELEASE, "--namespace", NAMESPACE, "--wait"]))?;
        check_unchanged(&original, &get(cluster, KEPT)?)
    })?;
    progress.step("installing for one namespace; CacheClusters of others are ignored", || {
        run::output(cluster.kubectl().args(["create", "namespace", WATCHED.0]))?;
        with(&install::chart(), &[("watch.namespace", WATCHED.0)])?;
        helm_test(cluster)?;
        change(cluster, KEPT)?;
        create(cluster, WATCHED)?;
        if observed(cluster, KEPT)?.is_ok() {
            bail!("the operator of namespace {} changed a CacheCluster in {}", WATCHED.0, KEPT.0);
        }
        run::output(cluster.kubectl().args(["delete", "namespace", WATCHED.0])).map(drop)
    })?;
    progress.step("installing for all namespaces; the ignored CacheCluster is observed", || {
        from(&install::chart())?;
        wait_observed(cluster, KEPT)?;
        run::output(kubectl_in(cluster, KEPT, "delete").args(["cachecluster", KEPT.1])).map(drop)
    })
}

fn image(setting: &str) -> Result<ImageRef> {
    let name = settings::text(setting)?;
    let (repository, tag) = name.rsplit_once(':').with_context(|| format!("{name} has no tag"))?;
    Ok(ImageRef { repository: repository.to_owned(), tag: tag.to_owned() })
}

/// Creates the operator's namespace with the `restricted` Pod Security profile. The operator and the `helm test` pod
/// must comply with it.
fn create_restricted_namespace(cluster: &Cluster) -> Result<()> {
    let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
    let namespace =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": labels}});
    apply(cluster, NAMESPACE, &namespace)
}

/// Checks that the profile is enforced. With a misspelt label, the namespace would accept every pod.
fn check_enforcement(cluster: &Cluster) -> Result<()> {
    let mut kubectl = cluster.kubectl();
    kubectl.args(["--namespace", NAMESPACE, "run", "loose", "--image=none", "--dry-run=server"]);
    match run::output(&mut kubectl).map_err(|error| format!("{error:#}")) {
        Ok(_) => bail!("{NAMESPACE} accepts a pod that is not restricted"),
        Err(error) if error.contains("violates PodSecurity") => Ok(()),
        Err(error) => bail!("a pod that is not restricted was rejected for another reason: {error}"),
    }
}

/// Runs `helm test`, as a user would.
fn helm_test(cluster: &Cluster) -> Result<()> {
    let test = ["test", RELEASE, "--namespace", NAMESPACE, "--logs", "--timeout", "150s"];
    run::output(cluster.helm().args(test)).map(drop)
}

/// Writes a copy of the chart with an earlier version, and with a CRD that lacks a field.
fn write_earlier_chart(chart: &Path, folder: &Path) -> Result<()> {
    for entry in WalkDir::new(chart) {
        let entry = entry?;
        let to = folder.join(entry.path().strip_prefix(chart)?);
        if entry.file_type().is_dir() {
            fs::create_dir_all(&to)?;
        } else {
            fs::copy(entry.path(), &to).with_context(|| format!("copying {}", entry.path().display()))?;
        }
    }
    let edit = |file: &str, edit: &dyn Fn(&str) -> String| -> Result<()> {
        let text = fs::read_to_string(folder.join(file))?;
        let edited = edit(&text);
        if edited == text {
            bail!("{file} of the chart does not contain the text to replace");
        }
        Ok(fs::write(folder.join(file), edited)?)
    };
    edit("Chart.yaml", &|text| text.replacen("\nversion: ", "\nversion: 0.0.0-earlier.", 1))?;
    edit(DEFINITION, &|text| without_key(text, LATER_FIELD))
}

/// The YAML without a key and everything below it.
fn without_key(yaml: &str, key: &str) -> String {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let mut below: Option<usize> = None;
    let keep = |line: &&str| {
        let is_item = line.trim_start().starts_with("- ");
        if below.is_some_and(|depth| indent(line) > depth || (is_item && indent(line) == depth)) {
            return false;
        }
        below = (line.trim() == format!("{key}:")).then(|| indent(line));
        below.is_none()
    };
    yaml.split_inclusive('\n').filter(keep).collect()
}

fn kubectl_in(cluster: &Cluster, object: Object, verb: &str) -> Command {
    let mut kubectl = cluster.kubectl();
    kubectl.args(["--namespace", object.0, verb]);
    kubectl
}

/// Creates a CacheCluster that needs no pod, and waits until an operator has observed it.
fn create(cluster: &Cluster, object: Object) -> Result<()> {
    let text = json!({
        "apiVersion": "groupcache.dev/v1alpha1",
        "kind": "CacheCluster",
        "metadata": {"name": object.1},
        "spec": {"replicas": 0},
    });
    apply(cluster, object.0, &text)?;
    wait_observed(cluster, object)
}

fn apply(cluster: &Cluster, namespace: &str, object: &Value) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(file.path(), object.to_string())?;
    let mut kubectl = cluster.kubectl();
    run::output(kubectl.args(["--namespace", namespace, "apply", "--filename"]).arg(file.path())).map(drop)
}

/// Changes the spec of a CacheCluster.
fn change(cluster: &Cluster, object: Object) -> Result<()> {
    let change = json!({"spec": {"memory": {"cachePercent": 60}}}).to_string();
    let change = ["cachecluster", object.1, "--type=merge", "--patch", &change];
    run::output(kubectl_in(cluster, object, "patch").args(change)).map(drop)
}

fn get(cluster: &Cluster, object: Object) -> Result<Value> {
    let json =
        run::output(kubectl_in(cluster, object, "get").args(["cachecluster", object.1, "--output", "json"]))?;
    serde_json::from_str(&json).context("reading the CacheCluster")
}

/// Checks that the CacheCluster was neither changed nor created again. Only some fields are compared, because a later
/// CRD may add defaults.
fn check_unchanged(before: &Value, after: &Value) -> Result<()> {
    for field in ["/metadata/uid", "/spec/replicas"] {
        if before.pointer(field) != after.pointer(field) {
            bail!(
                "{field} of the CacheCluster was {:?}, and is {:?}",
                before.pointer(field),
                after.pointer(field)
            );
        }
    }
    Ok(())
}

/// Whether the status is up to date with the object's generation. If not, the inner error describes both.
fn observed(cluster: &Cluster, object: Object) -> Result<Result<(), String>> {
    let object = get(cluster, object)?;
    let generation = |at: &str| object.pointer(at).and_then(Value::as_i64);
    let current = generation("/metadata/generation");
    let observed = generation("/status/observedGeneration");
    let difference = format!("its generation is {current:?}, its observedGeneration {observed:?}");
    Ok(if current == observed { Ok(()) } else { Err(difference) })
}

fn wait_observed(cluster: &Cluster, object: Object) -> Result<()> {
    let started = Instant::now();
    while let Err(difference) = observed(cluster, object)? {
        if started.elapsed() >= TIMEOUT {
            bail!("no operator observed {object:?} within {TIMEOUT:?}: {difference}");
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_chart_lacks_the_field_and_nothing_else() {
        let folder = tempfile::tempdir().unwrap();
        write_earlier_chart(&install::chart(), folder.path()).unwrap();
        let read = |path: &Path| fs::read_to_string(path.join(DEFINITION)).unwrap();
        let now = read(&install::chart());
        let earlier = read(folder.path());
        let removed: Vec<&str> = now.lines().filter(|line| !earlier.contains(line)).map(str::trim).collect();
        assert_eq!(removed[0], "managementState:");
        assert!(earlier.lines().count() + 12 > now.lines().count(), "{removed:?}");
    }

    #[test]
    fn a_key_is_removed_with_everything_below_it() {
        let yaml = "a:\n  b:\n    c:\n    - 1\n    d: 2\n  e: 3\nb:\n- 1\n";
        assert_eq!(without_key(yaml, "b"), "a:\n  e: 3\n");
        assert_eq!(without_key(yaml, "c"), "a:\n  b:\n    d: 2\n  e: 3\nb:\n- 1\n");
    }
}
