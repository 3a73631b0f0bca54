//! Finds the paths by which an application can import items, and decides which of them are public API.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use rustdoc_types::{Attribute, Item, ItemEnum, Visibility};

use crate::crates::{Crates, ItemId};

/// What must stay compatible: the items of some modules, and the types that those reach.
pub(crate) struct Scope {
    /// Crates and modules, with their submodules.
    pub(crate) public: &'static [&'static str],
    /// Submodules that are internal.
    pub(crate) except: &'static [&'static str],
    /// Functions whose signatures must stay, but whose internal types may change.
    pub(crate) signature_only: &'static [&'static str],
}

/// A path and its item.
pub(crate) struct Export {
    pub(crate) path: String,
    /// The definition, or the import of a third party's item.
    pub(crate) target: ItemId,
    /// The position of its module in [`Scope::public`]; `None` if the path is internal.
    pub(crate) public: Option<usize>,
    is_deprecated: bool,
}

/// All paths into the crates of the scope. Of an item's paths, the one that best names it comes first.
///
/// # Errors
/// When a crate is missing.
pub(crate) fn find(crates: &Crates, scope: &Scope) -> Result<Vec<Export>> {
    let names: BTreeSet<&str> = scope.public.iter().filter_map(|module| module.split("::").next()).collect();
    let mut walk = Walk { crates, scope, found: Vec::new() };
    for name in names {
        walk.module(crates.root(name).with_context(|| format!("there is no crate {name}"))?, name, false);
    }
    walk.found.sort_by_cached_key(|export| {
        (export.public.is_none(), export.is_deprecated, export.public, export.path.len(), export.path.clone())
    });
    Ok(walk.found)
}

/// Whether an item is only for this project's own crates. Deprecated names are hidden too, but applications use them.
pub(crate) fn is_hidden(item: &Item) -> bool {
    item.deprecation.is_none() && item.attrs.contains(&Attribute::Other("#[doc(hidden)]".to_owned()))
}

struct Walk<'a> {
    crates: &'a Crates,
    scope: &'a Scope,
    found: Vec<Export>,
}

impl Walk<'_> {
    fn module(&mut self, module: ItemId, path: &str, in_hidden: bool) {
        let Some(Item { inner: ItemEnum::Module(content), .. }) = self.crates.item(module) else { return };
        for id in content.items.iter().map(|id| module.refers_to(*id)) {
            let Some(item) = self.crates.item(id).filter(|item| item.visibility == Visibility::Public) else {
                continue;
            };
            let (name, target) = match &item.inner {
                ItemEnum::Use(import) => {
                    (Some(&import.name), import.id.map_or(id, |used| id.refers_to(used)))
                }
                _ => (item.name.as_ref(), id),
            };
            let Some(name) = name else { continue };
            let is_deprecated = item.deprecation.is_some();
            let target = self.crates.definition(target).unwrap_or(target);
            let has_hidden_target = !is_deprecated && self.crates.item(target).is_some_and(is_hidden);
            let hidden = in_hidden || is_hidden(item) || has_hidden_target;
            if matches!(&item.inner, ItemEnum::Use(import) if import.is_glob) {
                self.module(target, path, hidden);
                continue;
            }
            let path = format!("{path}::{name}");
            self.module(target, &path, hidden);
            let public = if hidden { None } else { self.public_module(&path) };
            self.found.push(Export { path, target, public, is_deprecated });
        }
    }

    fn public_module(&self, path: &str) -> Option<usize> {
        if self.scope.except.iter().any(|module| is_within(path, module)) {
            return None;
        }
        self.scope.public.iter().position(|module| is_within(path, module))
    }
}

fn is_within(path: &str, module: &str) -> bool {
    path.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}
