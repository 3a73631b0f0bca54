//! What the source says about a value: its content type, its validators, its limits for stale use and its tags.
//!
//! The fields are encoded in one buffer, which the store keeps next to the value. Each has a number, a length and its
//! bytes, so a field that is not set takes no space. Each tag is a field of its own.

use std::collections::BTreeSet;
use std::fmt::{self, Debug, Formatter};
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;

use crate::tags::{MAX_TAGS, MAX_TOTAL_TAG_BYTES, TagError, check_tag};
use crate::value::Entry;

/// The maximum length of a content type or validator.
pub const MAX_TEXT_BYTES: usize = u8::MAX as usize;

/// The metadata of a value. Cheap to clone.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Metadata(
    /// The fields in the order of their numbers. `None` instead of an empty buffer, which would take a call to drop.
    Option<Bytes>,
);

/// The number of a field. Key-value groups send the encoded form to other releases, but have no age and no tags.
#[derive(Clone, Copy)]
enum Field {
    ContentType,
    ETag,
    LastModified,
    HttpStatus,
    MaxAge,
    StaleWhileRevalidate,
    StaleIfError,
    SourceAge,
    /// It is empty.
    Private,
    Vary,
    CdnLimits,
    SurrogateLimits,
    /// Stands for the tags. It is empty, or [`INVALID_TAGS`].
    UnknownTags,
    Tag,
}

/// The source has sent tags that cannot be stored.
const INVALID_TAGS: &[u8] = &[1];

/// The time limits that one header of a response states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimeLimits {
    /// See [`Metadata::max_age`].
    pub max_age: Option<Duration>,
    /// See [`Metadata::stale_while_revalidate`].
    pub stale_while_revalidate: Option<Duration>,
    /// See [`Metadata::stale_if_error`].
    pub stale_if_error: Option<Duration>,
}

/// Why a text cannot be stored as metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum MetadataError {
    /// The text is empty, or longer than [`MAX_TEXT_BYTES`].
    #[error("the {field} is {len} bytes long; it must be 1 to {MAX_TEXT_BYTES} bytes")]
    Length {
        /// The name of the field.
        field: &'static str,
        /// The text's length in bytes.
        len: usize,
    },
    /// The text is not a valid value of an HTTP header.
    #[error("the {field} may contain only printable ASCII characters")]
    NotPrintable {
        /// The name of the field.
        field: &'static str,
    },
}

impl Metadata {
    /// No metadata.
    pub const NONE: Metadata = Metadata(None);

