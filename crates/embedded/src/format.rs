//! How the values of a group are stored, and sent between instances.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Why a value could not be converted.
pub type FormatError = Box<dyn std::error::Error + Send + Sync>;

/// Converts values of the type `T` to bytes and back. All instances need the same format for a group.
pub trait Format<T>: 'static {
    /// The bytes of a value.
    ///
    /// # Errors
    /// If the format cannot express it.
    fn encode(value: &T) -> Result<Bytes, FormatError>;

    /// The value of these bytes.
    ///
    /// # Errors
    /// If they are none of this type.
    fn decode(bytes: Bytes) -> Result<T, FormatError>;
}

/// JSON, for every type with serde.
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

/// Protocol Buffers, for the messages of prost.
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

/// [`Bytes`] as they are. A Get shares them with the cache, so a hit copies nothing.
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
