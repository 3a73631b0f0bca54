//! The Kubernetes cluster that the demo runs on: a local one, or a context of the user's kubeconfig.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, bail};
use groupcache_local_kubernetes::cluster::{Cluster, DEFAULT_NAME};
use groupcache_local_kubernetes::images::archive::ImageRef;
use groupcache_local_kubernetes::images::build::{self, Images};
use groupcache_local_kubernetes::images::{docker, push};
use groupcache_local_kubernetes::install;
use groupcache_local_kubernetes::kind::{self, Availability};
use groupcache_local_kubernetes::quickstart::{self, CLIENT_SECRET, CLUSTER_FILE, FILES};
use groupcache_tools::distribution::Distribution;
use groupcache_tools::programs::KubernetesClients;
use groupcache_tools::progress::Progress;
use groupcache_tools::{host, programs, run};
use serde_json::json;

/// The cluster selected on the command line.
pub(crate) enum Choice {
    /// Without `nodes`, a running cluster is used as it is, and a new one gets the default number.
    Local {
        nodes: Option<u8>,
    },
    Context {
        name: String,
        registry: Option<String>,
    },
}

/// A cluster that is up.
pub(crate) enum Target {
    Local(Box<Cluster>),
    Context { name: String, registry: Option<String>, tools: KubernetesClients },
}

impl Choice {
    pub(crate) fn new(context: Option<&str>, registry: Option<&str>, nodes: Option<u8>) -> Self {
        match context {
            None => Self::Local { nodes },
            Some(name) => Self::Context { name: name.to_owned(), registry: registry.map(ToOwned::to_owned) },
        }
    }

    /// Starts the local cluster, or checks that the context is reachable.
    ///
    /// # Errors
    /// When this machine cannot run a cluster, or the context is unreachable.
    pub(crate) fn up(self, progress: &Progress) -> Result<Target> {
        match self {
            Self::Local { nodes } => match kind::availability() {
                Availability::Available => {
                    // Report a missing tool before a cluster is created.
                    programs::find_clients(progress)?;
                    kind::up(nodes, progress)?;
                    Self::new(Some(kind::CONTEXT), None, nodes).up(progress)
                }
                Availability::Unresponsive if host::require_root_on_linux().is_err() => {
                    bail!("Docker is not responding, and kind needs it: start Docker and try again")
                }
                Availability::Unresponsive | Availability::NotInstalled => Ok(Target::Local(Box::new(
                    Cluster::up(DEFAULT_NAME, nodes, Distribution::quickest(), progress)?,
                ))),
            },
            Self::Context { name, registry } => {
                let target = Target::Context { name, registry, tools: programs::find_clients(progress)? };
                target.kubectl(&["version"]).context("the context's API server is unreachable")?;
                Ok(target)
            }
        }
    }

    /// Removes everything that the demo created: the local cluster, or what it installed into the context's cluster.
    ///
    /// # Errors
    /// When something could not be removed.
    pub(crate) fn down(self, progress: &Progress) -> Result<()> {
        if matches!(self, Self::Local { .. }) {
            // The demo may have created the other kind of local cluster: kind may have been installed since, or Docker
            // may have stopped.
            let kind = kind::availability();
            let is_ours = Cluster::exists(DEFAULT_NAME);
            if is_ours || kind == Availability::NotInstalled {
                Cluster::down(DEFAULT_NAME, false, progress)?;
            }
            return match kind {
                Availability::Available => kind::down(progress),
                Availability::Unresponsive if !is_ours => {
                    bail!(
                        "Docker is not responding, but may hold the demo's cluster: start Docker and try again"
                    )
                }
                Availability::Unresponsive | Availability::NotInstalled => Ok(()),
            };
        }
        let target = self.up(progress)?;
        progress.step("removing the quickstart", || {
            let is_defined = install::is_defined(target.kubectl_command())?;
            for file in FILES.into_iter().filter(|file| is_defined || *file != CLUSTER_FILE) {
                let mut delete = target.kubectl_command();
                delete.args(["delete", "--ignore-not-found", "--filename"]).arg(quickstart::path(file));
                run::output(&mut delete)?;
            }
            Ok(())
        })?;
        progress
            .step("removing the operator", || install::uninstall(target.helm(), || target.kubectl_command()))
    }
}

impl Target {
    /// Whether the demo created this cluster.
    fn is_ours(&self) -> bool {
        match self {
            Self::Local(_) => true,
            Self::Context { name, .. } => name == kind::CONTEXT,
        }
    }