    /// True if no field is set.
    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The bytes that the fields take, at most about 1 KiB without the tags.
    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        self.encoded().len()
    }

    /// The media type of the value.
    #[inline]
    #[must_use]
    pub fn content_type(&self) -> Option<&str> {
        self.text(Field::ContentType)
    }

    /// The source's entity tag, as the source sent it.
    #[must_use]
    pub fn etag(&self) -> Option<&str> {
        self.text(Field::ETag)
    }

    /// The source's modification date, as the source sent it.
    #[must_use]
    pub fn last_modified(&self) -> Option<&str> {
        self.text(Field::LastModified)
    }

    /// True if the source can be asked whether the value has changed.
    #[must_use]
    pub fn has_validators(&self) -> bool {
        has_validators(self.encoded())
    }

    /// The source's HTTP status, unless it was 200 for a value or 404 for "no such key".
    #[must_use]
    pub fn http_status(&self) -> Option<u16> {
        Some(u16::from_le_bytes(self.field(Field::HttpStatus)?.try_into().ok()?))
    }

    /// The freshness lifetime that the source stated. The cache only keeps it for the loader, which needs it if a
    /// revalidation states none.
    #[must_use]
    pub fn max_age(&self) -> Option<Duration> {
        self.time(Field::MaxAge)
    }

    /// How long after its expiry the value may be served during a refresh. It can only shorten the group's setting.
    #[must_use]
    pub fn stale_while_revalidate(&self) -> Option<Duration> {
        self.time(Field::StaleWhileRevalidate)
    }

    /// How long after its expiry the value may be served if the source fails. It can only shorten the group's setting.
    #[must_use]
    pub fn stale_if_error(&self) -> Option<Duration> {
        self.time(Field::StaleIfError)
    }

    /// How long the value had been in other caches when it was loaded. Only the node that loaded it knows.
    #[must_use]
    pub fn source_age(&self) -> Duration {
        self.time(Field::SourceAge).unwrap_or_default()
    }

    /// The limits of `CDN-Cache-Control`. The cache only keeps them for the loader, because a 304 need not repeat them.
    #[must_use]
    pub fn cdn_limits(&self) -> TimeLimits {
        self.limits(Field::CdnLimits)
    }

    /// Like [`Metadata::cdn_limits`], for `Surrogate-Control`.
    #[must_use]
    pub fn surrogate_limits(&self) -> TimeLimits {
        self.limits(Field::SurrogateLimits)
    }

    /// True if the source meant the value for one caller. It is not cached, and the other Gets that have waited for it
    /// load their own.
    #[inline]
    #[must_use]
    pub fn is_private(&self) -> bool {
        self.field(Field::Private).is_some()
    }

    /// The request headers on which the source's response depends, in the form that the HTTP loader gives them.
    #[inline]
    #[must_use]
    pub fn vary(&self) -> Option<&str> {
        self.text(Field::Vary)
    }

    /// The tags by which the value can be invalidated.
    pub fn tags(&self) -> impl Iterator<Item = &str> {
        self.stored_tags().iter().filter_map(|tag| std::str::from_utf8(tag).ok())
    }

    /// True if the value may have tags that are not known. Removing any tag invalidates it.
    #[must_use]
    pub fn has_unknown_tags(&self) -> bool {
        self.stored_tags().are_unknown()
    }

    /// True if [`Metadata::set_source_tags`] was given invalid tags. Such a value is served, but not cached.
    #[must_use]
    pub fn has_invalid_tags(&self) -> bool {
        self.field(Field::UnknownTags) == Some(INVALID_TAGS)
    }

    /// The tags in the form that the store keeps.
    #[must_use]
    pub fn stored_tags(&self) -> StoredTags<'_> {
        StoredTags(self.encoded())
    }

    /// Replaces [`Metadata::tags`].
    ///
    /// # Errors
    /// See [`TagError`]. Nothing is changed.
    pub fn set_tags(&mut self, tags: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<(), TagError> {
        let mut fields = Vec::new();
        let mut bytes = 0;
        for (earlier, tag) in tags.into_iter().enumerate() {
            let tag = check_tag(tag.as_ref())?;
            bytes += tag.len();
            if earlier >= MAX_TAGS || bytes > MAX_TOTAL_TAG_BYTES {
                return Err(TagError::TooMany);
            }
            push_field(&mut fields, Field::Tag as u8, tag.as_bytes());
        }
        self.replace_tags(&fields);
        Ok(())
    }

    /// Like [`Metadata::set_tags`], for a loader: invalid tags do not fail the load, but keep the value from being
    /// cached.
    pub fn set_source_tags(&mut self, tags: impl IntoIterator<Item = impl AsRef<[u8]>>) {
        if self.set_tags(tags).is_err() {
            self.set_unknown_tags();
            self.set(Field::UnknownTags, Some(INVALID_TAGS));
        }
    }

    /// Replaces the tags by unknown ones; see [`Metadata::has_unknown_tags`].
    pub fn set_unknown_tags(&mut self) {
        self.replace_tags(&[Field::UnknownTags as u8, 0]);
    }

    /// Adds the tags of `other`, as [`Metadata::set_source_tags`] would. If either has unknown tags, so has the result.
    pub fn inherit_tags(&mut self, other: &Metadata) {
        if self.has_unknown_tags() {
            return;
        }
        if self.stored_tags().is_empty() || other.has_unknown_tags() {
            return self.replace_tags(&other.encoded()[other.tags_start()..]);
        }
        let own = self.clone();
        let both: BTreeSet<&[u8]> = own.stored_tags().iter().chain(other.stored_tags().iter()).collect();
        self.set_source_tags(both);
    }

    fn tags_start(&self) -> usize {
        let others = self.fields().take_while(|(number, _)| *number < Field::UnknownTags as u8);
        others.map(|(_, bytes)| 2 + bytes.len()).sum()
    }

    fn replace_tags(&mut self, fields: &[u8]) {
        let (others, tags) = self.encoded().split_at(self.tags_start());
        if tags != fields {
            let encoded = [others, fields].concat();
            self.0 = (!encoded.is_empty()).then(|| encoded.into());
        }
    }

    /// Sets [`Metadata::content_type`].
    ///
    /// # Errors
    /// See [`MetadataError`]. Nothing is changed.
    pub fn set_content_type(&mut self, text: impl AsRef<[u8]>) -> Result<(), MetadataError> {
        self.set_text(Field::ContentType, "content type", text.as_ref())
    }

    /// Sets [`Metadata::etag`].
    ///
    /// # Errors
    /// See [`MetadataError`]. Nothing is changed.
    pub fn set_etag(&mut self, text: impl AsRef<[u8]>) -> Result<(), MetadataError> {
        self.set_text(Field::ETag, "ETag", text.as_ref())
    }

    /// Sets [`Metadata::last_modified`].
    ///
    /// # Errors
    /// See [`MetadataError`]. Nothing is changed.
    pub fn set_last_modified(&mut self, text: impl AsRef<[u8]>) -> Result<(), MetadataError> {
        self.set_text(Field::LastModified, "modification date", text.as_ref())
    }

    /// Sets [`Metadata::http_status`].
    pub fn set_http_status(&mut self, status: u16) {
        self.set(Field::HttpStatus, Some(&status.to_le_bytes()));
    }

    /// Sets or clears [`Metadata::max_age`].
    pub fn set_max_age(&mut self, time: Option<Duration>) {
        self.set_time(Field::MaxAge, time);
    }

    /// Sets or clears [`Metadata::stale_while_revalidate`].
    pub fn set_stale_while_revalidate(&mut self, time: Option<Duration>) {
        self.set_time(Field::StaleWhileRevalidate, time);
    }

    /// Sets or clears [`Metadata::stale_if_error`].
    pub fn set_stale_if_error(&mut self, time: Option<Duration>) {
        self.set_time(Field::StaleIfError, time);
    }

    /// Sets [`Metadata::source_age`].
    pub fn set_source_age(&mut self, age: Duration) {
        self.set_time(Field::SourceAge, (!age.is_zero()).then_some(age));
    }

    /// Sets [`Metadata::cdn_limits`].
    pub fn set_cdn_limits(&mut self, limits: TimeLimits) {
        self.set_limits(Field::CdnLimits, limits);
    }

    /// Sets [`Metadata::surrogate_limits`].
    pub fn set_surrogate_limits(&mut self, limits: TimeLimits) {
        self.set_limits(Field::SurrogateLimits, limits);
    }

    /// Sets or clears [`Metadata::is_private`].
    pub fn set_private(&mut self, is_private: bool) {
        self.set(Field::Private, is_private.then_some(&[]));
    }

    /// Sets [`Metadata::vary`].
    ///
    /// # Errors
    /// See [`MetadataError`]. Nothing is changed.
    pub fn set_vary(&mut self, names: impl AsRef<[u8]>) -> Result<(), MetadataError> {
        self.set_text(Field::Vary, "list of varying headers", names.as_ref())
    }

    /// The metadata whose [`Metadata::encoded`] form the store has kept.
    #[must_use]
    pub fn from_encoded(bytes: Bytes) -> Self {
        Metadata((!bytes.is_empty()).then_some(bytes))
    }

    /// The form that the store keeps.
    #[inline]
    #[must_use]
    pub fn encoded(&self) -> &[u8] {
        self.0.as_deref().unwrap_or_default()
    }

    #[inline]
    fn fields(&self) -> impl Iterator<Item = (u8, &[u8])> {
        fields(self.encoded())
    }

    #[inline]
    fn field(&self, field: Field) -> Option<&[u8]> {
        find_field(self.encoded(), field)
    }

    #[inline]
    fn text(&self, field: Field) -> Option<&str> {
        std::str::from_utf8(self.field(field)?).ok()
    }

    fn time(&self, field: Field) -> Option<Duration> {
        Some(Duration::from_millis(u64::from_le_bytes(self.field(field)?.try_into().ok()?)))
    }

    /// Limits are encoded as nested fields.
    fn limits(&self, field: Field) -> TimeLimits {
        let Some(bytes) = self.field(field) else { return TimeLimits::default() };
        let nested = Metadata::from_encoded(Bytes::copy_from_slice(bytes));
        TimeLimits {
            max_age: nested.max_age(),
            stale_while_revalidate: nested.stale_while_revalidate(),
            stale_if_error: nested.stale_if_error(),
        }
    }

    fn set_limits(&mut self, field: Field, limits: TimeLimits) {
        let mut nested = Metadata::NONE;
        nested.set_max_age(limits.max_age);
        nested.set_stale_while_revalidate(limits.stale_while_revalidate);
        nested.set_stale_if_error(limits.stale_if_error);
        self.set(field, nested.0.as_deref());
    }

    fn set_text(&mut self, field: Field, name: &'static str, text: &[u8]) -> Result<(), MetadataError> {
        if !(1..=MAX_TEXT_BYTES).contains(&text.len()) {
            return Err(MetadataError::Length { field: name, len: text.len() });
        }
        if !text.iter().all(|byte| matches!(byte, b' '..=b'~' | b'\t')) {
            return Err(MetadataError::NotPrintable { field: name });
        }
        self.set(field, Some(text));
        Ok(())
    }

    fn set_time(&mut self, field: Field, time: Option<Duration>) {
        let millis = time.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX).to_le_bytes());
        self.set(field, millis.as_ref().map(|bytes| &bytes[..]));
    }

    fn set(&mut self, field: Field, bytes: Option<&[u8]>) {
        if self.field(field) == bytes {
            return;
        }
        let before = self.fields().filter(|(number, _)| *number < field as u8);
        let after = self.fields().filter(|(number, _)| *number > field as u8);
        let mut encoded = Vec::with_capacity(self.len() + bytes.map_or(0, |bytes| 2 + bytes.len()));
        for (number, bytes) in before.chain(bytes.map(|bytes| (field as u8, bytes))).chain(after) {
            push_field(&mut encoded, number, bytes);
        }
        self.0 = (!encoded.is_empty()).then(|| encoded.into());
    }
}

