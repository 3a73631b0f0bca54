//! Failure domains, and those that would give a few nodes most of the backups.
//!
//! A zone or machine with more than half of the nodes can be *split*: each of its nodes then counts as a domain of its
//! own, so that placement needs no other rule.

use serde::{Deserialize, Serialize};

use crate::layout::Slot;

/// Between nodes, a domain is one text. In a split one, this character and the node's name follow the domain's.
const SEPARATOR: char = '\0';

const DOMAINS: [fn(&mut Slot) -> &mut Domain; 2] = [|slot| &mut slot.zone, |slot| &mut slot.machine];

/// A zone or a machine, or one node's part of a split one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub(crate) struct Domain {
    /// As its nodes have reported it.
    pub(crate) name: String,
    /// The node that has this part, if the domain is split.
    part: Option<String>,
}

impl Domain {
    pub(crate) fn named(name: impl Into<String>) -> Self {
        Domain { name: name.into(), part: None }
    }
}

impl From<String> for Domain {
    fn from(text: String) -> Self {
        match text.split_once(SEPARATOR) {
            Some((name, node)) => Domain { name: name.to_owned(), part: Some(node.to_owned()) },
            None => Domain::named(text),
        }
    }
}

impl From<Domain> for String {
    fn from(Domain { name, part }: Domain) -> Self {
        match part {
            Some(node) => format!("{name}{SEPARATOR}{node}"),
            None => name,
        }
    }
}

/// True if [`split_largest`] would change these slots.
pub(crate) fn are_uneven(slots: &[Slot]) -> bool {
    split_largest(slots.to_vec()) != slots
}

pub(crate) fn are_split(slots: &[Slot]) -> bool {
    slots.iter().any(|slot| slot.zone.part.is_some() || slot.machine.part.is_some())
}

/// Splits the zone and the machine that have more than half of the slots, but not all.
pub(super) fn split_largest(mut slots: Vec<Slot>) -> Vec<Slot> {
    for domain_of in DOMAINS {
        let domains: Vec<Domain> = slots.iter_mut().map(|slot| domain_of(slot).clone()).collect();
        for (slot, domain) in slots.iter_mut().zip(&domains) {
            let nodes = domains.iter().filter(|other| *other == domain).count();
            if nodes * 2 > domains.len() && nodes < domains.len() {
                domain_of(slot).part = Some(slot.name.clone());
            }
        }
    }
    slots
}

/// The slot with the domains that its node has reported.
pub(super) fn unsplit(mut slot: Slot) -> Slot {
    slot.zone.part = None;
    slot.machine.part = None;
    slot
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::fixtures::slots;
    use crate::wire::codec::{decode, encode};

    #[test]
    fn a_split_domain_is_encoded_as_release_0_3_expects() {
        let mut slots = slots("abc");
        slots[1].machine = Domain::named("a");
        let machines: Vec<Domain> = split_largest(slots).into_iter().map(|slot| slot.machine).collect();
        assert_eq!(encode(&machines), encode(&vec!["a\0a", "a\0b", "c"]));
        assert_eq!(decode(&encode(&machines)), Some(machines));
    }
}
