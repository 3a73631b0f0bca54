//! Collects the imports of all modules. Rule: no module imports through its own crate's root.

use std::collections::{BTreeMap, BTreeSet};

use syn::visit::{self, Visit};

use crate::tidy::tree::{File, Location, Tree};
use crate::tidy::violation::Violation;

/// One path in the code: `use a::b`, or `a::b()` in an expression.
#[derive(Clone, Debug)]
pub(crate) struct Import {
    /// The file with the path.
    pub(crate) file: String,
    pub(crate) line: usize,
    pub(crate) from: Location,
    pub(crate) to: Target,
    /// Whether the path is inside `#[cfg(test)]` or a file of tests.
    pub(crate) in_test: bool,
}

/// The target of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// A path from the root of the same crate: `flight::Flights`.
    Inside(Vec<String>),
    /// A path into another crate: `tokio::time::sleep`.
    Outside(Vec<String>),
}

/// All paths in the workspace that lead out of their module.
pub(crate) fn of(tree: &Tree) -> Vec<Import> {
    let mut imports = Vec::new();
    for (file, syntax) in tree.rust() {
        let Some(from) = file.location() else { continue };
        let children = vec![declared(&syntax.items)];
        let current = from.module.clone();
        let in_test = from.is_test();
        let mut paths = Paths { file, current, children, in_test, from, found: &mut imports };
        paths.visit_file(syntax);
    }
    imports
}

/// The modules of each unit: its files, and the modules that its root declares.
pub(crate) fn modules(tree: &Tree) -> BTreeMap<String, BTreeSet<Vec<String>>> {
    let mut modules: BTreeMap<String, BTreeSet<Vec<String>>> = BTreeMap::new();
    for (file, syntax) in tree.rust() {
        let Some(location) = file.location() else { continue };
        let unit = modules.entry(location.unit).or_default();
        if location.module.is_empty() {
            unit.extend(declared(&syntax.items).into_iter().map(|name| vec![name]));
        } else {
            unit.insert(location.module);
        }
    }
    modules
}

/// Finds imports that go through the importing crate's root.
pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let modules = modules(tree);
    let through_root = |import: &Import| {
        let Target::Inside(path) = &import.to else { return None };
        let [name, ..] = path.as_slice() else { return None };
        if import.from.module.is_empty() || name == "*" {
            return None;
        }
        let unit = modules.get(&import.from.unit)?;
        if unit.iter().any(|module| module.first() == Some(name)) {
            return None;
        }
        let problem = format!("`{name}` is imported through the crate's root");
        Some(Violation::new(&import.file, import.line, problem, "import it from the module that defines it"))
    };
    of(tree).iter().filter_map(through_root).collect()
}

struct Paths<'a> {
    file: &'a File,
    from: Location,
    /// The module of the visited code, with modules that are declared in the file.
    current: Vec<String>,
    /// The modules that the visited code and the code around it declare, the innermost last: a path may begin with one.
    children: Vec<BTreeSet<String>>,
    in_test: bool,
    found: &'a mut Vec<Import>,
}

impl Paths<'_> {
    fn add(&mut self, segments: &[String], line: usize) {
        let Some(to) = self.resolve(segments) else { return };
        let file = self.file.path.clone();
        self.found.push(Import { file, line, from: self.from.clone(), to, in_test: self.in_test });
    }

    fn resolve(&self, segments: &[String]) -> Option<Target> {
        let (first, rest) = segments.split_first()?;
        match first.as_str() {
            "crate" => Some(Target::Inside(rest.to_vec())),
            "self" | "super" => {
                let ups = segments.iter().take_while(|segment| *segment == "super").count();
                let skipped = if first == "self" { 1 } else { ups };
                let base = &self.current[..self.current.len().checked_sub(ups)?];
                Some(Target::Inside([base, &segments[skipped..]].concat()))
            }
            _ if segments.len() < 2 => None,
            child if self.children.last().is_some_and(|children| children.contains(child)) => {
                Some(Target::Inside([self.current.as_slice(), segments].concat()))
            }
            _ => Some(Target::Outside(segments.to_vec())),
        }
    }

    fn walk(&mut self, prefix: &[String], tree: &syn::UseTree) {
        let with = |name: &syn::Ident| [prefix, &[name.to_string()]].concat();
        match tree {
            syn::UseTree::Path(path) => self.walk(&with(&path.ident), &path.tree),
            syn::UseTree::Name(name) if name.ident == "self" => {
                self.add(prefix, name.ident.span().start().line);
            }
            syn::UseTree::Name(name) => self.add(&with(&name.ident), name.ident.span().start().line),
            syn::UseTree::Rename(name) => self.add(&with(&name.ident), name.ident.span().start().line),
            syn::UseTree::Glob(star) => {
                self.add(&[prefix, &["*".to_owned()]].concat(), star.star_token.spans[0].start().line);
            }
            syn::UseTree::Group(group) => group.items.iter().for_each(|tree| self.walk(prefix, tree)),
        }
    }
}

