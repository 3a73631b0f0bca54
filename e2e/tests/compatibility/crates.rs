//! The items of several crates as rustdoc describes them, with references that lead from one crate to another.

use std::collections::HashMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use rustdoc_types::{
    Crate, FORMAT_VERSION, GenericArg, GenericArgs, Id, Item, ItemEnum, ItemKind, ItemSummary, Struct,
    StructKind, Type, TypeAlias, Visibility,
};

/// An item as one crate knows it. rustdoc numbers the items separately for each crate, including imported ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ItemId {
    krate: usize,
    id: Id,
}

impl ItemId {
    /// An item that the description of this one refers to.
    pub(crate) fn refers_to(self, id: Id) -> Self {
        Self { id, ..self }
    }
}

/// The crates of one release.
#[derive(Clone)]
pub(crate) struct Crates {
    crates: Vec<Crate>,
    /// The items by the path of their definition, which is the same in all crates.
    definitions: HashMap<(Vec<String>, ItemKind), ItemId>,
}

impl Crates {
    /// Reads all files of a directory.
    ///
    /// # Errors
    /// When the compiler writes another version of the format.
    pub(crate) fn read(folder: &Path) -> Result<Self> {
        let advice = "unknown format of rustdoc's JSON: use the Rust version of the Dockerfile, or update rustdoc-types";
        let mut crates = Vec::new();
        let mut definitions = HashMap::new();
        for file in fs::read_dir(folder)? {
            let described: Crate = serde_json::from_slice(&fs::read(file?.path())?).context(advice)?;
            ensure!(described.format_version == FORMAT_VERSION, advice);
            for (id, summary) in described.paths.iter().filter(|(_, summary)| summary.crate_id == 0) {
                definitions
                    .insert((summary.path.clone(), summary.kind), ItemId { krate: crates.len(), id: *id });
            }
            crates.push(described);
        }
        Ok(Self { crates, definitions })
    }

    /// The root module of a crate.
    pub(crate) fn root(&self, name: &str) -> Option<ItemId> {
        self.definitions.get(&(vec![name.to_owned()], ItemKind::Module)).copied()
    }

    /// An item that is defined in the crate of this id.
    pub(crate) fn item(&self, id: ItemId) -> Option<&Item> {
        self.crates[id.krate].index.get(&id.id).filter(|item| item.crate_id == 0)
    }

    pub(crate) fn summary(&self, id: ItemId) -> Option<&ItemSummary> {
        self.crates[id.krate].paths.get(&id.id)
    }

    /// The definition of an item, behind imports and behind aliases that only rename it. `None` for third parties.
    pub(crate) fn definition(&self, id: ItemId) -> Option<ItemId> {
        let Some(item) = self.item(id) else {
            let summary = self.summary(id)?;
            let defined = self.definitions.get(&(summary.path.clone(), summary.kind))?;
            return self.definition(*defined);
        };
        if let ItemEnum::TypeAlias(alias) = &item.inner
            && let Some(renamed) = renamed_type(alias)
        {
            return self.definition(id.refers_to(renamed)).or(Some(id));
        }
        Some(id)
    }

    /// A copy in which the struct with this name has one more public field.
    ///
    /// # Errors
    /// When there is no such struct.
    pub(crate) fn with_new_field(&self, name: &str) -> Result<Self> {
        let mut copy = self.clone();
        let id = Id(u32::MAX);
        let mut is_found = false;
        for Crate { index, .. } in &mut copy.crates {
            let Some(item) = index.values_mut().find(|item| is_struct(item, name)) else { continue };
            let ItemEnum::Struct(Struct { kind: StructKind::Plain { fields, .. }, .. }) = &mut item.inner
            else {
                bail!("{name} has no named fields");
            };
            fields.push(id);
            let inner = ItemEnum::StructField(Type::Primitive("bool".to_owned()));
            let field = Item { id, name: Some("added".to_owned()), inner, ..item.clone() };
            index.insert(id, field);
            is_found = true;
        }
        ensure!(is_found, "there is no public struct {name}");
        Ok(copy)
    }
}

fn is_struct(item: &Item, name: &str) -> bool {
    let is_public = item.visibility == Visibility::Public;
    is_public && item.name.as_deref() == Some(name) && matches!(item.inner, ItemEnum::Struct(_))
}

/// The target of an alias of the form `type Old<T> = New<T>`.
fn renamed_type(alias: &TypeAlias) -> Option<Id> {
    let Type::ResolvedPath(target) = &alias.type_ else { return None };
    let mut passed = Vec::new();
    if let Some(GenericArgs::AngleBracketed { args, .. }) = target.args.as_deref() {
        for argument in args {
            let (GenericArg::Lifetime(name) | GenericArg::Type(Type::Generic(name))) = argument else {
                return None;
            };
            passed.push(name);
        }
    }
    if alias.generics.params.iter().map(|parameter| &parameter.name).eq(passed) {
        Some(target.id)
    } else {
        None
    }
}
