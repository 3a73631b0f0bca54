//! The output of `groupcache-node dev`: human-readable text, or one JSON object per line.

use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use clap::ValueEnum;
use groupcache_control::configuration::settings;
use groupcache_settings::Settings;
use serde_json::{Value, json};

use crate::dev::cluster_spec::ClusterSpec;
use crate::dev::ring::{NodeStatus, Ring};

/// The format of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum OutputFormat {
    /// Human-readable text.
    Text,
    /// One object per line.
    Json,
}

/// Prints the events of a cluster, each only once.
#[derive(Debug)]
pub(super) struct Output {
    format: OutputFormat,
    /// The address of the source with the names of characters.
    names: Option<SocketAddr>,
    /// The nodes as printed last; `None`: something has changed since.
    printed_nodes: Option<Vec<NodeStatus>>,
    has_printed_help: bool,
    has_printed_lag: bool,
    /// The last error of a change that is not applied yet.
    last_error: String,
}

impl Output {
    pub(super) fn new(format: OutputFormat, names: Option<SocketAddr>) -> Self {
        Output {
            format,
            names,
            printed_nodes: None,
            has_printed_help: false,
            has_printed_lag: false,
            last_error: String::new(),
        }
    }

    pub(super) fn starting(&self, spec: &ClusterSpec) -> anyhow::Result<()> {
        self.remarks(spec)?;
        let nodes = spec.replicas;
        self.line(
            &format!("starting cluster {} with {nodes} nodes", spec.name),
            &json!({"event": "starting", "nodes": nodes}),
        )
    }

    /// Prints the warnings about a file, and its fields that have no effect.
    fn remarks(&self, spec: &ClusterSpec) -> anyhow::Result<()> {
        for warning in &spec.warnings {
            self.line(&format!("warning: {warning}"), &json!({"event": "warning", "text": warning}))?;
        }
        let fields = &spec.without_effect;
        if fields.is_empty() {
            return Ok(());
        }
        let names = fields.join(", ");
        self.line(
            &format!("these fields have no effect here, only in Kubernetes: {names}"),
            &json!({"event": "without_effect", "fields": fields}),
        )
    }

    /// Prints the nodes when all are ready and cache, unless they are the same as before.
    pub(super) fn ready(&mut self, ring: &Ring) -> anyhow::Result<()> {
        if !ring.is_ready() {
            return Ok(());
        }
        self.last_error.clear();
        let lagging = Vec::from_iter(ring.lagging_groups());
        if !lagging.is_empty() {
            if !self.has_printed_lag {
                self.has_printed_lag = true;
                let groups = lagging.join(", ");
                self.message(&format!(
                    "waiting for sourceLagSeconds, before which these groups cache nothing: {groups}"
                ))?;
            }
            return Ok(());
        }
        self.has_printed_lag = false;
        let nodes = ring.nodes();
        if self.printed_nodes.as_ref() == Some(&nodes) {
            return Ok(());
        }
        self.line(&table(&nodes), &self.ready_event(&nodes))?;
        if !self.has_printed_help && self.format == OutputFormat::Text {
            self.has_printed_help = true;
            print(&self.help(ring.spec(), &nodes))?;
        }
        self.printed_nodes = Some(nodes);
        Ok(())
    }

    fn ready_event(&self, nodes: &[NodeStatus]) -> Value {
        let nodes = nodes.iter().map(
            |node| json!({"name": node.name, "data": node.data, "admin": node.admin, "redis": node.redis}),
        );
        let nodes: Vec<Value> = nodes.collect();
        json!({"event": "ready", "nodes": nodes, "names": self.names.map(|names| names.to_string())})
    }

    pub(super) fn changed(&mut self, spec: &ClusterSpec) -> anyhow::Result<()> {
        self.printed_nodes = None;
        self.remarks(spec)?;
        self.line("the file has changed: applying it", &json!({"event": "changed"}))
    }

    pub(super) fn refused(&self, file: &str, error: &anyhow::Error) -> anyhow::Result<()> {
        let error = format!("{error:#}");
        let text = format!("{file} was not applied; the previous configuration stays in effect: {error}");
        self.line(&text, &json!({"event": "refused", "error": error}))
    }

