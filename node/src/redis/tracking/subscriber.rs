//! One tracking client. Every invalidation for it passes through here, and is checked against its current rights.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use groupcache_group::group::Group;
use groupcache_memory::working_memory::{Charge, Purpose, WorkingMemory};
use groupcache_settings::redis_port::RedisPort;
use tokio::sync::Notify;

use crate::access::Caller;
use crate::calls::Calls;
use crate::redis::database::Database;
use crate::redis::tracking::invalidation::Invalidation;
use crate::redis::tracking::keys::{Readers, TrackedName};

/// A client that adds more is told of all keys.
const MAX_PREFIXES: usize = 64;

/// Which changes a client is told of.
#[derive(Debug)]
pub(super) enum Interest {
    /// Those of the keys that it has read.
    Reads,
    /// Those of all keys with one of these prefixes (BCAST).
    Prefixes(Vec<Bytes>),
}

/// What decides which key a name means, and whether the client may read it.
#[derive(Debug, PartialEq)]
struct Scope {
    /// The name and the aliases of each readable group.
    groups: BTreeSet<Arc<[Arc<str>]>>,
    databases: Arc<RedisPort>,
}

/// A client with tracking enabled.
#[derive(Debug)]
pub(super) struct Subscriber {
    pub(super) reader: Readers,
    pub(super) wake: Arc<Notify>,
    calls: Calls,
    database: Database,
    caller: Option<Caller>,
    interest: Interest,
    /// As of the last check.
    scope: Scope,
    /// The groups that it has read since it was last told to drop all keys.
    groups_read: BTreeSet<Arc<str>>,
    pending: Invalidation,
    /// The memory of `pending`.
    charge: Charge,
}

impl Scope {
    fn of(calls: &Calls, database: &Database, caller: Option<Caller>) -> Self {
        let groups = calls.of(caller).readable_groups().iter().map(|group| names_of(group)).collect();
        Scope { groups, databases: database.mapping() }
    }
}

impl Subscriber {
    pub(super) fn new(
        calls: Calls,
        database: Database,
        caller: Option<Caller>,
        interest: Interest,
        reader: Readers,
        budget: &WorkingMemory,
    ) -> Self {
        Subscriber {
            scope: Scope::of(&calls, &database, caller),
            reader,
            wake: Arc::default(),
            calls,
            database,
            caller,
            interest,
            groups_read: BTreeSet::new(),
            pending: Invalidation::default(),
            charge: budget.charge(Purpose::Output),
        }
    }

    pub(super) fn set_caller(&mut self, caller: Caller) {
        self.caller = Some(caller);
        self.check_scope();
    }

    /// As in Redis, further prefixes are added. A client whose copies would no longer be tracked is told to drop them.
    pub(super) fn set_interest(&mut self, interest: Interest) {
        let has_untracked_copies = match (&mut self.interest, &interest) {
            (Interest::Prefixes(known), Interest::Prefixes(added)) => {
                known.extend_from_slice(added);
                if known.len() > MAX_PREFIXES {
                    *known = vec![Bytes::new()];
                }
                return;
            }
            (Interest::Prefixes(_), Interest::Reads) => true,
            (Interest::Reads, Interest::Prefixes(_)) => !self.groups_read.is_empty(),
            (Interest::Reads, Interest::Reads) => false,
        };
        self.interest = interest;
        if has_untracked_copies {
            self.invalidate_all();
        }
    }

    /// Tells the client to drop all keys if its scope has changed, since it may not hear of their changes any more.
    pub(super) fn check_scope(&mut self) {
        let scope = Scope::of(&self.calls, &self.database, self.caller);
        if scope != self.scope {
            self.scope = scope;
            self.invalidate_all();
        }
    }

    pub(super) fn note_read(&mut self, group: &Arc<str>) {
        self.groups_read.insert(Arc::clone(group));
    }

    pub(super) fn has_read_group(&self, group: &str) -> bool {
        self.groups_read.contains(group)
    }

    /// True if the client may be one of the `readers` of this key.
    pub(super) fn has_read(&self, key: &TrackedName, readers: Readers) -> bool {
        readers.contains(self.reader) && self.has_read_group(&key.group)
    }

    /// True if the client wants to know that this key has changed.
    pub(super) fn is_interested(&self, key: &TrackedName, readers: Readers) -> bool {
        match &self.interest {
            Interest::Reads => self.has_read(key, readers),
            Interest::Prefixes(prefixes) => prefixes.iter().any(|prefix| key.name.starts_with(prefix)),
        }
    }

    pub(super) fn invalidate_key(&mut self, key: &TrackedName) {
        if self.check_rights(&key.group) {
            self.pending.add(key.name.clone());
            if !self.charge.try_resize(self.pending.bytes()) {
                self.invalidate_all();
            }
            self.wake.notify_one();
        }
    }

    /// Handles a change of unknown keys of a group, whose names start with one of `group_prefixes`. A client that also
    /// has keys of other groups keeps those, and must be sent the names of this group's.
    pub(super) fn invalidate_group(&mut self, group: &str, group_prefixes: &[Bytes]) {
        let overlaps =
            |own: &Bytes| group_prefixes.iter().any(|other| own.starts_with(other) || other.starts_with(own));
        let drops_all = match &self.interest {
            Interest::Reads => self.groups_read.len() == 1 && self.has_read_group(group),
            Interest::Prefixes(prefixes) => prefixes.iter().any(overlaps),
        };
        if drops_all && self.check_rights(group) {
            self.invalidate_all();
        }
    }

    pub(super) fn invalidate_all(&mut self) {
        self.pending = Invalidation::All;
        self.charge.resize(0);
        self.groups_read.clear();
        self.wake.notify_one();
    }

    pub(super) fn take_pending(&mut self) -> Invalidation {
        self.charge.resize(0);
        mem::take(&mut self.pending)
    }

    /// Whether the client may be told of this group. One that has just lost that right is told to drop all keys: it may
    /// regain the right before the next check of its scope.
    fn check_rights(&mut self, group: &str) -> bool {
        if self.calls.of(self.caller).may_read(group) {
            return true;
        }
        if self.has_read_group(group) || self.scope.groups.iter().any(|names| *names[0] == *group) {
            self.check_scope();
            self.invalidate_all();
        }
        false
    }
}

/// The name of a group, followed by its aliases.
pub(super) fn names_of(group: &Group) -> Arc<[Arc<str>]> {
    let settings = group.settings();
    let aliases = settings.aliases.iter().map(|alias| Arc::from(&**alias));
    [Arc::clone(&settings.name)].into_iter().chain(aliases).collect()
}
