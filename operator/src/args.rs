//! The operator's flags and environment variables. No other code reads the environment.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use clap::Parser;
use clap::builder::NonEmptyStringValueParser;
use groupcache_crds::cluster::PodUser;
use groupcache_process::telemetry::TelemetryArgs;

use crate::decide::plan::cluster_defaults::ClusterDefaults;

/// Manages CacheClusters: creates their pods and Services, maintains their membership, and configures every node.
///
/// Connects to the API server like kubectl ($KUBECONFIG, ~/.kube/config), or with the pod's service account.
#[derive(Clone, Debug, Parser)]
#[command(name = "groupcache-operator", version)]
pub struct Args {
    /// Namespaces to watch for CacheClusters. Defaults to all namespaces.
    #[arg(long, value_name = "NAME,...", env = "GROUPCACHE_NAMESPACE", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    pub namespace: Vec<String>,

    /// Default image of the cache nodes. A CacheCluster can override it.
    #[arg(
        long,
        value_name = "IMAGE",
        env = "GROUPCACHE_NODE_IMAGE",
        required_unless_present = "check",
        default_value_if("check", "true", "")
    )]
    pub node_image: Option<String>,

    /// Default user of the cache nodes. Fixed: UID and GID 65532. Assigned: chosen by the platform, as OpenShift's
    /// default policy requires.
    #[arg(long, value_name = "WORD", default_value = "Fixed", value_parser = pod_user)]
    pub pod_user: PodUser,

    /// Defaults for CacheClusters that do not set these fields: anonymousClients, imagePullSecrets, nodeSelector,
    /// tolerations, priorityClassName, and networkPolicy with dataFrom, adminFrom and meshTunnels.
    #[arg(long, value_name = "JSON", default_value = "{}", value_parser = ClusterDefaults::parse)]
    pub cluster_defaults: ClusterDefaults,

    /// Name of the label with the CacheCluster's name that the nodes' PodMonitors add to metrics. Defaults to cluster.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub cluster_label: Option<String>,

    /// Address of the admin port: /healthz, /readyz, /metrics. On a host without IPv6, `[::]` means all IPv4 addresses.
    #[arg(long, value_name = "ADDRESS", default_value = "[::]:9090", env = "GROUPCACHE_ADMIN_ADDRESS")]
    pub admin_address: SocketAddr,

    /// Namespace of the operator. It holds the leader election Lease, and its pods may connect to the nodes' cluster
    /// ports.
    #[arg(long, value_name = "NAME", default_value = "default", env = "POD_NAMESPACE")]
    pub lease_namespace: String,

    /// Name of the Lease. Operators for different namespaces need different names.
    #[arg(long, value_name = "NAME", default_value = "groupcache-operator")]
    pub lease_name: String,

    /// Identity of this process in the Lease and in events. Defaults to the host name, which is the pod name.
    #[arg(long, value_name = "NAME", env = "POD_NAME")]
    pub identity: Option<String>,

    /// Maximum number of clusters to reconcile concurrently.
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub concurrency: u16,

    /// Check that an operator with this Lease is working, print the result and exit (status 0 on success).
    #[arg(long)]
    pub check: bool,

    /// Logging.
    #[command(flatten)]
    pub telemetry: TelemetryArgs,
}

impl Args {
    /// The managed namespaces without duplicates; empty: all.
    #[must_use]
    pub fn namespaces(&self) -> BTreeSet<&str> {
        self.namespace.iter().map(String::as_str).collect()
    }
}

/// The values are those of `spec.podUser`.
fn pod_user(word: &str) -> Result<PodUser, String> {
    serde_json::from_value(word.into()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_reference_of_flags_is_fresh() {
        groupcache_process::flag_reference::check(&Args::command());
    }

    #[test]
    fn the_flags_are_sound_and_only_a_check_needs_no_image() {
        Args::command().debug_assert();
        let parsed = |flags: &[&str]| Args::try_parse_from([&["groupcache-operator"], flags].concat());
        assert!(parsed(&["--check"]).is_ok_and(|args| args.check));
        assert!(parsed(&["--node-image=node:1"]).is_ok_and(|args| !args.check));
        assert!(parsed(&[]).is_err());
        let user = |word: &str| parsed(&["--check", &format!("--pod-user={word}")]).map(|args| args.pod_user);
        assert_eq!(user("Assigned").expect("a word"), PodUser::Assigned);
        assert!(user("Anybody").expect_err("no such word").to_string().contains("`Fixed` or `Assigned`"));
    }

    /// Catches: an empty name, such as from a template mistake, being treated as all namespaces.
    #[test]
    fn several_namespaces_are_named_in_one_flag_or_several() {
        let parsed = |flags: &[&str]| {
            let args = Args::try_parse_from([&["groupcache-operator", "--check"], flags].concat());
            args.map(|args| args.namespaces().into_iter().map(str::to_owned).collect::<Vec<_>>())
        };
        assert_eq!(parsed(&[]).expect("of use"), [""; 0]);
        assert_eq!(parsed(&["--namespace=shop"]).expect("of use"), ["shop"]);
        let several = ["--namespace=team,shop", "--namespace=shop"];
        assert_eq!(parsed(&several).expect("of use"), ["shop", "team"]);
        for slip in ["--namespace=", "--namespace=shop,"] {
            assert!(parsed(&[slip]).is_err(), "{slip}");
        }
    }
}
