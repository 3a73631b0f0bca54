//! Chooses the voters: an odd number of Active members, with as few changes as possible.

use groupcache_ring::snapshot::MAX_VOTERS;
use groupcache_ring::{Member, Snapshot, State};

/// The sorted names of the voters: an odd number of Active members, at most seven.
///
/// An even number would need a larger quorum without tolerating more failures. Current voters stay. Vacancies go first
/// to members that were already Active, because a new process cannot grant leases for one staleness bound, and then by
/// name. Draining members never vote, because they are about to stop.
#[must_use]
pub fn choose(members: &[Member], before: Option<&Snapshot>) -> Vec<String> {
    let is_voter = |member: &Member| before.is_some_and(|before| before.voters().contains(&member.name));
    let was_active = |member: &Member| {
        let former = before.and_then(|before| before.member(&member.name));
        former.is_some_and(|former| former.state == State::Active && former.pod_uid == member.pod_uid)
    };
    let mut active: Vec<&Member> = members.iter().filter(|member| member.state == State::Active).collect();
    active.sort_by_key(|member| (!is_voter(member), !was_active(member), member.name.clone()));
    let count = active.len().min(MAX_VOTERS);
    active.truncate(if count.is_multiple_of(2) { count.saturating_sub(1) } else { count });
    let mut chosen: Vec<String> = active.into_iter().map(|member| member.name.clone()).collect();
    chosen.sort();
    chosen
}

#[cfg(test)]
mod tests {
    use groupcache_ring::Version;

    use super::*;

    fn members(count: usize) -> Vec<Member> {
        (0..count).map(|n| Member::active(format!("c-{n}"), format!("c-{n}:1"))).collect()
    }

    fn snapshot(voters: &[&str], members: Vec<Member>) -> Snapshot {
        let voters = voters.iter().map(ToString::to_string).collect();
        Snapshot::new("uid", Version::new(1, 1), Version::new(1, 1), voters, members).unwrap()
    }

    #[test]
    fn the_number_of_voters_is_odd_and_seven_at_most() {
        let counts: Vec<usize> = (0..=9).map(|count| choose(&members(count), None).len()).collect();
        assert_eq!(counts, [0, 1, 1, 3, 3, 5, 5, 7, 7, 7]);
    }

    #[test]
    fn voters_stay_until_they_drain() {
        let mut nine = members(9);
        let first = snapshot(&["c-2", "c-3", "c-4", "c-5", "c-6", "c-7", "c-8"], nine.clone());
        assert_eq!(choose(&nine, Some(&first)), first.voters(), "although others are first by name");
        nine[2].state = State::Draining;
        assert_eq!(choose(&nine, Some(&first)), ["c-0", "c-3", "c-4", "c-5", "c-6", "c-7", "c-8"]);
    }

    #[test]
    fn formerly_active_members_are_preferred_to_new_ones() {
        let mut before = members(4);
        before[0].state = State::Joining;
        before[1].pod_uid = "a former pod".into();
        let before = snapshot(&["c-3"], before);
        assert_eq!(choose(&members(4), Some(&before)), ["c-0", "c-2", "c-3"]);
        let mut three = members(4);
        three[0].state = State::Joining;
        assert_eq!(choose(&three, Some(&before)), ["c-1", "c-2", "c-3"]);
    }
}
