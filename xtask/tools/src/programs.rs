//! Installs or builds the third-party tools that xtask commands need.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::apt::{self, JDK, LANGUAGE_PACKAGES, MAVEN, Package};
use crate::distribution::Distribution;
use crate::progress::Progress;
use crate::{go, grpc_examples, host, languages};

/// The paths of the clients, which work with any Kubernetes cluster.
pub struct KubernetesClients {
    /// kubectl.
    pub kubectl: PathBuf,
    /// Helm.
    pub helm: PathBuf,
}

impl KubernetesClients {
    /// A kubectl command for a context of the user's kubeconfig.
    #[must_use]
    pub fn kubectl_for(&self, context: &str) -> Command {
        let mut kubectl = Command::new(&self.kubectl);
        kubectl.args(["--context", context]);
        kubectl
    }

    /// A Helm command for a context of the user's kubeconfig.
    #[must_use]
    pub fn helm_for(&self, context: &str) -> Command {
        let mut helm = Command::new(&self.helm);
        helm.args(["--kube-context", context]);
        helm
    }
}

/// The paths of the binaries of a local cluster.
#[derive(Clone, Debug)]
pub struct KubernetesTools {
    /// The directory with kube-apiserver, kube-controller-manager, kube-scheduler, kube-proxy, kubelet and coredns.
    pub components: PathBuf,
    /// kubectl.
    pub kubectl: PathBuf,
    /// The program of each pod's first container.
    pub pause: PathBuf,
    /// Helm.
    pub helm: PathBuf,
}

const ETCD: Package = Package { name: "etcd-server", probe: "etcd", why: "stores the cluster's objects" };

/// The Debian packages of a local cluster.
const CLUSTER_PACKAGES: &[Package] = &[
    ETCD,
    Package { name: "containerd", probe: "containerd", why: "runs the nodes' containers" },
    Package { name: "runc", probe: "runc", why: "starts each container" },
    Package { name: "containernetworking-plugins", probe: "/usr/lib/cni/ptp", why: "connects pods" },
    Package { name: "iptables", probe: "iptables", why: "routes Services, inside the nodes' namespaces" },
    Package { name: "conntrack", probe: "conntrack", why: "lets kube-proxy drop stale connections" },
    Package { name: "socat", probe: "socat", why: "is needed for kubectl port-forward" },
    Package { name: "iproute2", probe: "ip", why: "creates the network namespaces" },
    Package { name: "util-linux", probe: "nsenter", why: "enters the network namespaces" },
    Package { name: "mount", probe: "umount", why: "cleans up the nodes' mounts" },
    Package { name: "procps", probe: "sysctl", why: "lets the nodes forward packets" },
];

/// The packages of the tests.
const TEST_PACKAGES: &[Package] = &[
    Package { name: "python3", probe: "python3", why: "runs the loader of docs/your-own-loader.md" },
    Package { name: "curl", probe: "curl", why: "runs the commands in the docs" },
    Package { name: "procps", probe: "kill", why: "sends signals to processes under test" },
    POSTGRES,
    Package { name: "pgbouncer", probe: "pgbouncer", why: "is a connection pooler in front of PostgreSQL" },
];

const POSTGRES: Package =
    Package { name: "postgresql", probe: "pg_createcluster", why: "is the database that loaders query" };

/// The packages of scenarios that partition the network.
const NETWORK_PACKAGES: &[Package] = &[
    Package { name: "iproute2", probe: "ip", why: "creates the network namespaces" },
    Package { name: "util-linux", probe: "nsenter", why: "starts nodes in the network namespaces" },
    Package { name: "iptables", probe: "iptables-restore", why: "partitions a node from its peers" },
];

const CHECKSTYLE: Package =
    Package { name: "checkstyle", probe: "checkstyle", why: "lints the Java example" };

/// The additional packages of Redis clients.
const REDIS_PACKAGES: &[Package] =
    &[Package { name: "redis-tools", probe: "redis-cli", why: "provides redis-cli" }, NPM];

const NPM: Package = Package { name: "npm", probe: "npm", why: "installs Node.js packages" };

