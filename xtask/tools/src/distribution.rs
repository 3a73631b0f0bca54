//! The two sources of the Kubernetes binaries: conda-forge's packages, and a build of the newest supported release.

use std::path::PathBuf;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::progress::Progress;
use crate::{conda, go, host};

/// The newest release that conda-forge has.
const PACKAGED_VERSION: &str = "1.34.3";
const PACKAGED_HELM_AND_DNS: &str = "kubernetes-helm=4.2.0 coredns=1.8.4";

/// Where the binaries of Kubernetes, Helm and CoreDNS come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Distribution {
    /// conda-forge's packages, which need micromamba.
    Packaged,
    /// The newest supported release. It needs only Go, and takes minutes to build.
    #[default]
    Source,
}

impl Distribution {
    /// The packages if this machine can install them.
    #[must_use]
    pub fn quickest() -> Self {
        let has_packages = cfg!(all(target_os = "linux", target_arch = "x86_64"));
        if has_packages && host::find_program("micromamba").is_some() { Self::Packaged } else { Self::Source }
    }

    /// The version of Kubernetes, without a leading `v`.
    #[must_use]
    pub fn version(self) -> &'static str {
        match self {
            Self::Packaged => PACKAGED_VERSION,
            Self::Source => go::KUBERNETES_VERSION.trim_start_matches('v'),
        }
    }

    /// The directory with kubectl and Helm.
    pub(crate) fn ensure_clients(self, progress: &Progress) -> Result<PathBuf> {
        match self {
            Self::Packaged => ensure_packages(progress),
            Self::Source => go::ensure_built(&go::CLIENTS, progress),
        }
    }

    /// The directory with the control plane, kubelet, kube-proxy and CoreDNS.
    pub fn ensure_servers(self, progress: &Progress) -> Result<PathBuf> {
        match self {
            Self::Packaged => ensure_packages(progress),
            Self::Source => go::ensure_built(&go::SERVERS, progress),
        }
    }
}

fn ensure_packages(progress: &Progress) -> Result<PathBuf> {
    let kubernetes = format!("kubernetes-server={PACKAGED_VERSION} kubernetes-client={PACKAGED_VERSION}");
    conda::ensure(&format!("{kubernetes} {PACKAGED_HELM_AND_DNS}"), progress)
}
