//! The rules of the purge protocol. Each has a switch, so that a search can run without it.

macro_rules! rules {
    ($($name:ident $text:literal)*) => {
        /// A part of a rule that can be switched off.
        ///
        /// A name has the rule's letter and number in the protocol, and a word for the part.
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
    K3Young "Without grants, no Get joins even a load that is younger than the window."
    K4Window "A new process starts with an open window, as after a purge."
    K4View "A new process never starts with an older view than the node had."
    K5Copies "A node that lapses drops its copies."
    K5Generation "A node that lapses keeps no result of its running flights."
    K5Flights "After a lapse, no Get joins the node's earlier flights."
    K6Hot "A node does not answer other nodes from its hot cache."
    K6Serve "A node answers other nodes from its main cache only while it may serve copies."
    K6Forward "A forwarded request is not forwarded again."
    G1Majorities "A node needs a majority of grants in every view since the settled one, not only in its own."
    G1UnderView "Only grants under the node's current view count: after adopting a view, it needs new ones."
    G2Expiry "A node lapses at once when it adopts a view in which it is Joining or no member."
    G3Sending "A grant starts when the heartbeat is sent, not when the reply arrives."
    G3Older "A grantor refuses the heartbeat of a node with an older view."
    G3Newer "A grantor that learns a newer view from a heartbeat adopts it before it answers."
    G3Fenced "A grantor gives no grant to a node that it has barred."
    G3Self "A grantor that has barred itself gives no grant to itself."
    G4RestartWait "A restarted grantor gives no grants for one staleness bound."
    G4Report "A restarted grantor that sets a bar reports the grants that it may have given before."
    G5Cumulative "A view is settled only if the previous view is."
    G5WaitAll "A view settles one staleness bound after all members have adopted it, not at once."
    G5WaitMajority "A view settles one staleness bound after a majority of grantors has adopted it, not at once."
    G6Keep "A Joining member owns no keys and keeps no values, even if it has grants."
    G6Settled "A Joining member becomes Active only after a view in which it is Joining has settled."
    R1Views "Round 1 purges the members of every view since the settled one."
    R1Learn "If an acknowledgement of round 1 has a newer view, the round also purges its members."
    R1InTime "Round 1 succeeds only if all acknowledgements arrive within the window."
    R1Wait "No member counts as unreached before the window has passed."
    R2Views "Bars must prevent a majority of grants in every view since the settled one, not only in the newest."
    R2Learn "If the reply to a bar has a newer view, bars are needed in that view, too."
    R2Wait "The coordinator waits until the last grants of the barred nodes have run out."
    R2Unreached "Bars of unreached grantors do not count."
    R3Round "After the bars, a second round purges the members again."
    R3Confirm "The grantors confirm their bars in round 2."
    R3Learn "If the coordinator learns a newer view in round 2, it collects bars again."
    R3InTime "Round 2 succeeds only if all acknowledgements arrive within the window."
    R4Restart "A restart of the barred node does not lift the bar."
    R4LateAck "A late acknowledgement of round 1 does not lift the bar."
    R4Own "A bar is lifted only for the Remove that set it, not for another Remove of any key."
    R5Deadline "If bars expire, the coordinator must succeed before the first bar can have expired."
    R5Renew "If bars expire, a confirmation in round 2 renews them."
}

impl Rule {
    /// The rule with this name, ignoring case.
    #[must_use]
    pub fn named(name: &str) -> Option<Rule> {
        Rule::ALL.iter().copied().find(|rule| rule.name().eq_ignore_ascii_case(name))
    }
}

/// A set of rules in force.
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

    /// Whether the rule is in force.
    #[must_use]
    #[inline]
    pub const fn has(self, rule: Rule) -> bool {
        self.0 & (1 << rule as u64) != 0
    }
}
