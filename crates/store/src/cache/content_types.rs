//! Stores each content type once per process, so that a record needs only its number.
//!
//! The number replaces the text in the record's metadata, as a byte that no content type may contain.

use std::sync::OnceLock;

use crate::metadata::Metadata;

/// The bytes from this one on are not ASCII.
const FIRST_NUMBER: u8 = 0x80;

/// The content type is the first field of encoded metadata: its number 0, its length, and its text.
const FIELD: u8 = 0;
const FIELD_HEADER_BYTES: usize = 2;

/// Each is an encoded field. They are never removed; further types stay in their records.
static FIELDS: [OnceLock<Box<[u8]>>; 128] = [const { OnceLock::new() }; 128];

/// The field that stands for a content type.
pub(super) type ShortField = [u8; 3];

/// The short form of the first field, and the length of the one that it replaces.
pub(super) fn shorten(encoded: &[u8]) -> Option<(ShortField, usize)> {
    let [FIELD, length, ..] = *encoded else { return None };
    let field = encoded.get(..FIELD_HEADER_BYTES + usize::from(length))?;
    // Each of these has a boundary of its own, and would fill the table.
    if field[FIELD_HEADER_BYTES..].starts_with(b"multipart/") {
        return None;
    }
    let index = FIELDS.iter().position(|known| **known.get_or_init(|| field.into()) == *field)?;
    Some(([FIELD, 1, FIRST_NUMBER + index as u8], field.len()))
}

/// The metadata, if its stored form has the number of a content type.
#[inline]
pub(super) fn restore(stored: &[u8]) -> Option<Metadata> {
    let [FIELD, 1, number @ FIRST_NUMBER..=u8::MAX, ref others @ ..] = *stored else { return None };
    let field: &'static [u8] = FIELDS[usize::from(number - FIRST_NUMBER)].get()?;
    let encoded = if others.is_empty() { field.into() } else { [field, others].concat().into() };
    Some(Metadata::from_encoded(encoded))
}
