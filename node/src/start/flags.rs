//! Converts flags and environment variables into a [`Config`]. Beyond that only the libraries of
//! OpenTelemetry read the environment.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::{Parser, Subcommand};
use groupcache_member::config as member;
use groupcache_member::join::Join;
use groupcache_member::membership::check_name;
use groupcache_member::memory::{self, Memory};
use groupcache_member::peers::IdleTimeout;
use groupcache_member::shared_key::SharedKey;
use groupcache_process::telemetry::TelemetryArgs;

use crate::dev::DevArgs;
use crate::forget::ForgetArgs;
use crate::start::config::{self, AnonymousClients, Config};
use crate::start::config_file::{self, PortFlags};
use crate::start::data_ports::DataPorts;
use crate::start::file_text;
use crate::start::members;
use crate::start::workers::WorkerArgs;
use crate::traces::flags::TraceArgs;

/// A node of groupcache, a read-through cache that applications call with gRPC or HTTP.
///
/// To try it: groupcache-node dev
///
/// In Kubernetes the operator sets all flags, and sends the membership and the configuration to the cluster port.
/// Elsewhere nodes find each other with --join: all get the same addresses and the same key:
///
///   groupcache-node --name a --join 10.0.0.1:8081,10.0.0.2:8081 --key-file shared.key --config cache.yaml
///
/// cache.yaml is a CacheCluster, or its spec:
///
///   resources: {limits: {memory: 256Mi}}
///   groups: [{name: users, loaderName: users, ttlSeconds: 300}]
///   loaders: [{name: users, http: {url: "http://localhost:9000/users/{key}"}}]
///
/// Clients on other machines need a token from --token-dir, and the file lists what each may do. A name is that
/// of a file in the directory; a rule without groups applies to all groups:
///
///   access: {secretName: tokens, tokens: [{name: shop, groups: ["users"], verbs: ["Get", "Remove"]}]}
///
/// Then: curl http://localhost:8080/v1/groups/users/keys/1
///
/// SIGTERM or SIGINT drains and exits with 0; a second one stops immediately and exits with 1.
#[derive(Clone, Debug, Parser)]
#[command(name = "groupcache-node", version, verbatim_doc_comment, max_term_width = 110)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    disable_help_subcommand = true
)]
pub struct Args {
    /// A subcommand to run instead of a single node.
    #[command(subcommand)]
    pub command: Option<Command>,

