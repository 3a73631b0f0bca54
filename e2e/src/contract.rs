//! The contract of the client libraries: what each driver supports, and which scenarios it therefore runs.

use crate::settings;

use Feature::{Flush, KeyValue, NearCache, PlainEntries, Sessions, Tags};
use Language::{Go, Java, Node, Python, Rust, Spring};

/// A client library. `drivers/README.md` says where its driver is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// `client/`
    Rust,
    /// `client/go/`
    Go,
    /// `client/python/`. A getter runs in the task of its call, so the call does not end before it.
    Python,
    /// `client/java/client/`
    Java,
    /// `client/node/`
    Node,
    /// `client/java/spring-boot-starter/`
    Spring,
}

/// The clients of this release.
const LANGUAGES: [Language; 6] = [Rust, Go, Python, Java, Node, Spring];

/// What only some drivers support. All have `get`, `read`, `set`, `remove`, `remove-canceled` and `hits`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// A leased near cache.
    NearCache,
    /// `remove-tag` and `remove-prefix`.
    Tags,
    /// `flush`.
    Flush,
    /// Keys and values are stored as they are, so other clients can share them. Also `put`.
    PlainEntries,
    /// `read`, `put` and `add` in key-value groups.
    KeyValue,
    /// Getters run over a session, by the rules of `docs/clients.md`. Also the other kinds of `get`, and `cancel`.
    Sessions,
}

impl Language {
    /// Whether its driver has the feature.
    #[must_use]
    pub fn supports(self, feature: Feature) -> bool {
        let features: &[Feature] = match self {
            Rust | Go | Python | Java => &[NearCache, Tags, Flush, PlainEntries, KeyValue, Sessions],
            Node => &[NearCache, Tags, PlainEntries],
            Spring => &[NearCache, Flush],
        };
        features.contains(&feature)
    }

    /// The key under which the group has the entry for a key of the driver.
    #[must_use]
    pub fn stored_key(self, key: &str) -> String {
        if self == Spring { format!("driver:\"{key}\"") } else { key.to_owned() }
    }
}

/// A row of the table: the scenarios of one module in `tests/process/clients/`.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    needs: &'static [Feature],
    /// Left out of CI, because their JVMs would take too long to start.
    slow: &'static [Language],
}

/// Of many callers in many processes, one runs its getter.
pub const ONE_GETTER: Row = Row { needs: &[], slow: &[Java, Spring] };
/// Getters that are nested, slow, from a bad build, or without a cluster.
pub const GETTERS: Row = Row { needs: &[Sessions], slow: &[Java] };
/// A getter fails while the group still has a value.
pub const FAILED_REFRESHES: Row = Row { needs: &[], slow: &[] };
/// Removals fail during a cut between the client and healthy nodes.
pub const FAILED_REMOVALS: Row = Row { needs: &[], slow: &[] };
/// A removal is called when its caller has already been canceled.
pub const CANCELED_REMOVALS: Row = Row { needs: &[], slow: &[] };
/// The cluster shows the hit ratio that the application counts.
pub const HIT_RATIO: Row = Row { needs: &[], slow: &[Spring] };
/// No removed value is read, through faults of clients and nodes.
pub const STALE_READS: Row = Row { needs: &[], slow: &[] };
/// The same through a rollback and an upgrade.
pub const RELEASES: Row = Row { needs: &[], slow: &[Spring] };
/// The same while direct writes begin and end.
pub const DIRECT_WRITES: Row = Row { needs: &[NearCache, PlainEntries], slow: &[] };
/// No write undoes a later one, on bad routes and in a rolling restart.
pub const LATE_WRITES: Row = Row { needs: &[PlainEntries], slow: &[] };
/// A client with a near cache is frozen.
pub const FROZEN: Row = Row { needs: &[NearCache, Tags, PlainEntries], slow: &[Java] };
/// Many processes keep the same keys, and die.
pub const FLEET: Row = Row { needs: &[NearCache, Tags, Flush, Sessions], slow: &[Java] };
/// Proxies cut the streams of sessions.
pub const PROXIES: Row = Row { needs: &[NearCache, Sessions], slow: &[Java] };
/// A cold start and a burst of large Sets, in `tests/process/ordinary_work/`.
pub const ORDINARY_WORK: Row = Row { needs: &[], slow: &[] };

impl Row {
    /// The clients that support the row. Long scenarios use these.
    #[must_use]
    pub fn supported(self) -> Vec<Language> {
        let mut languages = LANGUAGES.to_vec();
        languages.retain(|language| self.needs.iter().all(|feature| language.supports(*feature)));
        languages
    }

    /// Those of them that run it in CI.
    #[must_use]
    pub fn in_ci(self) -> Vec<Language> {
        let mut languages = self.supported();
        languages.retain(|language| !self.slow.contains(language));
        languages
    }

    /// The clients of this run: those of CI, unless the setting `CLIENTS` is `all`, or a list such as `Java,Spring`.
    ///
    /// # Panics
    /// When there is none, because the scenario would check nothing.
    #[must_use]
    pub fn selected(self) -> Vec<Language> {
        let Ok(names) = settings::text("CLIENTS") else {
            return self.in_ci();
        };
        let mut languages = self.supported();
        if names != "all" {
            languages.retain(|language| names.split(',').any(|name| name == format!("{language:?}")));
        }
        assert!(!languages.is_empty(), "this scenario is for {:?}, not for {names}", self.supported());
        languages
    }
}
