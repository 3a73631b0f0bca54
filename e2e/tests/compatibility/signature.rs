//! Writes types and signatures as text that changes only if their meaning does, and collects the items that they use.
//!
//! The names of parameters and lifetimes are left out, and a type has one name however it was imported.

use std::collections::HashMap;

use rustdoc_types::{
    AssocItemConstraintKind, Function, FunctionSignature, GenericArg, GenericArgs, GenericBound,
    GenericParamDefKind, Generics, Path, Term, TraitBoundModifier, Type, WherePredicate,
};

use crate::crates::{Crates, ItemId};

/// The names of items. Each is a path of the previous release, so that moving or renaming a type changes no signature.
pub(crate) struct Names<'a> {
    pub(crate) crates: &'a Crates,
    pub(crate) paths: HashMap<ItemId, &'a str>,
}

impl Names<'_> {
    pub(crate) fn of(&self, id: ItemId) -> String {
        if let Some(defined) = self.crates.definition(id) {
            return match self.paths.get(&defined) {
                Some(path) => (*path).to_owned(),
                None => self.crates.item(defined).and_then(|item| item.name.clone()).unwrap_or_default(),
            };
        }
        // Third parties move items between their private modules.
        match self.crates.summary(id).map(|summary| summary.path.as_slice()) {
            Some([krate, .., name]) => format!("{krate}::{name}"),
            Some([krate]) => krate.clone(),
            _ => "?".to_owned(),
        }
    }
}

