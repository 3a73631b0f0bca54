//! A table of cases for each of the rules N1 and N9: which answers are lent.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use groupcache_cluster::answer::Origin;
use groupcache_cluster::leases::Leases;
use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::peer::{LeaseSecret, NoPeers, PurgeTarget};
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_memory::account::MemoryAccount;
use groupcache_store::scale::Scale;
use groupcache_store::value::Key;
use tokio::time::advance;

use self::Step::*;
use super::*;
use crate::cache::Asked;
use crate::cache::getters::Getters;
use crate::invalidation::purge::{purge, store};
use crate::lending::lender::Lender;
use crate::state::CacheKind;

const TTL_SECONDS: u64 = 60;
const WINDOW: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Step {
    /// A load of the key ends with this value.
    Load(&'static str),
    /// The client's Get reads the cached entry.
    Read,
    /// That answer is lent, which must succeed.
    Lend,
    Remove,
    Flush,
    Evict,
    /// The purge of a Set, and the arrival of its value.
    BeginSet,
    EndSet(&'static str),
    StopLending,
    Wait(u64),
}

/// A group that lends, with one key and one client.
struct World {
    cache: Arc<LocalCache>,
    client: Borrower,
    key: Key,
    answer: Option<Answer>,
    set_generation: u64,
}

impl World {
    async fn after(steps: &[Step]) -> Self {
        let ttl = Some(Duration::from_secs(TTL_SECONDS));
        let settings = Settings {
            ttl,
            near_cache: NearCache::Leased,
            aliases: vec!["alias".into()],
            ..Settings::new("g", 1 << 20)
        };
        let loader = Arc::new(FnLoader::new("none", |_| async { Ok(Loaded::not_found()) }));
        let cache = LocalCache::new(
            settings,
            loader,
            Getters::new(None),
            Arc::new(NoPeers),
            Leases::standalone(),
            Scale::FULL,
            &MemoryAccount::unlimited(),
        );
        cache.adopt(Arc::new(View::alone("a").unwrap()), || ());
        let lender = Lender::new(cache.leases.clone());
        cache.loans.set_lender(lender.clone());
        let key = Key::new("k", 1).unwrap();
        let client = Borrower::new(lender, LeaseSecret([7; 16]));
        let mut world = World { cache, client, key, answer: None, set_generation: 0 };
        for step in steps {
            world.take(*step).await;
        }
        world
    }

    async fn take(&mut self, step: Step) {
        let World { cache, key, .. } = self;
        let the_key = PurgeTarget::Keys([key.clone()].into());
        match step {
            Load(value) => {
                let hash = cache.hasher.hash_one(&*key);
                let asked = Asked::Source(cache.purge_state(hash, Instant::now()));
                let item = cache.new_entry(key, value.into(), None, None).into();
                assert!(cache.keep(CacheKind::Main, key, hash, &item, asked));
            }
            Read => self.answer = cache.cached(key.as_bytes(), Origin::Client),
            Lend => assert!(self.lend("g").is_some()),
            Remove => drop(purge(cache, &the_key, WINDOW, None, false)),
            Flush => drop(purge(cache, &PurgeTarget::Group, WINDOW, None, false)),
            Evict => cache.state.load().caches.remove(key.as_bytes()),
            BeginSet => self.set_generation = purge(cache, &the_key, WINDOW, None, true).generation,
            EndSet(value) => {
                let item = cache.new_entry(key, value.into(), None, None).into();
                assert!(store(cache, key, &item, self.set_generation, false).unwrap());
            }
            StopLending => {
                let settings =
                    Settings { near_cache: NearCache::Unleased, ..Settings::clone(&cache.settings()) };
                cache.configure(settings, cache.state.load_full().loader.clone(), Getters::new(None));
            }
            Wait(seconds) => advance(Duration::from_secs(seconds)).await,
        }
    }

    /// Lends the last answer under a valid lease.
    fn lend(&mut self, group: &str) -> Option<Loan> {
        self.client.heartbeat(|_| false);
        lend(&self.cache, &self.client, group, self.key.as_bytes(), self.answer.as_ref().unwrap())
    }

    fn is_invalidated(&mut self) -> bool {
        let polled = self.client.poll_notices(&mut Context::from_waker(Waker::noop()));
        matches!(polled, Poll::Ready(notices) if !notices.invalidations.is_empty())
    }
}

async fn check_lent(cases: &[(&[Step], bool)]) {
    for (steps, is_lent) in cases {
        assert_eq!(World::after(steps).await.lend("g").is_some(), *is_lent, "{steps:?}");
    }
}

async fn check_invalidated(cases: &[(&[Step], bool)]) {
    for (steps, is_invalidated) in cases {
        assert_eq!(World::after(steps).await.is_invalidated(), *is_invalidated, "{steps:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn n1_an_answer_is_lent_only_while_the_same_entry_is_cached_and_fresh() {
    check_lent(&[
        (&[Load("old"), Read], true),
        (&[Load("old"), Read, Remove], false),
        (&[Load("old"), Read, Flush], false),
        (&[Load("old"), Read, Evict], false),
        (&[Load("old"), Read, Remove, Load("new")], false),
        (&[Load("same"), Read, Remove, Load("same")], true),
        (&[Load("old"), Read, Wait(TTL_SECONDS / 2)], true),
        (&[Load("old"), Read, Wait(TTL_SECONDS)], false),
        (&[Load("old"), Read, StopLending], false),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn n1_an_answer_is_lent_only_under_a_name_that_purges_use() {
    for (name, is_lent) in [("g", true), ("alias", true), ("former alias", false)] {
        let mut world = World::after(&[Load("old"), Read]).await;
        assert_eq!(world.lend(name).is_some(), is_lent, "{name}");
        if is_lent {
            world.take(Remove).await;
            assert!(world.is_invalidated(), "{name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn n1_the_record_of_a_loan_outlasts_the_entry() {
    check_invalidated(&[
        (&[Load("old"), Read, Lend, Evict], false),
        (&[Load("old"), Read, Lend, Evict, Remove], true),
        (&[Load("old"), Read, Lend, StopLending], true),
    ])
    .await;
}

#[tokio::test(start_paused = true)]
async fn n9_a_key_is_not_lent_while_the_value_of_a_set_is_on_its_way() {
    check_lent(&[
        (&[BeginSet, Load("old"), Read], false),
        (&[BeginSet, Load("old"), Wait(2), Read], true),
        (&[BeginSet, Load("old"), EndSet("new"), Read], true),
        (&[BeginSet, Load("old"), Read, EndSet("new")], false),
        (&[Remove, Load("old"), Read], true),
    ])
    .await;
    check_invalidated(&[
        (&[BeginSet, Load("old"), Wait(2), Read, Lend], false),
        (&[BeginSet, Load("old"), Wait(2), Read, Lend, EndSet("new")], true),
    ])
    .await;
}
