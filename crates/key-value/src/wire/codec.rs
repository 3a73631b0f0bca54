//! Encodes messages with postcard, and defines the encoding of the types that other crates own.
//!
//! postcard writes no field names, so a released message may only gain enum variants, at the end. Any other change
//! needs a new [`FORMAT`].

use std::cell::RefCell;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::operation::{Action, AddError, Condition, ETag, Effect, Expiry, Operation, Update};
use groupcache_ring::Version;
use groupcache_store::cache::Size;
use groupcache_store::metadata::Metadata;
use groupcache_store::value::Key;
use postcard::ser_flavors::Flavor;
use serde::de::{DeserializeOwned, Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The first byte of every message.
const FORMAT: u8 = 1;

/// Enough for a write of a short value.
const INITIAL_CAPACITY: usize = 256;

/// A decoded value of this size shares the buffer of its message.
const SHARED_BYTES: usize = 4 << 10;

thread_local! {
    /// The message that is being decoded, if it is large. serde has no other way to pass it to a [`Blob`].
    static MESSAGE: RefCell<Bytes> = const { RefCell::new(Bytes::new()) };
}

pub(crate) fn encode(message: &impl Serialize) -> Bytes {
    let buffer = Buffer(Vec::with_capacity(INITIAL_CAPACITY));
    // Only a sequence of unknown length cannot be encoded, and no message has one.
    postcard::serialize_with_flavor(&(FORMAT, message), buffer).unwrap_or_default()
}

pub(crate) fn decode<T: DeserializeOwned>(message: &Bytes) -> Option<T> {
    let fields = message.strip_prefix(&[FORMAT])?;
    let is_large = message.len() >= SHARED_BYTES;
    if is_large {
        MESSAGE.set(message.clone());
    }
    let decoded = postcard::from_bytes(fields).ok();
    if is_large {
        MESSAGE.take();
    }
    decoded
}

/// Leaves room after a large value, so that the fields after it do not make the buffer move.
struct Buffer(Vec<u8>);

impl Flavor for Buffer {
    type Output = Bytes;

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        if bytes.len() >= INITIAL_CAPACITY {
            self.0.reserve(bytes.len() + INITIAL_CAPACITY);
        }
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<Bytes> {
        Ok(self.0.into())
    }
}

/// Bytes that are encoded in one piece. Decoding copies short ones, so that they do not keep the message in memory.
/// The store copies what it keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Blob(pub(crate) Bytes);

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_bytes(BlobVisitor)
    }
}

struct BlobVisitor;

impl Visitor<'_> for BlobVisitor {
    type Value = Blob;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Blob, E> {
        if bytes.len() < SHARED_BYTES {
            return Ok(Blob(Bytes::copy_from_slice(bytes)));
        }
        MESSAGE.with_borrow(|message| {
            let is_part = message.as_ptr_range().contains(&bytes.as_ptr());
            Ok(Blob(if is_part { message.slice_ref(bytes) } else { Bytes::copy_from_slice(bytes) }))
        })
    }
}

/// A foreign type that is encoded as another one. Fields of such a type use `#[serde(with = "codec")]`.
pub(crate) trait Encoded: Sized {
    type As: Serialize + DeserializeOwned;

    fn to_wire(&self) -> Self::As;

    fn from_wire(wire: Self::As) -> Option<Self>;
}

pub(crate) fn serialize<T: Encoded, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
    value.to_wire().serialize(to)
}

pub(crate) fn deserialize<'de, T: Encoded, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    T::from_wire(T::As::deserialize(from)?).ok_or_else(|| D::Error::custom("invalid value"))
}

macro_rules! encoded {
    ($($type:ty as $wire:ty: $to:expr, $from:expr;)*) => {
        $(impl Encoded for $type {
            type As = $wire;

            fn to_wire(&self) -> $wire {
                let convert: fn(&$type) -> $wire = $to;
                convert(self)
            }

            fn from_wire(wire: $wire) -> Option<Self> {
                let convert: fn($wire) -> Option<$type> = $from;
                convert(wire)
            }
        })*
    };
}

encoded! {
    Bytes as Blob: |bytes| Blob(bytes.clone()), |blob| Some(blob.0);
    Key as Blob:
        |key| Blob(key.to_bytes()),
        |Blob(bytes)| Key::new(if bytes.len() < SHARED_BYTES { bytes } else { bytes.to_vec().into() }, usize::MAX).ok();
    Metadata as Blob:
        |metadata| Blob(Bytes::copy_from_slice(metadata.encoded())),
        |blob| Some(if blob.0.is_empty() { Metadata::NONE } else { Metadata::from_encoded(blob.0) });
    Version as (u64, u64): |version| (version.epoch, version.sequence), |wire| Some(Version::new(wire.0, wire.1));
    Size as (u64, u64): |size| (size.bytes, size.entries), |(bytes, entries)| Some(Size { bytes, entries });
    ETag as String: ETag::to_string, |digits| digits.parse().ok();
    Condition as (u8, Vec<String>):
        |condition| match condition {
            Condition::Missing => (0, Vec::new()),
            Condition::Present => (1, Vec::new()),
            Condition::OneOf(tags) => (2, tags.to_wire()),
            Condition::NoneOf(tags) => (3, tags.to_wire()),
        },
        |(kind, tags)| match kind {
            0 => Some(Condition::Missing),
            1 => Some(Condition::Present),
            2 => Vec::from_wire(tags).map(Condition::OneOf),
            3 => Vec::from_wire(tags).map(Condition::NoneOf),
            _ => None,
        };
}

impl<T: Encoded> Encoded for Vec<T> {
    type As = Vec<T::As>;

    fn to_wire(&self) -> Self::As {
        self.iter().map(T::to_wire).collect()
    }

    fn from_wire(wire: Self::As) -> Option<Self> {
        wire.into_iter().map(T::from_wire).collect()
    }
}

impl<T: Encoded> Encoded for Option<T> {
    type As = Option<T::As>;

    fn to_wire(&self) -> Self::As {
        self.as_ref().map(T::to_wire)
    }

    fn from_wire(wire: Self::As) -> Option<Self> {
        wire.map_or(Some(None), |wire| T::from_wire(wire).map(Some))
    }
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Operation")]
pub(crate) struct OperationFields {
    #[serde(with = "self")]
    conditions: Vec<Condition>,
    #[serde(with = "ActionFields")]
    action: Action,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Action")]
enum ActionFields {
    Read,
    Store(#[serde(with = "self")] Bytes, #[serde(with = "ExpiryFields")] Expiry),
    Add { amount: i64, ttl: Option<Duration> },
    Expire(Option<Duration>),
    Remove,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Expiry")]
enum ExpiryFields {
    Keep,
    After(Option<Duration>),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Update")]
pub(crate) enum UpdateFields {
    Keep,
    Store(#[serde(with = "self")] Bytes, #[serde(with = "ExpiryFields")] Expiry),
    Remove,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Effect")]
pub(crate) struct EffectFields {
    conditions_hold: bool,
    #[serde(with = "self")]
    former: Option<Bytes>,
    sum: Option<i64>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "AddError")]
pub(crate) enum AddErrorFields {
    NotANumber,
    Overflow,
}
