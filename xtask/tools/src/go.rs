//! Builds the Kubernetes binaries from one pinned Go module, and caches them in the user's cache directory.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::cached_build::{self, CachedBuild};
use crate::host;
use crate::progress::Progress;
use crate::run;

/// The oldest version of Go that builds the pinned module: (major, minor).
const OLDEST_GO: (u32, u32) = (1, 26);

/// The version of Kubernetes in the pinned module.
pub const KUBERNETES_VERSION: &str = "v1.35.4";

/// Binaries that one command builds from the same module, so that shared packages are compiled once.
pub struct Programs {
    /// The first part of their directory's name in the cache.
    name: &'static str,
    /// The Go packages of the binaries. The last part of each path is the name of the binary.
    packages: &'static [&'static str],
    /// A description for the title of the build.
    about: &'static str,
}

/// The clients, which work with any Kubernetes.
pub(crate) const CLIENTS: Programs = Programs {
    name: "clients",
    packages: &["k8s.io/kubernetes/cmd/kubectl", "helm.sh/helm/v4/cmd/helm"],
    about: "kubectl and Helm, which takes minutes",
};

/// The binaries that a local cluster runs.
pub(crate) const SERVERS: Programs = Programs {
    name: "servers",
    packages: &[
        "k8s.io/kubernetes/cmd/kube-apiserver",
        "k8s.io/kubernetes/cmd/kube-controller-manager",
        "k8s.io/kubernetes/cmd/kube-proxy",
        "k8s.io/kubernetes/cmd/kube-scheduler",
        "k8s.io/kubernetes/cmd/kubelet",
        "./coredns",
    ],
    about: "the Kubernetes control plane, kubelet and DNS, which takes minutes",
};

/// The process that holds the namespaces of a pod. It needs only Go's standard library.
pub(crate) const PAUSE: Programs =
    Programs { name: "pause", packages: &["./pause"], about: "the pause container" };

/// Flags that reduce the compiler's work by a third: no debug information, because Kubernetes is not debugged here, and
/// inlining only in the standard library, because the binaries serve only a few nodes.
const FLAGS: &[&str] = &[
    "-trimpath",
    "-buildvcs=false",
    "-gcflags=all=-dwarf=false -l",
    "-gcflags=std=-dwarf=false",
    "-ldflags=-s -w \
     -X k8s.io/component-base/version.gitVersion=v1.35.4 \
     -X k8s.io/component-base/version.gitMajor=1 \
     -X k8s.io/component-base/version.gitMinor=35 \
     -X k8s.io/client-go/pkg/version.gitVersion=v1.35.4 \
     -X helm.sh/helm/v4/internal/version.version=v4.1.4",
];

/// Returns the directory of the built binaries, after building them if they are not in the cache.
///
/// # Errors
/// When Go is missing or too old, or the build fails.
pub fn ensure_built(programs: &Programs, progress: &Progress) -> Result<PathBuf> {
    let source = source();
    let version = format!("{KUBERNETES_VERSION}-{}", fingerprint(programs, FLAGS, &source)?);
    let title = format!("building {} (once)", programs.about);
    CachedBuild { name: programs.name, version: &version, title: &title }
        .ensure(progress, |folder| build(programs, &source, folder))
}

/// The directory of the Go module.
fn source() -> PathBuf {
    host::workspace().join("xtask/local-kubernetes/kubernetes")
}

/// A hash of everything that influences the build.
fn fingerprint(programs: &Programs, flags: &[&str], source: &Path) -> Result<String> {
    let mut files = vec![source.join("go.mod"), source.join("go.sum")];
    let own = programs.packages.iter().filter(|package| package.starts_with("./"));
    files.extend(own.map(|package| source.join(package).join("main.go")));
    let texts: Vec<&str> = programs.packages.iter().chain(flags).copied().collect();
    cached_build::fingerprint(&files, &texts)
}

fn build(programs: &Programs, source: &Path, into: &Path) -> Result<()> {
    let mut command = command(source)?;
    command.arg("build").args(FLAGS).arg("-o").arg(format!("{}/", into.display())).args(programs.packages);
    run::output(&mut command).map(|_| ())
}

