//! On every port, the error for an unknown group names the groups that the caller may use, and no others.

use std::sync::Arc;

use groupcache_cluster::loader::{FnLoader, Loaded};
use groupcache_cluster::loading::Loading;
use groupcache_cluster::settings::Settings;
use groupcache_proto::cache::GetRequest;
use groupcache_proto::cluster::Verb;
use groupcache_proto::family::{self, group_cache_client::GroupCacheClient};

use crate::edit_settings::EditSettings;
use crate::redis;
use crate::support::{Cluster, Source, channel, client, get, http, users};
use crate::tokens::{OTHER, READER, WRITER, authorized, rule, start_with_tokens_and};

/// The errors of a Get over gRPC, HTTP, the protocol of the Go libraries and that of Redis.
async fn errors(cluster: &Cluster, token: &str, group: &str) -> [String; 4] {
    let node = &cluster.nodes[0];
    let request = authorized(token, GetRequest { group: group.to_owned(), ..get("k") });
    let over_grpc = client(node).await.get(request).await.unwrap_err().message().to_owned();

    let header = format!("authorization: Bearer {token}\r\n");
    let response = http(node.data, "GET", &format!("/v1/groups/{group}/keys/k"), &header).await;
    let over_http = response.replace("\\\"", "\"");

    let request = authorized(token, family::GetRequest { group: group.to_owned().into(), key: "k".into() });
    let status = GroupCacheClient::new(channel(node.data).await).get(request).await.unwrap_err();

    let mut redis = redis::Client::connect(cluster, 0).await;
    redis.call(&format!("AUTH {token}"), "+OK\r\n").await;
    redis.send(&["GET", &format!("{group}:k")]).await;
    [over_grpc, over_http, status.message().to_owned(), redis.read_line().await]
}

#[tokio::test]
async fn a_caller_learns_only_of_the_groups_that_its_token_allows() {
    let source = Source::start().await;
    let (cluster, _tokens) = start_with_tokens_and(&source, |configuration| {
        configuration.add_group("secrets");
        configuration.access.as_mut().unwrap().tokens = vec![
            rule("reader", &["users"], &[Verb::Get]),
            rule("writer", &["orders"], &[Verb::Set]),
            rule("other", &[], &[Verb::Get]),
        ];
    })
    .await;

    for error in errors(&cluster, OTHER, "usres").await {
        assert!(error.contains(r#"there is no group "usres" in this cluster"#), "{error}");
        assert!(error.contains(r#"this caller may use "orders", "secrets", "users""#), "{error}");
    }
    // A token for some groups does not learn whether another one exists.
    for group in ["usres", "orders"] {
        for error in errors(&cluster, READER, group).await {
            assert!(error.contains(r#"; it allows Get in "users""#), "{error}");
            assert!(!error.contains("secrets"), "{error}");
        }
    }
    for error in errors(&cluster, WRITER, "usres").await {
        assert!(error.contains("it allows Get in no group"), "{error}");
    }
}

/// A node applies new rules before it creates their groups.
#[tokio::test]
async fn a_rule_for_a_missing_group_reveals_no_other_group() {
    let source = Source::start().await;
    let (cluster, _tokens) = start_with_tokens_and(&source, |configuration| {
        configuration.add_group("new");
        configuration.access.as_mut().unwrap().tokens =
            vec![rule("reader", &["users", "new"], &[Verb::Get]), rule("writer", &["orders"], &[Verb::Set])];
    })
    .await;
    let loader = Loading::ByLoader(Arc::new(FnLoader::new("any", |_| async { Ok(Loaded::value("v")) })));
    let earlier = ["users", "orders"].map(|name| (Settings::new(name, 16 << 20), loader.clone()));
    cluster.nodes[0].groups().configure(earlier.into());
    for error in errors(&cluster, READER, "new").await {
        assert!(error.contains(r#"this caller may use "users""#), "{error}");
        assert!(!error.contains("orders"), "{error}");
    }
}

#[tokio::test]
async fn of_many_groups_only_the_first_are_named() {
    let source = Source::start().await;
    let mut configuration = users(source.address);
    for number in 10..22 {
        let group =
            serde_json::json!({"name": format!("{number:a<63}"), "loader": "Caller", "maxBytes": "2Mi"});
        configuration.edit(|settings| settings["groups"].as_array_mut().unwrap().push(group));
    }
    let cluster = Cluster::start(1, configuration).await;
    let request = GetRequest { group: "n".repeat(63), ..get("k") };
    let status = client(&cluster.nodes[0]).await.get(request).await.unwrap_err();
    assert!(status.message().ends_with(&format!("\"{:a<63}\" and 3 more", 19)), "{status:?}");
}
