//! `cargo xtask tidy`: checks the repository conventions that the compiler and Clippy do not.

mod captions;
mod crates;
mod cycles;
mod dead;
mod directions;
mod fault;
mod ignored;
mod imports;
mod length;
mod links;
mod local_paths;
mod missing_paths;
mod modules;
mod names;
pub(crate) mod quotes;
pub(crate) mod tree;

use std::path::Path;

use anyhow::{Result, bail};

use crate::tidy::fault::Fault;
use crate::tidy::tree::Tree;

/// The rules that need only the files. The rules for dependencies between crates also need cargo.
const RULES: &[fn(&Tree) -> Vec<Fault>] = &[
    captions::check,
    length::check,
    names::check,
    dead::check,
    ignored::check,
    imports::check,
    cycles::check,
    modules::check,
    links::check,
    local_paths::check,
    missing_paths::check,
    quotes::check,
];

/// Prints every violation, and fails if there are any.
///
/// # Errors
/// When a rule is violated, or the workspace cannot be read.
pub(crate) fn run(workspace: &Path) -> Result<()> {
    let faults = faults(workspace)?;
    for fault in &faults {
        println!("{fault}");
    }
    match faults.len() {
        0 => Ok(()),
        count => bail!("{count} violations; each line above gives the location and the fix"),
    }
}

fn faults(workspace: &Path) -> Result<Vec<Fault>> {
    let tree = Tree::read(workspace)?;
    let mut faults = tree.unreadable();
    faults.extend(RULES.iter().flat_map(|rule| rule(&tree)));
    let (directions, unreadable) = directions::read(&tree);
    faults.extend(unreadable);
    faults.extend(crates::check(workspace, &directions)?);
    faults.sort();
    Ok(faults)
}

#[cfg(test)]
mod tests {
    use super::*;
    use groupcache_local_kubernetes::tools::host;

    #[test]
    fn the_workspace_keeps_the_house_rules() {
        let faults = faults(host::workspace()).unwrap();
        let lines: Vec<String> = faults.iter().map(ToString::to_string).collect();
        assert!(lines.is_empty(), "\n{}\n", lines.join("\n"));
    }
}
