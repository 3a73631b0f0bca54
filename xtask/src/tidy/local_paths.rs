//! Rule: no file contains a path that exists only on one developer's machine.

use std::env;

use crate::tidy::tree::Tree;
use crate::tidy::violation::Violation;

/// Directories with the homes of users.
const HOMES: [&str; 2] = ["/home/", "/Users/"];
/// Users in images and in examples of pages, not on a developer's machine.
const ALLOWED_USERS: [&str; 2] = ["nonroot", "you"];

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let home = env::var("HOME").unwrap_or_default();
    let own: Vec<String> = [tree.root.as_str(), &home]
        .iter()
        // A directory such as `/` or `/x` would match too many paths.
        .filter(|folder| folder.len() > 2)
        .map(|folder| format!("{}/", folder.trim_end_matches('/')))
        .collect();
    let mut violations = Vec::new();
    for file in &tree.files {
        for (index, line) in file.text.lines().enumerate() {
            if own.iter().any(|folder| line.contains(folder.as_str())) || names_a_home(line) {
                let remedy = "write a path relative to the workspace, or `~` for a home";
                violations.push(Violation::new(
                    &file.path,
                    index + 1,
                    "this path exists only on one machine",
                    remedy,
                ));
            }
        }
    }
    violations
}

fn names_a_home(line: &str) -> bool {
    HOMES.iter().any(|prefix| {
        line.match_indices(prefix).any(|(at, _)| {
            let user = &line[at + prefix.len()..];
            let has_user = user.starts_with(|c: char| c.is_ascii_alphanumeric());
            has_user && !ALLOWED_USERS.iter().any(|name| user.starts_with(name))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_into_a_users_home_is_found() {
        let text = format!("see {}alice/notes.md\n", HOMES[0]);

        assert_eq!(check(&Tree::of(&[("docs/a.md", &text)])).len(), 1);
    }

    #[test]
    fn the_folder_of_the_checkout_is_found() {
        let tree = Tree { root: "/made/up".to_owned(), ..Tree::of(&[("docs/a.md", "run /made/up/x\n")]) };

        assert_eq!(check(&tree).len(), 1);
    }

    #[test]
    fn system_folders_pass() {
        assert_eq!(check(&Tree::of(&[("docs/a.md", "/usr/bin and ~/.cache and /homework/\n")])), []);
    }
}
