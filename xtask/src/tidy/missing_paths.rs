//! Rule: every path mentioned in the contributor docs exists.

use std::collections::BTreeSet;

use crate::tidy::tree::{File, Tree};
use crate::tidy::violation::Violation;

/// Pages that name paths of this repository in prose.
const PAGES: [&str; 3] = ["ARCHITECTURE.md", "CONTRIBUTING.md", "README.md"];

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let pages = tree.files.iter().filter(|file| PAGES.contains(&file.path.as_str()));
    pages.flat_map(|page| missing_paths(tree, page)).collect()
}

/// Finds inline code that starts with a workspace directory but is not an existing path.
fn missing_paths(tree: &Tree, page: &File) -> Vec<Violation> {
    let folders: BTreeSet<&str> =
        tree.paths.iter().filter_map(|path| Some(path.split_once('/')?.0)).collect();
    let exists = |path: &str| {
        let inside = format!("{path}/");
        tree.paths.iter().any(|other| other == path || other.starts_with(&inside))
    };
    let mut violations = Vec::new();
    for (index, line) in page.text.lines().enumerate() {
        for span in line.split('`').skip(1).step_by(2) {
            let is_path = span.split_once('/').is_some_and(|(folder, _)| folders.contains(folder));
            if is_path && !exists(span.trim_end_matches('/')) {
                let problem = format!("`{span}` does not exist");
                violations.push(Violation::new(
                    &page.path,
                    index + 1,
                    problem,
                    "correct the path, or remove it",
                ));
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(map: &str) -> Vec<String> {
        let tree = Tree::of(&[("ARCHITECTURE.md", map), ("crates/ring/src/hash.rs", "//! A.\n")]);
        check(&tree).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_missing_path_is_found() {
        let lines = lines("`crates/ring/src/hash.rs` `crates/ring/` `a/b` `crates/ring/src/gone.rs`\n");

        assert_eq!(lines.len(), 1, "{lines:?}");
        assert!(lines[0].contains("crates/ring/src/gone.rs"), "{lines:?}");
    }
}
