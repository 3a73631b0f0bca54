//! The switches of the model of near caches. Each is named after the rule that it is a part of.

use crate::key_value::rules::rules;

rules! {
    N1Cached: "A node lends only an answer that it still has cached",
    N1RecordFirst: "It records the holder before that check",
    N1Eviction: "Evicting an entry does not forget its holders",
    N2DropFirst: "A purge drops the entry before it looks for holders",
    N2Sequence: "It takes its sequence after it has found them",
    N2Tags: "The purge of a tag goes to all holders",
    N3Unacknowledged: "A holder stays recorded until it acknowledges an invalidation",
    N3Latest: "That is the latest invalidation that took its record",
    N3Recall: "A holder stays recorded until it acknowledges a recall",
    N3Stream: "A holder stays recorded after its stream has closed",
    N4Wait: "A Remove waits for the holders",
    N5Nested: "A client's lease ends before the node's own",
    N6Order: "A renewal does not overtake an invalidation",
    N6Recall: "A new lease starts with a recall of all earlier loans",
    N7Wait: "A node that stops waits for its holders before it releases its lease",
    N7NoLoans: "It lends nothing meanwhile",
    N8Predecessor: "A process assumes that its predecessor's leases are still valid",
    C1Lease: "A client serves copies only under a lease",
    C2Sending: "A renewal counts from when the heartbeat was sent",
    C3Order: "A client handles messages in order",
    C4Handled: "It acknowledges an invalidation only after handling it",
    C5Overtaken: "It does not store an answer that an invalidation has overtaken",
    C6Expiry: "The copies of an expired lease are never served again",
    C7Release: "It stops serving before it releases its lease",
    C8Sharing: "A Get does not share a call that was sent before it started",
}

pub(super) fn applies(rule: Rule, off: &[Rule]) -> bool {
    !off.contains(&rule)
}
