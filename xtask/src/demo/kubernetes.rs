//! The demo on Kubernetes: the operator, a `CacheCluster`, and Jobs that send the Gets.

use std::fs;

use anyhow::Result;
use groupcache_local_kubernetes::forward::PortForward;
use groupcache_local_kubernetes::images::build::Images;
use groupcache_local_kubernetes::install;
use groupcache_local_kubernetes::output::Output;
use groupcache_local_kubernetes::quickstart::{self, CLUSTER_FILE, NAME};
use groupcache_tools::interrupt::Interrupt;
use groupcache_tools::progress::Progress;
use minreq::Method;

use crate::demo::cache::{COLD_KEY, DemoCache, Traffic};
use crate::demo::jobs::Job;
use crate::demo::results::Report;
use crate::demo::target::{Choice, Target};
use crate::demo::{debug_build_warning, http, print_results, steps};

/// Installs everything, runs the demo, and leaves the cluster running.
///
/// # Errors
/// When a step fails; the message names it and the reason.
pub(crate) fn run(choice: Choice, optimised: bool, output: Output, progress: &Progress) -> Result<()> {
    let interrupt = Interrupt::listen()?;
    let target = choice.up(progress)?;
    interrupt.check()?;
    let images = target.images(optimised, progress)?;
    interrupt.check()?;
    install::operator(target.helm(), &images.operator, &images.node, progress)?;
    interrupt.check()?;
    progress.step("applying examples/quickstart", || {
        target.apply("loader.yaml", &images)?;
        target.apply(CLUSTER_FILE, &images)
    })?;
    progress.step("waiting for the cluster", || {
        quickstart::wait(|| target.kubectl_command(), &["condition=Available", "condition=RingConverged"])
    })?;
    interrupt.check()?;
    let token = quickstart::token(target.kubectl_command())?;
    let results = steps::run(&Quickstart { target: &target, images: &images, token }, progress)?;
    let columns = target.kubectl(&["get", "cachecluster", NAME])?;
    print_results(&results, output, &format!("{columns}\n{}", debug_build_warning(optimised)), || {
        target.next_commands(COLD_KEY, &images)
    })
}

/// The quickstart's nodes, loader and Jobs.
struct Quickstart<'a> {
    target: &'a Target,
    images: &'a Images,
    token: String,
}

impl Quickstart<'_> {
    fn call_node(&self, method: Method, node: usize, key: &str) -> Result<String> {
        let forward = PortForward::open(self.target.kubectl_command(), &format!("pod/{NAME}-{node}"), 8080)?;
        let path = format!("/v1/groups/unicode/keys/{key}");
        http::send_with_token(method, &forward.address.to_string(), &path, &self.token)
    }

    fn call_loader(&self, verb: &[&str], path: &str) -> Result<String> {
        self.target.proxy(verb, "services/unicode-loader:9090", path)
    }
}

impl DemoCache for Quickstart<'_> {
    fn send_gets(&self, traffic: Traffic, meanwhile: &mut dyn FnMut() -> Result<()>) -> Result<Report> {
        let name = match traffic {
            Traffic::Herd => "herd",
            Traffic::Zipf => "load",
        };
        let job = Job::start(self.target, name, self.images)?;
        meanwhile()?;
        job.report()
    }

    fn ask_loader(&self, path: &str) -> Result<String> {
        self.call_loader(&["get"], path)
    }

    fn rename(&self, key: &str, name: &str) -> Result<()> {
        let body = tempfile::NamedTempFile::new()?;
        fs::write(body.path(), name)?;
        let file = body.path().display().to_string();
        self.call_loader(&["replace", "--filename", &file], &format!("/names/{key}")).map(drop)
    }

    fn get(&self, node: usize, key: &str) -> Result<String> {
        self.call_node(Method::Get, node, key)
    }

    fn remove(&self, node: usize, key: &str) -> Result<()> {
        self.call_node(Method::Delete, node, key).map(drop)
    }

    fn kill(&self, node: usize) -> Result<()> {
        // One second is too short for the node to shut down gracefully.
        let pod = format!("pod/{NAME}-{node}");
        self.target.kubectl(&["delete", &pod, "--grace-period=1", "--wait=false"]).map(drop)
    }

    fn removes(&self) -> usize {
        5
    }
}
