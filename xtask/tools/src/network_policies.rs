//! Builds the controller that enforces NetworkPolicies in a local cluster.
//!
//! It is kube-router's, which needs only iptables and ipset. It has a Go module of its own, because it needs other
//! versions of Kubernetes' libraries.

use std::path::PathBuf;

use anyhow::Result;

use crate::apt::{self, Package};
use crate::cached_build::{self, CachedBuild};
use crate::progress::Progress;
use crate::{go, host, run};

const NAME: &str = "network-policies";

/// Without optimization, Kubernetes' client compiles much faster.
const FLAGS: [&str; 3] = ["-trimpath", "-buildvcs=false", "-gcflags=all=-dwarf=false -N -l"];

const IPSET: Package =
    Package { name: "ipset", probe: "ipset", why: "holds the addresses of NetworkPolicies" };

/// Returns the path of the controller, after installing what it needs.
///
/// # Errors
/// When a package cannot be installed, or the controller does not build.
pub fn ensure_built(progress: &Progress) -> Result<PathBuf> {
    apt::ensure(&[IPSET], progress)?;
    let source = source();
    let version =
        cached_build::fingerprint(&["go.mod", "go.sum", "main.go"].map(|file| source.join(file)), &FLAGS)?;
    let title = "building kube-router's controller of NetworkPolicies (once)";
    let folder = CachedBuild { name: NAME, version: &version, title }.ensure(progress, |folder| {
        run::output(go::command(&source)?.arg("build").args(FLAGS).arg("-o").arg(folder.join(NAME)))?;
        // Here, because it needs the compiled dependencies, which take minutes.
        run::output(go::command(&source)?.arg("vet").args(FLAGS)).map(drop)
    })?;
    Ok(folder.join(NAME))
}

fn source() -> PathBuf {
    host::workspace().join("xtask/local-kubernetes").join(NAME)
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::process::Command;

    use super::*;

    #[test]
    fn the_controller_is_formatted() {
        let root = run::output(go::command(&source()).unwrap().args(["env", "GOROOT"])).unwrap();
        let mut gofmt = Command::new(Path::new(root.trim()).join("bin/gofmt"));

        assert_eq!(run::output(gofmt.arg("-d").arg(source())).unwrap(), "");
    }
}
