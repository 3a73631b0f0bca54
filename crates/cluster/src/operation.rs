//! The semantics of atomic operations, shared by gRPC, HTTP, Redis and the embedded library.
//!
//! [`Operation::decide`] is pure. A key-value group calls it with the current entry, and
//! ensures that no other write to the key intervenes.

use std::time::Duration;

use bytes::Bytes;
pub use groupcache_ring::etag::{ETag, InvalidETag};
use groupcache_store::value::{Entry, Outcome};
use thiserror::Error;

/// What to do with a key after its present value was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// Nothing.
    Keep,
    /// Stores this value.
    Store(Bytes, Expiry),
    /// Removes the key.
    Remove,
}

/// How long an updated value may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// As long as the present one.
    Keep,
    /// This long. The group's ttl applies if it is shorter, or if there is no other.
    After(Option<Duration>),
}

/// An action on one key, which is taken only if all conditions hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The preconditions on the current value.
    pub conditions: Vec<Condition>,
    /// The action to take if they hold.
    pub action: Action,
}

/// A precondition on the current value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The key has no value.
    Missing,
    /// The key has a value.
    Present,
    /// The key has a value with one of these ETags.
    OneOf(Vec<ETag>),
    /// The key has no value, or one with none of these ETags.
    NoneOf(Vec<ETag>),
}

/// The action of an atomic operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Nothing: the key is only read.
    Read,
    /// Stores this value.
    Store(Bytes, Expiry),
    /// Adds to a decimal integer. A missing key counts as 0.
    Add {
        /// May be negative.
        amount: i64,
        /// The TTL if the key was missing. An existing key keeps its expiry, so that a counter ends on time.
        ttl: Option<Duration>,
    },
    /// Sets a new TTL. `None` means the group's TTL, and zero removes the key.
    Expire(Option<Duration>),
    /// Removes the key.
    Remove,
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effect {
    /// False if a condition failed, in which case nothing was changed.
    pub conditions_hold: bool,
    /// The value before the operation. Without one, [`Action::Expire`] stores nothing.
    pub former: Option<Bytes>,
    /// The number that [`Action::Add`] has stored.
    pub sum: Option<i64>,
}

/// Why an addition failed. The value is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum AddError {
    /// The value is not a 64-bit decimal integer.
    #[error("value is not a 64-bit integer; nothing was changed")]
    NotANumber,
    /// The sum overflows.
    #[error("the sum overflows a 64-bit integer; nothing was changed")]
    Overflow,
}

impl Condition {
    fn holds(&self, present: Option<&Bytes>) -> bool {
        let has_one_of = |tags: &[ETag]| present.is_some_and(|value| tags.contains(&ETag::of(value)));
        match self {
            Condition::Missing => present.is_none(),
            Condition::Present => present.is_some(),
            Condition::OneOf(tags) => has_one_of(tags),
            Condition::NoneOf(tags) => !has_one_of(tags),
        }
    }
}

impl Action {
    /// This action under these conditions, which may be none.
    #[must_use]
    pub fn only_if(self, conditions: impl IntoIterator<Item = Condition>) -> Operation {
        Operation { conditions: conditions.into_iter().collect(), action: self }
    }
}

impl From<Action> for Operation {
    fn from(action: Action) -> Self {
        action.only_if(None)
    }
}

impl Operation {
    /// Computes the update for a key with this entry, and the result for the caller.
    pub fn decide(&self, present: Option<&Entry>) -> (Update, Result<Effect, AddError>) {
        let former = value_of(present);
        let conditions_hold = self.conditions.iter().all(|condition| condition.holds(former));
        let mut effect = Effect { conditions_hold, former: former.cloned(), sum: None };
        let update = match (&self.action, former) {
            _ if !conditions_hold => Update::Keep,
            // Even if the key appears to be missing: a frozen node may have a value, or a caller may be filling it.
            (Action::Remove | Action::Expire(Some(Duration::ZERO)), _) => Update::Remove,
            (Action::Read, _) | (Action::Expire(_), None) => Update::Keep,
            (Action::Expire(ttl), Some(value)) => Update::Store(value.clone(), Expiry::After(*ttl)),
            (Action::Store(value, expiry), _) => Update::Store(value.clone(), *expiry),
            (Action::Add { amount, ttl }, _) => {
                let sum = match add(former, *amount) {
                    Ok(sum) => sum,
                    Err(error) => return (Update::Keep, Err(error)),
                };
                effect.sum = Some(sum);
                let expiry = if former.is_some() { Expiry::Keep } else { Expiry::After(*ttl) };
                Update::Store(sum.to_string().into(), expiry)
            }
        };
        (update, Ok(effect))
    }
}