/// [`Metadata::has_validators`] for the encoded form.
pub(crate) fn has_validators(encoded: &[u8]) -> bool {
    find_field(encoded, Field::ETag).or(find_field(encoded, Field::LastModified)).is_some()
}

/// The number and bytes of each field.
#[inline]
fn fields(mut encoded: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (&[number, len], after) = encoded.split_first_chunk()?;
        let (bytes, after) = after.split_at_checked(len.into())?;
        encoded = after;
        Some((number, bytes))
    })
}

#[inline]
fn find_field(encoded: &[u8], field: Field) -> Option<&[u8]> {
    let (number, bytes) = fields(encoded).find(|(number, _)| *number >= field as u8)?;
    (number == field as u8).then_some(bytes)
}

fn push_field(encoded: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    encoded.extend([number, bytes.len() as u8]);
    encoded.extend(bytes);
}

/// The tags in encoded metadata. Reading them neither validates text nor touches a reference count.
#[derive(Clone, Copy, Debug)]
pub struct StoredTags<'a>(pub(crate) &'a [u8]);

impl<'a> StoredTags<'a> {
    /// The tags of something that may depend on any tag.
    pub const UNKNOWN: Self = StoredTags(&[Field::UnknownTags as u8, 0]);

    /// True if there are certainly no tags.
    #[must_use]
    pub fn is_empty(self) -> bool {
        fields(self.0).all(|(number, _)| number < Field::UnknownTags as u8)
    }