    /// This member's name, which identifies it in the ring: 1 to 253 characters of [a-z0-9.-]. In Kubernetes, the pod's
    /// name.
    #[arg(
        long,
        env = "POD_NAME",
        required_unless_present = "list_metrics",
        default_value_if("list_metrics", "true", "")
    )]
    pub name: Option<String>,

    /// The pod's uid. A snapshot that is pushed for another pod of the same name is rejected.
    #[arg(long, value_name = "UID", env = "POD_UID", default_value = "")]
    pub pod_uid: String,

    /// The zone in which this node runs. With --join, the voters and the replicas of a key are spread over zones. The
    /// operator takes the zone from Kubernetes instead.
    #[arg(long, value_name = "NAME", env = "GROUPCACHE_ZONE")]
    pub zone: Option<String>,

    /// The machine that this node runs on. The replicas of a key, and with --join the voters, are spread over machines.
    /// Default: the host of the node's address.
    #[arg(long, value_name = "NAME", env = "GROUPCACHE_MACHINE")]
    pub machine: Option<String>,

    /// Address for applications: gRPC and HTTP/1.1 on one port.
    #[arg(long, value_name = "IP:PORT", default_value = "0.0.0.0:8080", help_heading = "Ports")]
    pub data_address: SocketAddr,

    /// Address for Redis clients, usually 0.0.0.0:6379. Uses the data port's TLS and tokens. Disabled by default.
    #[arg(long, value_name = "IP:PORT", help_heading = "Ports")]
    pub redis_address: Option<SocketAddr>,

    /// Address for other nodes and the operator. Unless it is a loopback address, it needs --key-file or --tls-dir.
    #[arg(long, value_name = "IP:PORT", default_value = "0.0.0.0:8081", help_heading = "Ports")]
    pub cluster_address: SocketAddr,

    /// Address for probes and metrics: /healthz, /readyz, /metrics, /debug/log.
    #[arg(long, value_name = "IP:PORT", default_value = "0.0.0.0:9090", help_heading = "Ports")]
    pub admin_address: SocketAddr,

    /// Host, or host:port, at which other nodes reach the cluster port. Defaults to the address that the port is bound
    /// to. With an IPv6 address, ports on 0.0.0.0 listen on all IPv6 addresses too.
    #[arg(long, value_name = "HOST[:PORT]", env = "POD_IP", help_heading = "Ports")]
    pub advertise: Option<String>,

    /// Directory with tls.crt, tls.key and ca.crt. Enables mutual TLS on the cluster port: callers need a certificate
    /// of this cluster. Changed files are reloaded.
    #[arg(long, value_name = "DIR", help_heading = "Ports")]
    pub tls_dir: Option<PathBuf>,

    /// Directory with tls.crt and tls.key. Enables TLS on the data port, without client certificates. Changed files are
    /// reloaded.
    #[arg(long, value_name = "DIR", help_heading = "Ports")]
    pub data_tls_dir: Option<PathBuf>,

    /// Directory with one token per file. The data port then requires a token, sent as "Authorization: Bearer TOKEN",
    /// and allows what the configuration grants to the file of that name ("access" in --config); health checks and
    /// reflection need none. Until the rules are known, all other calls are rejected. Changed files are reloaded.
    #[arg(long, value_name = "DIR", help_heading = "Ports")]
    pub token_dir: Option<PathBuf>,

    /// The Secret in which the operator keeps the generated token. The node names it when it refuses a client.
    #[arg(long, value_name = "NAME", env = "GROUPCACHE_CLIENT_SECRET", help_heading = "Ports")]
    pub client_secret: Option<String>,

    /// Without --token-dir, let everyone who can reach the data port or the Redis port read and change the cache. By
    /// default, such a node serves only programs that connect over loopback.
    #[arg(long, env = "GROUPCACHE_ALLOW_ANONYMOUS", help_heading = "Ports")]
    pub allow_anonymous: bool,

    /// Start without --key-file and --tls-dir although other machines can reach the cluster port. Each of them can then
    /// read and replace every value, regardless of tokens.
    #[arg(long, env = "GROUPCACHE_ALLOW_ANONYMOUS_PEERS", help_heading = "Ports")]
    pub allow_anonymous_peers: bool,

    /// Directory with the values of the Secrets that databases and loaders reference, one per file named SECRET_KEY:
    /// shop_password holds the key password of the Secret shop. Changed files are reloaded.
    #[arg(long, value_name = "DIR", default_value = config::DEFAULT_SECRET_DIR, help_heading = "Loaders")]
    pub secret_dir: PathBuf,

    /// Directory for the newest snapshot, so that a restarted node serves before the operator reaches it. Created if
    /// missing.
    #[arg(long, value_name = "DIR", help_heading = "Membership")]
    pub snapshot_dir: Option<PathBuf>,

    /// The snapshot file from which a new node starts while the operator is unavailable.
    #[arg(long, value_name = "FILE", help_heading = "Membership")]
    pub ledger: Option<PathBuf>,

    /// A fixed list of members, including this one, instead of memberships pushed by an operator.
    #[arg(
        long,
        value_name = "NAME=HOST:PORT,...",
        conflicts_with_all = ["snapshot_dir", "ledger"],
        group = "standalone",
        help_heading = "Membership"
    )]
    pub members: Option<String>,

    /// Discover the other members by gossip, using these cluster ports as seeds (TCP and UDP). Give all members the
    /// same addresses, including the seeds themselves. A majority of the seeds must reach each other to form a ring;
    /// three are better than one.
    #[arg(
        long,
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        requires = "key_file",
        conflicts_with_all = ["snapshot_dir", "ledger", "members", "tls_dir"],
        group = "standalone",
        help_heading = "Membership"
    )]
    pub join: Vec<String>,

    /// File with the key that all members of --join or --members share, 16 characters or more. It keeps other processes
    /// out and secures the cluster port with TLS.
    #[arg(
        long,
        value_name = "FILE",
        requires = "standalone",
        conflicts_with = "tls_dir",
        help_heading = "Membership"
    )]
    pub key_file: Option<PathBuf>,

    /// File with the groups and loaders, for --members and --join: a CacheCluster or its spec, as YAML or JSON, or the
    /// older short form. With --join, the ring uses the file that a majority of the members have. With --members, lower
    /// the staleness bound only after each node has been stopped for the previous bound plus one second: a restarted
    /// node does not know the duration of the read leases that it granted before.
    #[arg(long, value_name = "FILE", requires = "standalone", help_heading = "Membership")]
    pub config: Option<PathBuf>,

    /// Memory that the process may use, for example 512Mi. A lower container limit takes precedence. Defaults to
    /// resources.limits.memory of --config, or else the container's limit or the host's memory.
    #[arg(long, value_name = "BYTES", value_parser = memory::parse_bytes, help_heading = "Limits")]
    pub memory_limit: Option<u64>,

    /// Percentage of that memory for the budgets of all groups together; connections and calls use the rest. Defaults
    /// to memory.cachePercent of --config, or else 75.
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(1..=85), help_heading = "Limits")]
    pub memory_share: Option<u32>,

    /// Maximum number of connections to the data port, and to the Redis port. Further ones are refused, as are those
    /// that do not fit into the memory that the groups leave.
    #[arg(long, value_name = "COUNT", default_value_t = config::DEFAULT_MAX_CONNECTIONS, help_heading = "Limits")]
    pub max_connections: usize,

    /// Maximum age of an application connection (with 10% jitter), so that clients discover new nodes.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = humantime::parse_duration, help_heading = "Limits")]
    pub max_connection_age: Duration,

    /// How long the node keeps serving after SIGTERM while it reports not ready. Clients look up the addresses again
    /// within 30 s.
    #[arg(long, value_name = "TIME", default_value = "35s", value_parser = humantime::parse_duration, help_heading = "Limits")]
    pub drain_delay: Duration,

    /// Print every metric with kind, unit and help, and exit.
    #[arg(long)]
    pub list_metrics: bool,

    /// The number of worker threads.
    #[command(flatten)]
    pub workers: WorkerArgs,

    /// Logging options.
    #[command(flatten)]
    pub telemetry: TelemetryArgs,

    /// Tracing options.
    #[command(flatten)]
    pub traces: TraceArgs,
}

