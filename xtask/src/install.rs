//! `cargo xtask install`: builds and pushes the images, and installs or upgrades the operator on a user's cluster.

mod checks;
mod hosts;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;
use groupcache_local_kubernetes::images::archive::{Archive, ImageRef, TAG_DIGITS};
use groupcache_local_kubernetes::images::build::{ImageDefinition, NODE, OPERATOR, UNICODE_LOADER};
use groupcache_local_kubernetes::images::push;
use groupcache_local_kubernetes::install::{self, NAMESPACE, RELEASE};
use groupcache_local_kubernetes::quickstart;
use groupcache_tools::programs::KubernetesClients;
use groupcache_tools::progress::Progress;
use groupcache_tools::run;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::package::binaries::{Architecture, BuildOptions};
use crate::package::location::Location;
use crate::package::{self, manifests};

/// The arguments of `cargo xtask install`.
#[derive(Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct InstallCommand {
    /// A registry that you can push to and the cluster can pull from, for example registry.example/team
    #[arg(long, value_name = "HOST/PATH", env = "GROUPCACHE_REGISTRY")]
    registry: String,
    /// The context of your kubeconfig [default: the current one]
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// Also create a three-node cache and an example loader, in the context's namespace
    #[arg(long)]
    quickstart: bool,
    /// Make a debug build, which compiles faster but is too slow for production
    #[arg(long)]
    debug: bool,
    /// Install the node of `cargo xtask optimize`, as in a release. It needs less CPU time, but takes longer to build
    #[arg(long, conflicts_with = "debug")]
    optimized: bool,
    /// The architectures to build for [default: those of the Linux nodes that the pods can run on]
    #[arg(long = "arch", value_name = "LIST", value_enum, value_delimiter = ',')]
    architectures: Vec<Architecture>,
    /// Set a value of the chart, as with Helm. An upgrade keeps the values of earlier runs
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Set a value of the chart to JSON, as with Helm
    #[arg(long, value_name = "KEY=JSON")]
    set_json: Vec<String>,
    /// Read values of the chart from a file, as with Helm
    #[arg(long, short = 'f', value_name = "FILE")]
    values: Vec<PathBuf>,
}

/// The cluster, and the options of the operator's release on it.
struct Installation<'a> {
    command: &'a InstallCommand,
    clients: KubernetesClients,
    /// Every call names it, because the user may switch contexts during the build.
    context: String,
    location: Location,
    overwrite_flags: &'static [&'static str],
}

/// The architectures to build for.
struct Platforms {
    architectures: Vec<Architecture>,
    /// The chart's values that schedule pods accordingly.
    values: Value,
}

/// Checks what can be checked before the build, then builds, pushes, installs and waits.
///
/// # Errors
/// When a step fails; the message names it and the reason.
pub(crate) fn run(command: &InstallCommand, progress: &Progress) -> Result<()> {
    let location = Location::new("", Some(&command.registry))?;
    let clients = checks::tools(progress)?;
    let context = match &command.context {
        Some(name) => name.clone(),
        None => checks::current_context(&clients)?,
    };
    let overwrite_flags = checks::overwrite_flags(&clients)?;
    let installation = Installation { command, clients, context, location, overwrite_flags };
    let mut definitions = vec![NODE, OPERATOR];
    if command.quickstart {
        definitions.push(UNICODE_LOADER);
    }
    let title = format!("checking the cluster of context {}", installation.context);
    let platforms = progress.step(&title, || installation.check_cluster(progress))?;
    progress.step(&format!("checking the registry {}", command.registry), || {
        checks::registry(&installation.location, &definitions)
    })?;

    let profile = if command.debug { "dev" } else { "release" };
    let build = BuildOptions {
        architectures: platforms.architectures,
        profile: profile.to_owned(),
        binaries: None,
        plain: !command.optimized,
        nodes: Vec::new(),
    };
    let built = build.binaries(&definitions, progress)?;
    let push = |definition: ImageDefinition| {
        let title = format!("pushing {}", definition.image);
        progress.step(&title, || push(&package::image(definition, &installation.location, &built)?))
    };
    let node = push(NODE)?;
    let operator = push(OPERATOR)?;
    let title = format!("installing the operator in context {}", installation.context);
    progress.step(&title, || installation.install_operator(&operator, &node, &platforms.values))?;
    if command.quickstart {
        let loader = push(UNICODE_LOADER)?;
        progress.step("starting the quickstart", || installation.start_quickstart(&loader, &node))?;
    }
    installation.print_result(&operator, &node);
    Ok(())
}

/// Pushes an image with a tag from its content, so that pods are replaced if and only if it has changed.
fn push(archive: &Archive) -> Result<ImageRef> {
    let digest = &archive.digest.trim_start_matches("sha256:")[..TAG_DIGITS];
    let image = ImageRef { tag: format!("{}-{digest}", archive.reference.tag), ..archive.reference.clone() };
    push::with_skopeo(archive, &image.to_string())?;
    Ok(image)
}