/// Rails' and Laravel's cache. Their libraries have no binary, so the probes are files that every release has.
const RAILS_AND_LARAVEL_PACKAGES: &[Package] = &[
    Package { name: "ruby", probe: "ruby", why: "runs Rails' cache" },
    Package {
        name: "ruby-activesupport",
        probe: "/usr/share/doc/ruby-activesupport/copyright",
        why: "provides Rails' cache",
    },
    Package {
        name: "ruby-redis",
        probe: "/usr/share/doc/ruby-redis/copyright",
        why: "is Rails' Redis client",
    },
    Package { name: "php-cli", probe: "php", why: "runs Laravel's cache" },
    Package {
        name: "php-illuminate-cache",
        probe: "/usr/share/php/Illuminate/Cache/autoload.php",
        why: "provides Laravel's cache",
    },
    Package {
        name: "php-illuminate-redis",
        probe: "/usr/share/php/Illuminate/Redis/autoload.php",
        why: "connects Laravel to Redis",
    },
    Package {
        name: "php-redis",
        probe: "/usr/share/doc/php-redis/copyright",
        why: "is Laravel's Redis client",
    },
];

/// The third-party servers that the benchmarks compare against.
const STORE_PACKAGES: &[Package] = &[
    Package { name: "redis-server", probe: "redis-server", why: "is compared with the cache's Redis port" },
    Package { name: "memcached", probe: "memcached", why: "is compared with the cache" },
];

const TWEMPROXY: Package =
    Package { name: "nutcracker", probe: "nutcracker", why: "is twemproxy, which is compared with a hop" };

const NGINX: Package =
    Package { name: "nginx-light", probe: "nginx", why: "is a loader, and a proxy in front of one" };

const SKOPEO: Package =
    Package { name: "skopeo", probe: "skopeo", why: "pushes images to registries, without Docker" };

const REGISTRY: Package = Package {
    name: "docker-registry",
    probe: "docker-registry",
    why: "is the registry that a test pushes to",
};

const PROMTOOL: Package =
    Package { name: "prometheus", probe: "promtool", why: "provides promtool, which checks metrics" };

/// Installs any missing tools that the tests run.
///
/// # Errors
/// When a tool cannot be installed.
pub fn ensure_test_tools(progress: &Progress) -> Result<()> {
    apt::ensure(TEST_PACKAGES, progress)
}

/// Installs PostgreSQL if missing.
///
/// # Errors
/// When it cannot be installed.
pub fn ensure_postgres(progress: &Progress) -> Result<()> {
    // Only Debian keeps this binary outside of PATH.
    if host::find_program("initdb").is_some() { Ok(()) } else { apt::ensure(&[POSTGRES], progress) }
}

/// Installs npm if missing.
///
/// # Errors
/// When it cannot be installed.
pub fn ensure_npm(progress: &Progress) -> Result<()> {
    apt::ensure(&[NPM], progress)
}

/// Installs protoc if missing.
///
/// # Errors
/// When it cannot be installed.
pub fn ensure_protoc(progress: &Progress) -> Result<()> {
    apt::ensure(&[apt::PROTOC], progress)
}

/// Installs nginx if missing.
///
/// # Errors
/// When it cannot be installed.
pub fn ensure_nginx(progress: &Progress) -> Result<()> {
    apt::ensure(&[NGINX], progress)
}

/// Installs valgrind, which counts instructions, if missing.
///
/// # Errors
/// When it cannot be installed.
pub fn ensure_valgrind(progress: &Progress) -> Result<()> {
    let package = Package { name: "valgrind", probe: "valgrind", why: "counts the instructions of a hit" };
    apt::ensure(&[package], progress)
}

/// Installs Chromium and its driver if missing.
///
/// # Errors
/// When they cannot be installed.
pub fn ensure_chromium(progress: &Progress) -> Result<()> {
    let package = Package {
        name: "chromium-driver",
        probe: "chromedriver",
        why: "opens a node's status page and the manual in Chromium",
    };
    apt::ensure(&[package], progress)
}

