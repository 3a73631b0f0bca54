//! Lists the facts about an API that applications can rely on. A release is compatible if all earlier facts still hold.
//!
//! Most facts say that something exists, so additions are allowed. Where an addition breaks code, a fact lists all
//! members: the fields of a struct that applications can construct, the variants of an exhaustive enum, and the
//! required items of a trait.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use anyhow::Result;
use rustdoc_types::{Attribute, Enum, Id, Impl, Item, ItemEnum, StructKind, Trait, VariantKind, Visibility};

use crate::crates::{Crates, ItemId};
use crate::exports::{self, Export, Scope, is_hidden};
use crate::signature::{Names, Writer};

/// The compiler also implements these by itself, but applications cannot name them.
const UNSTABLE_TRAITS: [&str; 2] = ["core::Freeze", "core::UnsafeUnpin"];

/// The facts about each item, by its name.
type Facts = BTreeMap<String, BTreeSet<String>>;

/// The result of comparing two releases.
pub(crate) struct Comparison {
    /// The size of the previous API.
    pub(crate) items: usize,
    /// A message for each item about which a fact no longer holds.
    pub(crate) breaks: Vec<String>,
}

/// # Errors
/// When a crate of the scope is missing.
pub(crate) fn compare(previous: &Crates, current: &Crates, scope: &Scope) -> Result<Comparison> {
    let old_exports = exports::find(previous, scope)?;
    let old = list(previous, &old_exports, &old_exports, scope);
    let new = list(current, &exports::find(current, scope)?, &old_exports, scope);
    let mut breaks = Vec::new();
    for (name, old_facts) in &old {
        let Some(new_facts) = new.get(name) else {
            breaks.push(format!("{name} was removed"));
            continue;
        };
        if !old_facts.is_subset(new_facts) {
            let mut lines = vec![format!("{name} has changed")];
            lines.extend(old_facts.difference(new_facts).map(|fact| format!("  - {fact}")));
            lines.extend(new_facts.difference(old_facts).map(|fact| format!("  + {fact}")));
            breaks.push(lines.join("\n"));
        }
    }
    Ok(Comparison { items: old.len(), breaks })
}

fn list(crates: &Crates, exports: &[Export], old_exports: &[Export], scope: &Scope) -> Facts {
    let mut paths = HashMap::new();
    for old in old_exports {
        for export in exports.iter().filter(|export| export.path == old.path) {
            paths.entry(export.target).or_insert(old.path.as_str());
        }
    }
    let names = Names { crates, paths };
    let mut listing =
        Listing { names: &names, scope, facts: Facts::new(), queue: Vec::new(), impls: Vec::new() };
    for export in exports.iter().filter(|export| export.public.is_some()) {
        listing.export(export);
    }
    let mut reached = HashSet::new();
    while let Some(id) = listing.queue.pop() {
        if let Some(item) = crates.item(id)
            && reached.insert(id)
        {
            listing.item(&names.of(id), id, item);
        }
    }
    for ConditionalImpl { name, fact, used } in std::mem::take(&mut listing.impls) {
        if used.iter().all(|id| reached.contains(id)) {
            listing.add(&name, fact);
        }
    }
    listing.facts
}

/// An implementation such as `From<Other>`, which is public API only if all its types are.
struct ConditionalImpl {
    name: String,
    fact: String,
    used: Vec<ItemId>,
}

struct Listing<'a> {
    names: &'a Names<'a>,
    scope: &'a Scope,
    facts: Facts,
    /// Items that the API reaches.
    queue: Vec<ItemId>,
    impls: Vec<ConditionalImpl>,
}

impl<'a> Listing<'a> {
    fn add(&mut self, name: &str, fact: impl Into<String>) {
        self.facts.entry(name.to_owned()).or_default().insert(fact.into());
    }

