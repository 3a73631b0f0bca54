//! Tests which changes of a Rust API count as breaking, with the real rustdoc.

use std::fs;

use groupcache_tools::run;

use crate::crates::Crates;
use crate::exports::Scope;
use crate::{facts, rustdoc};

const SCOPE: Scope =
    Scope { public: &["library"], except: &["library::internal"], signature_only: &["library::connect"] };

/// An item before and after a change. In each, `$` stands for a name that no other case has.
type Change = (&'static str, &'static str);

const BREAKING: &[Change] = &[
    ("pub fn $() {}", ""),
    ("pub fn $() {}", "pub(crate) fn $() {}"),
    ("pub fn $() {}", "#[doc(hidden)] pub fn $() {}"),
    ("pub fn $(_: u32) {}", "pub fn $(_: u64) {}"),
    ("pub fn $() -> Option<u8> { None }", "pub fn $() -> Option<i8> { None }"),
    ("pub fn $(_: &str) {}", "pub fn $(_: &'static str) {}"),
    ("pub fn $() {}", "pub async fn $() {}"),
    ("pub const fn $() {}", "pub fn $() {}"),
    ("pub fn $<T>(_: T) {}", "pub fn $<T: Send>(_: T) {}"),
    ("pub fn $(_: impl Fn(u8)) {}", "pub fn $(_: impl Fn(u8) + Send) {}"),
    ("pub const $: u8 = 0;", "pub const $: u16 = 0;"),
    ("pub type $ = Vec<u8>;", "pub type $ = Vec<u16>;"),
    ("pub use std::time::Duration as $;", "pub use std::time::Instant as $;"),
    ("pub mod $ {}", ""),
    ("pub struct $ { pub a: u8 }", "pub struct $ { pub a: u8, pub b: u8 }"),
    ("pub struct $ { pub a: u8 }", "pub struct $ { pub a: u8, b: u8 }"),
    ("pub struct $ { pub a: u8 }", "#[non_exhaustive] pub struct $ { pub a: u8 }"),
    ("pub struct $ { pub a: u8, b: u8 }", "pub struct $ { pub a: i8, b: u8 }"),
    ("pub struct $(pub u8);", "pub struct $(pub u8, pub u8);"),
    ("#[derive(Clone)] pub struct $;", "pub struct $;"),
    ("pub struct $(u8);", "pub struct $(std::cell::Cell<u8>);"),
    ("pub struct $; impl $ { pub fn f(&self) {} }", "pub struct $; impl $ { pub fn f(&mut self) {} }"),
    (
        "pub struct $<T>(T); impl<T> $<T> { pub fn f() {} }",
        "pub struct $<T>(T); impl<T: Eq> $<T> { pub fn f() {} }",
    ),
    ("pub enum $ { A }", "pub enum $ { A, B }"),
    ("pub enum $ { A }", "pub enum $ { A, #[doc(hidden)] B }"),
    ("pub enum $ { A, B }", "pub enum $ { B, A }"),
    ("pub enum $ { A = 1 }", "pub enum $ { A = 2 }"),
    ("pub enum $ { A { a: u8 } }", "pub enum $ { A { a: u8, b: u8 } }"),
    ("#[non_exhaustive] pub enum $ { A, B }", "#[non_exhaustive] pub enum $ { A }"),
    ("pub trait $ {}", "pub trait $ { fn f(&self); }"),
    ("pub trait $ { fn f(&self) {} }", "pub trait $ { fn f(&self); }"),
    ("pub trait $ {}", "pub trait $: Send {}"),
    ("pub trait $ {}", "pub trait $ { fn f<T>(&self) {} }"),
    ("pub trait $ {} impl $ for u8 {}", "pub trait $ {}"),
    ("#[deprecated] #[doc(hidden)] pub fn $() {}", ""),
    (
        "mod $m { pub struct $ { pub a: u8 } } pub fn $f(_: $m::$) {}",
        "mod $m { pub struct $ { pub a: u8, pub b: u8 } } pub fn $f(_: $m::$) {}",
    ),
];