    /// See [`Metadata::has_unknown_tags`].
    #[must_use]
    pub fn are_unknown(self) -> bool {
        find_field(self.0, Field::UnknownTags).is_some()
    }

    /// The known tags.
    pub fn iter(self) -> impl Iterator<Item = &'a [u8]> {
        fields(self.0).filter(|(number, _)| *number == Field::Tag as u8).map(|(_, tag)| tag)
    }
}

impl Debug for Metadata {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return f.write_str("Metadata::NONE");
        }
        f.debug_struct("Metadata")
            .field("content_type", &self.content_type())
            .field("etag", &self.etag())
            .field("last_modified", &self.last_modified())
            .field("http_status", &self.http_status())
            .field("max_age", &self.max_age())
            .field("stale_while_revalidate", &self.stale_while_revalidate())
            .field("stale_if_error", &self.stale_if_error())
            .field("source_age", &self.source_age())
            .field("is_private", &self.is_private())
            .field("vary", &self.vary())
            .field("cdn_limits", &self.cdn_limits())
            .field("surrogate_limits", &self.surrogate_limits())
            .field("tags", &(!self.has_unknown_tags()).then(|| self.tags().collect::<Vec<_>>()))
            .finish()
    }
}

/// An entry with its metadata: what caches hold and nodes send to each other. It dereferences to the entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item {
    /// The value or "no such key", with its age and expiry.
    pub entry: Entry,
    /// What the source says about it.
    pub metadata: Metadata,
}

