//! Rule: crates depend on each other as the table in ARCHITECTURE.md says, and never on certain third-party crates.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;

use anyhow::{Context, Result};
use cargo_metadata::{CargoOpt, DependencyKind, Metadata, MetadataCommand, PackageId};
use groupcache_tools::cargo;

use crate::tidy::allowed_dependencies::{AllowedDependencies, PAGE};
use crate::tidy::violation::Violation;

/// The names of our crates are this prefix and the name of their directory.
const PREFIX: &str = "groupcache-";

/// Third-party crates that one of our crates must not depend on, not even indirectly, and the reason. `deny.toml`
/// limits direct dependencies.
const FORBIDDEN: [(&str, &[&str], &str); 6] = [
    ("settings", &["tokio", "tonic"], "every crate that reads or writes a spec uses it"),
    ("group", &["tonic", "prost", "hyper", "axum", "clap"], "its tests run without a socket"),
    ("model", &["tokio"], "it checks the protocol, not the code that implements it"),
    ("process", &["tonic"], "the node and the operator share it"),
    ("tls", &["tonic"], "it checks certificates, not calls"),
    ("crds", &["tonic"], "tools and tests use its types"),
];

/// The only third-party crates that `ring` may depend on. None of them uses I/O, a clock or randomness.
const RING_DEPENDENCIES: [&str; 4] = ["crc32fast", "md-5", "thiserror", "xxhash-rust"];

/// Compares the dependencies of the workspace at `root` with the allowed ones.
///
/// # Errors
/// When cargo cannot list the dependencies.
pub(crate) fn check(root: &Path, dependencies: &AllowedDependencies) -> Result<Vec<Violation>> {
    let metadata = MetadataCommand::new()
        .manifest_path(root.join("Cargo.toml"))
        .features(CargoOpt::AllFeatures)
        // Crates for other systems may not have been downloaded.
        .other_options(["--locked".to_owned(), "--filter-platform".to_owned(), cargo::host_target()?])
        .exec()
        .context("reading the dependencies from cargo")?;
    let ours: Vec<String> =
        metadata.workspace_packages().iter().map(|package| package.name.to_string()).collect();
    Ok(compare(&crates(&metadata), &ours, dependencies))
}

/// The direct dependencies of every crate, including third-party ones. The value is true for a dev-dependency.
type Crates = BTreeMap<String, BTreeMap<String, bool>>;

fn crates(metadata: &Metadata) -> Crates {
    let name = |id: &PackageId| metadata[id].name.to_string();
    let mut crates = Crates::new();
    for node in metadata.resolve.iter().flat_map(|resolve| &resolve.nodes) {
        let direct = node.deps.iter().map(|dependency| {
            let for_tests = dependency.dep_kinds.iter().all(|kind| kind.kind == DependencyKind::Development);
            (name(&dependency.pkg), for_tests)
        });
        // Several versions of a third-party crate count as one.
        crates.entry(name(&node.id)).or_default().extend(direct);
    }
    crates
}

/// The shortest dependency chain from one crate to another, ignoring dev-dependencies.
fn shortest_path<'a>(crates: &'a Crates, from: &'a str, to: &str) -> Option<Vec<&'a str>> {
    let mut paths = VecDeque::from([vec![from]]);
    let mut visited = BTreeSet::from([from]);
    while let Some(path) = paths.pop_front() {
        let last = *path.last()?;
        if last == to {
            return Some(path);
        }
        for (dependency, _) in crates.get(last).into_iter().flatten().filter(|(_, for_tests)| !**for_tests) {
            if visited.insert(dependency) {
                paths.push_back([path.as_slice(), &[dependency]].concat());
            }
        }
    }
    None
}

fn compare(crates: &Crates, ours: &[String], dependencies: &AllowedDependencies) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut violation = |krate: &str, problem: String, remedy: &str| {
        violations.push(Violation::new(&format!("{krate}/Cargo.toml"), 1, problem, remedy));
    };
    for (krate, direct) in
        ours.iter().filter_map(|name| Some((name.strip_prefix(PREFIX)?, crates.get(name)?)))
    {
        let Some(allowed) = dependencies.get(krate) else {
            violation(krate, format!("the table of crates in {PAGE} has no row for `{krate}/`"), "add one");
            continue;
        };
        for dependency in direct.keys().filter_map(|name| name.strip_prefix(PREFIX)) {
            // A crate may depend on itself, to enable features for its tests.
            if dependency != krate && !allowed.contains(dependency) {
                let problem = format!(
                    "`{krate}` must not depend on `{dependency}`: its row in {PAGE} does not name it"
                );
                violation(krate, problem, "reverse the dependency, or change the row");
            }
        }
    }
    for (krate, forbidden, reason) in FORBIDDEN {
        for name in forbidden {
            if let Some(path) = shortest_path(crates, &format!("{PREFIX}{krate}"), name) {
                let problem =
                    format!("`{krate}` must not depend on `{name}` ({}): {reason}", path.join(" -> "));
                violation(krate, problem, "remove a dependency of this chain");
            }
        }
    }
    for (name, for_tests) in crates.get("groupcache-ring").into_iter().flatten() {
        if !for_tests && !RING_DEPENDENCIES.contains(&name.as_str()) {
            let problem = format!(
                "`ring` must not depend on `{name}`: it uses only std and {}",
                RING_DEPENDENCIES.join(", ")
            );
            violation("ring", problem, "remove the dependency");
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The violations with a table that has no row for `extras`, and in which only the operator may depend on another
    /// crate.
    fn lines(edges: &[(&str, &[&str])]) -> Vec<String> {
        let mut dependencies: AllowedDependencies =
            ["ring", "group", "process"].map(|krate| (krate.to_owned(), BTreeSet::new())).into();
        dependencies.insert("operator".to_owned(), BTreeSet::from(["process".to_owned()]));
        let direct = |to: &[&str]| to.iter().map(|name| ((*name).to_owned(), false)).collect();
        let crates = edges.iter().map(|(from, to)| ((*from).to_owned(), direct(to))).collect();
        // A third-party crate may have the same prefix.
        let ours: Vec<String> =
            edges.iter().map(|(from, _)| (*from).to_owned()).filter(|from| from != "groupcache-pb").collect();
        compare(&crates, &ours, &dependencies).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_dependency_that_the_table_does_not_allow_is_found() {
        let lines = lines(&[("groupcache-operator", &["groupcache-group"]), ("groupcache-group", &[])]);

        assert!(lines[0].contains("`operator` must not depend on `group`"), "{lines:?}");
    }

    #[test]
    fn an_indirect_dependency_on_a_forbidden_crate_is_reported_with_its_path() {
        let lines = lines(&[("groupcache-group", &["nice"]), ("nice", &["nicer"]), ("nicer", &["tonic"])]);

        assert_eq!(lines.len(), 1, "{lines:?}");
        assert!(lines[0].contains("(groupcache-group -> nice -> nicer -> tonic)"), "{lines:?}");
    }

    #[test]
    fn the_ring_may_depend_on_the_listed_crates_only() {
        assert_eq!(lines(&[("groupcache-ring", &["thiserror"])]).len(), 0);
        assert_eq!(lines(&[("groupcache-ring", &["fancy-hash"])]).len(), 1);
    }

    #[test]
    fn a_crate_without_a_row_is_found() {
        assert_eq!(lines(&[("groupcache-extras", &[]), ("groupcache-pb", &[])]).len(), 1);
    }
}