/// Installs the tools for network namespaces and packet filters if missing.
///
/// # Errors
/// When a tool cannot be installed.
pub fn ensure_network_tools(progress: &Progress) -> Result<()> {
    apt::ensure(NETWORK_PACKAGES, progress)
}

/// Installs what the clients and loaders in Go, Python and Java need, and nginx. Returns the directory with their
/// libraries.
///
/// # Errors
/// When a tool or a library cannot be installed or built.
pub fn ensure_languages(progress: &Progress) -> Result<PathBuf> {
    apt::ensure(LANGUAGE_PACKAGES, progress)?;
    ensure_nginx(progress)?;
    let examples = grpc_examples::ensure_built(progress)?.join(grpc_examples::EXAMPLES);
    languages::ensure_built_with(
        "languages",
        "installing gRPC for Go, Python and Java",
        Some(&examples),
        progress,
    )
}

/// Installs OpenTelemetry for Python. Returns the directory with its libraries.
///
/// # Errors
/// When a library cannot be installed.
pub fn ensure_opentelemetry(progress: &Progress) -> Result<PathBuf> {
    apt::ensure(&LANGUAGE_PACKAGES[..1], progress)?;
    languages::ensure_built("traces", "installing OpenTelemetry for Python", progress)
}

/// Installs a JDK and Maven.
///
/// # Errors
/// When one cannot be installed.
pub fn ensure_maven(progress: &Progress) -> Result<()> {
    apt::ensure(&[JDK, MAVEN], progress)
}

/// Installs a JDK and Checkstyle.
///
/// # Errors
/// When one cannot be installed.
pub fn ensure_java(progress: &Progress) -> Result<()> {
    apt::ensure(&[JDK, CHECKSTYLE], progress)
}

/// Installs redis-cli and the Redis clients for Go, Python, Java and JavaScript. Returns the directory with their
/// libraries.
///
/// # Errors
/// When a tool or a library cannot be installed or built.
pub fn ensure_redis_clients(progress: &Progress) -> Result<PathBuf> {
    apt::ensure(LANGUAGE_PACKAGES, progress)?;
    apt::ensure(REDIS_PACKAGES, progress)?;
    languages::ensure_built("redis-clients", "installing Redis clients", progress)
}

/// Installs redis-server, and Python, Java and JavaScript frameworks that cache in Redis. Returns the directory with
/// their libraries.
///
/// # Errors
/// When a tool or a library cannot be installed.
pub fn ensure_frameworks(progress: &Progress) -> Result<PathBuf> {
    apt::ensure(LANGUAGE_PACKAGES, progress)?;
    apt::ensure(REDIS_PACKAGES, progress)?;
    ensure_redis(progress)?;
    languages::ensure_built("frameworks", "installing frameworks that cache in Redis", progress)
}

/// Installs redis-server, and the caches of Rails and Laravel.
///
/// # Errors
/// When a package cannot be installed.
pub fn ensure_rails_and_laravel(progress: &Progress) -> Result<()> {
    ensure_redis(progress)?;
    apt::ensure(RAILS_AND_LARAVEL_PACKAGES, progress)
}

/// Installs redis-server and memcached if missing.
///
/// # Errors
/// When one of them cannot be installed.
pub fn ensure_stores(progress: &Progress) -> Result<()> {
    apt::ensure(STORE_PACKAGES, progress)
}

/// Installs Redis if missing.
///
/// # Errors
/// When it cannot be installed.
pub fn ensure_redis(progress: &Progress) -> Result<()> {
    apt::ensure(&STORE_PACKAGES[..1], progress)
}

/// Installs twemproxy if missing.
///
/// # Errors
/// When it cannot be installed.
pub fn ensure_twemproxy(progress: &Progress) -> Result<()> {
    apt::ensure(&[TWEMPROXY], progress)
}

/// Installs skopeo if missing.
///
/// # Errors
/// When it cannot be installed.
pub fn ensure_skopeo(progress: &Progress) -> Result<()> {
    apt::ensure(&[SKOPEO], progress)
}

