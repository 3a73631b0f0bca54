//! The startup configuration of a member.

use std::net::SocketAddr;
use std::path::PathBuf;

use groupcache_proto::cluster::SignedSnapshot;

use crate::join::Join;
use crate::memory::{self, Memory};
use crate::peers::IdleTimeout;
use crate::shared_key::SharedKey;

/// The startup configuration of a member.
#[derive(Clone, Debug)]
pub struct Config {
    /// The member's name; in Kubernetes the pod's name.
    pub name: String,
    /// The pod's uid; empty outside Kubernetes.
    pub pod_uid: String,
    /// The zone in which it runs; empty if unknown. The operator does not need it.
    pub zone: String,
    /// The machine that it runs on; if empty, the host of its address.
    pub machine: String,
    /// Address of the cluster port, for other nodes and the operator.
    pub cluster_address: SocketAddr,
    /// Host and port at which other nodes reach the cluster port; `None`: the address that it is bound to.
    pub advertise: Option<String>,
    /// Directory for the newest snapshot; `None`: it is not stored.
    pub snapshot_dir: Option<PathBuf>,
    /// File with the operator's ledger, used as the initial snapshot.
    pub ledger: Option<PathBuf>,
    /// A static membership from the node's own flags; `None` if the membership comes from elsewhere.
    pub fixed: Option<SignedSnapshot>,
    /// How to find the other members by gossip; `None`: the membership is pushed or fixed.
    pub join: Option<Join>,
    /// Memory limit and budgets.
    pub memory: Memory,
    /// Directory with the certificates of the cluster port. Without them or a key it accepts every caller, without TLS.
    pub tls_dir: Option<PathBuf>,
    /// The key that secures the cluster port of a static membership. `join` has its own.
    pub fixed_key: Option<SharedKey>,
    /// How long to wait for an unresponsive peer.
    pub idle_timeout: IdleTimeout,
}

impl Config {
    /// A member on a free loopback port, for tests and local experiments.
    #[must_use]
    pub fn local(name: &str) -> Self {
        Config {
            name: name.to_owned(),
            pod_uid: String::new(),
            zone: String::new(),
            machine: String::new(),
            cluster_address: SocketAddr::from(([127, 0, 0, 1], 0)),
            advertise: None,
            snapshot_dir: None,
            ledger: None,
            fixed: None,
            join: None,
            memory: Memory::detect(Some(1 << 30), memory::DEFAULT_GROUPS_PERCENT),
            tls_dir: None,
            fixed_key: None,
            idle_timeout: IdleTimeout::default(),
        }
    }
}
