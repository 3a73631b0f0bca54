//! The generated files of the repository, with their expected content.

use crate::{fields, manifest, reference, schema};

/// Returns each file's path, relative to the repository root, and its content.
///
/// # Errors
/// If the CRD cannot be serialized, which does not happen in practice.
pub fn files() -> Result<[(&'static str, String); 4], Box<dyn std::error::Error>> {
    Ok([
        (manifest::PLAIN_PATH, manifest::plain()?),
        (reference::PATH, reference::page(&manifest::definition()?)),
        (fields::PATH, fields::list(&manifest::definition()?)),
        (schema::PATH, schema::compact(&manifest::definition()?)),
    ])
}
