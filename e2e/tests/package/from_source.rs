//! Runs `cargo xtask install` against a new cluster and a private registry: its refusals, an installation and upgrades.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail, ensure};
use groupcache_e2e::registry::{PASSWORD, Registry, USER};
use groupcache_e2e::settings;
use groupcache_launcher::ports::free_port;
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::images::archive::host_architecture;
use groupcache_local_kubernetes::images::push;
use groupcache_local_kubernetes::install::{self, NAMESPACE, RELEASE};
use groupcache_tools::progress::Progress;
use groupcache_tools::{conda, programs, run};
use serde_json::{Value, json};

use crate::cluster;

/// The toolchains of a release that the command must not need.
const UNNEEDED: [&str; 6] = ["go", "pip", "pip3", "npm", "mvn", "micromamba"];
const HELM_3: &str = "kubernetes-helm=3.19.0";
/// The file with the registry's login.
const LOGIN: &str = "login.json";

struct Setup<'a> {
    xtask: PathBuf,
    cluster: &'a Cluster,
    registry: &'a Registry,
    /// The first directory of the command's PATH.
    folder: &'a Path,
}

#[test]
fn one_command_reports_mistakes_sets_up_and_upgrades() -> Result<()> {
    let progress = &Progress::default();
    programs::ensure_registry(progress)?;
    programs::ensure_skopeo(progress)?;
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    for program in UNNEEDED {
        write_failing_program(folder, program)?;
    }
    let registry = Registry::start_private(folder)?;
    let xtask = settings::program("groupcache-xtask")?;
    cluster::with(progress, |cluster| {
        let _mirror = registry.mirror(folder, cluster, &cluster.nodes()[0])?;
        let setup = Setup { xtask, cluster, registry: &registry, folder };
        progress.step("mistakes are reported before the build", || setup.check_refusals())?;
        setup.log_in()?;
        progress.step("Helm 3 installs, and --quickstart later replaces no image", || {
            setup.check_installation()
        })?;
        progress.step("Helm 4 overwrites changes by kubectl", || setup.check_overwrite())?;
        progress.step("an upgrade replaces the images and keeps the values", || setup.check_upgrade())
    })
}

fn write_failing_program(folder: &Path, name: &str) -> Result<()> {
    let file = folder.join(name);
    fs::write(&file, format!("#!/bin/sh\necho '{name} was called' >&2\nexit 1\n"))?;
    Ok(fs::set_permissions(file, PermissionsExt::from_mode(0o755))?)
}

