//! Parses the table of allowed dependencies between our crates in ARCHITECTURE.md.

use std::collections::{BTreeMap, BTreeSet};

use crate::tidy::tree::Tree;
use crate::tidy::violation::Violation;

/// The page with the table.
pub(crate) const PAGE: &str = "ARCHITECTURE.md";
/// The first row of the table, by which it is found.
const HEADER: &str = "| Directory | Contents | May depend on |";

/// Maps each crate to the crates it may depend on, by directory name.
pub(crate) type AllowedDependencies = BTreeMap<String, BTreeSet<String>>;

/// Reads the table, and reports invalid rows.
pub(crate) fn read(tree: &Tree) -> (AllowedDependencies, Vec<Violation>) {
    let text = tree.files.iter().find(|file| file.path == PAGE).map_or("", |file| &file.text);
    let numbered = text.lines().enumerate().map(|(index, line)| (index + 1, line));
    // The second row is the line below the header.
    let rows: Vec<_> = numbered.skip_while(|(_, line)| *line != HEADER).skip(2).collect();
    let rows: Vec<_> = rows.into_iter().take_while(|(_, line)| line.starts_with('|')).collect();
    if rows.is_empty() {
        let problem = format!("there is no table that begins with `{HEADER}`");
        return (
            AllowedDependencies::new(),
            vec![Violation::new(PAGE, 1, problem, "restore the table, which `cargo xtask tidy` reads")],
        );
    }
    let folders: BTreeSet<&str> = rows.iter().filter_map(|(_, row)| folder(row)).collect();
    let mut dependencies = AllowedDependencies::new();
    let mut violations = Vec::new();
    for (line, row) in &rows {
        match parse_row(row, &folders) {
            Ok((folder, allowed)) => {
                dependencies.insert(folder.to_owned(), allowed.into_iter().map(str::to_owned).collect());
            }
            Err(problem) => {
                let remedy = "write \"| `folder/` | what it holds | a, b |\"";
                violations.push(Violation::new(PAGE, *line, problem, remedy));
            }
        }
    }
    (dependencies, violations)
}

fn cells(row: &str) -> Vec<&str> {
    row.trim_matches('|').split('|').map(str::trim).collect()
}

/// The crate of a row, which is the last part of its directory: `ring` of "| `crates/ring/` | ... |".
fn folder(row: &str) -> Option<&str> {
    cells(row).first()?.strip_prefix('`')?.strip_suffix("/`")?.rsplit('/').next()
}

/// The directory of a row, and the crates that it may depend on. The error describes what is invalid.
fn parse_row<'a>(row: &'a str, folders: &BTreeSet<&'a str>) -> Result<(&'a str, BTreeSet<&'a str>), String> {
    let folder = folder(row).ok_or("the row does not begin with a folder")?;
    let [_, _, names] = cells(row)[..] else {
        return Err(format!("the row of `{folder}/` does not have three cells"));
    };
    let allowed: BTreeSet<&str> = match names {
        "nothing" => BTreeSet::new(),
        "all" => folders.clone(),
        names => names.split(", ").collect(),
    };
    match allowed.difference(folders).next() {
        Some(unknown) => Err(format!("the row of `{folder}/` names {unknown:?}, which has no row")),
        None => Ok((folder, allowed)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_rows(rows: &str) -> (AllowedDependencies, Vec<String>) {
        let (dependencies, violations) =
            read(&Tree::of(&[(PAGE, &format!("Words.\n\n{HEADER}\n|---|---|---|\n{rows}\n\n| a |\n"))]));
        (dependencies, violations.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn a_row_lists_the_allowed_dependencies_of_a_crate() {
        let rows = "| `crates/ring/` | owners | nothing |\n| `proto/` | the wire | ring |\n| `tests/bench/` | figures | all |";
        let (dependencies, violations) = read_rows(rows);

        assert_eq!(violations, Vec::<String>::new());
        let allowed = |krate: &str| dependencies[krate].iter().map(String::as_str).collect::<Vec<_>>();
        assert_eq!(
            (allowed("ring"), allowed("proto"), allowed("bench")),
            (vec![], vec!["ring"], vec!["bench", "proto", "ring"])
        );
    }

    #[test]
    fn an_invalid_row_is_reported_with_its_line() {
        for (row, problem) in [
            ("| ring | owners | nothing |", "does not begin with a folder"),
            ("| `crates/ring/` | owners |", "does not have three cells"),
            ("| `crates/ring/` | owners | proto and tls |", "names \"proto and tls\""),
        ] {
            let (_, violations) = read_rows(row);
            assert!(
                violations.len() == 1 && violations[0].starts_with("ARCHITECTURE.md:5: "),
                "{violations:?}"
            );
            assert!(violations[0].contains(problem), "{violations:?}");
        }
    }

    #[test]
    fn a_page_without_the_table_is_found() {
        assert_eq!(read(&Tree::of(&[(PAGE, "Words.\n")])).1.len(), 1);
    }
}