    /// The items that another one lists by their ids.
    fn members(&self, parent: ItemId, ids: &[Id]) -> Vec<(ItemId, &'a Item)> {
        let ids = ids.iter().map(|id| parent.refers_to(*id));
        ids.filter_map(|id| Some((id, self.names.crates.item(id)?))).collect()
    }

    fn export(&mut self, Export { path, target, .. }: &Export) {
        match self.names.crates.item(*target) {
            // A deprecated name of a function or a constant may be another item with the same type.
            Some(item @ Item { inner: ItemEnum::Function(_) | ItemEnum::Constant { .. }, .. }) => {
                self.item(path, *target, item);
            }
            Some(Item { inner: ItemEnum::Module(_), .. }) => self.add(path, "mod"),
            _ => {
                self.add(path, format!("is {}", self.names.of(*target)));
                self.queue.push(*target);
            }
        }
    }

    fn item(&mut self, name: &str, id: ItemId, item: &Item) {
        self.member(name, id, item, "");
    }

    /// Lists an item. `context` has the generics of its `impl` block.
    fn member(&mut self, name: &str, id: ItemId, item: &Item, context: &str) {
        let mut writer = Writer::new(self.names, id);
        let declaration = match &item.inner {
            ItemEnum::Struct(definition) => {
                match &definition.kind {
                    StructKind::Unit => self.fields(name, id, item, "no fields", &[]),
                    StructKind::Tuple(ids) => self.fields(name, id, item, "the elements", &present(ids)),
                    StructKind::Plain { fields, .. } => self.fields(name, id, item, "the fields", fields),
                }
                self.impls(name, id, &definition.impls);
                format!("struct{}", writer.generics(&definition.generics))
            }
            ItemEnum::Enum(definition) => {
                self.variants(name, id, item, definition);
                self.impls(name, id, &definition.impls);
                format!("enum{}", writer.generics(&definition.generics))
            }
            ItemEnum::Variant(variant) => {
                match &variant.kind {
                    VariantKind::Plain => self.fields(name, id, item, "no fields", &[]),
                    VariantKind::Tuple(ids) => self.fields(name, id, item, "the elements", &present(ids)),
                    VariantKind::Struct { fields, .. } => self.fields(name, id, item, "the fields", fields),
                }
                variant
                    .discriminant
                    .as_ref()
                    .map_or("variant".to_owned(), |it| format!("variant = {}", it.value))
            }
            ItemEnum::Trait(definition) => {
                self.trait_items(name, id, definition);
                format!(
                    "trait{}: {}",
                    writer.generics(&definition.generics),
                    writer.bounds(&definition.bounds)
                )
            }
            ItemEnum::Function(function) => {
                if function.header.is_const {
                    self.add(name, "can be called in constants");
                }
                writer.function(function)
            }
            ItemEnum::StructField(type_) => format!("field: {}", writer.type_(type_)),
            ItemEnum::Constant { type_, .. } | ItemEnum::AssocConst { type_, .. } => {
                format!("const: {}", writer.type_(type_))
            }
            ItemEnum::Static(value) => format!("static: {}", writer.type_(&value.type_)),
            ItemEnum::TypeAlias(alias) => {
                format!("type{} = {}", writer.generics(&alias.generics), writer.type_(&alias.type_))
            }
            ItemEnum::AssocType { type_: Some(type_), .. } => format!("type = {}", writer.type_(type_)),
            ItemEnum::AssocType { generics, bounds, .. } => {
                format!("type{}: {}", writer.generics(generics), writer.bounds(bounds))
            }
            other => format!("{:?}", other.item_kind()),
        };
        self.add(name, format!("{context}{declaration}"));
        if !self.scope.signature_only.contains(&name) {
            self.queue.append(&mut writer.used);
        }
    }

    fn fields(&mut self, name: &str, id: ItemId, parent: &Item, shape: &str, ids: &[Id]) {
        let mut visible = Vec::new();
        for (id, field) in self.members(id, ids) {
            if is_accessible(field) {
                self.item(&member_name(name, field), id, field);
                visible.extend(field.name.as_deref());
            }
        }
        if visible.len() == ids.len() && is_exhaustive(parent) {
            visible.sort_unstable();
            self.add(name, format!("can be constructed with {shape} {}", visible.join(", ")).trim_end());
        }
    }

