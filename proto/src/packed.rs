//! Packs small results for several keys into columns, because a protobuf message per key would cost more than the
//! result itself.

use bytes::{BufMut, Bytes, BytesMut};

use crate::cache::get_response::Outcome;
use crate::cache::{GetResponse, NotFound, Packed, PackedVersion};

/// Collects results and packs them.
#[derive(Debug, Default)]
pub struct Packer {
    values: BytesMut,
    packed: Packed,
}

impl Packer {
    /// Creates a packer with capacity for this many results.
    #[must_use]
    pub fn with_capacity(answers: usize) -> Self {
        let packed = Packed {
            lengths: Vec::with_capacity(answers),
            ttls_ms: Vec::with_capacity(answers),
            ages_ms: Vec::with_capacity(answers),
            sources: Vec::with_capacity(answers),
            ..Packed::default()
        };
        Packer { values: BytesMut::new(), packed }
    }

    /// Adds the result for the next key. `value` replaces the outcome in `response`, which is ignored; `None` means
    /// that the key does not exist. A response with `http_status` or `is_private` cannot be packed.
    pub fn add(&mut self, value: Option<&[u8]>, response: &GetResponse) {
        let Packed { lengths, ttls_ms, ages_ms, sources, source_versions, content_types, types, .. } =
            &mut self.packed;
        if !response.content_type.is_empty() {
            let index =
                content_types.iter().position(|known| *known == response.content_type).unwrap_or_else(|| {
                    content_types.push(response.content_type.clone());
                    content_types.len() - 1
                });
            types.resize(lengths.len(), 0);
            types.push(index as u32 + 1);
        }
        if let Some(source_version) = response.source_version {
            source_versions.push(PackedVersion { place: lengths.len() as u32, source_version });
        }
        lengths.push(value.map_or(0, |value| value.len() as u32 + 1));
        self.values.put_slice(value.unwrap_or_default());
        ttls_ms.push(response.ttl_remaining_ms.map_or(0, |ttl| ttl.saturating_add(1)));
        ages_ms.push(response.age_ms);
        sources.push(response.source);
    }

    /// The number of results.
    #[must_use]
    pub fn len(&self) -> usize {
        self.packed.lengths.len()
    }

    /// Whether there are no results.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.packed.lengths.is_empty()
    }

    /// Returns the packed results.
    #[must_use]
    pub fn pack(self) -> Packed {
        Packed { values: self.values.freeze(), ..self.packed }
    }
}

impl Packed {
    /// Unpacks the results. An invalid one has no outcome. The values share the message's buffer.
    pub fn unpack(self) -> impl ExactSizeIterator<Item = GetResponse> {
        let Packed { mut values, lengths, ttls_ms, ages_ms, sources, source_versions, content_types, types } =
            self;
        let mut versions = source_versions.into_iter().peekable();
        lengths.into_iter().enumerate().map(move |(place, length)| {
            let value = |column: &[u64]| column.get(place).copied().unwrap_or_default();
            let version = versions.next_if(|version| version.place as usize == place);
            let content_type =
                types.get(place).and_then(|index| content_types.get(index.checked_sub(1)? as usize));
            GetResponse {
                content_type: content_type.cloned().unwrap_or_default(),
                http_status: 0,
                needs_getter: false,
                is_private: false,
                outcome: outcome(&mut values, length),
                ttl_remaining_ms: value(&ttls_ms).checked_sub(1),
                age_ms: value(&ages_ms),
                source: sources.get(place).copied().unwrap_or_default(),
                source_version: version.map(|version| version.source_version),
            }
        })
    }
}

fn outcome(values: &mut Bytes, length: u32) -> Option<Outcome> {
    let Some(length) = (length as usize).checked_sub(1) else { return Some(Outcome::NotFound(NotFound {})) };
    (length <= values.len()).then(|| Outcome::Value(values.split_to(length)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cache::Source;

    #[test]
    fn unpacked_answers_are_the_same_as_before() {
        let value = |value: &'static str| Some(Outcome::Value(value.into()));
        let typed = |text: &str| GetResponse {
            outcome: value("{}"),
            content_type: text.into(),
            ..GetResponse::default()
        };
        let answers = [
            GetResponse { outcome: value("one"), age_ms: 7, ..GetResponse::default() },
            typed("application/json"),
            typed("text/html"),
            typed("application/json"),
            GetResponse { outcome: value(""), ttl_remaining_ms: Some(0), ..GetResponse::default() },
            GetResponse {
                outcome: Some(Outcome::NotFound(NotFound {})),
                source: Source::Hot.into(),
                ..GetResponse::default()
            },
            GetResponse { outcome: value("four"), source_version: Some(u64::MAX), ..GetResponse::default() },
        ];
        let mut packer = Packer::default();
        for answer in &answers {
            let value = match &answer.outcome {
                Some(Outcome::Value(value)) => Some(&**value),
                _ => None,
            };
            packer.add(value, answer);
        }
        assert_eq!(packer.pack().unpack().collect::<Vec<_>>(), answers);
    }

    #[test]
    fn an_invalid_length_gives_an_answer_without_an_outcome() {
        let packed = Packed { values: "ab".into(), lengths: vec![2, 9, 0], ..Packed::default() };
        let outcomes: Vec<_> = packed.unpack().map(|answer| answer.outcome).collect();
        let first = Some(Outcome::Value("a".into()));
        assert_eq!(outcomes, [first, None, Some(Outcome::NotFound(NotFound {}))]);
    }
}