impl<'a> Visit<'a> for Paths<'_> {
    fn visit_item_mod(&mut self, module: &'a syn::ItemMod) {
        let was_test = self.in_test;
        self.in_test |= is_for_tests(&module.attrs);
        self.current.push(module.ident.to_string());
        self.children.push(module.content.as_ref().map(|(_, items)| declared(items)).unwrap_or_default());
        visit::visit_item_mod(self, module);
        self.children.pop();
        self.current.pop();
        self.in_test = was_test;
    }

    fn visit_item_use(&mut self, item: &'a syn::ItemUse) {
        self.walk(&[], &item.tree);
    }

    fn visit_path(&mut self, path: &'a syn::Path) {
        let segments: Vec<String> = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        if let Some(first) = path.segments.first() {
            self.add(&segments, first.ident.span().start().line);
        }
        visit::visit_path(self, path);
    }
}

/// The names of the modules among these items.
fn declared(items: &[syn::Item]) -> BTreeSet<String> {
    let name = |item: &syn::Item| match item {
        syn::Item::Mod(module) => Some(module.ident.to_string()),
        _ => None,
    };
    items.iter().filter_map(name).collect()
}

fn is_for_tests(attributes: &[syn::Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        let syn::Meta::List(list) = &attribute.meta else { return false };
        list.path.is_ident("cfg") && list.tokens.to_string() == "test"
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(text: &str) -> Vec<String> {
        let tree = Tree::of(&[("node/src/loaders/http.rs", text)]);
        let shown = |import: &Import| match &import.to {
            Target::Inside(path) => format!("inside {}", path.join("::")),
            Target::Outside(path) => format!("outside {}", path.join("::")),
        };
        of(&tree).iter().map(shown).collect()
    }

    #[test]
    fn paths_are_followed_through_groups_self_and_super() {
        let text = "//! A.\nuse crate::wire::{self, Table};\nuse super::guard::Guard;\nuse tokio::time as t;\n\
                    fn a() { crate::node::start(); std::mem::drop(1); }\n";

        assert_eq!(
            named(text),
            [
                "inside wire",
                "inside wire::Table",
                "inside loaders::guard::Guard",
                "outside tokio::time",
                "inside node::start",
                "outside std::mem::drop"
            ]
        );
    }

    #[test]
    fn a_path_may_begin_with_a_module_that_the_file_declares() {
        let text = "//! A.\nmod pool;\nuse pool::Pool;\nfn a() { pool::open(); other::open(); }\n";

        assert_eq!(
            named(text),
            ["inside loaders::http::pool::Pool", "inside loaders::http::pool::open", "outside other::open"]
        );
    }

    #[test]
    fn an_import_through_the_root_is_found_also_in_an_expression() {
        let tree = Tree::of(&[
            ("crates/group/src/lib.rs", "//! A.\npub use flight::Flights;\nmod flight;\nmod group;\n"),
            ("crates/group/src/flight.rs", "//! A.\n"),
            (
                "crates/group/src/group.rs",
                "//! A.\nuse crate::Flights;\nuse crate::flight::Flights as F;\nfn a(_: super::Flights) {}\n",
            ),
        ]);

        let lines: Vec<String> = check(&tree).iter().map(ToString::to_string).collect();

        assert_eq!(lines.len(), 2, "{lines:?}");
        assert!(lines[0].starts_with("crates/group/src/group.rs:2:"), "{lines:?}");
        assert!(lines[1].starts_with("crates/group/src/group.rs:4:"), "{lines:?}");
    }

    #[test]
    fn imports_of_tests_are_marked() {
        let tree = Tree::of(&[(
            "crates/ring/src/a.rs",
            "//! A.\n#[cfg(test)]\nmod tests {\n    use crate::b::C;\n}\n",
        )]);

        assert!(of(&tree)[0].in_test);
    }
}