    fn variants(&mut self, name: &str, id: ItemId, item: &Item, definition: &Enum) {
        let mut all = Vec::new();
        for (id, variant) in self.members(id, &definition.variants) {
            if !is_hidden(variant) {
                self.item(&member_name(name, variant), id, variant);
            }
            all.extend(variant.name.as_deref());
        }
        // In their order, which decides casts and comparisons.
        if is_exhaustive(item) {
            self.add(name, format!("has only the variants {}", all.join(", ")));
        }
    }

    fn trait_items(&mut self, name: &str, id: ItemId, definition: &Trait) {
        let mut required = Vec::new();
        for (id, member) in self.members(id, &definition.items) {
            if !is_hidden(member) {
                self.item(&member_name(name, member), id, member);
            }
            if is_required(member) {
                required.extend(member.name.as_deref());
            }
        }
        required.sort_unstable();
        self.add(name, format!("requires only [{}]", required.join(", ")));
        if definition.is_dyn_compatible {
            self.add(name, "can be a trait object");
        }
        self.impls(name, id, &definition.implementations);
    }

    fn impls(&mut self, name: &str, owner: ItemId, ids: &[Id]) {
        for (id, item) in self.members(owner, ids) {
            // A blanket implementation is listed with its trait, not with each type that it covers.
            if let ItemEnum::Impl(block) = &item.inner
                && block.blanket_impl.is_none()
                && !block.is_negative
                && !is_hidden(item)
            {
                self.impl_block(name, owner, id, block);
            }
        }
    }

    fn impl_block(&mut self, name: &str, owner: ItemId, id: ItemId, block: &Impl) {
        let mut writer = Writer::new(self.names, id);
        let generics = writer.generics(&block.generics);
        let target = writer.type_(&block.for_);
        let Some(trait_) = &block.trait_ else {
            let context = if target == name { String::new() } else { format!("impl{generics} {target}: ") };
            for (id, member) in self.members(id, &block.items) {
                if is_accessible(member) {
                    self.member(&member_name(name, member), id, member, &context);
                }
            }
            self.queue.append(&mut writer.used);
            return;
        };
        let trait_ = writer.path(trait_);
        if UNSTABLE_TRAITS.contains(&trait_.as_str()) {
            return;
        }
        let fact = format!("impl{generics} {trait_} for {target}");
        if writer.used.iter().all(|used| *used == owner) {
            for (id, member) in self.members(id, &block.items) {
                if matches!(member.inner, ItemEnum::AssocType { .. }) {
                    self.member(&member_name(name, member), id, member, &format!("{fact}: "));
                }
            }
        }
        self.impls.push(ConditionalImpl { name: name.to_owned(), fact, used: writer.used });
    }
}

fn member_name(parent: &str, member: &Item) -> String {
    format!("{parent}::{}", member.name.as_deref().unwrap_or_default())
}

/// The elements of a tuple. None is absent, because private items are documented too.
fn present(ids: &[Option<Id>]) -> Vec<Id> {
    ids.iter().flatten().copied().collect()
}

/// The fields of variants have no visibility of their own.
fn is_accessible(item: &Item) -> bool {
    matches!(item.visibility, Visibility::Public | Visibility::Default) && !is_hidden(item)
}

fn is_exhaustive(item: &Item) -> bool {
    !item.attrs.contains(&Attribute::NonExhaustive)
}

fn is_required(item: &Item) -> bool {
    match &item.inner {
        ItemEnum::Function(function) => !function.has_body,
        ItemEnum::AssocType { type_, .. } => type_.is_none(),
        ItemEnum::AssocConst { value, .. } => value.is_none(),
        _ => false,
    }
}
