//! The response to one call of a session. Large responses are sent in parts.

use std::collections::VecDeque;

use bytes::Bytes;
use groupcache_ports::outgoing::SendPermit;
use groupcache_proto::cache::batch_answer::Answer;
use groupcache_proto::cache::get_response::Outcome;
use groupcache_proto::cache::{self as wire, key_result};

/// Maximum bytes of values per part, which bounds how long a small response waits behind a large one.
pub(super) const PART_BYTES: usize = 64 << 10;

/// What is left to send of an answer.
#[derive(Debug)]
pub(super) struct AnswerParts {
    pub(super) id: u64,
    /// True for a Get, which has one result, and for a failure.
    single: bool,
    /// True if it may overtake other answers: it is complete, needs no permit, and no earlier part of it is waiting.
    pub(super) may_overtake: bool,
    /// Sent first.
    packed: Option<wire::Packed>,
    results: VecDeque<wire::KeyResult>,
    /// The size of the values that are left.
    pub(super) bytes: usize,
    /// Handed over with the first part, so that the client must read all parts in time.
    pub(super) permit: Option<SendPermit>,
}

impl AnswerParts {
    pub(super) fn get(id: u64, result: wire::KeyResult, permit: Option<SendPermit>) -> Self {
        let may_overtake = permit.is_none();
        AnswerParts { single: true, may_overtake, ..Self::get_many(id, None, vec![result], permit) }
    }

    /// The failure of all keys of a GetMany that are not answered yet.
    pub(super) fn rest_failed(id: u64, failure: wire::KeyResult) -> Self {
        AnswerParts { single: true, ..Self::get_many(id, None, vec![failure], None) }
    }

    pub(super) fn get_many(
        id: u64,
        packed: Option<wire::Packed>,
        results: Vec<wire::KeyResult>,
        permit: Option<SendPermit>,
    ) -> Self {
        let values = results.iter().filter_map(value_of).chain(packed.as_ref().map(|packed| &packed.values));
        let bytes = values.map(Bytes::len).sum();
        AnswerParts { id, single: false, may_overtake: false, packed, results: results.into(), bytes, permit }
    }

    /// The next part; `None` if there is nothing left.
    pub(super) fn next(&mut self) -> Option<wire::BatchAnswer> {
        if let Some(packed) = self.packed.take() {
            self.bytes -= packed.values.len();
            return Some(wire::BatchAnswer { id: self.id, answer: Some(Answer::Packed(packed)) });
        }
        let first = self.results.front_mut()?;
        if let Some(value) = value_of_mut(first)
            && value.len() > PART_BYTES
        {
            self.bytes -= PART_BYTES;
            let part = value.split_to(PART_BYTES);
            return Some(wire::BatchAnswer { id: self.id, answer: Some(Answer::Part(part)) });
        }
        if self.single {
            self.bytes = 0;
            return self.results.pop_front().map(|result| get_answer(self.id, result));
        }
        let results = if self.bytes <= PART_BYTES {
            self.bytes = 0;
            std::mem::take(&mut self.results).into()
        } else {
            self.first_results()
        };
        let many = wire::GetManyResponse { results };
        Some(wire::BatchAnswer { id: self.id, answer: Some(Answer::GetMany(many)) })
    }

    /// As many results as fit into one part.
    fn first_results(&mut self) -> Vec<wire::KeyResult> {
        let mut results = Vec::new();
        let mut bytes = 0;
        while let Some(result) = self.results.front() {
            let more = value_of(result).map_or(0, Bytes::len);
            if bytes + more > PART_BYTES && !results.is_empty() {
                break;
            }
            bytes += more;
            results.extend(self.results.pop_front());
        }
        self.bytes -= bytes;
        results
    }

    pub(super) fn is_over(&self) -> bool {
        self.packed.is_none() && self.results.is_empty()
    }
}

/// The size of the error messages in a part of a GetMany. When a getter fails, each key has one.
pub(super) fn failure_bytes(part: &wire::BatchAnswer) -> usize {
    let Some(Answer::GetMany(many)) = &part.answer else { return 0 };
    let bytes = |result: &wire::KeyResult| match &result.result {
        Some(key_result::Result::Failure(failure)) => failure.message.len(),
        _ => 0,
    };
    many.results.iter().map(bytes).sum()
}

/// The answer to a Get.
fn get_answer(id: u64, result: wire::KeyResult) -> wire::BatchAnswer {
    let answer = result.result.map(|result| match result {
        key_result::Result::Response(response) => Answer::Get(response),
        key_result::Result::Failure(failure) => Answer::Failure(failure),
    });
    wire::BatchAnswer { id, answer }
}

fn value_of(result: &wire::KeyResult) -> Option<&Bytes> {
    match &result.result {
        Some(key_result::Result::Response(wire::GetResponse {
            outcome: Some(Outcome::Value(value)),
            ..
        })) => Some(value),
        _ => None,
    }
}

fn value_of_mut(result: &mut wire::KeyResult) -> Option<&mut Bytes> {
    match &mut result.result {
        Some(key_result::Result::Response(wire::GetResponse {
            outcome: Some(Outcome::Value(value)),
            ..
        })) => Some(value),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(bytes: usize) -> wire::KeyResult {
        let outcome = Some(Outcome::Value(Bytes::from(vec![b'v'; bytes])));
        let response = wire::GetResponse { outcome, ..wire::GetResponse::default() };
        wire::KeyResult { result: Some(key_result::Result::Response(response)) }
    }

    /// The parts of an answer: bytes of a value that continues, or the sizes of whole results.
    fn parts(mut answer: AnswerParts) -> Vec<Result<usize, Vec<usize>>> {
        let mut parts = Vec::new();
        while let Some(part) = answer.next() {
            parts.push(match part.answer.unwrap() {
                Answer::Part(part) => Ok(part.len()),
                Answer::Packed(packed) => Err(vec![packed.values.len()]),
                Answer::GetMany(many) => {
                    Err(many.results.iter().map(|result| value_of(result).unwrap().len()).collect())
                }
                other => panic!("{other:?}"),
            });
        }
        assert!(answer.is_over());
        parts
    }

    #[test]
    fn results_go_out_in_order_in_parts_of_a_bounded_size() {
        let packed = wire::Packed { values: "abc".into(), lengths: vec![4], ..wire::Packed::default() };
        let sizes = [1, PART_BYTES, 2 * PART_BYTES + 1, 5, 0];
        let many = AnswerParts::get_many(1, Some(packed), sizes.map(value).into(), None);
        let expected = [
            Err(vec![3]),
            Err(vec![1]),
            Err(vec![PART_BYTES]),
            Ok(PART_BYTES),
            Ok(PART_BYTES),
            Err(vec![1, 5, 0]),
        ];
        assert_eq!(parts(many), expected);
    }
}
