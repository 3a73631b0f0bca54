//! The ETag of a value, which nodes and clients compute alike.

use std::fmt;
use std::str::FromStr;

use crate::hash::xxh64;

/// The digits of an ETag.
const DIGITS: usize = 16;

/// The entity tag of a value: its XXH64. Equal values have equal tags, whenever they were stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ETag(u64);

impl ETag {
    /// The tag of this value.
    #[must_use]
    pub fn of(value: &[u8]) -> Self {
        ETag(xxh64(value))
    }

    /// The hexadecimal digits, which HTTP puts in quotes. `format!` takes longer than finding a cached value.
    #[must_use]
    pub fn digits(self) -> [u8; DIGITS] {
        std::array::from_fn(|at| b"0123456789abcdef"[(self.0 >> (60 - 4 * at)) as usize & 15])
    }
}

impl fmt::Display for ETag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.digits().escape_ascii())
    }
}

/// The error for a string that is not a valid ETag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidETag;

impl fmt::Display for InvalidETag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an ETag is {DIGITS} hexadecimal digits, with or without quotes")
    }
}

impl std::error::Error for InvalidETag {}

impl FromStr for ETag {
    type Err = InvalidETag;

    fn from_str(text: &str) -> Result<Self, InvalidETag> {
        let digits = text.strip_prefix('"').and_then(|text| text.strip_suffix('"')).unwrap_or(text);
        if digits.len() != DIGITS || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(InvalidETag);
        }
        u64::from_str_radix(digits, 16).map(ETag).map_err(|_| InvalidETag)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_is_read_as_it_is_written() {
        let tag = ETag::of(b"");
        assert_eq!(tag.to_string(), "ef46db3751d8e999");
        assert_eq!(["ef46db3751d8e999", "\"ef46db3751d8e999\""].map(str::parse), [Ok(tag); 2]);
        for invalid in ["", "*", "ef46", "\"ef46db3751d8e999", "+f46db3751d8e999"] {
            assert_eq!(invalid.parse::<ETag>(), Err(InvalidETag), "{invalid}");
        }
    }
}