    /// Builds the images and makes them available to the cluster's pods. A user's own cluster always gets release
    /// builds.
    ///
    /// # Errors
    /// When a build fails, or the images cannot be loaded or pushed.
    pub(crate) fn images(&self, optimised: bool, progress: &Progress) -> Result<Images> {
        let is_debug = self.is_ours() && !optimised;
        if let Self::Context { name, registry: None, .. } = self
            && let Some(cluster) = name.strip_prefix("kind-")
            && kind::availability() == Availability::Available
        {
            return docker::into_kind(cluster, if is_debug { "test" } else { "release" }, progress);
        }
        let archives = if is_debug {
            build::quick_archives(progress)?
        } else {
            build::archives(&build::IMAGES, progress)?
        };
        match self {
            Self::Local(cluster) => build::import(cluster, &archives, progress),
            Self::Context { name, registry, .. } => match (registry, name.strip_prefix("kind-")) {
                (Some(registry), _) => push::to_registry(&archives, registry, None, progress),
                // kind also runs on Podman.
                (None, Some(kind)) => push::into_kind(&archives, kind, progress),
                (None, None) => bail!(
                    "the cluster of context {name} cannot pull the images from this machine: specify a registry that it \
                     pulls from with --registry, or use a kind cluster"
                ),
            },
        }
    }

    pub(crate) fn helm(&self) -> Command {
        match self {
            Self::Local(cluster) => cluster.helm(),
            Self::Context { name, tools, .. } => tools.helm_for(name),
        }
    }

    pub(crate) fn kubectl_command(&self) -> Command {
        match self {
            Self::Local(cluster) => cluster.kubectl(),
            Self::Context { name, tools, .. } => tools.kubectl_for(name),
        }
    }

    /// Runs kubectl and returns its output.
    ///
    /// # Errors
    /// When kubectl fails; the error contains its message.
    pub(crate) fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        run::output(self.kubectl_command().args(arguments))
    }

    /// Applies a file of the quickstart, with the images of this build in place of its placeholders.
    ///
    /// # Errors
    /// When the file cannot be read, or the API server rejects it.
    pub(crate) fn apply(&self, file: &str, images: &Images) -> Result<()> {
        let path = quickstart::path(file);
        let text = fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
        let file_with_images = tempfile::NamedTempFile::new()?;
        fs::write(file_with_images.path(), with_images(&text, images))?;
        quickstart::apply(self.kubectl_command(), file_with_images.path())
    }

    /// Sends an HTTP request through the API server to a port of a pod or Service, such as
    /// `services/unicode-loader:9090`. `verb` is a command of kubectl, such as `get`.
    ///
    /// # Errors
    /// When the response has an error status.
    pub(crate) fn proxy(&self, verb: &[&str], object: &str, path: &str) -> Result<String> {
        let namespace =
            self.kubectl(&["config", "view", "--minify", "--output", "jsonpath={..namespace}"])?;
        let namespace = if namespace.trim().is_empty() { "default" } else { namespace.trim() };
        let raw = format!("/api/v1/namespaces/{namespace}/{object}/proxy{path}");
        self.kubectl(&[verb, &["--raw", &raw]].concat())
    }

    /// Suggested next steps. They also work when pasted as one block, into bash or zsh.
    pub(crate) fn next_commands(&self, key: &str, images: &Images) -> String {
        let setup = match self {
            Self::Local(cluster) => cluster.shell_setup(),
            Self::Context { name, .. } => format!("kubectl config use-context {name}"),
        };
        let down = match self {
            Self::Context { name, .. } if !self.is_ours() => {
                format!("cargo xtask demo --context {name} --down")
            }
            _ => "cargo xtask demo --down".to_owned(),
        };
        let environment = json!([{"secretRef": {"name": CLIENT_SECRET}}]);
        let pod = json!({"spec": {"containers": [{"name": "ctl", "envFrom": environment}]}});
        format!(
            "The cluster keeps running. To read a value, remove it from every node, and scale out:\n\n  \
             {setup}\n  \
             token=$(kubectl get secret {CLIENT_SECRET} -o jsonpath='{{.data.GROUPCACHE_TOKEN}}' | base64 -d)\n  \
             kubectl port-forward service/quickstart-lb 8080 >/dev/null &\n  \
             url=http://127.0.0.1:8080/v1/groups/unicode/keys/{key}\n  \
             curl -sS -u \":$token\" --retry 20 --retry-connrefused -w '\\n' $url\n  \
             curl -u \":$token\" -X DELETE $url\n  \
             kill $!\n  \
             kubectl run ctl --quiet --rm --attach --restart=Never --image={ctl} --override-type=strategic \\\n    \
             --overrides='{pod}' -- describe\n  \
             kubectl scale cachecluster/quickstart --replicas=5\n  \
             kubectl wait cachecluster/quickstart --for=jsonpath='{{.status.readyReplicas}}'=5 --timeout=2m\n  \
             kubectl wait cachecluster/quickstart --for=condition=RingConverged\n\n\
             To write your own loader: docs/your-own-loader.md\n\
             To remove everything: {down}",
            ctl = images.ctl,
        )
    }
}

fn with_images(text: &str, images: &Images) -> String {
    let placeholders: [(&str, &ImageRef); 2] = [
        ("localhost/unicode-loader:latest", &images.unicode_loader),
        ("localhost/groupcachectl:latest", &images.ctl),
    ];
    let replace = |text: String, (placeholder, image): &(&str, &ImageRef)| {
        text.replace(placeholder, &image.to_string())
    };
    placeholders.iter().fold(text.to_owned(), replace)
}
