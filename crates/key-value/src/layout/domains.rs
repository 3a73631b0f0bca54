//! Failure domains that would give a few nodes most of the backups.
//!
//! A zone or machine with more than half of the nodes can be *split*: each of its nodes then counts as a domain of its
//! own. That is recorded in the slots' texts, so that placement needs no other rule.

use crate::layout::Slot;

/// Separates a domain from the node's name in a split domain.
const SEPARATOR: char = '\0';

const DOMAINS: [fn(&mut Slot) -> &mut String; 2] = [|slot| &mut slot.zone, |slot| &mut slot.machine];

/// True if [`split_largest`] would change these slots.
pub(crate) fn are_uneven(slots: &[Slot]) -> bool {
    split_largest(slots.to_vec()) != slots
}

pub(crate) fn are_split(slots: &[Slot]) -> bool {
    slots.iter().any(|slot| slot.zone.contains(SEPARATOR) || slot.machine.contains(SEPARATOR))
}

/// Splits the zone and the machine that have more than half of the slots, but not all.
pub(super) fn split_largest(mut slots: Vec<Slot>) -> Vec<Slot> {
    for domain in DOMAINS {
        let names: Vec<String> = slots.iter_mut().map(|slot| domain(slot).clone()).collect();
        for (slot, name) in slots.iter_mut().zip(&names) {
            let nodes = names.iter().filter(|other| *other == name).count();
            if nodes * 2 > names.len() && nodes < names.len() {
                *domain(slot) = format!("{name}{SEPARATOR}{}", slot.name);
            }
        }
    }
    slots
}

/// A zone or machine as its node has reported it.
pub(crate) fn reported(domain: &str) -> &str {
    domain.split_once(SEPARATOR).map_or(domain, |(reported, _)| reported)
}

/// The slot with the domains that its node has reported.
pub(super) fn unsplit(mut slot: Slot) -> Slot {
    for domain in DOMAINS {
        let name = domain(&mut slot);
        name.truncate(reported(name).len());
    }
    slot
}
