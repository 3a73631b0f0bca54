//! The fields that statuses and layouts have gained since release 0.2.
//!
//! They follow the released message, whose decoder ignores further bytes. Without them, the sender speaks
//! version 1 of the protocol. Fields that end a message use `#[serde(with = "trailer")]`.

use serde::de::{DeserializeOwned, Deserializer};
use serde::{Deserialize, Serialize, Serializer};

/// A message whose derived encoding skips the newer fields.
pub(crate) trait Extended: Serialize + DeserializeOwned {
    type Trailer: Serialize + DeserializeOwned;

    fn trailer(&self) -> Option<Self::Trailer>;

    fn extend(&mut self, trailer: Self::Trailer);
}

pub(crate) fn serialize<T: Extended, S: Serializer>(message: &T, to: S) -> Result<S::Ok, S::Error> {
    match message.trailer() {
        Some(trailer) => (message, trailer).serialize(to),
        None => message.serialize(to),
    }
}

pub(crate) fn deserialize<'de, T: Extended, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    let (mut message, IfPresent(trailer)) = <(T, IfPresent<T::Trailer>)>::deserialize(from)?;
    if let Some(trailer) = trailer {
        message.extend(trailer);
    }
    Ok(message)
}

struct IfPresent<T>(Option<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for IfPresent<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(IfPresent(T::deserialize(from).ok()))
    }
}
