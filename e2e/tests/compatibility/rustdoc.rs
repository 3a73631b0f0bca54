//! Describes compiled crates in rustdoc's JSON format.
//!
//! It calls rustdoc with the libraries that were built for the tests. `cargo doc` would compile all dependencies again.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::{panic, thread};

use anyhow::{Context, Result};
use cargo_metadata::{CargoOpt, DependencyKind, Metadata, MetadataCommand, NodeDep, PackageId};
use groupcache_tools::builds::Compiled;
use groupcache_tools::{cargo, run};

/// Deprecated aliases are hidden, and a function may return a type from a private module.
pub(crate) const FLAGS: [&str; 6] = [
    "--crate-type=lib",
    "-Zunstable-options",
    "--output-format=json",
    "--document-hidden-items",
    "--document-private-items",
    "--cap-lints=allow",
];

/// Writes a file for each of these packages, and for each package of the workspace that they depend on.
///
/// # Errors
/// When one of them was not compiled, or rustdoc fails.
pub(crate) fn write(workspace: &Path, packages: &[&str], compiled: &Compiled, into: &Path) -> Result<()> {
    let metadata = MetadataCommand::new()
        .current_dir(workspace)
        .features(CargoOpt::AllFeatures)
        .other_options(["--locked".to_owned(), format!("--filter-platform={}", cargo::host_target()?)])
        .exec()?;
    let mut commands = Vec::new();
    for package in with_own_dependencies(&metadata, packages) {
        commands.push(command_for(&metadata, package, compiled, into)?);
    }
    thread::scope(|scope| {
        let threads: Vec<_> =
            commands.iter_mut().map(|command| scope.spawn(|| run::output(command))).collect();
        for thread in threads {
            thread.join().unwrap_or_else(|payload| panic::resume_unwind(payload))?;
        }
        Ok(())
    })
}

/// The command that describes the crate with this root file.
pub(crate) fn command(name: &str, root: &Path, into: &Path) -> Command {
    let mut rustdoc = Command::new("rustdoc");
    // The JSON format is unstable. This is how other tools get it from a stable compiler, too.
    rustdoc.env("RUSTC_BOOTSTRAP", "1").args(FLAGS).args(["--crate-name", name]).arg(root);
    rustdoc.arg("--out-dir").arg(into);
    rustdoc
}

fn command_for(metadata: &Metadata, id: &PackageId, compiled: &Compiled, into: &Path) -> Result<Command> {
    let package = &metadata[id];
    let library = compiled.libraries.get(id).with_context(|| format!("{} was not compiled", package.name))?;
    let mut rustdoc = command(&library.target.name, library.target.src_path.as_std_path(), into);
    rustdoc.arg(format!("--edition={}", package.edition));
    rustdoc.env("CARGO_PKG_VERSION", package.version.to_string());
    rustdoc.env("CARGO_MANIFEST_DIR", package.manifest_path.with_file_name(""));
    rustdoc.args(library.features.iter().map(|feature| format!("--cfg=feature=\"{feature}\"")));
    let mut folders = BTreeSet::new();
    for dependency in dependencies(metadata, id) {
        // An optional dependency may not have been compiled.
        if let Some(file) = compiled.libraries.get(&dependency.pkg).and_then(|built| built.filenames.last()) {
            rustdoc.arg(format!("--extern={}={file}", dependency.name));
            folders.extend(file.parent());
        }
    }
    rustdoc.args(folders.iter().map(|folder| format!("-Ldependency={folder}")));
    Ok(rustdoc)
}

fn with_own_dependencies<'a>(metadata: &'a Metadata, names: &[&str]) -> BTreeSet<&'a PackageId> {
    let mut packages = metadata.workspace_packages();
    packages.retain(|package| names.contains(&package.name.as_str()));
    let mut queue: Vec<&PackageId> = packages.iter().map(|package| &package.id).collect();
    let mut found = BTreeSet::new();
    while let Some(id) = queue.pop() {
        if metadata.workspace_members.contains(id) && found.insert(id) {
            queue.extend(dependencies(metadata, id).iter().map(|dependency| &dependency.pkg));
        }
    }
    found
}

/// The dependencies of a package's library.
fn dependencies<'a>(metadata: &'a Metadata, id: &PackageId) -> Vec<&'a NodeDep> {
    let mut all: Vec<&NodeDep> = metadata.resolve.iter().flat_map(|resolve| &resolve[id].deps).collect();
    all.retain(|dependency| dependency.dep_kinds.iter().any(|used| used.kind == DependencyKind::Normal));
    all
}
