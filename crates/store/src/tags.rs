//! Tags: names by which entries can be invalidated together, and their limits.

use thiserror::Error;

/// The maximum length of a tag. A tag is any text of at least one byte.
pub const MAX_TAG_BYTES: usize = u8::MAX as usize;

/// The maximum number of tags of one value: enough for one on each item of a long list.
pub const MAX_TAGS: usize = 1024;

/// The maximum length of all tags of one value, as at common CDNs.
pub const MAX_TOTAL_TAG_BYTES: usize = 16 << 10;

/// Why tags are not valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TagError {
    /// A tag is empty, or longer than [`MAX_TAG_BYTES`].
    #[error("a tag is {0} bytes long; it must be 1 to {MAX_TAG_BYTES} bytes")]
    Length(usize),
    /// A tag is not text.
    #[error("a tag is not valid UTF-8")]
    NotText,
    /// A value has more than [`MAX_TAGS`] tags, or more than [`MAX_TOTAL_TAG_BYTES`] of them.
    #[error("a value may have at most {MAX_TAGS} tags, of {MAX_TOTAL_TAG_BYTES} bytes in total")]
    TooMany,
}

/// Checks one tag, and returns it as text.
///
/// # Errors
/// See [`TagError`].
pub fn check_tag(tag: &[u8]) -> Result<&str, TagError> {
    if !(1..=MAX_TAG_BYTES).contains(&tag.len()) {
        return Err(TagError::Length(tag.len()));
    }
    std::str::from_utf8(tag).map_err(|_| TagError::NotText)
}
