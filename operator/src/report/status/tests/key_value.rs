//! The condition Replicated.

use groupcache_proto::inspect::{KeyValueGroup, Redundancy};

use super::*;

#[test]
fn missing_replicas_and_uneven_shares_are_reported_with_their_cause() {
    for (redundancy, share_percent, condition, message) in [
        (Redundancy::Complete, 117, "True/AllReplicas", "all of its replicas"),
        (Redundancy::Complete, 250, "True/Unbalanced", "group locks: c-1 gets up to 250%"),
        (Redundancy::NodeFailed, 100, "False/NodeFailed", "group locks: a node has failed"),
        (Redundancy::ShortOfMemory, 100, "False/ShortOfMemory", "would not fit"),
        (Redundancy::TooFewNodes, 100, "False/TooFewNodes", "fewer nodes than copies"),
        (Redundancy::Unspecified, 0, "Unknown/NotInSync", "group locks"),
    ] {
        let joining = KeyValueGroup { name: "locks".into(), ..KeyValueGroup::default() };
        let serving = KeyValueGroup { redundancy: redundancy.into(), share_percent, ..joining.clone() };
        let world = World::healthy().with(|world| {
            world.report("c-0").key_value_groups.push(joining);
            world.report("c-1").key_value_groups.push(serving);
        });
        assert_eq!(world.differs(), [format!("Replicated={condition}")]);
        assert!(world.message("Replicated").contains(message), "{}", world.message("Replicated"));
    }
}