/// Commands other than running one node.
#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Run the cluster of a CacheCluster file locally, without Kubernetes
    Dev(DevArgs),
    /// Declare members of a --join ring gone for good, so that it continues although it has lost its quorum
    Forget(ForgetArgs),
}

impl Args {
    /// Checks the flags, reads the files that they name, and builds the node's configuration.
    ///
    /// # Errors
    /// If a flag or a file is invalid, or flags and `--config` contradict each other.
    pub fn into_config(mut self) -> anyhow::Result<Config> {
        self.listen_on_advertised_family();
        self.check_cluster_port()?;
        let anonymous_clients = if self.allow_anonymous || self.is_run_by_operator() {
            AnonymousClients::All
        } else {
            AnonymousClients::ThisMachine
        };
        let name = self.name.unwrap_or_default();
        check_name(&name).context("--name")?;
        let file_config = self.config.as_deref().map(config_file::read).transpose()?.unwrap_or_default();
        let fixed = match &self.members {
            Some(members) => Some(
                members::snapshot(&name, members, file_config.configuration.clone())
                    .context("building the fixed membership")?,
            ),
            None => None,
        };
        // With --join and without a file, the node uses the configuration of the other members.
        if fixed.is_some() || self.config.is_some() {
            file_config.check(PortFlags {
                tokens: self.token_dir.is_some(),
                certificate: self.data_tls_dir.is_some(),
                redis: self.redis_address.is_some(),
            })?;
        }
        let share = self.memory_share.or(file_config.cache_percent).unwrap_or(memory::DEFAULT_GROUPS_PERCENT);
        let mut join = None;
        let mut fixed_key = None;
        if let Some(file) = &self.key_file {
            let key = file_text::read(file).with_context(|| format!("reading {}", file.display()))?;
            if fixed.is_some() {
                fixed_key = Some(SharedKey::new(&key).context("--key-file")?);
            } else {
                let configuration = self.config.is_some().then_some(file_config.configuration);
                let gossip = Join::new(self.join, &key, configuration).context("joining by gossip")?;
                join = Some(Join { ring_file: Some(ring_file(file, &name)), ..gossip });
            }
        }
        // Clients trim their zone too.
        let zone = self.zone.unwrap_or_default().trim().to_owned();
        if file_config.has_zone_copies && (join.is_none() || zone.is_empty()) {
            tracing::warn!("--config has zoneCopies, but this node keeps none without --join and --zone");
        }
        let host = self.advertise.filter(|host| !host.is_empty());
        let member = member::Config {
            name,
            pod_uid: self.pod_uid,
            zone,
            machine: self.machine.unwrap_or_default(),
            cluster_address: self.cluster_address,
            advertise: host.map(|host| with_port(&host, self.cluster_address.port())),
            snapshot_dir: self.snapshot_dir,
            ledger: self.ledger,
            fixed,
            join,
            memory: Memory::detect(self.memory_limit.or(file_config.memory_limit), share),
            tls_dir: self.tls_dir,
            fixed_key,
            idle_timeout: IdleTimeout::default(),
        };
        Ok(Config {
            member,
            data_address: self.data_address,
            data_ports: DataPorts::Same,
            redis_address: self.redis_address,
            admin_address: self.admin_address,
            own_groups: None,
            drain_delay: self.drain_delay,
            drain_spread: config::DEFAULT_SPREAD,
            max_connection_age: self.max_connection_age,
            max_connections: self.max_connections,
            data_tls_dir: self.data_tls_dir,
            data_tls_interval: groupcache_tls::mounted::LOOK,
            token_dir: self.token_dir,
            client_secret: self.client_secret,
            anonymous_clients,
            secret_dir: self.secret_dir,
            feed_slots_stay: true,
            page_shows_keys: false,
        })
    }

