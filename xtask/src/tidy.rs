//! `cargo xtask tidy`: checks the repository conventions that the compiler and Clippy do not.

mod allowed_dependencies;
mod crates;
mod cycles;
mod dead;
mod headers;
mod ignored;
mod imports;
mod length;
pub(crate) mod links;
mod local_paths;
mod methods;
mod missing_paths;
mod modules;
mod names;
mod poms;
mod published;
pub(crate) mod quotes;
mod shell;
mod toolchains;
pub(crate) mod tree;
mod violation;

use std::path::Path;

use anyhow::{Result, bail};

use crate::tidy::tree::Tree;
use crate::tidy::violation::Violation;

/// The rules that need only the files. The rules for dependencies between crates also need cargo.
const RULES: &[fn(&Tree) -> Vec<Violation>] = &[
    headers::check,
    length::check,
    methods::check,
    names::check,
    dead::check,
    ignored::check,
    imports::check,
    cycles::check,
    modules::check,
    links::check,
    local_paths::check,
    missing_paths::check,
    poms::check,
    quotes::check,
    shell::check,
    toolchains::check,
];

/// Prints every violation, and fails if there are any.
///
/// # Errors
/// When a rule is violated, or the workspace cannot be read.
pub(crate) fn run(workspace: &Path) -> Result<()> {
    let violations = violations(workspace)?;
    for violation in &violations {
        println!("{violation}");
    }
    match violations.len() {
        0 => Ok(()),
        count => bail!("{count} violations; each line above gives the location and the fix"),
    }
}

fn violations(workspace: &Path) -> Result<Vec<Violation>> {
    let tree = Tree::read(workspace)?;
    let mut violations = tree.unreadable();
    violations.extend(RULES.iter().flat_map(|rule| rule(&tree)));
    let (allowed, unreadable) = allowed_dependencies::read(&tree);
    violations.extend(unreadable);
    violations.extend(crates::check(workspace, &allowed)?);
    violations.extend(published::check(workspace)?);
    violations.sort();
    Ok(violations)
}

#[cfg(test)]
mod tests {
    use super::*;
    use groupcache_tools::host;

    #[test]
    fn the_workspace_has_no_violations() {
        let violations = violations(host::workspace()).unwrap();
        let lines: Vec<String> = violations.iter().map(ToString::to_string).collect();
        assert!(lines.is_empty(), "\n{}\n", lines.join("\n"));
    }
}