/// The command `go` in the directory of a module, with the same settings on every machine.
///
/// # Errors
/// When Go is missing or too old.
pub fn command(folder: &Path) -> Result<Command> {
    let go = || {
        let mut go = Command::new("go");
        // Go must not download another toolchain, or use flags of the user's other projects.
        go.env("GOTOOLCHAIN", "local").env("GOFLAGS", "").env("GOWORK", "off").env("CGO_ENABLED", "0");
        go.current_dir(folder);
        go
    };
    let needed = format!("Go {}.{} or newer is needed", OLDEST_GO.0, OLDEST_GO.1);
    let advice = "install it (https://go.dev/dl) and put it on PATH";
    let text = run::output(go().args(["env", "GOVERSION"])).with_context(|| format!("{needed}: {advice}"))?;
    match parse_go_version(text.trim()) {
        Some(version) if version >= OLDEST_GO => Ok(go()),
        _ => bail!("{needed}, but {} is installed: {advice}", text.trim()),
    }
}

/// Reads `go1.26.8` as (1, 26).
fn parse_go_version(text: &str) -> Option<(u32, u32)> {
    let mut parts = text.strip_prefix("go")?.split(|c: char| !c.is_ascii_digit());
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn go_versions_compare_by_number() {
        assert_eq!(parse_go_version("go1.26.8"), Some((1, 26)));
        assert_eq!(parse_go_version("go1.27rc1"), Some((1, 27)));
        assert_eq!(parse_go_version("go1.9"), Some((1, 9)));
        assert_eq!(parse_go_version("devel +abc"), None);
        assert!((1, 9) < OLDEST_GO);
    }

    /// Catches: a module that needs a newer Go than this file accepts.
    #[test]
    fn no_module_needs_a_newer_go_than_the_oldest_accepted_one() {
        for module in [
            "client/go",
            "tests/bench",
            "tests/bench/go",
            "e2e/go-fleet",
            "examples/grpc/go",
            "e2e/languages/go",
            "e2e/redis-clients/go",
            "xtask/apidiff",
            "xtask/local-kubernetes/kubernetes",
            "xtask/local-kubernetes/network-policies",
        ] {
            let text = fs::read_to_string(host::workspace().join(module).join("go.mod")).unwrap();
            let needed = text.lines().find_map(|line| line.strip_prefix("go ")).unwrap();
            let numbers: Vec<u32> = needed.split('.').map(|number| number.parse().unwrap()).collect();
            assert!(numbers <= vec![OLDEST_GO.0, OLDEST_GO.1, 0], "{module} needs Go {needed}");
        }
    }

    #[test]
    fn the_versions_in_the_linker_flags_are_those_of_go_mod() {
        let text = fs::read_to_string(source().join("go.mod")).unwrap();
        let flags = FLAGS.join(" ");
        for (module, package) in [
            ("k8s.io/kubernetes", "k8s.io/component-base/version.gitVersion"),
            ("k8s.io/kubernetes", "k8s.io/client-go/pkg/version.gitVersion"),
            ("helm.sh/helm/v4", "helm.sh/helm/v4/internal/version.version"),
        ] {
            let mut lines = text.lines().map(str::trim);
            let pinned = lines.find_map(|line| line.strip_prefix(module)?.strip_prefix(" v")).unwrap();
            let version = pinned.split(' ').next().unwrap();
            let expected = format!("-X {package}=v{version}");
            assert!(
                flags.split(" -X").any(|flag| format!("-X{flag}") == expected),
                "no {expected} in {flags}"
            );
        }
        assert!(text.contains(&format!("k8s.io/kubernetes {KUBERNETES_VERSION}")));
    }

    #[test]
    fn kubernetes_is_built_with_the_libraries_of_its_release() {
        let text = fs::read_to_string(source().join("go.mod")).unwrap();
        let libraries: Vec<&str> = text.lines().filter(|line| line.contains(" => ")).collect();
        let release = KUBERNETES_VERSION.replace("v1.", " v0.");

        assert!(libraries.iter().any(|line| line.contains("k8s.io/client-go ")));
        assert_eq!(libraries.iter().find(|line| !line.ends_with(&release)), None);
    }

    #[test]
    fn the_fingerprint_changes_with_the_programs_and_the_flags() {
        let of = |programs, flags| fingerprint(programs, flags, &source()).unwrap();

        assert_eq!(of(&CLIENTS, FLAGS), of(&CLIENTS, FLAGS));
        assert_ne!(of(&CLIENTS, FLAGS), of(&CLIENTS, &["-ldflags=-X other=1"]));
        assert_ne!(of(&CLIENTS, FLAGS), of(&PAUSE, FLAGS));
    }
}