    /// Prints the error of a change that could not be applied yet, and is tried again.
    pub(super) fn not_applied_yet(&mut self, error: &anyhow::Error) -> anyhow::Result<()> {
        let error = format!("{error:#}");
        if self.last_error == error {
            return Ok(());
        }
        self.line(
            &format!("not applied yet, trying again: {error}"),
            &json!({"event": "refused", "error": error}),
        )?;
        self.last_error = error;
        Ok(())
    }

    pub(super) fn killed(&mut self, name: &str) -> anyhow::Result<()> {
        self.printed_nodes = None;
        self.line(
            &format!("{name} was killed; it restarts in a moment"),
            &json!({"event": "killed", "node": name}),
        )
    }

    pub(super) fn message(&self, text: &str) -> anyhow::Result<()> {
        self.line(text, &json!({"event": "told", "text": text}))
    }

    fn line(&self, text: &str, object: &Value) -> anyhow::Result<()> {
        match self.format {
            OutputFormat::Text => print(text),
            OutputFormat::Json => print(&object.to_string()),
        }
    }

    /// Example commands that can be copied and pasted. They have no comments, which zsh would take for arguments.
    fn help(&self, spec: &ClusterSpec, nodes: &[NodeStatus]) -> String {
        let Settings { groups, redis, .. } = settings(&spec.configuration).unwrap_or_default();
        let (Some(first), Some(group)) = (nodes.first(), groups.first()) else {
            return "There are no groups or no nodes yet.".to_owned();
        };
        let scheme = if spec.certificate.is_some() { "https" } else { "http" };
        let key = if self.names.is_some() { "U+1F980" } else { "KEY" };
        let path = format!("/v1/groups/{}/keys/{key}", group.name);
        let last = nodes.last().unwrap_or(first);
        let [here, there] = [first, last].map(|node| format!("{scheme}://{}{path}", local(node.data)));
        let mut text = "\n".to_owned();
        if let (Some(first), Some(last)) = (first.redis, last.redis) {
            let tls = if spec.certificate.is_some() { " --tls" } else { "" };
            let [set, get] =
                [first, last].map(local).map(|at| format!("redis-cli{tls} -h {} -p {}", at.ip(), at.port()));
            text += "Try the Redis port:\n";
            let has_default = groups.len() == 1 || redis.is_some_and(|redis| redis.group_of(0).is_some());
            let name = if has_default { key.to_owned() } else { format!("{}:{key}", group.name) };
            text += &format!("  {set} SET {name} hello\n  {get} GET {name}\n");
        }
        if group.needs_named_loader() {
            text += "Read a key, then read it from another node without another load:\n";
            text += &format!("  curl {here}\n  curl -i {there}\n");
        } else {
            text += "Store a value, and read it from another node:\n";
            text += &format!("  curl -X PUT -d hello {here}\n  curl -i {there}\n");
        }
        if let Some(names) = self.names {
            text += &format!(
                "Count the loader's calls, and change the source:\n  \
                   curl \"http://{names}/loads?key={key}\"\n  \
                   curl -X PUT -d FERRIS http://{names}/names/{key}\n"
            );
        }
        text += &format!(
            "Remove the key from every node:\n  \
               curl -X DELETE {here}\n\
             Inspect the cluster (groupcachectl is installed separately, and also has top, hot and explain):\n  \
               curl http://{admin}/metrics\n  \
               groupcachectl --address {} status\n\n\
             Open http://{admin}/ to see the ring, the rates and the hot keys.\n\
             Type `kill {}` here (not in a shell) to simulate a node crash. Ctrl-C stops everything.",
            local(first.data),
            nodes.len() - 1,
            admin = local(first.admin)
        );
        text
    }
}

/// The address at which this host reaches a port.
fn local(mut address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    address
}

fn table(nodes: &[NodeStatus]) -> String {
    let mut text = format!("{} nodes are serving:", nodes.len());
    for node in nodes {
        text += &format!("\n  {:<12} applications {}    metrics {}", node.name, node.data, node.admin);
        text.extend(node.redis.map(|redis| format!("    Redis {redis}")));
    }
    text
}

fn print(text: &str) -> anyhow::Result<()> {
    Ok(writeln!(io::stdout(), "{text}")?)
}