    /// The operator decides from the CacheCluster who gets in. It cannot say so with a flag, which a pinned image of
    /// release 0.8 would reject.
    fn is_run_by_operator(&self) -> bool {
        self.ledger.is_some() && !self.pod_uid.is_empty()
    }

    /// Fails if other machines could use the cluster port without a credential, and nobody has asked for that.
    fn check_cluster_port(&self) -> anyhow::Result<()> {
        let address = self.cluster_address;
        let is_closed =
            self.key_file.is_some() || self.tls_dir.is_some() || address.ip().to_canonical().is_loopback();
        ensure!(
            is_closed || self.allow_anonymous_peers || self.is_run_by_operator(),
            "everyone who can reach the cluster port {address} could read and replace all values: give all nodes the \
             same --key-file (with --members or --join; `openssl rand -hex 32` makes a key) or certificates with \
             --tls-dir, set --cluster-address to a loopback address, or accept the risk with \
             --allow-anonymous-peers"
        );
        Ok(())
    }

    /// Replaces 0.0.0.0 with `[::]` if the node advertises an IPv6 address. The operator passes the same flags to every
    /// pod, because it cannot know the family of the pod's address.
    fn listen_on_advertised_family(&mut self) {
        let advertised = self.advertise.as_ref().and_then(|host| with_port(host, 0).parse().ok());
        if !matches!(advertised, Some(SocketAddr::V6(_))) {
            return;
        }
        let addresses = [&mut self.data_address, &mut self.cluster_address, &mut self.admin_address];
        for address in addresses.into_iter().chain(&mut self.redis_address) {
            if address.ip().is_unspecified() {
                address.set_ip(std::net::Ipv6Addr::UNSPECIFIED.into());
            }
        }
    }
}

/// The file in which a node persists its ring. It lives next to the key file, because both belong to one cluster.
fn ring_file(key_file: &Path, node: &str) -> PathBuf {
    let mut file = key_file.as_os_str().to_owned();
    file.push(format!(".{node}.ring"));
    file.into()
}

