//! Determines which members are alive, and which have terminated.

use crate::join::gossip::process::Process;
use groupcache_ring::Member;

pub(super) fn is_alive(member: &Member, alive: &[Process]) -> bool {
    alive.iter().any(|process| process.uid() == member.pod_uid)
}

/// Whether the member's process counts as terminated, because another process has taken its name or address. An
/// unresponsive process may only be partitioned.
pub(super) fn has_ended(member: &Member, alive: &[Process]) -> bool {
    let has_successor = alive.iter().any(|process| process.name == member.name);
    !is_alive(member, alive) && (has_successor || is_address_taken(member, alive))
}

/// Whether another process listens at the member's address, which only one can do at a time.
pub(super) fn is_address_taken(member: &Member, alive: &[Process]) -> bool {
    !is_alive(member, alive) && alive.iter().any(|process| process.address.to_string() == member.address)
}
