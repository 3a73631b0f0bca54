//! Tests formats, TTLs, batch loading, stats and atomic operations on a single instance.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use groupcache_embedded::{
    AddError, Bytes, Cache, Definition, Error, Eviction, Expiring, Group, Json, Load, LoadMany, Mode,
    Protobuf, Raw, Settings, Tagged, UpdateError,
};
use parking_lot::Mutex;
use tokio::time::{Instant, advance};

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Clone, PartialEq, prost::Message)]
struct Price {
    #[prost(uint32, tag = "1")]
    cents: u32,
}

fn settings(name: &str) -> Settings {
    Settings::new(name, 1 << 20)
}

fn replicated(name: &str) -> Settings {
    Settings { mode: Mode::Replicated, ..settings(name) }
}

#[tokio::test]
async fn values_are_stored_in_the_format_of_their_group() {
    // Two handles of one group show the bytes behind a value.
    let mut cache = Cache::new("app");
    let bytes = cache.add_group(Definition::without_loader(replicated("prices"), Raw));
    let prices: Group<Price, _> = cache.add_group(Definition::without_loader(replicated("prices"), Protobuf));
    let _running = cache.start().await.unwrap();
    prices.set("tea", &Price { cents: 150 }).await.unwrap();
    assert_eq!(bytes.get("tea").await.unwrap().unwrap(), [0x08, 0x96, 0x01][..]);
    assert_eq!(prices.get("tea").await.unwrap(), Some(Price { cents: 150 }));
    bytes.set("tea", &Bytes::from_static(b"\xff")).await.unwrap();
    let error = prices.get("tea").await.unwrap_err();
    assert!(matches!(error, Error::Value { .. }) && error.to_string().contains("Protobuf"), "{error}");
    assert!(matches!(prices.take("tea").await, Err(UpdateError::Former(_))));
}

#[tokio::test(start_paused = true)]
async fn each_value_expires_after_its_own_ttl() {
    let mut cache = Cache::new("app");
    let load = |load: Load| async move {
        let ttl = (load.key == "short").then_some(MINUTE);
        Ok::<_, Infallible>(Some(Expiring { value: load.deadline - Instant::now(), ttl }))
    };
    let loaded = Settings { load_timeout: MINUTE / 2, ..settings("loaded") };
    let loaded = cache.add_group(Definition::with_loader(loaded, Json, load));
    let stored: Group<i64> = cache.replicated_group(settings("stored"));
    let _running = cache.start().await.unwrap();
    for key in ["short", "long"] {
        assert_eq!(loaded.get(key).await.unwrap(), Some(MINUTE / 2), "the loader knows its deadline");
    }
    stored.set("long", &1).await.unwrap();
    stored.set_expiring("set", &1, MINUTE).await.unwrap();
    let fill = async || Ok::<_, Infallible>(Some(Expiring { value: 1, ttl: Some(MINUTE) }));
    stored.get_or_fill_expiring("filled", fill).await.unwrap();
    stored.add("added", 1, Some(MINUTE)).await.unwrap();
    stored.set("expired", &1).await.unwrap();
    assert!(stored.expire("expired", Some(MINUTE)).await.unwrap());
    // The remaining values and total loads, after half of the TTL and after all of it.
    for (left, loads) in [(5, 2), (1, 3)] {
        advance(MINUTE / 2).await;
        let found = stored.get_many(["long", "set", "filled", "added", "expired"]).await.unwrap();
        assert_eq!(found.into_iter().filter_map(Result::unwrap).sum::<i64>(), left);
        loaded.get_many(["short", "long"]).await.unwrap();
        assert_eq!(loaded.stats().unwrap().loads, loads);
    }
}

#[tokio::test]
async fn missing_keys_are_loaded_together_and_counted() {
    let calls = Arc::<Mutex<Vec<usize>>>::default();
    let noted = Arc::clone(&calls);
    let load = move |load: LoadMany| {
        noted.lock().push(load.keys.len());
        let numbers = load.keys.into_iter().filter_map(|key| Some((key.parse::<u32>().ok()?, key)));
        let found: HashMap<_, _> = numbers.map(|(number, key)| (key, Expiring::from(number * 2))).collect();
        async { Ok::<_, Infallible>(found) }
    };
    let running = Cache::new("app").start().await.unwrap();
    let doubles =
        running.add_group(Definition::with_loader_of_many(settings("doubles"), Json, load)).unwrap();
    assert_eq!(doubles.get("1").await.unwrap(), Some(2));
    let found = doubles.get_many(["3", "1", "x", "3", "2"]).await.unwrap();
    let found: Vec<_> = found.into_iter().map(Result::unwrap).collect();
    assert_eq!((found, calls.lock().clone()), (vec![Some(6), Some(2), None, Some(6), Some(4)], vec![1, 3]));
    assert_eq!((doubles.stats().unwrap().main_hits, doubles.sizes().unwrap().main_entries), (1, 3));
    let metrics = running.metrics_text();
    assert!(metrics.contains("groupcache_loads_total{group=\"doubles\"} 4\n"), "{metrics}");

    // More keys than one message between instances has.
    let keys: Vec<_> = (0..1500).map(|number| number.to_string()).collect();
    let found = doubles.get_many(&keys).await.unwrap();
    assert!(found.into_iter().map(Result::unwrap).eq((0..1500).map(|number| Some(number * 2))));
    assert!(matches!(doubles.remove_many(["1", ""]).await, Err(Error::Key(_))));
    doubles.remove_many(&keys[1..]).await.unwrap();
    assert_eq!(doubles.sizes().unwrap().main_entries, 1);

    let refused = doubles.take("1").await.unwrap_err();
    assert!(matches!(refused, UpdateError::HasLoader(_)) && refused.to_string().contains("has a loader"));
    let twice = running.add_group(Definition::<u32>::without_loader(replicated("doubles"), Json));
    assert!(twice.unwrap_err().to_string().contains("\"doubles\" already"));
    assert!(running.remove_group("doubles") && !running.remove_group("doubles"));
    assert!(matches!(doubles.get("0").await, Err(Error::NotStarted(_))));
}