impl Item {
    /// Bytes of the value and the metadata.
    #[inline]
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.entry.value_bytes() + self.metadata.len()
    }
}

impl From<Entry> for Item {
    fn from(entry: Entry) -> Self {
        Item { entry, metadata: Metadata::NONE }
    }
}

impl Deref for Item {
    type Target = Entry;

    #[inline]
    fn deref(&self) -> &Entry {
        &self.entry
    }
}

impl DerefMut for Item {
    fn deref_mut(&mut self) -> &mut Entry {
        &mut self.entry
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Option<Duration> = Some(Duration::from_secs(60));

    #[test]
    fn each_field_is_set_replaced_and_cleared_on_its_own() {
        let mut metadata = Metadata::default();
        metadata.set_stale_if_error(MINUTE);
        metadata.set_etag("\"1\"").unwrap();
        metadata.set_content_type("text/plain").unwrap();
        metadata.set_etag("W/\"22\"").unwrap();
        metadata.set_http_status(203);
        metadata.set_stale_while_revalidate(Some(Duration::ZERO));
        assert_eq!((metadata.content_type(), metadata.etag()), (Some("text/plain"), Some("W/\"22\"")));
        assert_eq!((metadata.last_modified(), metadata.max_age()), (None, None));
        assert_eq!((metadata.http_status(), metadata.stale_if_error()), (Some(203), MINUTE));
        assert_eq!(metadata.stale_while_revalidate(), Some(Duration::ZERO));

        let mut cleared = Metadata::default();
        cleared.set_max_age(MINUTE);
        cleared.set_max_age(None);
        assert!(cleared.is_empty() && cleared == Metadata::NONE);
    }

    #[test]
    fn the_limits_of_each_header_are_kept_apart_and_take_no_space_if_there_are_none() {
        let cdn = TimeLimits { max_age: MINUTE, stale_while_revalidate: None, stale_if_error: MINUTE };
        let surrogate = TimeLimits { stale_while_revalidate: Some(Duration::ZERO), ..TimeLimits::default() };
        let mut metadata = Metadata::default();
        metadata.set_surrogate_limits(surrogate);
        metadata.set_cdn_limits(cdn);
        assert_eq!((metadata.cdn_limits(), metadata.surrogate_limits()), (cdn, surrogate));
        assert!(metadata.max_age().is_none() && metadata.stored_tags().is_empty());
        metadata.set_cdn_limits(TimeLimits::default());
        metadata.set_surrogate_limits(TimeLimits::default());
        assert!(metadata.is_empty());
    }

    #[test]
    fn tags_are_replaced_without_touching_the_other_fields() {
        let mut metadata = Metadata::default();
        metadata.set_tags(["a", "país 1"]).unwrap();
        metadata.set_etag("\"1\"").unwrap();
        assert!(metadata.tags().eq(["a", "país 1"]) && !metadata.has_unknown_tags());
        let mut revalidated = Metadata::default();
        revalidated.inherit_tags(&metadata);
        metadata.set_unknown_tags();
        assert!(revalidated.tags().eq(["a", "país 1"]) && revalidated.etag().is_none());
        assert!(metadata.has_unknown_tags() && !metadata.has_invalid_tags() && metadata.tags().count() == 0);
        metadata.set_tags([""; 0]).unwrap();
        assert!(metadata.stored_tags().is_empty() && metadata.etag() == Some("\"1\""));
    }

    #[test]
    fn inheriting_loses_no_tag() {
        let numbered = |numbers: std::ops::Range<usize>| {
            let mut metadata = Metadata::default();
            metadata.set_source_tags(numbers.map(|number| number.to_string()));
            metadata
        };
        let invalid = numbered(0..MAX_TAGS + 1);
        let mut unknown = Metadata::default();
        unknown.set_unknown_tags();
        for (mut own, other, expected) in [
            (numbered(1..3), numbered(0..2), numbered(0..3)),
            (numbered(0..1), Metadata::NONE, numbered(0..1)),
            (numbered(0..1), unknown.clone(), unknown.clone()),
            (unknown.clone(), numbered(0..1), unknown.clone()),
            (invalid.clone(), unknown, invalid.clone()),
            (numbered(0..1), numbered(1..MAX_TAGS + 1), invalid),
        ] {
            own.inherit_tags(&other);
            assert_eq!(own, expected);
        }
    }

    #[test]
    fn tags_over_the_limits_are_rejected_or_mark_the_value() {
        let long = |bytes| vec![b'a'; bytes];
        let most = vec![long(MAX_TOTAL_TAG_BYTES / MAX_TAGS); MAX_TAGS];
        let mut metadata = Metadata::default();
        metadata.set_tags([long(255)]).unwrap();
        metadata.set_tags(&most).unwrap();
        for (tags, error) in [
            (vec![long(0)], TagError::Length(0)),
            (vec![long(256)], TagError::Length(256)),
            (vec![vec![0xFF]], TagError::NotText),
            (vec![long(1); MAX_TAGS + 1], TagError::TooMany),
            ([&most[1..], &[long(most[0].len() + 1)]].concat(), TagError::TooMany),
        ] {
            assert_eq!((metadata.set_tags(&tags), metadata.tags().count()), (Err(error), MAX_TAGS));
            let mut loaded = metadata.clone();
            loaded.set_source_tags(&tags);
            assert!(loaded.has_invalid_tags() && loaded.has_unknown_tags() && loaded.tags().count() == 0);
        }
    }

    #[test]
    fn texts_are_bounded_and_cannot_break_out_of_a_header() {
        let mut metadata = Metadata::default();
        for text in ["", "a\r\nset-cookie: b", "é", "\0", &"a".repeat(MAX_TEXT_BYTES + 1)] {
            assert!(metadata.set_content_type(text).is_err() && metadata.is_empty(), "{text:?}");
        }
        let longest = "a".repeat(MAX_TEXT_BYTES);
        metadata.set_content_type(&longest).unwrap();
        assert!(!metadata.has_validators());
        metadata.set_last_modified(&longest).unwrap();
        assert!(metadata.has_validators());
        metadata.set_etag(&longest).unwrap();
        metadata.set_http_status(410);
        metadata.set_max_age(Some(Duration::MAX));
        metadata.set_stale_while_revalidate(MINUTE);
        metadata.set_stale_if_error(MINUTE);
        assert!(metadata.len() < 1024 && metadata.last_modified() == Some(&longest));
    }
}