const COMPATIBLE: &[Change] = &[
    ("", "pub fn $() {}"),
    ("pub fn $(old: &u8) {}", "pub const fn $<'a>(new: &'a u8) {}"),
    ("pub fn $<T: Send + Sync>(_: T) {}", "pub fn $<T>(_: T) where T: Sync + Send {}"),
    ("#[doc(hidden)] pub fn $() {}", ""),
    ("pub struct $ { a: u8 }", "#[derive(Clone)] pub struct $ { b: u16, pub c: u8 }"),
    (
        "#[non_exhaustive] pub struct $ { pub a: u8 }",
        "#[non_exhaustive] pub struct $ { pub a: u8, pub b: u8 }",
    ),
    ("#[non_exhaustive] pub enum $ { A }", "#[non_exhaustive] pub enum $ { A, B }"),
    ("pub trait $ {}", "pub trait $ { fn f(&self) {} }"),
    ("pub struct $; impl $ { fn f() {} }", "pub struct $;"),
    ("pub struct $; pub fn $f(_: $) {}", "mod $m { pub struct $; } pub use $m::*; pub fn $f(_: $) {}"),
    ("pub fn $() {}", "pub fn $new() {} #[deprecated] #[doc(hidden)] pub fn $() {}"),
    (
        "pub struct $<T> { pub a: T } pub fn $f(_: $<u8>) {}",
        "pub struct $New<T> { pub a: T } #[deprecated] pub type $<T> = $New<T>; pub fn $f(_: $New<u8>) {}",
    ),
];

fn describe(source: &str) -> Crates {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path().join("lib.rs");
    let output = folder.path().join("json");
    fs::write(&root, source).unwrap();
    run::output(rustdoc::command("library", &root, &output).arg("--edition=2024")).unwrap();
    Crates::read(&output).unwrap()
}

fn breaks(before: &str, after: &str) -> Vec<String> {
    facts::compare(&describe(before), &describe(after), &SCOPE).unwrap().breaks
}

fn case_name(number: usize) -> String {
    format!("Case{number}_")
}

/// Makes all changes in one crate, because rustdoc takes a moment to start.
fn breaks_of_all(changes: &[Change]) -> Vec<String> {
    let mut before = String::new();
    let mut after = String::new();
    for (number, change) in changes.iter().enumerate() {
        before += &change.0.replace('$', &case_name(number));
        after += &change.1.replace('$', &case_name(number));
    }
    breaks(&before, &after)
}

#[test]
fn each_breaking_change_is_reported() {
    let found = breaks_of_all(BREAKING).join("\n");

    for (number, change) in BREAKING.iter().enumerate() {
        assert!(found.contains(&case_name(number)), "{change:?} is not among:\n{found}");
    }
}

#[test]
fn additions_moves_and_renames_with_an_alias_are_compatible() {
    assert_eq!(breaks_of_all(COMPATIBLE), [""; 0]);
}

#[test]
fn only_internal_types_that_the_api_reaches_are_frozen() {
    let source = "
        pub mod internal {
            pub struct Argument { pub nested: Nested }
            pub struct Nested { pub a: u8, NEW }
            pub struct Peers { pub a: u8, NEW }
            pub struct Unused { pub a: u8, NEW }
            impl From<Unused> for Argument { fn from(_: Unused) -> Self { loop {} } }
        }
        pub fn fill(_: internal::Argument) {}
        pub fn connect(_: internal::Peers) {}";

    let found = breaks(&source.replace("NEW", ""), &source.replace("NEW", "pub b: u8"));

    assert_eq!(
        found,
        ["library::internal::Nested has changed\n  \
          - can be constructed with the fields a\n  \
          + can be constructed with the fields a, b"]
    );
}
