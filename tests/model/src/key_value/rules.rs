//! The switches of the key-value models. Each is named after the rule that it is a part of.

macro_rules! rules {
    ($($name:ident: $text:literal,)*) => {
        /// A part of the protocol that can be disabled.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rule {
            $(#[doc = $text] $name,)*
        }

        impl Rule {
            /// All rules.
            pub const ALL: &[Rule] = &[$(Rule::$name,)*];

            /// What the rule says.
            #[must_use]
            pub fn text(self) -> &'static str {
                match self {
                    $(Rule::$name => $text,)*
                }
            }

            /// The rule with this name.
            #[must_use]
            pub fn named(name: &str) -> Option<Rule> {
                Rule::ALL.iter().copied().find(|rule| format!("{rule:?}").eq_ignore_ascii_case(name))
            }
        }
    };
}

pub(crate) use rules;

rules! {
    O1Backups: "A write commits only when its recipients have it",
    O1Borrowers: "A write commits only when the hot copies are invalidated",
    O1Order: "A write commits after the earlier writes of its key",
    O1Committed: "A primary shows only committed values",
    O1Deletes: "A delete is replicated even if the primary has no entry",
    O1Resend: "Pending writes are replicated again under the next layout",
    O2Writes: "A node accepts replicated writes only for its active layout",
    O2Commands: "A primary accepts commands only for its active layout",
    O3Record: "A primary records each hot copy",
    O3Pending: "No hot copy is lent while a write is pending",
    O3Overtaken: "A borrower discards a value that an invalidation has overtaken",
    O3Layout: "Hot copies end with the layout",
    O3InFlight: "A borrower discards a value that was lent under an earlier layout",
    O4Confirm: "An overtaken write is applied only if its caller still waits",
    O4Queue: "Commands are evaluated in the order of their arrival",
    O4Additions: "An addition overtakes writes that are no additions",
    O6Primary: "A new primary shows a value in doubt only after it has replicated it",
    O6Backup: "A backup has the new primary replicate the keys in doubt",
    O6Migration: "Doubts outlast the layout that completes a migration",
    O7Failed: "A write is sent again only after its primary has failed",
    O7Missed: "A write is sent again only if no backup has received it",
    O7Newcomers: "The nodes that become replicas count as backups for that",
    O7Backup: "A write of a key without a backup is not sent again",
    O7Unbroken: "A backup that has failed since cannot tell whether a write was replicated",
    L1Fence: "A round fences the members that do not answer",
    L1Majority: "A round needs more than half of the members",
    L1Promise: "A node installs only the layout of its open round",
    L1Close: "A node with a pending layout serves nothing",
    L1AllInstall: "A layout is activated when all nodes of its round have installed it",
    L2Expiry: "After its lease has expired, a node needs another round",
    L2Round: "The same if the lease expires between Prepare and Install",
    L3Latest: "A round continues a layout only if it is provably the latest",
    L3Uptime: "A witness without the layout has been running since before the holders' leases ended",
    L3Dropped: "A node that has only an abandoned layout is no witness: it may have dropped a later one",
    L3Pending: "A pending layout counts as active",
    L3Abandoned: "A pending layout that a participant lacks is abandoned",
    L3Excluded: "So is one that an excluded node with an unbroken lease lacks",
    L3Instance: "A restarted or excluded node is no replica",
    L4Transfer: "A migration completes only when the entries are copied",
    L4Drain: "A migration completes only when all writes have committed",
    L4Writes: "The nodes that become replicas receive the writes",
    L4Pending: "An entry is not copied while a write is pending",
    L5Invalid: "An entry is invalid once its node has not been a replica",
    L5Stamp: "A sweep spares an entry that was replaced since it was visited",
    E1Backups: "An eviction is replicated",
    E1Borrowers: "An eviction invalidates the hot copies",
    E1Committed: "A primary shows an entry until its eviction commits",
    E1Open: "A primary evicts nothing while a round keeps it from accepting writes",
    E2Backups: "A backup evicts nothing on its own",
    E3Pinned: "A key is not evicted between the read and the write of a command",
    E4Reserve: "A primary orders a write only with a grant",
    E4Granted: "Memory that a node has granted is not free",
    E4Returned: "A recalled grant is free only when the primary has returned it",
    E4Layout: "Grants end with their layout",
    E4Recall: "A node recalls the unspent grants before it reports that it is full",
    E4Fresh: "A write is refused only by the answer to a request that was sent after it arrived",
}

/// The rules that are enabled.
#[derive(Clone, Copy)]
pub(super) struct Rules(u64);

impl Rules {
    pub(super) fn without(off: &[Rule]) -> Rules {
        Rules(off.iter().fold(u64::MAX, |rules, rule| rules & !(1 << *rule as u8)))
    }

    #[inline]
    pub(super) fn has(self, rule: Rule) -> bool {
        self.0 & 1 << rule as u8 != 0
    }
}
