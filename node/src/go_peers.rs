//! Interoperability with Go processes that use a library of the groupcache family. They use this node as a peer, and
//! may own keys that this node fetches from them.
//!
//! * `server`, `galaxycache` and `family` serve their requests.
//! * `owners` implements the group's `Peers` for nodes and Go processes; `process` calls one Go process, and `response`
//!   interprets its responses.
//! * `problems` counts and logs problems between nodes and Go processes; `timestamp` converts expiry times.

use std::collections::HashMap;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use groupcache_cluster::view::{Place, View};
use groupcache_member::metrics::PeerMetrics;
use groupcache_settings::go_peers::{self as settings, Library};
use parking_lot::Mutex;

use crate::go_peers::metrics::GoMetrics;
use crate::go_peers::problems::{GoPeerProblem, ProblemReporter};
use crate::go_peers::process::GoProcess;

pub(crate) mod family;
pub(crate) mod galaxycache;
pub mod metrics;
pub(crate) mod owners;
pub(crate) mod problems;
pub(crate) mod process;
mod response;
pub(crate) mod server;
pub(crate) mod timestamp;

/// The Go processes that are peers of this node.
#[derive(Debug, Default)]
pub struct GoPeers {
    current: ArcSwapOption<CurrentSettings>,
    /// By URL.
    processes: Mutex<HashMap<String, Arc<GoProcess>>>,
    pub(crate) metrics: GoMetrics,
    peer_metrics: PeerMetrics,
    pub(crate) problems: ProblemReporter,
}

/// The settings, and the URL of this node in the Go processes' lists.
#[derive(Debug)]
struct CurrentSettings {
    settings: settings::GoPeers,
    own_url: String,
}

impl GoPeers {
    /// Creates an unconfigured instance.
    #[must_use]
    pub fn new(metrics: GoMetrics, peer_metrics: PeerMetrics) -> Arc<Self> {
        let problems = ProblemReporter::new(metrics.clone());
        Arc::new(GoPeers { metrics, peer_metrics, problems, ..GoPeers::default() })
    }

    /// Applies new settings and the membership that came with them.
    pub(crate) fn update(&self, settings: Option<settings::GoPeers>, view: &View) {
        let urls: Vec<&str> = view.go_processes().iter().map(|process| &*process.address).collect();
        self.processes.lock().retain(|url, _| urls.contains(&url.as_str()));
        let member = view.snapshot().member(view.me());
        let own_url = view.fleet().zip(member).map(|(fleet, me)| fleet.url_of(me)).unwrap_or_default();
        let before = self
            .current
            .swap(settings.clone().map(|settings| Arc::new(CurrentSettings { settings, own_url })));
        if before.map(|before| before.settings.clone()) == settings {
            return;
        }
        let broken = settings.as_ref().and_then(settings::GoPeers::broken_promises);
        match (settings, broken) {
            (Some(settings), Some(broken)) => {
                tracing::warn!(library = %settings.library, "Go processes are peers of this node: {broken}");
            }
            (Some(settings), None) => {
                tracing::info!(library = %settings.library, "Go processes may use this node as a peer");
            }
            (None, _) => tracing::info!("Go processes are no longer peers of this node"),
        }
    }

    /// The library of the Go processes, if the settings name one.
    pub(crate) fn library(&self) -> Option<Library> {
        self.current.load().as_ref().map(|current| current.settings.library)
    }

    /// The client for a Go process.
    fn process(&self, url: &str) -> Arc<GoProcess> {
        let mut processes = self.processes.lock();
        let new = || Arc::new(GoProcess::new(url, self.peer_metrics.clone()));
        Arc::clone(processes.entry(url.to_owned()).or_insert_with(new))
    }

    /// Checks that the Go process behind a request for `key` agrees with this node on the owner. `host` is the address
    /// at which it has called this node.
    pub(crate) fn check_placement(&self, view: Option<&View>, host: Option<&str>, key: &[u8]) {
        let current = self.current.load();
        let Some(CurrentSettings { own_url, .. }) = current.as_deref() else { return };
        let expected = own_url.split_once("://").map_or(own_url.as_str(), |(_, authority)| authority);
        if let Some(host) = host.filter(|host| !host.eq_ignore_ascii_case(expected)) {
            return self.problems.report(GoPeerProblem::OtherUrl, host, || {
                format!(
                    "a Go process calls this node {host}, but according to goPeers.nodeUrl it is {expected}. So keys have two owners, and are loaded twice: set goPeers.nodeUrl to the form in the Go processes' lists"
                )
            });
        }
        let owner = view.and_then(|view| match view.owner(key)? {
            Place::Me => None,
            Place::Peer(owner) => Some(view.fleet()?.url_of(owner)),
        });
        if let Some(owner) = owner {
            self.problems.report(GoPeerProblem::NotTheOwner, &owner, || {
                format!(
                    "a Go process asks this node, {own_url}, for a key that {owner} owns according to this node. Compare the process's list of peers with the nodes and goPeers.processes, and its library with goPeers.library. For a short time after a change this is normal"
                )
            });
        }
    }
}
