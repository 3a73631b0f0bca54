//! Rule: no file, directory or module has a meaningless name such as `util`, and there is no `mod.rs`.

use crate::tidy::tree::Tree;
use crate::tidy::violation::Violation;

/// Names that do not say what is in a file.
const MEANINGLESS: [&str; 6] = ["util", "utils", "common", "helper", "helpers", "misc"];

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let mut violations = Vec::new();
    for path in &tree.paths {
        let name = path.rsplit('/').next().unwrap_or(path);
        if name == "mod.rs" {
            violations.push(Violation::new(
                path,
                1,
                "the file is a mod.rs",
                "name it `x.rs` beside the folder `x/`",
            ));
        }
        let stem = name.split('.').next().unwrap_or(name);
        if MEANINGLESS.contains(&stem) {
            violations.push(Violation::new(
                path,
                1,
                format!("the name {stem:?} is meaningless"),
                "name the content",
            ));
        }
    }
    for (file, syntax) in tree.rust() {
        for item in &syntax.items {
            if let syn::Item::Mod(module) = item
                && module.content.is_some()
                && MEANINGLESS.iter().any(|name| module.ident == name)
            {
                let problem = format!("the module name {:?} is meaningless", module.ident.to_string());
                violations.push(Violation::new(
                    &file.path,
                    module.ident.span().start().line,
                    problem,
                    "name the content",
                ));
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meaningless_names_of_files_and_modules_are_found() {
        let tree = Tree::of(&[
            ("crates/ring/src/utils.rs", "//! A.\n"),
            ("crates/ring/src/hash/mod.rs", "//! A.\n"),
            ("crates/ring/src/a.rs", "//! A.\nmod helpers {}\n"),
            ("docs/common.md", "text"),
        ]);

        assert_eq!(check(&tree).len(), 4);
    }

    #[test]
    fn names_that_only_contain_a_meaningless_word_pass() {
        assert_eq!(
            check(&Tree::of(&[("crates/ring/src/utility_bill.rs", "//! A.\nmod common_prefix;\n")])),
            []
        );
    }
}