fn add(former: Option<&Bytes>, amount: i64) -> Result<i64, AddError> {
    let number = former.map_or(Some(0), |value| parse_number(value)).ok_or(AddError::NotANumber)?;
    number.checked_add(amount).ok_or(AddError::Overflow)
}

/// The value of an entry, if it has one.
#[must_use]
pub fn value_of(entry: Option<&Entry>) -> Option<&Bytes> {
    match &entry?.outcome {
        Outcome::Value(value) => Some(value),
        Outcome::NotFound => None,
    }
}

/// Parses an integer in canonical decimal form: no plus sign, whitespace or leading zeros.
#[must_use]
pub fn parse_number(text: &[u8]) -> Option<i64> {
    let number: i64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == text).then_some(number)
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const MINUTE: Option<Duration> = Some(Duration::from_secs(60));

    fn decide(operation: impl Into<Operation>, present: Option<&str>) -> (Update, Result<Effect, AddError>) {
        let entry = present.map(|value| Entry {
            outcome: Outcome::Value(value.to_owned().into()),
            loaded: Instant::now(),
            expires: None,
            source_version: None,
        });
        operation.into().decide(entry.as_ref())
    }

    #[test]
    fn an_action_is_taken_only_if_all_conditions_hold() {
        let a = ETag::of(b"a");
        let b = ETag::of(b"b");
        // Whether they hold without a value, and for "a".
        for (conditions, expected) in [
            (vec![], [true, true]),
            (vec![Condition::Missing], [true, false]),
            (vec![Condition::Present], [false, true]),
            (vec![Condition::OneOf(vec![b, a])], [false, true]),
            (vec![Condition::OneOf(vec![b, ETag::of(b"")])], [false, false]),
            (vec![Condition::NoneOf(vec![a])], [true, false]),
            (vec![Condition::Present, Condition::NoneOf(vec![b])], [false, true]),
        ] {
            for (present, holds) in [None, Some("a")].into_iter().zip(expected) {
                let store = Action::Store("new".into(), Expiry::Keep).only_if(conditions.clone());
                let effect = Effect { conditions_hold: holds, former: present.map(Bytes::from), sum: None };
                let update = if holds { Update::Store("new".into(), Expiry::Keep) } else { Update::Keep };
                assert_eq!(decide(store, present), (update, Ok(effect)), "{conditions:?} of {present:?}");
            }
        }
    }

    #[test]
    fn only_a_new_number_gets_the_ttl_of_an_addition() {
        let add = |amount, present| {
            let (update, effect) = decide(Action::Add { amount, ttl: MINUTE }, present);
            (update, effect.map(|effect| effect.sum))
        };
        assert_eq!(add(-2, None), (Update::Store("-2".into(), Expiry::After(MINUTE)), Ok(Some(-2))));
        assert_eq!(add(2, Some("40")), (Update::Store("42".into(), Expiry::Keep), Ok(Some(42))));
        assert_eq!(add(i64::MAX, Some("1")), (Update::Keep, Err(AddError::Overflow)));
        for text in ["", "x", "+1", "01", " 1", "1.0"] {
            assert_eq!(add(1, Some(text)), (Update::Keep, Err(AddError::NotANumber)), "{text:?}");
        }
    }

    #[test]
    fn a_new_ttl_creates_no_key_and_zero_removes_it() {
        assert_eq!(decide(Action::Expire(MINUTE), None).0, Update::Keep);
        assert_eq!(
            decide(Action::Expire(MINUTE), Some("a")).0,
            Update::Store("a".into(), Expiry::After(MINUTE))
        );
        assert_eq!(decide(Action::Expire(Some(Duration::ZERO)), Some("a")).0, Update::Remove);
    }
}
