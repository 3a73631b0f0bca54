//! The software bill of materials (SBOM) of a release in CycloneDX: its client packages, its crates, and the libraries
//! in its jars.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use groupcache_local_kubernetes::images::build::release_packages;
use groupcache_tools::java_modules::{CLIENT, STARTER};
use groupcache_tools::{cargo, run};
use serde_json::{Value, json};

use crate::package::binaries::Architecture;
use crate::package::jars::Library;
use crate::package::output::VERSION;

/// The crate in the wheels.
const EXTENSION: &str = "groupcache-python";

const ROOT: &str = "groupcache";

/// A component that cargo does not know.
pub(super) struct Package {
    purl: String,
    name: String,
    version: String,
    license: &'static str,
    /// The references of the components that contain or need it.
    parents: Vec<String>,
}

/// The tarball for npm, which contains none of its dependencies, the jars, and the libraries in the client's jar.
pub(super) fn clients(libraries: &[Library]) -> Vec<Package> {
    let client = format!("pkg:maven/dev.groupcache/groupcache-{CLIENT}@{VERSION}");
    let starter = format!("pkg:maven/dev.groupcache/groupcache-{STARTER}@{VERSION}");
    let mut packages = vec![
        own(&format!("pkg:npm/groupcache-client@{VERSION}"), CLIENT, &[ROOT]),
        own(&client, CLIENT, &[ROOT, starter.as_str()]),
        own(&starter, STARTER, &[ROOT]),
    ];
    for Library { group, artifact, version, license } in libraries {
        packages.push(Package {
            purl: format!("pkg:maven/{group}/{artifact}@{version}"),
            name: artifact.clone(),
            version: version.clone(),
            license,
            parents: vec![client.clone()],
        });
    }
    packages
}

fn own(purl: &str, module: &str, parents: &[&str]) -> Package {
    Package {
        purl: purl.to_owned(),
        name: format!("groupcache-{module}"),
        version: VERSION.to_owned(),
        license: "Apache-2.0",
        parents: parents.iter().map(|&parent| parent.to_owned()).collect(),
    }
}

/// The SBOM as JSON. `cargo tree` resolves features as the build does, whereas `cargo metadata` would add the optional
/// dependencies that only tests enable.
pub(super) fn write(architectures: &[Architecture], others: &[Package]) -> Result<Vec<u8>> {
    let mut tree = cargo::command();
    tree.args([
        "tree",
        "--locked",
        "--color=never",
        "--edges=normal",
        "--prefix=depth",
        "--format=|{p}|{l}|",
    ]);
    tree.args(architectures.iter().map(|architecture| format!("--target={}", architecture.target())));
    tree.args(release_packages());
    tree.arg(format!("--package={EXTENSION}"));
    Ok(serde_json::to_vec_pretty(&from_tree(&run::output(&mut tree)?, others)?)?)
}

