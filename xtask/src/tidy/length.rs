//! Rule: a limit on the width of comments. Clippy checks function length.

use crate::tidy::tree::Tree;
use crate::tidy::violation::Violation;

/// rustfmt wraps only code, so this rule checks the comments.
const MAX_COMMENT_COLUMNS: usize = 120;

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (file, _) in tree.rust() {
        let wide =
            |line: &str| line.trim_start().starts_with("//") && line.chars().count() > MAX_COMMENT_COLUMNS;
        violations.extend(file.text.lines().enumerate().filter(|(_, line)| wide(line)).map(|(at, _)| {
            let problem = format!("a comment is wider than {MAX_COMMENT_COLUMNS} columns");
            Violation::new(&file.path, at + 1, problem, "wrap it")
        }));
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_above_the_limit_is_found() {
        let text = format!("//! A.\n// {}\n", "a".repeat(MAX_COMMENT_COLUMNS));

        assert_eq!(check(&Tree::of(&[("crates/ring/src/a.rs", &text)])).len(), 1);
    }
}
