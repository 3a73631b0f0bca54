//! The switches of the model of near caches. Each is named after the rule that it is a part of.

use crate::key_value::rules::rules;

rules! {
    N1Cached: "A node lends only an answer that it still has cached",
    N1RecordFirst: "It records the holder before that check",
    N1Eviction: "Evicting an entry does not forget its holders",
    N2DropFirst: "A purge drops the entry before it looks for holders",
    N2Sequence: "It takes its sequence after that drop",
    N2Tags: "The purge of a tag goes to its holders",
    N3Unacknowledged: "A holder stays recorded until it acknowledges an invalidation",
    N3Latest: "That invalidation is later than its last loan",
    N3Recall: "A holder stays recorded until it acknowledges a recall",
    N3LentAgain: "A recall frees no record that has had a later loan",
    N3Stream: "A holder stays recorded after its stream has closed",
    N4Wait: "A Remove waits for the holders",
    N5Nested: "A client's lease ends before the node's own",
    N6Order: "A renewal does not overtake an invalidation",
    N7Wait: "A node that stops waits for its holders before it releases its lease",
    N7NoLoans: "It lends nothing meanwhile",
    N8Predecessor: "A process assumes that its predecessor's leases are still valid",
    N10Expired: "A lease gets its invalidations after it has expired",
    N10OwnLease: "A node whose own lease has expired invalidates all copies before it renews any lease",
    N11Replay: "A resumed lease starts with the unacknowledged invalidations",
    N11OldStream: "Its old stream gets none of them",
    N12Attempt: "A forwarded release is ignored after a later attempt to resume",
    C1Lease: "A client serves copies only under a lease",
    C1Lookup: "A Get looks again if an invalidation has arrived since it found a copy",
    C2Sending: "A renewal counts from when the heartbeat was sent",
    C3Order: "A client handles messages in order",
    C4Handled: "It acknowledges an invalidation only after handling it",
    C5Overtaken: "It does not store an answer that an invalidation has overtaken",
    C7Release: "It stops serving before it releases its lease",
    C8Sharing: "A Get does not share a call that was sent before it started",
    C11Suspend: "A client stops serving before it asks to resume",
    C11OldStream: "It ignores the old stream from then on",
    C12OtherLease: "It drops its copies if it gets another lease",
}

pub(super) fn applies(rule: Rule, off: &[Rule]) -> bool {
    !off.contains(&rule)
}
