//! The rules of the invalidation protocol. Each has a switch, so that a search can disable it.

macro_rules! rules {
    ($($name:ident $text:literal)*) => {
        /// A part of a rule that can be disabled.
        ///
        /// Each name consists of the rule's letter and number, and a word for the part.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(u8)]
        pub enum Rule {
            $(#[doc = $text] $name,)*
        }

        impl Rule {
            /// All rules, in the protocol's order.
            pub const ALL: &[Rule] = &[$(Rule::$name),*];

            /// The name for the command line, for example `K2Peek`.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Rule::$name => stringify!($name),)* }
            }

            /// The rule as a sentence.
            #[must_use]
            pub const fn text(self) -> &'static str {
                match self { $(Rule::$name => $text,)* }
            }
        }
    };
}

rules! {
    K1Generation "A result is kept only if there was no purge since its flight started."
    K1Forget "After a purge, no Get joins the key's earlier flights."
    K1OneStep "The generation is checked and the result stored in one atomic step."
    K2Keep "The result of a fetch that started in the window after a purge is not kept."
    K2Join "No Get joins a fetch that started in the window after a purge."
    K2JoinLater "No Get joins such a fetch after the window either."
    K2Peek "For these rules, a peek is a fetch."
    K3Keep "The result of a flight that started while the node must not serve copies is not kept."
    K3Join "No Get joins a flight that started while the node must not serve copies."
    K3Young "Without a lease, no Get joins even a load that is younger than the window."
    K4Window "A new process starts with an open window, as after a purge."
    K4View "A new process never starts with an older view than the node had."
    K5Copies "A node whose lease expires drops its copies."
    K5Generation "A node whose lease expires keeps no result of its running flights."
    K5Flights "After a lease expires, no Get joins the node's earlier flights."
    K6Hot "A node does not answer other nodes from its hot cache."
    K6Serve "A node answers other nodes from its main cache only while it may serve copies."
    K6Forward "A forwarded request is not forwarded again."
    T2Load "The result of a load is kept only if none of its tags was purged since the load started."
    T3Join "A Get that joins a flight after the purge of a tag starts over if the result has the tag."
    T4HotCopy "A result from a peer is not kept if it was requested before the window of one of its tags closed."
    T5Handoff "An entry keeps its tags when it is handed off."
    G1Majorities "A node needs a majority of renewals in every view since the settled one, not only in its own."
    G1UnderView "Only renewals under the node's current view count: after adopting a view, it needs new ones."
    G2Expiry "A node's lease expires when it adopts a view in which it is Joining or not a member."
    G3Sending "A renewal starts when the heartbeat is sent, not when the reply arrives."
    G3Older "A voter rejects the heartbeat of a node with an older view."
    G3Newer "A voter that learns a newer view from a heartbeat adopts it before it answers."
    G3Fenced "A voter does not renew the lease of a node that it has fenced."
    G3Self "A voter that has fenced itself does not renew its own lease."
    G4RestartWait "A restarted voter renews no leases for one staleness bound."
    G4Report "A restarted voter that sets a fence reports the renewals that it may have issued before."
    G5Cumulative "A view is settled only if the previous view is."
    G5WaitAll "A view settles one staleness bound after all members have adopted it, not immediately."
    G5WaitMajority "A view settles one staleness bound after a majority of voters has adopted it, not immediately."
    G6Keep "A Joining member owns no keys and keeps no values, even if it holds a lease."
    G6Settled "A Joining member becomes Active only after a view in which it is Joining has settled."
    G7End "A stopping process ends its lease before it tells the voters."
    G7Final "A process that has released its lease ignores renewals that are still in transit."
    G7Boot "A release cancels only the renewals to the process that sent it, not those to its successor."
    R1Views "Round 1 purges the members of every view since the settled one."
    R1Learn "If an acknowledgement of round 1 has a newer view, the round also purges its members."
    R1InTime "Round 1 succeeds only if all acknowledgements arrive within the window."
    R1Wait "No member counts as unreached before the window has passed."
    R2Views "Fences must prevent a majority of renewals in every view since the settled one, not only in the newest."
    R2Learn "If the reply to a fence has a newer view, fences are needed in that view, too."
    R2Wait "The coordinator waits until the leases of the fenced nodes have expired."
    R2Unreached "Fences of unreached voters do not count."
    R3Round "After the fences, a second round purges the members again."
    R3Confirm "The voters confirm their fences in round 2."
    R3Learn "If the coordinator learns a newer view in round 2, it collects fences again."
    R3InTime "Round 2 succeeds only if all acknowledgements arrive within the window."
    R4Restart "A restart of the fenced node does not unfence it."
    R4LateAck "A late acknowledgement of round 1 does not unfence its sender."
    R4Own "A fence is removed only for the Remove that set it, not for another Remove of any key."
    R5Deadline "If fences expire, the coordinator must succeed before the first fence can have expired."
    R5Renew "If fences expire, a confirmation in round 2 renews them."
}

impl Rule {
    /// The rule with this name, ignoring case.
    #[must_use]
    pub fn named(name: &str) -> Option<Rule> {
        Rule::ALL.iter().copied().find(|rule| rule.name().eq_ignore_ascii_case(name))
    }
}

/// A set of enabled rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules(u64);

impl Rules {
    /// All rules: the protocol as implemented.
    pub const FULL: Rules = Rules((1 << Rule::ALL.len()) - 1);

    /// All rules except these.
    #[must_use]
    pub fn without(off: &[Rule]) -> Rules {
        off.iter().fold(Rules::FULL, |rules, &rule| Rules(rules.0 & !(1 << rule as u64)))
    }

    /// Whether the rule is enabled.
    #[must_use]
    #[inline]
    pub const fn has(self, rule: Rule) -> bool {
        self.0 & (1 << rule as u64) != 0
    }
}
