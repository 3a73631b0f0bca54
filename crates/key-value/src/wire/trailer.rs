//! Fields that are encoded at the end of their message, and not with the struct that has them.
//!
//! Nodes of other releases expect them there. Fields that end a message use `#[serde(with = "trailer")]`.

use serde::de::{DeserializeOwned, Deserializer};
use serde::{Deserialize, Serialize, Serializer};

/// A message whose derived encoding skips the fields of its trailer.
pub(crate) trait Extended: Serialize + DeserializeOwned {
    type Trailer: Serialize + DeserializeOwned;

    fn trailer(&self) -> Self::Trailer;

    fn extend(&mut self, trailer: Self::Trailer);
}

pub(crate) fn serialize<T: Extended, S: Serializer>(message: &T, to: S) -> Result<S::Ok, S::Error> {
    (message, message.trailer()).serialize(to)
}

pub(crate) fn deserialize<'de, T: Extended, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    let (mut message, trailer) = <(T, T::Trailer)>::deserialize(from)?;
    message.extend(trailer);
    Ok(message)
}
