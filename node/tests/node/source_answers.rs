//! What an HTTP source says about a key reaches callers of every protocol, also through another node.

use axum::Router;
use bytes::Bytes;
use groupcache_client::client::Client;
use http::{StatusCode, Uri};
use tokio::net::TcpListener;
use tokio::time::Duration;
use tonic::Code;
use tonic_types::StatusExt;

use crate::content_types::header;
use crate::support::{Cluster, client, get, http, with_http_loader};

/// Two nodes, and a source that answers the status with which the key begins.
async fn start() -> Cluster {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/{{key}}", listener.local_addr().unwrap());
    let answer = async |uri: Uri| {
        let status: StatusCode = uri.path()[1..4].parse().unwrap();
        let header = match status.as_u16() {
            301 => ("location", "http://127.0.0.1:1/new"),
            302 => ("location", "app:login"),
            200 => ("cache-control", "private"),
            429 => ("retry-after", "20"),
            _ => ("content-type", "application/json"),
        };
        (status, [header], if status == StatusCode::NO_CONTENT { "" } else { "{}" })
    };
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(answer)).await });
    Cluster::start(2, with_http_loader(&url)).await
}

#[tokio::test]
async fn http_callers_get_the_status_of_the_source() {
    let cluster = start().await;
    for (said, status, location) in [
        ("410", 410, None),
        ("403", 403, None),
        ("422", 422, None),
        ("401", 502, None),
        ("204", 204, None),
        ("301", 301, Some("http://127.0.0.1:1/new")),
        ("302", 302, None),
        // Last, because the source then gets its rest.
        ("429", 429, None),
    ] {
        let path = format!("/v1/groups/users/keys/{}", cluster.key_of(0, said));
        for node in cluster.nodes.iter().rev() {
            let response = http(node.data, "GET", &path, "").await;
            assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{response}");
            assert_eq!(
                (header(&response, "location"), header(&response, "www-authenticate")),
                (location, None)
            );
            assert_eq!(header(&response, "groupcache-source-status"), Some(said), "{response}");
            assert_eq!(header(&response, "retry-after").is_some(), said == "429", "{response}");
            let expected = match said {
                "204" => "",
                "302" => r#""location":"app:login""#,
                "410" => "/no-such-key",
                _ => "/loader-failed",
            };
            assert!(response.contains(expected), "{response}");
        }
    }
}

#[tokio::test]
async fn grpc_callers_and_the_rust_client_get_it_as_details() {
    let cluster = start().await;
    let other = &cluster.nodes[1];
    let keys = ["203", "410", "403", "301"].map(|said| cluster.key_of(0, said));
    let refused = client(other).await.get(get(keys[2].clone())).await.unwrap_err();
    let info = refused.get_details_error_info().unwrap();
    assert_eq!((refused.code(), &*info.reason), (Code::PermissionDenied, "LOADER_FAILED"));
    assert_eq!((&*info.metadata["about_key"], &*info.metadata["http_status"]), ("true", "403"));

    // The second time, the first keys are hits at their owner.
    for node in cluster.nodes.iter().rev() {
        let rust = Client::builder()
            .deadline(Duration::from_secs(25))
            .connect(&node.data.to_string())
            .await
            .unwrap();
        let results = rust.lookup_many("users", keys.clone().map(Bytes::from).into()).await.unwrap();
        let [Ok(value), Ok(gone), Err(forbidden), Err(moved)] = &results[..] else { panic!("{results:?}") };
        assert_eq!((value.http_status, value.content_type.as_deref()), (Some(203), Some("application/json")));
        assert_eq!((gone.http_status, &gone.bytes), (Some(410), &None));
        assert_eq!(
            (forbidden.error.kind(), forbidden.is_about_key, forbidden.http_status),
            ("failed", true, Some(403))
        );
        assert_eq!(moved.location.as_deref(), Some("http://127.0.0.1:1/new"));
    }
    let value = http(other.data, "GET", &format!("/v1/groups/users/keys/{}", keys[0]), "").await;
    assert!(value.starts_with("HTTP/1.1 203 ") && value.ends_with("{}"), "{value}");

    let rust =
        Client::builder().deadline(Duration::from_secs(25)).connect(&other.data.to_string()).await.unwrap();
    let busy = rust.lookup("users", cluster.key_of(0, "429")).await.unwrap_err();
    assert!(!busy.is_about_key && busy.retry_after.is_some() && busy.http_status == Some(429), "{busy:?}");
}

#[tokio::test]
async fn downstream_caches_learn_what_is_private_and_what_was_a_hit() {
    let cluster = start().await;
    for (said, control, statuses) in [
        ("200", "private, no-store", ["fwd=miss", "fwd=miss"]),
        ("203", "no-cache", ["fwd=miss", "hit"]),
        ("404", "no-store", ["fwd=miss", "hit"]),
        ("410", "no-store", ["fwd=miss", "hit"]),
    ] {
        let path = format!("/v1/groups/users/keys/{}", cluster.key_of(0, said));
        for (node, status) in cluster.nodes.iter().zip(statuses) {
            let response = http(node.data, "GET", &path, "").await;
            assert_eq!(header(&response, "cache-control"), Some(control), "{response}");
            assert!(
                header(&response, "cache-status").is_some_and(|text| text.contains(status)),
                "{response}"
            );
        }
    }
}