#[tokio::test]
async fn atomic_operations_depend_on_the_present_value() {
    let mut cache = Cache::new("app");
    let numbers: Group<i64> = cache.replicated_group(settings("numbers"));
    let _running = cache.start().await.unwrap();
    assert!(!numbers.set_if_present("n", &1, None).await.unwrap());
    assert!(numbers.set_if_missing("n", &2, None).await.unwrap());
    assert!(!numbers.set_if_missing("n", &3, None).await.unwrap());
    let (two, old) = numbers.get_with_etag("n").await.unwrap().unwrap();
    assert!(numbers.compare_and_set("n", old, &(two * 20), None).await.unwrap());
    assert!(!numbers.compare_and_set("n", old, &0, None).await.unwrap());
    assert!(!numbers.compare_and_remove("n", old).await.unwrap());
    assert_eq!(numbers.add("n", 2, None).await.unwrap(), 42);
    assert!(matches!(numbers.add("n", i64::MAX, None).await, Err(UpdateError::Add(AddError::Overflow))));
    assert_eq!(numbers.swap("n", &7, None).await.unwrap(), Some(42));
    assert_eq!((numbers.take("n").await.unwrap(), numbers.take("n").await.unwrap()), (Some(7), None));
    assert!(!numbers.expire("n", None).await.unwrap());
}

#[tokio::test]
async fn values_are_removed_by_the_tags_of_their_loader_or_set_and_by_prefix() {
    let mut cache = Cache::new("app");
    let load = |load: Load| async move { Ok::<_, Infallible>(Tagged::new(0, load.key.split('+'))) };
    let load_many = |load: LoadMany| async move {
        let tagged = load.keys.iter().map(|key| (key.clone(), Tagged::new(0, key.split('+'))));
        Ok::<_, Infallible>(tagged.collect::<HashMap<_, _>>())
    };
    let one: Group<u8> = cache.add_group(Definition::with_tagged_loader(settings("one"), Json, load));
    let many = cache.add_group(Definition::with_tagged_loader_of_many(settings("many"), Json, load_many));
    let key_value: Group<u8> = cache.add_group(Definition::without_loader(replicated("values"), Json));
    let _running = cache.start().await.unwrap();
    for group in [one, many] {
        let loads = async || {
            group.get_many(["a+b", "b", "c"]).await.unwrap();
            group.stats().unwrap().loads
        };
        assert_eq!(loads().await, 3);
        group.remove_tags(["b"]).await.unwrap();
        assert_eq!(loads().await, 5);
        group.remove_prefix("a").await.unwrap();
        assert_eq!(loads().await, 6);
        group.set_tagged("c", &1, ["d"], None).await.unwrap();
        assert_eq!(group.get("c").await.unwrap(), Some(1));
        group.remove_tags(["d"]).await.unwrap();
        assert_eq!(group.get("c").await.unwrap(), Some(0));
        assert!(group.remove_prefix("").await.is_err());
    }
    assert!(key_value.set_tagged("k", &1, ["a"], None).await.is_err());
}

#[tokio::test]
async fn a_full_group_that_forbids_eviction_rejects_new_keys() {
    let define = |name| {
        let settings = Settings { max_keys: Some(1), ..replicated(name) };
        Definition::<u32>::without_loader(settings, Json).eviction(Eviction::Forbidden)
    };
    let mut cache = Cache::new("app");
    let early = cache.add_group(define("early"));
    let running = cache.start().await.unwrap();
    for group in [early, running.add_group(define("late")).unwrap()] {
        group.set("first", &1).await.unwrap();
        assert!(group.set("second", &2).await.unwrap_err().is_full());
        assert_eq!(group.get("first").await.unwrap(), Some(1));
    }
}
