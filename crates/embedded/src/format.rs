//! Serialization formats for storing values and sending them between instances.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// An error encoding or decoding a value.
pub type FormatError = Box<dyn std::error::Error + Send + Sync>;

/// A serialization format for values of type `T`.
///
/// [`Json`], [`Protobuf`] and [`Raw`] are built in; implement this trait to use another. All instances must use the
/// same format for a group.
pub trait Format<T>: 'static {
    /// Serializes a value.
    ///
    /// # Errors
    /// Fails if the format cannot represent the value.
    fn encode(value: &T) -> Result<Bytes, FormatError>;

    /// Deserializes a value.
    ///
    /// # Errors
    /// Fails if `bytes` is not a valid encoding of a `T`.
    fn decode(bytes: Bytes) -> Result<T, FormatError>;
}

/// JSON, for any type that implements serde's `Serialize` and `Deserialize`. This is the default format.
#[derive(Clone, Copy, Debug)]
pub struct Json;

impl<T: Serialize + DeserializeOwned> Format<T> for Json {
    fn encode(value: &T) -> Result<Bytes, FormatError> {
        Ok(serde_json::to_vec(value)?.into())
    }

    fn decode(bytes: Bytes) -> Result<T, FormatError> {
        Ok(serde_json::from_slice(&bytes)?)
    }
}

/// Protocol Buffers, for types that implement `prost::Message`.
#[derive(Clone, Copy, Debug)]
pub struct Protobuf;

impl<T: prost::Message + Default> Format<T> for Protobuf {
    fn encode(value: &T) -> Result<Bytes, FormatError> {
        Ok(value.encode_to_vec().into())
    }

    fn decode(bytes: Bytes) -> Result<T, FormatError> {
        Ok(T::decode(bytes)?)
    }
}

/// Stores [`Bytes`] unchanged. Cache hits are zero-copy.
#[derive(Clone, Copy, Debug)]
pub struct Raw;

impl Format<Bytes> for Raw {
    fn encode(value: &Bytes) -> Result<Bytes, FormatError> {
        Ok(value.clone())
    }

    fn decode(bytes: Bytes) -> Result<Bytes, FormatError> {
        Ok(bytes)
    }
}
