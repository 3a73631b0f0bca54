//! The components of the control plane: etcd, the API server and its proxy on the host, controllers, scheduler and DNS.

use std::fs;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result};
use groupcache_tools::host;
use groupcache_tools::programs::KubernetesTools;
use serde_json::{Value, json};

use crate::cluster::daemon::Component;
use crate::cluster::plan::Plan;

/// Writes the files that the control plane's components read.
///
/// # Errors
/// When a file cannot be written.
pub(crate) fn write_files(plan: &Plan) -> Result<()> {
    let state = plan.paths().state;
    fs::create_dir_all(state.join("etcd"))?;
    fs::write(state.join("audit-policy.json"), serde_json::to_vec_pretty(&audit_policy())?)?;
    fs::write(state.join("Corefile"), corefile(plan))?;
    fs::write(state.join("dns.json"), serde_json::to_vec_pretty(&dns_objects(plan))?)?;
    Ok(())
}

pub(crate) fn etcd(plan: &Plan) -> Result<Component> {
    let data = plan.paths().state.join("etcd");
    let path = host::find_program("etcd").context("etcd is not installed")?;
    Ok(Component::new("etcd", &plan.control_plane_namespace(), path)
        .argument(format!("--data-dir={}", data.display()))
        .argument("--listen-client-urls=http://127.0.0.1:2379")
        .argument("--advertise-client-urls=http://127.0.0.1:2379")
        .argument("--listen-peer-urls=http://127.0.0.1:2380")
        // Faster. The data of a local cluster need not survive a power failure.
        .argument("--unsafe-no-fsync"))
}

pub(crate) fn api_server(plan: &Plan, tools: &KubernetesTools) -> Component {
    let state = plan.paths().state;
    let file = |name: &str| state.join(name).display().to_string();
    let audit = plan.paths().logs.join("audit.log");
    Component::new("kube-apiserver", &plan.control_plane_namespace(), tools.components.join("kube-apiserver"))
        .argument("--etcd-servers=http://127.0.0.1:2379")
        .argument(format!("--advertise-address={}", plan.control_plane()))
        .argument("--bind-address=0.0.0.0")
        .argument("--secure-port=6443")
        .argument(format!("--service-cluster-ip-range={}", plan.services()))
        .argument(format!("--token-auth-file={}", file("tokens.csv")))
        .argument("--authorization-mode=Node,RBAC")
        .argument("--enable-admission-plugins=NodeRestriction")
        .argument("--allow-privileged=true")
        .argument("--service-account-issuer=https://kubernetes.default.svc.cluster.local")
        .argument(format!("--service-account-key-file={}", file("service-accounts.pub")))
        .argument(format!("--service-account-signing-key-file={}", file("service-accounts.key")))
        .argument(format!("--tls-cert-file={}", file("serving.pem")))
        .argument(format!("--tls-private-key-file={}", file("serving.key")))
        .argument(format!("--cert-dir={}", file("api-server")))
        // Node names are not in DNS, so `kubectl exec` and `kubectl logs` need node addresses.
        .argument("--kubelet-preferred-address-types=InternalIP")
        .argument(format!("--audit-policy-file={}", file("audit-policy.json")))
        .argument(format!("--audit-log-path={}", audit.display()))
        .argument("--audit-log-maxsize=100")
        // The tests read every operator request from the audit log, so none may be deleted.
        .argument("--audit-log-maxbackup=9")
        .argument("--profiling=false")
}

pub(crate) fn controller_manager(plan: &Plan, tools: &KubernetesTools) -> Component {
    let state = plan.paths().state;
    let file = |name: &str| state.join(name).display().to_string();
    let name = "kube-controller-manager";
    Component::new(name, &plan.control_plane_namespace(), tools.components.join(name))
        .argument(format!("--kubeconfig={}", file("kube-controller-manager.kubeconfig")))
        .argument("--use-service-account-credentials=true")
        .argument(format!("--root-ca-file={}", file("ca.pem")))
        .argument(format!("--service-account-private-key-file={}", file("service-accounts.key")))
        .argument(format!("--cert-dir={}", file("controller-manager")))
        .argument(format!("--flex-volume-plugin-dir={}", file("volume-plugins")))
        .argument("--bind-address=127.0.0.1")
        .argument("--leader-elect=false")
        // A disconnected node becomes NotReady after 20 s instead of 50 s, which speeds up tests.
        .argument("--node-monitor-grace-period=20s")
}

pub(crate) fn scheduler(plan: &Plan, tools: &KubernetesTools) -> Component {
    let state = plan.paths().state;
    let name = "kube-scheduler";
    Component::new(name, &plan.control_plane_namespace(), tools.components.join(name))
        .argument(format!("--kubeconfig={}", state.join("kube-scheduler.kubeconfig").display()))
        .argument(format!("--cert-dir={}", state.join("scheduler").display()))
        .argument("--bind-address=127.0.0.1")
        .argument("--leader-elect=false")
}