/// Adds the port to a host, unless it has one. The host may be an IPv6 address.
fn with_port(host: &str, port: u16) -> String {
    if let Ok(ip) = host.parse::<std::net::IpAddr>() {
        return SocketAddr::new(ip, port).to_string();
    }
    if host.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok()) {
        return host.to_owned();
    }
    format!("{host}:{port}")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn config_of(flags: &[&str]) -> anyhow::Result<Config> {
        Args::try_parse_from([&["groupcache-node", "--name=a"], flags].concat())?.into_config()
    }

    #[test]
    fn the_file_in_the_help_is_valid() {
        let help = Args::command().get_long_about().unwrap().to_string();
        let lines: Vec<&str> =
            help.lines().filter(|line| line.starts_with("  ") && line.contains(": ")).collect();

        let file = config_file::parse(&lines.join("\n")).unwrap();

        assert_eq!(file.memory_limit, Some(256 << 20));
        assert!(file.configuration.access.is_some());
    }

    #[test]
    fn the_reference_of_flags_is_fresh() {
        groupcache_process::flag_reference::check(&Args::command());
    }

    #[test]
    fn the_flags_are_sound() {
        Args::command().debug_assert();
    }

    #[test]
    fn the_zone_is_trimmed() {
        assert_eq!(config_of(&["--allow-anonymous-peers", "--zone= east\n"]).unwrap().member.zone, "east");
    }

    #[test]
    fn a_cluster_port_that_other_machines_reach_needs_a_credential_or_the_flag() {
        const MEMBERS: &str = "--members=a=10.0.0.1:8081";
        for open in
            [&[][..], &[MEMBERS], &[MEMBERS, "--allow-anonymous"], &["--pod-uid=1"], &["--ledger=file"]]
        {
            let error = config_of(open).unwrap_err().to_string();
            for remedy in ["--key-file", "--tls-dir", "--cluster-address", "--allow-anonymous-peers"] {
                assert!(error.contains(remedy), "{open:?}: {error}");
            }
        }
        for remedy in ["--tls-dir=tls", "--cluster-address=127.0.0.1:8081", "--allow-anonymous-peers"] {
            config_of(&[remedy]).unwrap();
            config_of(&[MEMBERS, remedy]).unwrap();
        }
    }

    #[test]
    fn only_the_flag_and_the_operator_end_the_protected_mode() {
        let clients = |flags: &[&str]| config_of(flags).unwrap().anonymous_clients;
        assert_eq!(clients(&["--tls-dir=tls", "--pod-uid=1"]), AnonymousClients::ThisMachine);
        assert_eq!(clients(&["--allow-anonymous-peers"]), AnonymousClients::ThisMachine);
        assert_eq!(clients(&["--tls-dir=tls", "--allow-anonymous"]), AnonymousClients::All);
        // The flags of release 0.8 for a cluster without certificates and tokens.
        assert_eq!(clients(&["--pod-uid=1", "--ledger=file"]), AnonymousClients::All);
    }

    #[test]
    fn an_advertised_host_gets_the_cluster_port() {
        assert_eq!(with_port("10.0.0.1", 8081), "10.0.0.1:8081");
        assert_eq!(with_port("fd00::1", 8081), "[fd00::1]:8081");
        assert_eq!(with_port("cache-0.members", 8081), "cache-0.members:8081");
        assert_eq!(with_port("cache-0:9", 8081), "cache-0:9");
    }

    #[test]
    fn a_pod_with_an_ipv6_address_listens_on_ipv6() {
        let ports = |pod_ip: &str| {
            let flags = [
                "--name=a",
                "--tls-dir=tls",
                "--advertise",
                pod_ip,
                "--redis-address=0.0.0.0:6379",
                "--admin-address=127.0.0.1:9",
            ];
            let args = Args::try_parse_from(["groupcache-node"].into_iter().chain(flags)).unwrap();
            let config = args.into_config().unwrap();
            let cluster = config.member.cluster_address;
            let redis = config.redis_address.unwrap();
            format!("{} {cluster} {redis} {}", config.data_address, config.admin_address)
        };
        assert_eq!(ports("fd00::1"), "[::]:8080 [::]:8081 [::]:6379 127.0.0.1:9");
        assert_eq!(ports("10.0.0.1"), "0.0.0.0:8080 0.0.0.0:8081 0.0.0.0:6379 127.0.0.1:9");
    }

    #[test]
    fn units_are_parsed_and_invalid_ones_rejected() {
        let args = Args::try_parse_from([
            "groupcache-node",
            "--name=a",
            "--memory-limit=256Mi",
            "--drain-delay=1m 5s",
        ])
        .unwrap();
        assert_eq!((args.memory_limit, args.drain_delay.as_secs()), (Some(256 << 20), 65));
        let error = Args::try_parse_from(["groupcache-node", "--name=a", "--memory-limit=lots"]).unwrap_err();
        assert!(error.to_string().contains("is not a number of bytes"), "{error}");
    }
}
