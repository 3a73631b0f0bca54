//! Reads the workspace's files for all rules, parsing each Rust file once. Skips generated code.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use groupcache_tools::host::SKIPPED_FOLDERS;
use walkdir::WalkDir;

use crate::tidy::violation::Violation;

/// Generated files, to which the rules do not apply.
const SKIPPED_FILES: [&str; 3] = ["Cargo.lock", "go.sum", "package-lock.json"];

/// The files of the workspace.
pub(crate) struct Tree {
    /// The directory of the workspace; empty in tests.
    pub(crate) root: String,
    /// All text files.
    pub(crate) files: Vec<File>,
    /// The paths of all files and directories.
    pub(crate) paths: BTreeSet<String>,
}

/// A text file.
pub(crate) struct File {
    /// Relative to the workspace, with `/`.
    pub(crate) path: String,
    pub(crate) text: String,
    syntax: Syntax,
}

/// The result of parsing a file.
enum Syntax {
    NotRust,
    Parsed(syn::File),
    Invalid(syn::Error),
}

/// The location of a Rust file in its crate's module tree.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location {
    /// The library, binary or test that the file is compiled into: `crates/group/src`, `e2e/tests/process`,
    /// `crds/src/bin/crdgen`.
    pub(crate) unit: String,
    /// The module's path in it; empty for its root.
    pub(crate) module: Vec<String>,
}

impl Tree {
    /// Reads the workspace at `root`.
    ///
    /// # Errors
    /// When a directory or a file cannot be read.
    pub(crate) fn read(root: &Path) -> Result<Self> {
        let mut files = Vec::new();
        let mut paths = BTreeSet::new();
        let entries = WalkDir::new(root).sort_by_file_name().into_iter();
        let is_checked =
            |entry: &walkdir::DirEntry| !SKIPPED_FOLDERS.iter().any(|name| entry.file_name() == *name);
        for entry in entries.filter_entry(|entry| entry.depth() == 0 || is_checked(entry)) {
            let entry = entry.context("reading the workspace")?;
            let path = entry.path().strip_prefix(root)?.to_string_lossy().replace('\\', "/");
            if entry.file_type().is_file()
                && !SKIPPED_FILES.iter().any(|name| entry.file_name() == *name)
                && let Ok(text) = String::from_utf8(fs::read(entry.path())?)
            {
                files.push(File::new(&path, text));
            }
            paths.insert(path);
        }
        Ok(Self { root: root.to_string_lossy().into_owned(), files, paths })
    }

    /// A tree for tests, from pairs of path and text.
    #[cfg(test)]
    pub(crate) fn of(files: &[(&str, &str)]) -> Self {
        let files: Vec<File> = files.iter().map(|(path, text)| File::new(path, (*text).to_owned())).collect();
        let paths = files.iter().map(|file| file.path.clone()).collect();
        Self { root: String::new(), files, paths }
    }

    /// Every Rust file that parses.
    pub(crate) fn rust(&self) -> impl Iterator<Item = (&File, &syn::File)> {
        self.files.iter().filter_map(|file| match &file.syntax {
            Syntax::Parsed(syntax) => Some((file, syntax)),
            Syntax::NotRust | Syntax::Invalid(_) => None,
        })
    }

    /// The violations of Rust files that do not parse.
    pub(crate) fn unreadable(&self) -> Vec<Violation> {
        let broken = |file: &File| {
            let Syntax::Invalid(error) = &file.syntax else { return None };
            Some(Violation::new(
                &file.path,
                error.span().start().line,
                format!("does not parse ({error})"),
                "correct the syntax",
            ))
        };
        self.files.iter().filter_map(broken).collect()
    }
}

impl File {
    fn new(path: &str, text: String) -> Self {
        let syntax = if path.ends_with(".rs") {
            syn::parse_file(&text).map_or_else(Syntax::Invalid, Syntax::Parsed)
        } else {
            Syntax::NotRust
        };
        Self { path: path.to_owned(), text, syntax }
    }

    pub(crate) fn location(&self) -> Option<Location> {
        Location::of(&self.path)
    }
}

impl Location {
    /// Derives the location from a path. Returns `None` for files outside `src`, `tests`, `examples` and `benches`.
    pub(crate) fn of(path: &str) -> Option<Self> {
        let parts: Vec<&str> = path.strip_suffix(".rs")?.split('/').collect();
        let krate = parts_of_crate(&parts)?;
        // The number of parts that name the unit.
        let unit = match &parts[krate..] {
            ["src", "bin", _, ..] => krate + 3,
            ["src", _, ..] => krate + 1,
            [_, _, ..] => krate + 2,
            _ => return None,
        };
        let mut module: Vec<String> = parts[unit..].iter().map(|part| (*part).to_owned()).collect();
        if matches!(module.as_slice(), [root] if root == "main" || root == "lib") {
            module.clear();
        }
        Some(Self { unit: parts[..unit].join("/"), module })
    }

    pub(crate) fn is_test(&self) -> bool {
        self.module.iter().any(|name| name == "tests")
    }
}

/// The number of leading path components that name the crate: 2 for `crates/group/src/lib.rs`.
pub(crate) fn parts_of_crate(parts: &[&str]) -> Option<usize> {
    let is_beside_sources = |part: &&str| matches!(*part, "tests" | "examples" | "benches");
    let sources = parts.iter().position(|part| *part == "src");
    sources.or_else(|| parts.iter().rposition(is_beside_sources)).filter(|count| *count > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unit_and_the_module_follow_from_the_path() {
        for (path, unit, module) in [
            ("crates/group/src/lib.rs", "crates/group/src", ""),
            ("node/src/main.rs", "node/src", ""),
            ("node/src/loaders/http.rs", "node/src", "loaders::http"),
            ("crds/src/bin/crdgen.rs", "crds/src/bin/crdgen", ""),
            ("tests/sim/src/world/faults.rs", "tests/sim/src", "world::faults"),
            ("e2e/tests/kubernetes/main.rs", "e2e/tests/kubernetes", ""),
            ("e2e/tests/kubernetes/herd.rs", "e2e/tests/kubernetes", "herd"),
            ("crates/group/tests/cluster.rs", "crates/group/tests/cluster", ""),
        ] {
            let location = Location::of(path).unwrap();
            assert_eq!(
                (location.unit.as_str(), location.module.join("::").as_str()),
                (unit, module),
                "{path}"
            );
        }
        assert_eq!(Location::of("docs/example.rs"), None);
    }

    #[test]
    fn rust_that_does_not_parse_is_a_violation() {
        let violations = Tree::of(&[("crates/ring/src/a.rs", "//! A.\n\nfn {")]).unreadable();

        assert!(
            violations[0].to_string().starts_with("crates/ring/src/a.rs:3: does not parse"),
            "{}",
            violations[0]
        );
    }
}
