//! Code as users write it from the guides. It only has to compile, so that no item that they show changes unnoticed.
#![expect(dead_code, reason = "other tests run these calls")]

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use groupcache_client::client::{Client, Expiring, Loaded, SetOptions, UpdateError};
use groupcache_client::error::GetError;
use groupcache_client::trace::TraceContext;

const PAGES: [&str; 2] = ["rust.md", "key-value-groups.md"];

#[derive(Clone)]
struct Database;

struct User {
    json: String,
    team: String,
}

impl Database {
    async fn user(&self, _key: &[u8]) -> Result<Option<User>> {
        Ok(None)
    }
}

async fn render(path: &'static str) -> Result<Bytes, std::io::Error> {
    Ok(path.into())
}

#[rustfmt::skip]
#[expect(unused_variables, reason = "the pages leave the results to the reader")]
async fn examples(database: Database) -> Result<()> {
    let client = Client::builder().leased_near_cache(64 << 20).connect("dns:///quickstart:8080").await?;
    let user = client.get_or_load("users", "ada", move |key| find_user(database.clone(), key)).await?;

    async fn find_user(database: Database, key: Bytes) -> anyhow::Result<Loaded> {
        Ok(match database.user(&key).await? {
            Some(user) => Loaded::value(user.json).with_ttl(Duration::from_secs(300)).with_tags([user.team]),
            None => Loaded::not_found(),
        })
    }

    let requests = client.add("limits", "ada", 1, Some(Duration::from_secs(60))).await?;

    let page = client.get_or_fill("pages", "/prices", || async { render("/prices").await.map(Some) }).await?;
    Ok(())
}

async fn settings(time: Duration) -> Result<(u64, u64)> {
    let builder = Client::builder().load_when_unreachable(true).zone("east").repeat_failed_removals(false);
    let client = builder.near_cache(1 << 20, time).connect("cache:8080").await?;
    let client = client.with_deadline(time).with_depth(1);
    let _ = client.near_cache_stats();
    client.close().await;
    Ok((client.stats().pending_removals, client.stats().lost_removals))
}

async fn reads(client: &Client) -> Result<()> {
    TraceContext::new("parent", "state").scope(client.get("group", "key")).await?;
    client.lookup("group", "key").await?;
    client.lookup_many("group", vec!["key".into()]).await?;
    client.lookup_if_cached("group", "key").await?;
    let _ = client.lookup_near("group", b"key");
    Ok(())
}

async fn getters(client: &Client) -> Result<()> {
    let decline = |_| async { anyhow::Ok(Loaded::declined()) };
    client.get_or_load_decoded("group", "key", decline, |bytes| serde_json::from_slice::<u32>(bytes)).await?;
    let find_all = |_| async { anyhow::Ok(vec![Ok(Loaded::not_found())]) };
    client.get_or_load_many("group", vec!["key".into()], find_all).await?;
    client.offer("group", "key", Loaded::value("value"), &client.begin_view()).await?;
    let fill = || async { render("/").await.map(|value| Some(Expiring { value, ttl: None })) };
    client.get_or_fill_expiring("group", "key", fill).await?;
    Ok(())
}

async fn writes(client: &Client) -> Result<()> {
    client.set("group", "key", "value", SetOptions::default()).await?;
    client.set_with_content_type("group", "key", "value", "text/plain", SetOptions::default()).await?;
    client.set_tagged("group", "key", "value", "", vec!["tag".into()], SetOptions::default()).await?;
    client.remove_tags("group", ["tag"]).await?;
    client.remove_prefix("group", "prefix").await?;
    client.flush("group").await?;
    if let Err(error) = client.remove("group", "key").await {
        anyhow::ensure!(!error.is_group_full());
    }
    Ok(())
}

async fn atomic_operations(client: &Client) -> Result<()> {
    client.set_if_missing("group", "key", "value", None).await?;
    client.set_if_present("group", "key", "value", None).await?;
    if let Some(value) = client.get("group", "key").await? {
        client.compare_and_set("group", "key", value.etag(), "value", None).await?;
        client.compare_and_remove("group", "key", value.etag()).await?;
    }
    client.swap("group", "key", "value", None).await?;
    client.take("group", "key").await?;
    client.expire("group", "key", None).await?;
    Ok(())
}

fn errors(read: &GetError, update: &UpdateError) -> bool {
    matches!(read, GetError::Failed { .. } | GetError::Unavailable(_))
        || matches!(update, UpdateError::Unclear(_))
        || update.is_group_full()
}

fn without_indentation(code: &str) -> String {
    code.lines().map(str::trim_start).collect::<Vec<_>>().join("\n")
}

#[test]
fn every_example_of_the_guides_is_compiled_here() {
    let compiled = without_indentation(include_str!("guides.rs"));
    for name in PAGES {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(name);
        let page = fs::read_to_string(path).unwrap();
        assert!(page.contains("```rust"), "{name} has no example");
        for rest in page.split("```rust").skip(1) {
            let (example, _) = rest.split_once("```").unwrap();
            let is_compiled = compiled.contains(&without_indentation(example));
            assert!(is_compiled, "copy this example of {name} into {}:{example}", file!());
        }
    }
}