/// Writes the parts of one item's declaration.
pub(crate) struct Writer<'a> {
    names: &'a Names<'a>,
    item: ItemId,
    /// The project's own types and traits in what was written.
    pub(crate) used: Vec<ItemId>,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(names: &'a Names<'a>, item: ItemId) -> Self {
        Self { names, item, used: Vec::new() }
    }

    pub(crate) fn function(&mut self, function: &Function) -> String {
        let asynchronous = if function.header.is_async { "async " } else { "" };
        let unsafety = if function.header.is_unsafe { "unsafe " } else { "" };
        format!("{asynchronous}{unsafety}fn{}{}", self.generics(&function.generics), self.call(&function.sig))
    }

    fn call(&mut self, signature: &FunctionSignature) -> String {
        let mut inputs = Vec::new();
        for (name, input) in &signature.inputs {
            let receiver = if name == "self" { "self: " } else { "" };
            inputs.push(format!("{receiver}{}", self.type_(input)));
        }
        format!("({}){}", inputs.join(", "), self.output(signature.output.as_ref()))
    }

    fn output(&mut self, output: Option<&Type>) -> String {
        output.map(|output| format!(" -> {}", self.type_(output))).unwrap_or_default()
    }

    pub(crate) fn type_(&mut self, type_: &Type) -> String {
        match type_ {
            Type::ResolvedPath(path) => self.path(path),
            Type::Generic(name) | Type::Primitive(name) => name.clone(),
            Type::DynTrait(object) => {
                let mut traits: Vec<String> = object.traits.iter().map(|it| self.path(&it.trait_)).collect();
                traits.sort();
                format!("dyn {}", traits.join(" + "))
            }
            Type::ImplTrait(bounds) => format!("impl {}", self.bounds(bounds)),
            Type::FunctionPointer(function) => format!("fn{}", self.call(&function.sig)),
            Type::Tuple(types) => format!("({})", self.types(types)),
            Type::Slice(element) => format!("[{}]", self.type_(element)),
            Type::Array { type_, len } => format!("[{}; {len}]", self.type_(type_)),
            Type::Pat { type_, .. } => self.type_(type_),
            Type::Infer => "_".to_owned(),
            Type::RawPointer { is_mutable, type_ } => {
                format!("*{} {}", if *is_mutable { "mut" } else { "const" }, self.type_(type_))
            }
            Type::BorrowedRef { lifetime, is_mutable, type_ } => {
                let lifetime = if lifetime.as_deref() == Some("'static") { "'static " } else { "" };
                format!("&{lifetime}{}{}", if *is_mutable { "mut " } else { "" }, self.type_(type_))
            }
            Type::QualifiedPath { name, args, self_type, .. } => {
                format!("{}::{name}{}", self.type_(self_type), self.arguments(args.as_deref()))
            }
        }
    }

    fn types(&mut self, types: &[Type]) -> String {
        types.iter().map(|type_| self.type_(type_)).collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn path(&mut self, path: &Path) -> String {
        let id = self.item.refers_to(path.id);
        self.used.extend(self.names.crates.definition(id));
        format!("{}{}", self.names.of(id), self.arguments(path.args.as_deref()))
    }

    fn arguments(&mut self, arguments: Option<&GenericArgs>) -> String {
        let (arguments, constraints) = match arguments {
            Some(GenericArgs::AngleBracketed { args, constraints }) => (args, constraints),
            Some(GenericArgs::Parenthesized { inputs, output }) => {
                return format!("({}){}", self.types(inputs), self.output(output.as_ref()));
            }
            Some(GenericArgs::ReturnTypeNotation) | None => return String::new(),
        };
        let mut parts = Vec::new();
        for argument in arguments {
            match argument {
                GenericArg::Type(type_) => parts.push(self.type_(type_)),
                GenericArg::Const(constant) => parts.push(constant.expr.clone()),
                GenericArg::Lifetime(name) if name == "'static" => parts.push(name.clone()),
                GenericArg::Lifetime(_) | GenericArg::Infer => {}
            }
        }
        for constraint in constraints {
            let value = match &constraint.binding {
                AssocItemConstraintKind::Equality(Term::Type(type_)) => self.type_(type_),
                AssocItemConstraintKind::Equality(Term::Constant(constant)) => constant.expr.clone(),
                AssocItemConstraintKind::Constraint(bounds) => format!("impl {}", self.bounds(bounds)),
            };
            parts.push(format!("{} = {value}", constraint.name));
        }
        in_angle_brackets(&parts)
    }

    pub(crate) fn bounds(&mut self, bounds: &[GenericBound]) -> String {
        let mut parts = self.each_bound(bounds);
        parts.sort();
        parts.join(" + ")
    }

    fn each_bound(&mut self, bounds: &[GenericBound]) -> Vec<String> {
        let mut parts = Vec::new();
        for bound in bounds {
            match bound {
                GenericBound::TraitBound { trait_, modifier: TraitBoundModifier::Maybe, .. } => {
                    parts.push(format!("?{}", self.path(trait_)));
                }
                GenericBound::TraitBound { trait_, .. } => parts.push(self.path(trait_)),
                GenericBound::Outlives(name) if name == "'static" => parts.push(name.clone()),
                GenericBound::Outlives(_) => {}
                GenericBound::Use(captured) => parts.push(format!("use<{} parameters>", captured.len())),
            }
        }
        parts
    }

    /// The parameters, and then their bounds in one order, whether or not they are in a `where` clause.
    pub(crate) fn generics(&mut self, generics: &Generics) -> String {
        let mut parts = Vec::new();
        let mut conditions = Vec::new();
        for parameter in &generics.params {
            let name = &parameter.name;
            match &parameter.kind {
                GenericParamDefKind::Type { bounds, default, is_synthetic: false } => {
                    match default {
                        Some(default) => parts.push(format!("{name} = {}", self.type_(default))),
                        None => parts.push(name.clone()),
                    }
                    conditions.extend(self.conditions(name, bounds));
                }
                GenericParamDefKind::Const { type_, .. } => {
                    parts.push(format!("const {name}: {}", self.type_(type_)));
                }
                // A synthetic parameter repeats an `impl Trait` among the inputs.
                GenericParamDefKind::Type { .. } | GenericParamDefKind::Lifetime { .. } => {}
            }
        }
        for predicate in &generics.where_predicates {
            if let WherePredicate::BoundPredicate { type_, bounds, .. } = predicate {
                let subject = self.type_(type_);
                conditions.extend(self.conditions(&subject, bounds));
            }
        }
        conditions.sort();
        parts.append(&mut conditions);
        in_angle_brackets(&parts)
    }

    fn conditions(&mut self, subject: &str, bounds: &[GenericBound]) -> Vec<String> {
        self.each_bound(bounds).iter().map(|bound| format!("{subject}: {bound}")).collect()
    }
}

fn in_angle_brackets(parts: &[String]) -> String {
    if parts.is_empty() { String::new() } else { format!("<{}>", parts.join(", ")) }
}
