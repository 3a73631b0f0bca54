//! A cluster with default settings serves only clients that have its generated token. An open one can be closed.
//!
//! Guarantee: P20.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use groupcache_e2e::cachecluster::{CacheCluster, LABEL, NAME};
use groupcache_e2e::client_secret::{self, TOKEN_KEY};
use groupcache_e2e::cluster_network::ClusterNetwork;
use groupcache_e2e::http::{Call, Response};
use groupcache_e2e::kubectl::Kubectl;
use groupcache_e2e::load::{self, PodLoad};
use groupcache_e2e::metrics::Metrics;
use groupcache_e2e::namespace::scenario;
use groupcache_e2e::{ctl_pod, program, redis, settings, wait};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(60);
const KEY: &str = "/v1/groups/pages/keys/home";
const VALUE: &str = "Welcome";
const WRONG_TOKEN: &str = "not-the-token-of-this-cluster";

/// Catches: a port that checks no token; a Secret that is not enough for an application; a token that is copied out of
/// its Secret; calls that closing would refuse and that are not counted; a change of the setting that restarts pods.
#[test]
fn only_clients_with_the_generated_token_are_served_unless_anonymous_ones_are_allowed() {
    scenario("closed", |kubectl| -> Result<String> {
        let nodes = Nodes::create(kubectl)?;
        let token = client_secret::read(kubectl, TOKEN_KEY)?;
        for wrong in [None, Some(WRONG_TOKEN)] {
            nodes.check_refused_over_http(wrong)?;
            nodes.check_refused_over_grpc(wrong)?;
            nodes.check_refused_over_redis(wrong)?;
        }
        // This also shows that no refused call has changed the value.
        nodes.check_redis_url(&token)?;
        let report = nodes.open_and_close(&token)?;
        check_not_disclosed(kubectl, &token)?;
        Ok(format!("refused on all ports without the token; opened and closed with {report}"))
    });
}

/// Two nodes with one value. Their calls carry only the token that they are given.
pub(super) struct Nodes<'a> {
    kubectl: &'a Kubectl,
    pub(super) cluster: CacheCluster<'a>,
    network: ClusterNetwork,
    addresses: Vec<IpAddr>,
}

impl<'a> Nodes<'a> {
    /// Creates the cluster, and stores the value from a pod that has nothing but the Secret.
    pub(super) fn create(kubectl: &'a Kubectl) -> Result<Self> {
        let spec = json!({
            "replicas": 2,
            "drainSeconds": 1,
            "invalidation": {"stalenessBoundSeconds": 2},
            "resources": {"limits": {"memory": "128Mi"}, "requests": {"cpu": "50m", "memory": "64Mi"}},
            "redis": {},
            "groups": [{"name": "pages", "maxBytes": "4Mi", "loader": "None", "copies": 1, "eviction": "Allowed"}],
        });
        let object = json!({
            "apiVersion": "groupcache.dev/v1alpha1", "kind": "CacheCluster", "metadata": {"name": NAME}, "spec": spec,
        });
        kubectl.apply(&object.to_string())?;
        let cluster = CacheCluster::existing(kubectl);
        cluster.wait_converged(2)?;
        cluster.wait_condition("ClientsRestricted", "True", "TokensRequired")?;
        let output = ctl_pod::run(kubectl, &format!("set pages home {VALUE}"))?;
        ensure!(output.success, "a pod with the Secret is not served: {output:?}");

        let mut addresses = Vec::new();
        for pod in kubectl.list("pods", &format!("{LABEL}={NAME}"))? {
            addresses.push(pod["status"]["podIP"].as_str().context("a pod has no address")?.parse()?);
        }
        Ok(Self { kubectl, cluster, network: ClusterNetwork::from_settings()?, addresses })
    }

    fn call(&self, node: IpAddr, method: &str, path: &str, token: Option<&str>) -> Result<Response> {
        let header = token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
        self.network.run_inside(|| Call::begin(method, SocketAddr::new(node, 8080), path, &header)?.finish())
    }

    /// Waits until every node answers a Get with this status.
    pub(super) fn wait_status(&self, token: Option<&str>, status: u16, limit: Duration) -> Result<()> {
        wait::until(&format!("the status {status} at every node"), limit, || {
            for node in &self.addresses {
                let response = self.call(*node, "GET", KEY, token)?;
                ensure!(response.status == status, "{node}: {response:?}");
            }
            Ok(())
        })
    }

