//! Rule: the modules of a crate do not import each other in a cycle, so that each can be read on its own.

use std::collections::{BTreeMap, BTreeSet};

use crate::tidy::imports::{self, Import, Target};
use crate::tidy::tree::Tree;
use crate::tidy::violation::Violation;

type Module = Vec<String>;

/// The imports between the modules of one compilation unit, each with its file and line.
type Graph = BTreeMap<Module, BTreeMap<Module, (String, usize)>>;

pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    graphs(tree).values().flat_map(violations).collect()
}

fn graphs(tree: &Tree) -> BTreeMap<String, Graph> {
    let modules: BTreeMap<String, BTreeSet<Module>> = imports::modules(tree);
    let mut graphs: BTreeMap<String, Graph> = BTreeMap::new();
    for import in imports::of(tree) {
        // Tests may import anything, and the root of a crate names all its modules.
        if import.in_test || import.from.module.is_empty() {
            continue;
        }
        let Some(to) = modules.get(&import.from.unit).and_then(|known| target(&import, known)) else {
            continue;
        };
        // A module may import from its parents, although they declare it.
        let to_parent = import.from.module.starts_with(&to);
        if !to_parent {
            let edges = graphs.entry(import.from.unit).or_default().entry(import.from.module).or_default();
            edges.entry(to).or_insert((import.file, import.line));
        }
    }
    graphs
}

/// The module that a path leads to: the longest prefix that is a module.
fn target(import: &Import, known: &BTreeSet<Module>) -> Option<Module> {
    let Target::Inside(path) = &import.to else { return None };
    (1..=path.len()).rev().map(|length| path[..length].to_vec()).find(|module| known.contains(module))
}

fn violations(graph: &Graph) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut reported = BTreeSet::new();
    for start in graph.keys().filter(|start| !reported.contains(*start)).cloned().collect::<Vec<_>>() {
        let Some(cycle) = shortest_cycle(graph, &start) else { continue };
        if cycle.iter().any(|module| reported.contains(module)) {
            continue;
        }
        let (file, line) = &graph[&cycle[0]][&cycle[1]];
        let names: Vec<String> = cycle.iter().map(|module| module.join("::")).collect();
        let problem = format!("these modules import each other in a cycle: {}", names.join(" -> "));
        violations.push(Violation::new(
            file,
            *line,
            problem,
            "move the shared code into a module that both import",
        ));
        reported.extend(cycle);
    }
    violations
}

/// The shortest cycle through `start`, by breadth-first search.
fn shortest_cycle(graph: &Graph, start: &Module) -> Option<Vec<Module>> {
    let mut previous: BTreeMap<&Module, &Module> = BTreeMap::new();
    let mut frontier = vec![start];
    while !frontier.is_empty() {
        let mut next = Vec::new();
        for from in frontier {
            for to in graph.get(from).into_iter().flat_map(BTreeMap::keys) {
                if to == start {
                    return Some(close_cycle(start, from, &previous));
                }
                if !previous.contains_key(to) {
                    previous.insert(to, from);
                    next.push(to);
                }
            }
        }
        frontier = next;
    }
    None
}

/// The path from `start` to `last` and back to `start`.
fn close_cycle(start: &Module, last: &Module, previous: &BTreeMap<&Module, &Module>) -> Vec<Module> {
    let mut path = vec![start.clone()];
    let mut module = last;
    while module != start {
        path.push(module.clone());
        module = previous[module];
    }
    path.push(start.clone());
    path.reverse();
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cycle_of_three_modules_is_reported_once() {
        let tree = Tree::of(&[
            ("crates/group/src/a.rs", "//! A.\nuse crate::b::B;\n"),
            ("crates/group/src/b.rs", "//! A.\nuse crate::c::C;\n"),
            ("crates/group/src/c.rs", "//! A.\n\nuse crate::a::A;\n"),
        ]);

        let violations = check(&tree);

        assert_eq!(violations.len(), 1, "{violations:?}");
        assert!(violations[0].to_string().contains(
            "crates/group/src/a.rs:2: these modules import each other in a cycle: a -> b -> c -> a"
        ));
    }

    #[test]
    fn a_child_may_import_from_its_parent_but_siblings_make_a_cycle() {
        let parent = ("operator/src/plan.rs", "//! A.\nuse crate::plan::service::S;\n");
        let child = ("operator/src/plan/service.rs", "//! A.\nuse super::Plan;\nuse crate::plan::pods::P;\n");
        let sibling = ("operator/src/plan/pods.rs", "//! A.\nuse crate::plan::service::S;\n");

        assert_eq!(check(&Tree::of(&[parent, child])), []);
        assert_eq!(check(&Tree::of(&[parent, child, sibling])).len(), 1);
    }

    #[test]
    fn tests_and_roots_make_no_cycle() {
        let tree = Tree::of(&[
            ("crates/group/src/lib.rs", "//! A.\nmod a;\nmod b;\npub use a::A;\n"),
            ("crates/group/src/a.rs", "//! A.\nuse crate::b::B;\n"),
            ("crates/group/src/b.rs", "//! A.\n#[cfg(test)]\nmod tests { use crate::a::A; use super::*; }\n"),
            ("crates/ring/src/b.rs", "//! A.\nuse crate::a::A;\n"),
        ]);

        assert_eq!(check(&tree), []);
    }
}
