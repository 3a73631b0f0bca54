//! The condition VotersSpread.

use super::*;

fn placed(zones: [&str; 3], hosts: [&str; 3]) -> World {
    let mut world = World::healthy();
    for at in 0..3 {
        world.voters.push(world.members[at].name.clone());
        world.members[at].zone = zones[at].to_owned();
        world.endpoints[at].machine = hosts[at].to_owned();
    }
    world
}

#[test]
fn a_zone_or_host_with_a_majority_of_the_voters_is_reported_and_the_cluster_stays_ready() {
    for (zones, hosts, expected) in [
        (["a", "b", "c"], ["1", "2", "3"], "VotersSpread=True/AcrossZones"),
        (["", "", ""], ["1", "2", "3"], "VotersSpread=True/AcrossHosts"),
        (["a", "b", "a"], ["1", "2", "3"], "VotersSpread=False/MajorityInOneZone"),
        (["a", "a", "a"], ["1", "2", "3"], "VotersSpread=False/MajorityInOneZone"),
        (["a", "b", "b"], ["1", "2", "2"], "VotersSpread=False/MajorityOnOneHost"),
        (["", "", ""], ["1", "1", "1"], "VotersSpread=False/MajorityOnOneHost"),
    ] {
        let world = placed(zones, hosts);
        assert_eq!(world.differs(), [expected]);
        assert!(conditions(&world.status()).contains(&"Ready=True/Complete".to_owned()), "{expected}");
    }
    assert_eq!(
        placed(["a", "b", "a"], ["1", "2", "3"]).message("VotersSpread"),
        "zone a has 2 of 3 voters, so its loss would take the quorum (voters: c-0, c-1, c-2)"
    );
}