impl Setup<'_> {
    /// The command, in a shell that is set up for the cluster.
    fn install(&self, registry: &str, arguments: &[&str]) -> Command {
        self.install_without_quickstart(registry, &[&["--quickstart"], arguments].concat())
    }

    fn install_without_quickstart(&self, registry: &str, arguments: &[&str]) -> Command {
        let script =
            format!("{}; PATH={}:$PATH exec \"$@\"", self.cluster.shell_setup(), self.folder.display());
        let mut install = Command::new("sh");
        install.args(["-c", &script, "sh"]).arg(&self.xtask);
        install.args(["install", "--debug", "--registry", registry]).args(arguments);
        install.env("HELM_CACHE_HOME", self.folder.join("helm-cache"));
        install.env("REGISTRY_AUTH_FILE", self.folder.join(LOGIN));
        install
    }

    fn repository(&self, path: &str) -> String {
        format!("{}/{path}", self.registry.address)
    }

    fn kubectl(&self, arguments: &str) -> Result<String> {
        run::output(self.cluster.kubectl().args(arguments.split(' ')))
    }

    fn check_refusals(&self) -> Result<()> {
        let registry = &self.repository("team");
        write_failing_program(self.folder, "no-cargo")?;
        let refuses = |mut install: Command, cause: &str| {
            let Err(error) = run::output(install.env("CARGO", self.folder.join("no-cargo"))) else {
                bail!("the command succeeded instead of reporting: {cause}");
            };
            let error = format!("{error:#}");
            ensure!(error.contains(cause) && !error.contains("was called"), "expected {cause:?}: {error}");
            Ok(())
        };
        refuses(self.install("team", &[]), "invalid registry")?;
        refuses(self.install(&free_port().to_string(), &[]), "cannot push to")?;
        refuses(self.install(registry, &[]), "log in with")?;
        refuses(self.install(registry, &["--context=unknown"]), "cannot locate context")?;
        refuses(self.install(registry, &["--set=replicas=many"]), "want integer")?;
        refuses(self.install(registry, &["--set=podMonitor.enabled=true"]), "no matches for kind")?;

        // This user may write every kind of object, but lacks the operator's permissions and so cannot grant them.
        let kinds = "namespaces,nodes,secrets,serviceaccounts,services,deployments,poddisruptionbudgets,\
            customresourcedefinitions,clusterroles,clusterrolebindings,roles,rolebindings";
        self.kubectl(&format!("create clusterrole limited --verb=get,list,create,patch --resource={kinds}"))?;
        self.kubectl(
            "create clusterrolebinding limited --clusterrole=limited --serviceaccount=default:limited",
        )?;
        self.add_context("limited")?;
        refuses(self.install(registry, &["--context=limited"]), "is attempting to grant RBAC permissions")?;
        self.add_context("nobody")?;
        refuses(self.install(registry, &["--context=nobody"]), "is forbidden")?;

        let namespace = self.kubectl(&format!("get namespace {NAMESPACE} --ignore-not-found"))?;
        ensure!(namespace.is_empty(), "a refused command created {NAMESPACE}");
        ensure!(!install::is_defined(self.cluster.kubectl())?, "a refused command created the CRD");
        Ok(())
    }

    /// Adds a context for a new service account to the cluster's kubeconfig.
    fn add_context(&self, name: &str) -> Result<()> {
        self.kubectl(&format!("create serviceaccount {name}"))?;
        let token = self.kubectl(&format!("create token {name}"))?;
        let cluster = self.kubectl("config view --output=jsonpath={.clusters[0].name}")?;
        self.kubectl(&format!("config set-credentials {name} --token={}", token.trim()))?;
        self.kubectl(&format!("config set-context {name} --user={name} --cluster={cluster}")).map(drop)
    }

    /// Logs in to the registry, and creates the pull Secrets.
    fn log_in(&self) -> Result<()> {
        let file = self.folder.join(LOGIN);
        let mut login =
            push::skopeo("login", &["--tls-verify=false", "--username", USER, "--password", PASSWORD]);
        run::output(login.arg("--authfile").arg(&file).arg(self.registry.address.to_string()))?;
        self.kubectl(&format!("create namespace {NAMESPACE}"))?;
        let source = format!("--from-file=.dockerconfigjson={}", file.display());
        for namespace in [NAMESPACE, "default"] {
            self.kubectl(&format!("create secret docker-registry pull -n {namespace} {source}"))?;
        }
        Ok(())
    }

    /// The spec of the operator's Deployment, which also names the nodes' image.
    fn operator(&self) -> Result<Value> {
        let spec = self.kubectl(&format!("get deployment {RELEASE} -n {NAMESPACE} -o jsonpath={{.spec}}"))?;
        Ok(serde_json::from_str(&spec)?)
    }

    /// Scales the operator with kubectl, and checks that the command restores its Deployment exactly.
    fn check_restored(&self, mut install: Command) -> Result<()> {
        let before = self.operator()?;
        self.kubectl(&format!("scale deployment {RELEASE} -n {NAMESPACE} --replicas=0"))?;
        run::inherit_output(&mut install)?;
        let after = self.operator()?;
        ensure!(before == after, "the operator has changed from {before} to {after}");
        Ok(())
    }

    fn check_installation(&self) -> Result<()> {
        let helm = self.folder.join("helm");
        symlink(conda::ensure(HELM_3, &Progress::default())?.join("helm"), &helm)?;
        // A build for this host would fail.
        let foreign = json!({
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {"name": "foreign", "labels": {"kubernetes.io/os": "linux"}},
            "spec": {"taints": [{"key": "pool", "effect": "NoSchedule"}]},
            "status": {"nodeInfo": {"architecture": "s390x"}},
        });
        let file = self.folder.join("host.json");
        fs::write(&file, foreign.to_string())?;
        self.kubectl(&format!("create -f {}", file.display()))?;

        let repository = self.repository("first");
        let values = [
            "--set=replicas=1,podUser=Assigned",
            "--set=imagePullSecrets[0].name=pull,clusterDefaults.imagePullSecrets[0].name=pull",
        ];
        run::inherit_output(&mut self.install_without_quickstart(&repository, &values))?;
        self.check_restored(self.install(&repository, &[]))?;
        fs::remove_file(helm)?;

        let pods: Value = serde_json::from_str(&self.kubectl("get pods --all-namespaces -o json")?)?;
        let specs = pods["items"].as_array().into_iter().flatten().map(|pod| &pod["spec"]);
        let ours: Vec<&Value> =
            specs.filter(|spec| spec["containers"].to_string().contains(&repository)).collect();
        ensure!(ours.len() >= 5, "the operator, the loader and three nodes have only {} pods", ours.len());
        for spec in ours {
            ensure!(
                spec["nodeSelector"]["kubernetes.io/arch"] == host_architecture(),
                "any host may run {spec}"
            );
            ensure!(spec["securityContext"]["runAsUser"].is_null(), "a user is chosen in {spec}");
        }
        cluster::check_value(self.cluster)
    }

    /// The first run takes the release over from Helm 3, and the second upgrades one of Helm 4.
    fn check_overwrite(&self) -> Result<()> {
        let repository = self.repository("first");
        self.check_restored(self.install(&repository, &[]))?;
        self.check_restored(self.install(&repository, &[]))
    }

    /// Another repository stands for another build: in both cases the images get new names.
    fn check_upgrade(&self) -> Result<()> {
        let values = self.folder.join("values.yaml");
        fs::write(&values, "podLabels: { run: second }")?;
        let repository = self.repository("second");
        run::inherit_output(self.install(&repository, &["--values"]).arg(values))?;
        let fields = "{.spec.replicas},{.spec.template.metadata.labels.run}";
        let found = self.kubectl(&format!("get deployment {RELEASE} -n {NAMESPACE} -o jsonpath={fields}"))?;
        ensure!(found == "1,second", "the operator's replicas and label are {found}");
        let images =
            self.kubectl("get pods -l groupcache.dev/cluster=quickstart -o jsonpath={..spec..image}")?;
        ensure!(images.split(' ').all(|image| image.starts_with(&repository)), "the nodes run {images}");
        cluster::check_value(self.cluster)
    }
}
