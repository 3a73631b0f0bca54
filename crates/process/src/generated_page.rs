//! Keeps the generated sections of a documentation page up to date, from a test.

use std::path::Path;
use std::{env, fs};

/// The environment variable that makes the tests write a page instead of checking it. `cargo xtask reference` sets it.
const WRITE: &str = "GROUPCACHE_WRITE_REFERENCE";

/// Checks that `update`, which generates the section under `heading`, leaves the page as it is. `page_path` is relative
/// to the repository.
///
/// # Panics
/// If the page differs, lacks the section, or cannot be read or written.
pub(crate) fn check(page_path: &str, heading: &str, update: impl FnOnce(&str) -> Option<String>) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page_path);
    let page = fs::read_to_string(&path).expect("the page is readable");
    let updated = update(&page).expect("the page has the section");
    if env::var_os(WRITE).is_some() {
        fs::write(path, updated).expect("the page is writable");
    } else {
        assert!(page == updated, "{page_path} is stale under {heading}; run `cargo xtask reference`");
    }
}
