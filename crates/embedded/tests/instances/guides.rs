//! Code as users write it from the guides. It only has to compile, so that no item that they show changes unnoticed.
#![expect(dead_code, reason = "other tests run these calls")]

use std::collections::HashMap;
use std::time::Duration;

use anyhow::Result;
use groupcache_embedded::{
    Cache, Definition, Error, Expiring, Format, Group, Json, Load, LoadMany, Protobuf, Raw, Running,
    Settings, Tagged,
};
use groupcache_group::group::QuorumLoss;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;

fn settings(on_quorum_loss: QuorumLoss) -> Settings {
    Settings {
        hot_percent: 10,
        max_keys: Some(1000),
        negative_ttl: Some(Duration::from_secs(1)),
        on_quorum_loss,
        ..Settings::new("group", 1 << 20)
    }
}

async fn start(port: TcpListener, settings: Settings) -> Result<Running> {
    let cache = Cache::new("app").join(["app:8081"], "key");
    let mut cache = cache.zone("east").machine("host").remember_ring_in("ring");
    let _: Group<String> = cache.group("users", 1 << 20, |id| async { anyhow::Ok(Some(id)) });
    let _: Group<String> = cache.replicated_group(settings);
    let (running, _application_port) = cache.start_on(port).await?;
    running.ready().await?;
    running.register_metrics(&mut Registry::default());
    print!("{}", running.metrics_text());
    Ok(running)
}

fn definitions(running: &Running, settings: Settings, custom: impl Format<String>) -> Result<()> {
    let load = |load: Load| async move {
        let ttl = load.deadline.checked_duration_since(tokio::time::Instant::now());
        anyhow::Ok(Some(Expiring { value: load.key.into(), ttl }))
    };
    let loaded = Definition::with_loader(settings.clone(), Raw, load);
    running.add_group(loaded.zone_copies(true).direct_writes(false))?;
    let load = |load: Load| async { anyhow::Ok(Tagged::new(load.key, ["tag"])) };
    running.add_group(Definition::with_tagged_loader(settings.clone(), Json, load))?;
    let load = |_: LoadMany| async { anyhow::Ok(HashMap::<String, Expiring<String>>::new()) };
    running.add_group(Definition::with_loader_of_many(settings.clone(), Protobuf, load))?;
    running.add_group(Definition::<String, _>::without_loader(settings, custom))?;
    running.remove_group("group");
    Ok(())
}

async fn calls(group: &Group<u32>, time: Duration) -> Result<()> {
    group.with_timeout(time).get("key").await?;
    group.get_many(["key"]).await?;
    let fill = || async { anyhow::Ok(Some(Expiring { value: 1, ttl: None })) };
    group.get_or_fill_expiring("key", fill).await?;
    group.set("key", &1).await?;
    group.set_expiring("key", &1, time).await?;
    group.remove("key").await?;
    group.remove_many(["key"]).await?;
    group.remove_tags(["tag"]).await?;
    group.remove_prefix("prefix").await?;
    group.clear().await?;
    group.stats()?;
    group.sizes()?;
    Ok(())
}

async fn atomic_operations(group: &Group<i64>) -> Result<()> {
    group.set_if_missing("key", &1, None).await?;
    group.set_if_present("key", &1, None).await?;
    if let Some((_, etag)) = group.get_with_etag("key").await? {
        group.compare_and_set("key", etag, &1, None).await?;
        group.compare_and_remove("key", etag).await?;
    }
    group.swap("key", &1, None).await?;
    group.take("key").await?;
    group.add("key", 1, None).await?;
    group.expire("key", None).await?;
    Ok(())
}

fn errors(error: &Error) -> bool {
    error.is_full()
}