fn from_tree(tree: &str, others: &[Package]) -> Result<Value> {
    let mut components = BTreeMap::<String, Value>::new();
    let mut dependencies = BTreeMap::<String, BTreeSet<String>>::new();
    let mut parents = vec![ROOT.to_owned()];
    for line in tree.lines().filter(|line| !line.is_empty()) {
        let (depth, name, version, license) =
            parse(line).with_context(|| format!("cargo tree printed {line:?}"))?;
        let purl = format!("pkg:cargo/{name}@{}", version.replace('+', "%2B"));
        let mut component =
            json!({"type": "library", "bom-ref": purl, "purl": purl, "name": name, "version": version});
        if !license.is_empty() {
            // Old crates write a slash, which is no SPDX operator.
            let choices: Vec<_> = license.split('/').map(str::trim).collect();
            component["licenses"] = json!([{"expression": choices.join(" OR ")}]);
        }
        components.insert(purl.clone(), component);
        parents.truncate(depth + 1);
        if name == EXTENSION {
            let wheel = format!("pkg:pypi/groupcache-client@{version}");
            let mut component = components[&purl].clone();
            component["name"] = json!("groupcache-client");
            component["purl"] = json!(wheel);
            component["bom-ref"] = json!(wheel);
            components.insert(wheel.clone(), component);
            dependencies.entry(ROOT.to_owned()).or_default().insert(wheel.clone());
            dependencies.entry(wheel).or_default().insert(purl.clone());
        }
        dependencies.entry(parents[parents.len() - 1].clone()).or_default().insert(purl.clone());
        dependencies.entry(purl.clone()).or_default();
        parents.push(purl);
    }
    for Package { purl, name, version, license, parents } in others {
        let mut component =
            json!({"type": "library", "bom-ref": purl, "purl": purl, "name": name, "version": version});
        component["licenses"] = json!([{"expression": license}]);
        components.insert(purl.clone(), component);
        dependencies.entry(purl.clone()).or_default();
        for parent in parents {
            dependencies.entry(parent.clone()).or_default().insert(purl.clone());
        }
    }
    let dependencies: Vec<_> =
        dependencies.iter().map(|(from, to)| json!({"ref": from, "dependsOn": to})).collect();
    Ok(json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {"type": "application", "bom-ref": ROOT, "name": ROOT, "version": VERSION}},
        "components": components.into_values().collect::<Vec<_>>(),
        "dependencies": dependencies,
    }))
}

/// The depth, name, version and license in a line such as `1|bytes v1.12.0|MIT|`.
fn parse(line: &str) -> Option<(usize, &str, &str, &str)> {
    let mut fields = line.split('|');
    let depth = fields.next()?.parse().ok()?;
    let mut package = fields.next()?.split(' ');
    Some((depth, package.next()?, package.next()?.strip_prefix('v')?, fields.next()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wheel_is_listed_with_its_extension() {
        let sbom = from_tree("0|groupcache-python v1.0.0 (/source)|MIT|\n", &[]).unwrap();

        let wheel = "pkg:pypi/groupcache-client@1.0.0";
        assert_eq!(sbom["components"][1]["purl"], wheel);
        assert_eq!(
            sbom["dependencies"][2],
            json!({"ref": wheel, "dependsOn": ["pkg:cargo/groupcache-python@1.0.0"]})
        );
    }

    #[test]
    fn the_jars_are_listed_with_their_libraries_and_so_is_the_tarball() {
        let library = Library {
            group: "io.grpc".to_owned(),
            artifact: "grpc-api".to_owned(),
            version: "1.2".to_owned(),
            license: "Apache-2.0",
        };

        let sbom = from_tree("", &clients(&[library])).unwrap();

        assert_eq!(sbom["components"][3]["purl"], format!("pkg:npm/groupcache-client@{VERSION}"));
        let client = format!("pkg:maven/dev.groupcache/groupcache-client@{VERSION}");
        assert_eq!(
            sbom["dependencies"][1],
            json!({"ref": client, "dependsOn": ["pkg:maven/io.grpc/grpc-api@1.2"]})
        );
        assert_eq!(sbom["dependencies"][2]["dependsOn"], json!([client]));
    }

    #[test]
    fn each_crate_is_listed_once_with_its_dependencies_and_without_local_paths() {
        let tree =
            "0|a v1.0.0 (/source/a)|MIT|\n1|b v2.0.0|MIT/Apache-2.0|\n2|c v3.0.0||\n1|c v3.0.0|| (*)\n";

        let sbom = from_tree(tree, &[]).unwrap();

        assert_eq!(sbom["components"].as_array().unwrap().len(), 3);
        assert_eq!(sbom["components"][1]["licenses"][0]["expression"], "MIT OR Apache-2.0");
        let of_a =
            json!({"ref": "pkg:cargo/a@1.0.0", "dependsOn": ["pkg:cargo/b@2.0.0", "pkg:cargo/c@3.0.0"]});
        assert_eq!(sbom["dependencies"][1], of_a);
        assert!(!sbom.to_string().contains("/source"));
    }
}
