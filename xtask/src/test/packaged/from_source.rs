//! Runs `cargo xtask install` against a new cluster and registry: its refusals, an installation and an upgrade.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail, ensure};
use groupcache_launcher::ports::free_port;
use groupcache_local_kubernetes::cluster::Cluster;
use groupcache_local_kubernetes::install::{self, NAMESPACE, RELEASE};
use groupcache_local_kubernetes::tools::distribution::Distribution;
use groupcache_local_kubernetes::tools::{self, run};

use crate::test::packaged::cluster::{self, CLUSTER};
use crate::test::registry::Registry;
use crate::test::world::World;

/// The toolchains of a release that the command must not need.
const UNNEEDED: [&str; 6] = ["go", "pip", "pip3", "npm", "mvn", "micromamba"];

struct Setup<'a> {
    world: &'a World<'a>,
    cluster: &'a Cluster,
    registry: &'a Registry,
    /// The first directory of the command's PATH.
    folder: &'a Path,
}

pub(super) fn check(world: &World<'_>) -> Result<()> {
    let progress = world.progress;
    tools::ensure_test_tools(progress)?;
    tools::ensure_registry(progress)?;
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    for program in UNNEEDED {
        write_failing_program(folder, program)?;
    }
    let registry = Registry::start(folder)?;
    let checked = Cluster::up(CLUSTER, Some(1), Distribution::quickest(), progress).and_then(|cluster| {
        let _mirror = registry.mirror(folder, &cluster, &cluster.nodes()[0])?;
        let setup = Setup { world, cluster: &cluster, registry: &registry, folder };
        progress.step("mistakes are reported before the build", || setup.check_refusals())?;
        progress.step("from one command to a served key", || setup.check_installation())?;
        progress.step("a second run replaces the images and keeps the values", || setup.check_upgrade())
    });
    checked.and(Cluster::down(CLUSTER, true, progress))
}

fn write_failing_program(folder: &Path, name: &str) -> Result<()> {
    let file = folder.join(name);
    fs::write(&file, format!("#!/bin/sh\necho '{name} was called' >&2\nexit 1\n"))?;
    Ok(fs::set_permissions(file, PermissionsExt::from_mode(0o755))?)
}

impl Setup<'_> {
    /// The command, in a shell that is set up for the cluster.
    fn install(&self, registry: &str, arguments: &[&str]) -> Command {
        let script =
            format!("{}; PATH={}:$PATH exec \"$@\"", self.cluster.shell_setup(), self.folder.display());
        let mut install = Command::new("sh");
        install.args(["-c", &script, "sh"]).arg(&self.world.xtask);
        install.args(["install", "--debug", "--quickstart", "--registry", registry]).args(arguments);
        install.env("HELM_CACHE_HOME", self.folder.join("helm-cache"));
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

    fn check_installation(&self) -> Result<()> {
        self.world.run(&mut self.install(&self.repository("first"), &["--set=replicas=1"]))?;
        cluster::check_value(self.cluster)
    }

    /// Another repository stands for another build: in both cases the images get new names.
    fn check_upgrade(&self) -> Result<()> {
        let values = self.folder.join("values.yaml");
        fs::write(&values, "podLabels: { run: second }")?;
        let repository = self.repository("second");
        self.world.run(self.install(&repository, &["--values"]).arg(values))?;
        let fields = "{.spec.replicas},{.spec.template.metadata.labels.run}";
        let found = self.kubectl(&format!("get deployment {RELEASE} -n {NAMESPACE} -o jsonpath={fields}"))?;
        ensure!(found == "1,second", "the operator's replicas and label are {found}");
        let images =
            self.kubectl("get pods -l groupcache.dev/cluster=quickstart -o jsonpath={..spec..image}")?;
        ensure!(images.split(' ').all(|image| image.starts_with(&repository)), "the nodes run {images}");
        cluster::check_value(self.cluster)
    }
}
