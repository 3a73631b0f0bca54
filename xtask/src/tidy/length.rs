//! Rule: limits on file length and comment width. Clippy checks function length.

use crate::tidy::tree::Tree;
use crate::tidy::violation::Violation;

/// A longer file does more than one thing.
const MAX_FILE_LINES: usize = 400;

/// rustfmt wraps only code, so this rule checks the comments.
const MAX_COMMENT_COLUMNS: usize = 120;

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (file, _) in tree.rust() {
        let lines: Vec<&str> = file.text.lines().collect();
        if lines.len() > MAX_FILE_LINES {
            let problem = format!("the file has {} lines, the limit is {MAX_FILE_LINES}", lines.len());
            violations.push(Violation::new(&file.path, MAX_FILE_LINES + 1, problem, "split it by topic"));
        }
        let wide =
            |line: &str| line.trim_start().starts_with("//") && line.chars().count() > MAX_COMMENT_COLUMNS;
        violations.extend(lines.iter().enumerate().filter(|(_, line)| wide(line)).map(|(at, _)| {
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
    fn a_file_above_the_limit_is_found() {
        let text = format!("//! A.\n{}", "// line\n".repeat(MAX_FILE_LINES));

        assert_eq!(check(&Tree::of(&[("crates/ring/src/a.rs", &text)])).len(), 1);
    }
}
