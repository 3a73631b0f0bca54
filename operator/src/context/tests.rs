//! A deleted cluster leaves no state behind.

use groupcache_crds::CacheCluster;
use groupcache_proto::cluster::SignedSnapshot;
use kube::runtime::events::{Recorder, Reporter};
use kube::runtime::reflector;
use prometheus_client::registry::Registry;

use super::*;
use crate::api_server::ApiServer;
use crate::lease::Elector;
use crate::push::{Target, VersionedSnapshot};
use crate::triggers::TriggerQueue;

impl Context {
    /// The context of an operator with this API server.
    pub(crate) fn of(server: &ApiServer, claim: Claim) -> Self {
        let client = server.client();
        let metrics = Metrics::new(&mut Registry::default());
        Context {
            client: client.clone(),
            defaults: Defaults {
                node_image: "i".into(),
                namespace: "operators".into(),
                ..Defaults::default()
            },
            push: Push::new(TriggerQueue::new(), metrics.clone()),
            recorder: Recorder::new(client, Reporter { controller: "test".into(), instance: None }),
            metrics,
            claim,
            deposed: CancellationToken::new(),
            clusters: reflector::store().0,
            started: Instant::now(),
            children: Children {
                services: reflector::store().0,
                statefulsets: reflector::store().0,
                budgets: reflector::store().0,
                policies: reflector::store().0,
            },
            states: Mutex::default(),
            failures: Mutex::default(),
            known_versions: KnownVersions::default(),
        }
    }
}

fn context() -> Context {
    let server = ApiServer::default();
    let elector = Elector::new(server.client(), "default", "l".into(), "me".into());
    Context::of(&server, elector.claim())
}

fn cluster(uid: &str) -> CacheCluster {
    let mut cluster = CacheCluster::new("c", serde_json::from_str("{}").expect("a spec"));
    cluster.metadata.uid = Some(uid.into());
    cluster
}

#[tokio::test]
async fn a_new_cluster_with_an_old_name_starts_without_state() {
    let context = context();
    let key = Key::new("c");
    let state =
        ReconcileState { written: Some(Version::new(1, 1)), ..context.load_state(&key, &cluster("old")) };
    context.save_state(&key, state);
    let target =
        Target { name: "c-0".into(), pod_uid: "p".into(), address: "127.0.0.1:1".into(), reloader: None };
    let snapshot =
        VersionedSnapshot { version: Version::new(1, 1), signed: SignedSnapshot::default(), held: [].into() };
    context.push.publish(&key, snapshot, vec![target]);
    assert!(context.push.reports(&key).update("p", |report| report.unreachable = Some("gone".into())));

    assert_eq!(context.load_state(&key, &cluster("old")).written, Some(Version::new(1, 1)));
    assert_eq!(context.load_state(&key, &cluster("new")).written, None);
    assert!(context.push.reports(&key).all().is_empty(), "the reports of the deleted cluster are removed");
}

#[tokio::test]
async fn the_state_of_a_deleted_cluster_is_removed() {
    let context = context();
    let key = Key::new("c");
    context.save_state(&key, context.load_state(&key, &cluster("u")));
    assert_eq!((context.count_failure(key.clone()), context.count_failure(key.clone())), (1, 2));
    context.forget(&key);
    assert!(context.states.lock().is_empty() && context.failures.lock().is_empty());
}

#[tokio::test]
async fn the_status_has_only_lasting_errors_each_once() {
    let context = context();
    let key = Key::new("c");
    let late = Error::TooLong(Duration::from_secs(60));
    for _ in 1..REPORTED_AFTER {
        assert_eq!(context.lasting_problem(&key, &late), None);
        context.count_failure(key.clone());
    }
    let problem = context.lasting_problem(&key, &late).expect("it has lasted");
    assert!(problem.text.contains("timed out after 60 s"), "{problem:?}");
    let reported = Error::Reported { cause: Box::new(late), within: Some(Duration::from_secs(5)) };
    assert_eq!(context.backoff(&reported, 9), Duration::from_secs(5), "the ring does not wait for longer");
    for passing in [Error::Deposed, Error::Overwritten, reported] {
        assert_eq!(context.lasting_problem(&key, &passing), None, "{passing}");
    }
}