    /// Starts an application with the token that the Secret has now, and waits until it is served.
    pub(super) fn start_load(&self, pod: &str) -> Result<PodLoad<'a>> {
        let arguments = ["--group=pages", "--keys=10", "--callers=2", "--rate=100", "--until-signal"];
        let load = PodLoad::start(self.kubectl, pod, &self.cluster.address(), &arguments)?;
        self.wait_for_gets()?;
        Ok(load)
    }

    fn wait_for_gets(&self) -> Result<()> {
        load::wait_running(|| self.total("gets_total"))
    }

    fn total(&self, metric: &str) -> Result<u64> {
        let mut sum = 0.0;
        for node in &self.addresses {
            sum += self.network.run_inside(|| Metrics::at(SocketAddr::new(*node, 9090)))?.total(metric)?;
        }
        Ok(sum as u64)
    }

    fn check_refused_over_http(&self, token: Option<&str>) -> Result<()> {
        for (method, path) in
            [("GET", KEY), ("PUT", KEY), ("DELETE", KEY), ("DELETE", "/v1/groups/pages/all-keys")]
        {
            let response = self.call(self.addresses[0], method, path, token)?;
            ensure!(response.status == 401 && names_secret(&response.body), "{method} {path}: {response:?}");
        }
        Ok(())
    }

    fn check_refused_over_grpc(&self, token: Option<&str>) -> Result<()> {
        let address = SocketAddr::new(self.addresses[0], 8080).to_string();
        for call in ["get pages home", "set pages home other", "remove pages home"] {
            let mut command = self.network.inside(settings::path("GROUPCACHECTL")?);
            command.env(TOKEN_KEY, token.unwrap_or_default()).args(["--address", &address]);
            let output = program::run(command.args(call.split(' ')), None)?;
            ensure!(!output.success && names_secret(&output.stderr), "{call}: {output:?}");
        }
        Ok(())
    }

    fn check_refused_over_redis(&self, token: Option<&str>) -> Result<()> {
        let mut commands = vec![vec!["GET", "home"], vec!["SET", "home", "other"], vec!["FLUSHDB"]];
        if let Some(token) = token {
            commands.insert(0, vec!["AUTH", token]);
        }
        self.network.run_inside(|| {
            let mut connection = redis::Connection::open(SocketAddr::new(self.addresses[0], 6379), LIMIT)?;
            for command in &commands {
                let reply = connection.call(command)?;
                ensure!(reply.starts_with('-') && names_secret(&reply), "{command:?}: {reply}");
            }
            Ok(())
        })
    }

    /// Reads the value through the Service that the URL names, with its password.
    pub(super) fn check_redis_url(&self, token: &str) -> Result<()> {
        let url = client_secret::read(self.kubectl, "GROUPCACHE_REDIS_URL")?;
        ensure!(url == format!("redis://:{token}@{NAME}-lb.{}.svc:6379", self.kubectl.namespace()), "{url}");
        let service = SocketAddr::new(self.cluster.load_balancer()?.ip(), 6379);
        let host = self.network.at_host(&self.cluster.pods()?[0].host);
        let replies = host.run_inside(|| {
            // kube-proxy follows the pods with a delay.
            let mut connection =
                wait::until("the Service", LIMIT, || Ok(redis::Connection::open(service, LIMIT)?))?;
            Ok([connection.call(&["AUTH", token])?, connection.call(&["GET", "home"])?])
        })?;
        ensure!(replies == ["+OK", &format!("={VALUE}")], "{replies:?}");
        Ok(())
    }

    /// Allows anonymous clients and forbids them again, while an application with the token runs.
    fn open_and_close(&self, token: &str) -> Result<String> {
        const ANONYMOUS: &str = "access_anonymous_total";
        let before = self.cluster.pods()?;
        let load = self.start_load("callers")?;

        self.cluster.patch(&json!({"anonymousClients": "Allowed"}))?;
        self.cluster.wait_condition("ClientsRestricted", "False", "AnonymousAllowed")?;
        self.wait_status(None, 200, LIMIT)?;
        for wrong in [None, Some(WRONG_TOKEN)] {
            let counted = self.total(ANONYMOUS)?;
            self.wait_status(wrong, 200, LIMIT)?;
            ensure!(self.total(ANONYMOUS)? >= counted + 2, "calls with the token {wrong:?} are not counted");
        }
        let counted = self.total(ANONYMOUS)?;
        self.wait_status(Some(token), 200, LIMIT)?;
        self.wait_for_gets()?;
        ensure!(self.total(ANONYMOUS)? == counted, "calls with the token are counted as anonymous");

        self.cluster.patch(&json!({"anonymousClients": "Forbidden"}))?;
        self.cluster.wait_condition("ClientsRestricted", "True", "TokensRequired")?;
        self.wait_status(None, 401, LIMIT)?;
        self.wait_for_gets()?;
        let report = load.stop()?;
        report.ensure_no_errors("while the cluster was opened and closed")?;
        let after = self.cluster.pods()?;
        ensure!(before == after, "pods changed: before {before:?}, after {after:?}");
        Ok(report.summary())
    }
}

fn names_secret(error: &str) -> bool {
    error.contains(&format!("{TOKEN_KEY} in the Secret {}", client_secret::NAME))
}

/// Each place comes with a text that shows that it was read.
fn check_not_disclosed(kubectl: &Kubectl, token: &str) -> Result<()> {
    let operator = Kubectl::in_namespace(&settings::text("OPERATOR_NAMESPACE")?)?;
    let logs = |kubectl: &Kubectl, label: &str| kubectl.run(&["logs", "--selector", label, "--tail=-1"]);
    let yaml = |kinds: &str| kubectl.run(&["get", kinds, "--output=yaml"]);
    let decoded = "--output=go-template={{range .binaryData}}{{. | base64decode}}{{end}}";
    let places = [
        ("the nodes' logs", logs(kubectl, &format!("{LABEL}={NAME}"))?, "quickstart-0"),
        (
            "the operator's log",
            logs(&operator, "app.kubernetes.io/name=groupcache-operator")?,
            kubectl.namespace(),
        ),
        ("the events", yaml("events")?, "kind: CacheCluster"),
        ("the objects", yaml("cc,statefulset,pods,configmap,service")?, "TokensRequired"),
        ("the ledger", kubectl.run(&["get", "configmap", &format!("{NAME}-ledger"), decoded])?, TOKEN_KEY),
    ];
    for (place, text, expected) in places {
        ensure!(text.contains(expected), "{place}: no {expected} in {text}");
        ensure!(!text.contains(token), "the token is in {place}");
    }
    Ok(())
}