/// CoreDNS runs next to the control plane instead of in a pod, so that it keeps working when a test disconnects or
/// drains a node.
pub(crate) fn coredns(plan: &Plan, tools: &KubernetesTools) -> Component {
    Component::new("coredns", &plan.control_plane_namespace(), tools.components.join("coredns"))
        .argument("-conf")
        .argument(plan.paths().state.join("Corefile"))
}

/// The proxy from the host's loopback interface to the API server. Its listener is created in the host's network
/// namespace and stays there, while the process runs in the control plane's.
///
/// # Errors
/// When the running binary cannot be copied.
pub(crate) fn api_proxy(plan: &Plan, listener: TcpListener) -> Result<Component> {
    // The cluster runs a copy of this binary, because the target directory may be cleaned. `/proc/self/exe` is the
    // running binary even if a new build has replaced its file.
    let copy: PathBuf = plan.paths().state.join("host-door");
    fs::copy("/proc/self/exe", &copy).with_context(|| format!("writing {}", copy.display()))?;
    let mut component = Component::new("host-door", &plan.control_plane_namespace(), copy)
        .argument("cluster")
        .argument("host-door")
        .argument(format!("{}:6443", plan.control_plane()));
    component.input = Stdio::from(OwnedFd::from(listener));
    Ok(component)
}

/// Logs all requests without their bodies, except health checks and the heartbeats of nodes.
fn audit_policy() -> Value {
    json!({
        "apiVersion": "audit.k8s.io/v1",
        "kind": "Policy",
        "omitStages": ["RequestReceived"],
        "rules": [
            {"level": "None", "nonResourceURLs": ["/healthz*", "/readyz*", "/livez*"]},
            {
                "level": "None",
                "userGroups": ["system:nodes"],
                "resources": [{"group": "coordination.k8s.io", "resources": ["leases"]}],
            },
            {"level": "Metadata"},
        ],
    })
}

fn corefile(plan: &Plan) -> String {
    let kubeconfig = plan.paths().state.join("coredns.kubeconfig");
    let address = plan.control_plane();
    format!(
        "cluster.local:53 in-addr.arpa:53 {{\n\
         \x20   bind {address}\n    errors\n    ready {address}:8181\n\
         \x20   kubernetes cluster.local in-addr.arpa {{\n\
         \x20       kubeconfig {} {}\n        pods insecure\n        ttl 5\n    }}\n}}\n\
         .:53 {{\n    bind {address}\n    errors\n\
         \x20   template ANY ANY {{\n        rcode NXDOMAIN\n    }}\n}}\n",
        kubeconfig.display(),
        plan.name
    )
}

/// The DNS Service for pods, and its endpoint: the CoreDNS beside the control plane.
fn dns_objects(plan: &Plan) -> Value {
    let ports = |with_target: bool| {
        let port = |name: &str, protocol: &str| {
            let mut port = json!({"name": name, "port": 53, "protocol": protocol});
            if with_target {
                port["targetPort"] = json!(53);
            }
            port
        };
        json!([port("dns", "UDP"), port("dns-tcp", "TCP")])
    };
    json!({"apiVersion": "v1", "kind": "List", "items": [
        {
            "apiVersion": "v1", "kind": "Service",
            "metadata": {"name": "kube-dns", "namespace": "kube-system", "labels": {"k8s-app": "kube-dns"}},
            "spec": {"clusterIP": plan.dns_service(), "ports": ports(true)},
        },
        {
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": {
                "name": "kube-dns-control-plane", "namespace": "kube-system",
                "labels": {"kubernetes.io/service-name": "kube-dns"},
            },
            "addressType": "IPv4",
            "endpoints": [{"addresses": [plan.control_plane()], "conditions": {"ready": true}}],
            "ports": ports(false),
        },
    ]})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn coredns_has_every_plugin_of_the_corefile() {
        let main = host::workspace().join("xtask/local-kubernetes/kubernetes/coredns/main.go");
        let main = fs::read_to_string(main).unwrap();
        let corefile = corefile(&Plan::new("some", 0, 2).unwrap());

        // Plugins are indented by four columns, their options by more.
        let lines = corefile.lines().filter_map(|line| line.strip_prefix("    "));
        let plugins =
            lines.filter(|line| !line.starts_with([' ', '}'])).filter_map(|line| line.split(' ').next());
        let (built, missing): (Vec<_>, Vec<_>) =
            plugins.partition(|plugin| main.contains(&format!("/plugin/{plugin}\"")));

        assert!(built.contains(&"kubernetes"));
        assert_eq!(missing, <[&str; 0]>::default());
    }
}