/// Installs a Docker engine, and what it needs to run without a registry in a network namespace, if missing.
///
/// # Errors
/// When they cannot be installed.
pub fn ensure_docker(progress: &Progress) -> Result<()> {
    let packages = [
        Package {
            name: "docker.io",
            probe: "dockerd",
            why: "builds the Dockerfile and runs the Compose file",
        },
        Package { name: "debootstrap", probe: "debootstrap", why: "makes the Dockerfile's base image" },
        Package { name: "slirp4netns", probe: "slirp4netns", why: "lets Docker's builds download packages" },
    ];
    apt::ensure(&packages, progress)
}

/// Installs an image registry if missing.
///
/// # Errors
/// When it cannot be installed.
pub fn ensure_registry(progress: &Progress) -> Result<()> {
    apt::ensure(&[REGISTRY], progress)
}

/// Installs promtool, which checks metrics as Prometheus does, if missing.
///
/// # Errors
/// When it cannot be installed.
pub fn ensure_promtool(progress: &Progress) -> Result<()> {
    apt::ensure(&[PROMTOOL], progress)
}

/// Installs etcd if missing, and returns its path.
///
/// # Errors
/// When it cannot be installed.
pub fn ensure_etcd(progress: &Progress) -> Result<PathBuf> {
    apt::ensure(&[ETCD], progress)?;
    host::find_program(ETCD.probe).context("etcd is not installed")
}

/// Installs and builds everything that a local cluster needs.
///
/// # Errors
/// When not running as root on Linux, or an installation or a build fails; the message names alternatives.
pub fn ensure_cluster_tools(distribution: Distribution, progress: &Progress) -> Result<KubernetesTools> {
    host::require_root_on_linux()?;
    apt::ensure(CLUSTER_PACKAGES, progress).context(host::ALTERNATIVES)?;
    ensure_kubernetes(distribution, progress)
}

/// Installs or builds the binaries of a local cluster, unless they are cached.
///
/// # Errors
/// When Go is missing or too old, or an installation or a build fails.
pub fn ensure_kubernetes(distribution: Distribution, progress: &Progress) -> Result<KubernetesTools> {
    let KubernetesClients { kubectl, helm } = ensure_clients(distribution, progress)?;
    let components = distribution.ensure_servers(progress)?;
    let pause = go::ensure_built(&go::PAUSE, progress)?.join("pause");
    Ok(KubernetesTools { components, kubectl, pause, helm })
}

/// Installs or builds kubectl and Helm, unless they are cached. The build works on any system with Go.
///
/// # Errors
/// When Go is missing or too old, or the installation or the build fails.
pub fn ensure_clients(distribution: Distribution, progress: &Progress) -> Result<KubernetesClients> {
    let folder = distribution.ensure_clients(progress)?;
    Ok(KubernetesClients { kubectl: folder.join("kubectl"), helm: folder.join("helm") })
}

/// The user's own kubectl and Helm. If one is missing and Go is installed, both are installed or built instead.
///
/// # Errors
/// When one is missing and cannot be built; the message names it.
pub fn find_clients(progress: &Progress) -> Result<KubernetesClients> {
    match installed_clients(host::find_program) {
        Err(missing) if host::find_program("go").is_some() => {
            ensure_clients(Distribution::quickest(), progress).context(missing)
        }
        installed => installed,
    }
}

/// The user's own kubectl and Helm, at the paths that `find` returns.
///
/// # Errors
/// When one is missing; the message names it.
pub fn installed_clients(find: impl Fn(&str) -> Option<PathBuf>) -> Result<KubernetesClients> {
    let require =
        |name| find(name).with_context(|| format!("`{name}` is not on PATH: install it and try again"));
    Ok(KubernetesClients { kubectl: require("kubectl")?, helm: require("helm")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_missing_client_is_named() {
        for missing in ["kubectl", "helm"] {
            let error = installed_clients(|name| (name != missing).then(|| name.into())).err().unwrap();
            assert!(error.to_string().starts_with(&format!("`{missing}` is not on PATH")), "{error}");
        }
    }
}
