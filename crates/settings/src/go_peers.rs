//! Go processes that speak a protocol of the groupcache family, as clients of the nodes or as members of their ring.

use std::collections::HashSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::address::{is_authority, is_forbidden_host};
use crate::validation::{ValidationErrors, quoted};

/// Maximum number of Go processes per cluster. Each adds 50 points to every node's hash ring.
pub const MAX_PROCESSES: usize = 256;
/// Maximum length of a process URL in bytes: a scheme, a DNS name and a port.
const MAX_URL_BYTES: usize = 270;
/// Default of [`GoPeers::node_url`]: the URL that Go processes derive from pod addresses.
pub const DEFAULT_NODE_URL: &str = "http://{host}:8080";

/// Interoperability with Go processes that use the data port as a peer. The library selects the wire protocol and the
/// key placement, so that nodes and Go processes agree on each key's owner. Changes are applied without a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "self.nodeUrl.contains('{host}') || self.nodeUrl.contains('{name}')",
        "message": "goPeers.nodeUrl must contain {host} or {name}: otherwise all nodes have the same URL, and Go processes treat them as one node",
        "fieldPath": ".nodeUrl",
    },
    {
        "rule": "self.library != 'Galaxycache' || !has(self.processes)",
        "message": "goPeers.processes must be omitted when library is Galaxycache: its processes can only be clients of the nodes",
        "fieldPath": ".processes",
    },
]))]
pub struct GoPeers {
    /// Library that the Go processes use.
    pub library: Library,

    /// URLs of the Go processes that own keys alongside the nodes, exactly as in their own peer lists:
    /// `http://host:port` without a path, even for groupcache-go. The list may include node URLs, so that both sides
    /// can share one list. While Go processes own keys, the guarantees for Remove, Set and request coalescing do not
    /// hold; see the `PromisesHold` condition. If unset, Go processes are clients only and own no keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = MAX_PROCESSES))]
    #[schemars(inner(length(max = MAX_URL_BYTES), regex(pattern = r"^http://[^/?#@{}\s]+$")))]
    #[schemars(extend("x-kubernetes-list-type" = "set"))]
    pub processes: Vec<String>,

    /// Template for a node's URL in the peer lists of the Go processes. `{host}` expands to the node's host (the pod IP
    /// on Kubernetes) and `{name}` to its name. The result must match those lists exactly, because key ownership is
    /// computed from it.
    #[serde(default = "default_node_url")]
    #[schemars(length(max = MAX_URL_BYTES), regex(pattern = r"^https?://[^/?#@\s]+$"))]
    pub node_url: String,
}

/// A Go library of the groupcache family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub enum Library {
    /// golang/groupcache, which supports neither Remove nor expiry.
    Golang,
    /// mailgun/groupcache v2.
    Mailgun,
    /// groupcache/groupcache-go v3.
    GroupcacheGo,
    /// vimeo/galaxycache, over gRPC. The identity of each node is its name.
    Galaxycache,
}

impl Library {
    /// Whether the library supports removing a key.
    #[must_use]
    pub fn removes(self) -> bool {
        matches!(self, Library::Mailgun | Library::GroupcacheGo)
    }
}

impl fmt::Display for Library {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Library::Golang => "golang/groupcache",
            Library::Mailgun => "mailgun/groupcache",
            Library::GroupcacheGo => "groupcache-go",
            Library::Galaxycache => "galaxycache",
        })
    }
}

impl GoPeers {
    /// Describes which guarantees of `docs/reliability.md` do not hold with these processes, and why. `None` if all
    /// hold.
    #[must_use]
    pub fn broken_promises(&self) -> Option<String> {
        let library = self.library;
        let count = self.processes.len();
        match (count, library.removes()) {
            (0, false) => None,
            (0, true) => Some(format!(
                "P1 (Remove) and P3 (Set) do not hold for keys that {library} processes Set: they store a value on one node, unordered with respect to other clients' Removes"
            )),
            (_, true) => Some(format!(
                "P1 to P4 (Remove, Set, one load) do not hold: {library} processes, at most {count}, own keys alongside the nodes, and they may keep a value that was loaded before a Remove"
            )),
            (_, false) => Some(format!(
                "P1 to P4 (Remove, Set, one load) do not hold: {library} processes, at most {count}, own keys alongside the nodes, and they do not support Remove; they keep each value until they evict it"
            )),
        }
    }

    /// Validates the Go peer settings.
    pub(crate) fn check(&self, errors: &mut ValidationErrors) {
        errors.require(self.processes.len() <= MAX_PROCESSES, || {
            format!(
                "goPeers.processes has {} entries; at most {MAX_PROCESSES} are allowed",
                self.processes.len()
            )
        });
        errors.require(self.library != Library::Galaxycache || self.processes.is_empty(), || {
            "goPeers.processes must be omitted when library is Galaxycache: its processes can only be clients of the nodes".to_owned()
        });
        let mut urls = HashSet::new();
        for url in &self.processes {
            errors
                .require(urls.insert(url), || format!("goPeers.processes: {} is listed twice", quoted(url)));
            errors.require(url.strip_prefix("http://").is_some_and(is_allowed_host), || {
                format!(
                    "goPeers.processes has {}; write it like http://10.0.0.7:8080, without a path and without TLS",
                    quoted(url)
                )
            });
        }
        let node_url = &self.node_url;
        let example = node_url.replace("{host}", "host").replace("{name}", "name");
        let rest = example.strip_prefix("http://").or_else(|| example.strip_prefix("https://"));
        errors.require(example != *node_url && rest.is_some_and(is_allowed_host), || {
            format!(
                "goPeers.nodeUrl is {}; write it like {DEFAULT_NODE_URL}, with {{host}} or {{name}} and without a path",
                quoted(node_url)
            )
        });
    }
}

/// Whether nodes may connect to this host, which may include a port.
fn is_allowed_host(authority: &str) -> bool {
    is_authority(authority) && !is_forbidden_host(authority)
}

fn default_node_url() -> String {
    DEFAULT_NODE_URL.to_owned()
}