impl Installation<'_> {
    fn kubectl(&self) -> Command {
        self.clients.kubectl_for(&self.context)
    }

    /// The Helm command that installs or upgrades the release. The user's values take precedence over `defaults`.
    fn helm_upgrade(&self, operator: &ImageRef, node: &ImageRef, defaults: Option<&Path>) -> Command {
        // A digest from an earlier installation would take precedence over the new tag.
        let no_digests = [("image.digest", ""), ("nodeImage.digest", "")];
        let helm = self.clients.helm_for(&self.context);
        let mut helm = install::upgrade_command(&install::chart(), helm, operator, node, &no_digests);
        helm.arg("--reset-then-reuse-values").args(self.overwrite_flags);
        for file in defaults.into_iter().chain(self.command.values.iter().map(PathBuf::as_path)) {
            helm.arg("--values").arg(file);
        }
        for value in &self.command.set {
            helm.args(["--set", value]);
        }
        for value in &self.command.set_json {
            helm.args(["--set-json", value]);
        }
        helm
    }

    fn check_cluster(&self, progress: &Progress) -> Result<Platforms> {
        progress.say(&format!("API server: {}", checks::api_server(|| self.kubectl())?));
        let image = |definition: ImageDefinition| self.location.image(definition.image);
        let mut release = checks::chart(self.helm_upgrade(&image(OPERATOR), &image(NODE), None))?;
        if self.command.quickstart {
            release.manifests.push(manifests::quickstart(&image(UNICODE_LOADER))?);
        }
        checks::permissions(self.kubectl(), &release.manifests)?;
        let has_pull_secrets = |pods: &Value| pods["imagePullSecrets"].get(0).is_some();
        if has_pull_secrets(&release.values) && !has_pull_secrets(&release.values["clusterDefaults"]) {
            progress.say(
                "imagePullSecrets is only for the operator: caches need clusterDefaults.imagePullSecrets",
            );
        }
        self.platforms(&release.values)
    }

    fn platforms(&self, values: &Value) -> Result<Platforms> {
        let is_given = !self.command.architectures.is_empty();
        let architectures = if is_given {
            self.command.architectures.clone()
        } else {
            hosts::architectures(|| self.kubectl(), values)?
        };
        let values = match architectures[..] {
            [only] => hosts::restrict_to(only),
            _ if is_given => hosts::remove_restriction(values),
            _ => json!({}),
        };
        Ok(Platforms { architectures, values })
    }

    fn install_operator(&self, operator: &ImageRef, node: &ImageRef, defaults: &Value) -> Result<()> {
        let file = NamedTempFile::new()?;
        fs::write(&file, defaults.to_string())?;
        run::output(&mut self.helm_upgrade(operator, node, Some(file.path()))).map(drop).with_context(|| {
            // Helm reports only a timeout if a pod cannot be scheduled or cannot pull its image.
            let mut events = self.kubectl();
            events.args(["events", "--namespace", NAMESPACE, "--types=Warning"]);
            let events = run::output(&mut events).unwrap_or_default();
            format!("Helm did not finish\n{events}").trim_end().to_owned()
        })
    }

    fn start_quickstart(&self, loader: &ImageRef, node: &ImageRef) -> Result<()> {
        let mut helm = self.clients.helm_for(&self.context);
        helm.args(["get", "values", RELEASE, "--namespace", NAMESPACE, "--all", "--output=json"]);
        let values: Value =
            serde_json::from_str(&run::output(&mut helm)?).context("reading the chart's values")?;
        let file = NamedTempFile::new()?;
        fs::write(&file, manifests::quickstart_with_defaults(loader, &values["clusterDefaults"])?)?;
        quickstart::apply(self.kubectl(), file.path())?;
        // After an upgrade, Ready refers to the old image until a new operator pod has become the leader.
        let has_image = format!("jsonpath={{.status.image}}={node}");
        quickstart::wait(|| self.kubectl(), &[&has_image, "condition=Ready"])
    }

    fn print_result(&self, operator: &ImageRef, node: &ImageRef) {
        let context = &self.context;
        println!("\nThe operator is running in the namespace {NAMESPACE} of context {context}.\n");
        println!("  operator image: {operator}\n  node image:     {node}\n");
        if self.command.debug {
            println!("This is a debug build. For production, run the command again without --debug.\n");
        }
        if self.command.quickstart {
            println!(
                "Read a value from the quickstart:\n\n  \
                 token=$(kubectl --context {context} get secret quickstart-client -o jsonpath='{{.data.GROUPCACHE_TOKEN}}' | base64 -d)\n  \
                 kubectl --context {context} port-forward service/quickstart-lb 8080 >/dev/null &\n  \
                 curl -sS -u \":$token\" --retry 20 --retry-connrefused -w '\\n' http://127.0.0.1:8080/v1/groups/unicode/keys/U+1F980\n  \
                 kill $!\n"
            );
        }
        println!("To create a cache for your own data, or to uninstall, see docs/install.md.");
    }
}
