//! Leased copies over real connections: between nodes, at a graceful stop, and after a token is revoked.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use futures::channel::mpsc;
use groupcache_cluster::peer::PurgeTarget;
use groupcache_node::access::Access as NodeAccess;
use groupcache_node::calls::Calls;
use groupcache_node::calls::incoming::Incoming;
use groupcache_node::data::endpoints;
use groupcache_node::node::Node;
use groupcache_ports::connection::Connection;
use groupcache_process::shutdown::Shutdown;
use groupcache_proto::cache::batch_answer::Answer;
use groupcache_proto::cache::batch_call::Wanted;
use groupcache_proto::cache::session_service_client::SessionServiceClient;
use groupcache_proto::cache::{
    BatchCall, Invalidation, Keys, LeaseRequest, LeaseResponse, Loan, Resume, SessionCalls, SessionRequest,
    SessionResponse, SetRequest,
};
use groupcache_proto::cluster::{Access, Configuration, Verb};
use groupcache_ring::Version;
use groupcache_store::value::Key;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};
use tonic::Streaming;

use crate::session_stub::TIMEOUT;
use crate::streams::StubControl;
use crate::support::{Cluster, Source, apply, channel, client, config, metric, remove, set, users};
use crate::tokens::{READER, authorized, rule, start_without_snapshot};

fn lending(source: &Source) -> Configuration {
    let plain = users(source.address);
    let mut settings: Value = serde_json::from_str(&plain.settings).unwrap();
    settings["groups"][0]["nearCache"] = json!("Leased");
    // Long, so that the nodes keep their own leases on a busy host.
    Configuration { settings: settings.to_string(), staleness_bound_ms: 4_000, ..plain }
}

struct Holder {
    requests: mpsc::UnboundedSender<SessionRequest>,
    responses: Streaming<SessionResponse>,
}

impl Holder {
    async fn open(node: &Node, token: &str) -> Self {
        let (requests, sent) = mpsc::unbounded();
        let responses =
            SessionServiceClient::new(channel(node.data).await).session(authorized(token, sent)).await;
        Holder { requests, responses: responses.unwrap().into_inner() }
    }

    /// A stream that belongs to this connection, without a socket.
    async fn on_connection(node: &Node, connection: Connection) -> Self {
        let calls = Calls::new(Arc::clone(node.groups()), Incoming::new(1 << 20), NodeAccess::open());
        let (endpoints, _) = endpoints::data(&calls, Arc::new(StubControl), &Arc::default()).unwrap();
        let (requests, sent) = mpsc::unbounded();
        let responses =
            SessionServiceClient::new(endpoints.router.layer(Extension(connection))).session(sent).await;
        Holder { requests, responses: responses.unwrap().into_inner() }
    }

    fn send(&self, lease: LeaseRequest) {
        self.requests.unbounded_send(SessionRequest { lease: Some(lease), ..Default::default() }).unwrap();
    }

    async fn receive(&mut self) -> LeaseResponse {
        loop {
            let response = timeout(TIMEOUT, self.responses.message()).await.unwrap().unwrap().unwrap();
            if let Some(lease) = response.lease {
                return lease;
            }
        }
    }

    /// Returns the end of the lease; `None` if it is refused.
    async fn renew(&mut self) -> Option<Instant> {
        let sent = Instant::now();
        let lease = self.begin(None).await.renewal.unwrap().lease_ms;
        (lease > 0).then(|| sent + Duration::from_millis(lease.into()))
    }

    /// Sends a heartbeat, with all that the first request of a stream needs.
    async fn begin(&mut self, resume: Option<Resume>) -> LeaseResponse {
        self.send(LeaseRequest { heartbeat: true, resumable: true, resume, ..Default::default() });
        self.receive().await
    }

    async fn borrow(&mut self, keys: &[&str]) -> Vec<Loan> {
        let wanted = Keys { keys: keys.iter().map(|key| (*key).to_owned().into()).collect(), packed: true };
        let calls = vec![BatchCall { id: 7, deadline_ms: 0, wanted: Some(Wanted::Keys(wanted)) }];
        let groups = vec![SessionCalls { group: "users".into(), calls, borrow: true, ..Default::default() }];
        self.requests.unbounded_send(SessionRequest { groups, ..Default::default() }).unwrap();
        let mut loans = Vec::new();
        while loans.len() < keys.len() {
            loans.extend(self.receive().await.loans);
        }
        loans
    }

    async fn invalidation(&mut self) -> Invalidation {
        self.receive().await.invalidations.remove(0)
    }
}

#[tokio::test]
async fn a_remove_at_another_node_waits_for_the_acknowledgement_or_the_lease() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, lending(&source)).await;
    let [hit, miss] = ["hit", "miss"].map(|name| cluster.key_of(0, name));
    source.put(&miss, "loaded");
    let mut writer = client(&cluster.nodes[1]).await;
    writer
        .set(SetRequest { tags: vec!["t".into()], ttl_ms: Some(60_000), ..set(&hit, "set") })
        .await
        .unwrap();
    let mut holder = Holder::open(&cluster.nodes[0], "").await;
    holder.renew().await.unwrap();
    let loans = holder.borrow(&[&hit, &miss]).await;
    assert_eq!((loans[0].call_id, loans[0].index, loans[1].index), (7, 0, 1));
    assert!(loans[0].tags == ["t"] && (1..=60_000).contains(&loans[0].ttl_ms), "{loans:?}");

    // On a busy host, the lease may end first.
    let mut loan = loans[0].sequence;
    let mut loan_count = 2;
    loop {
        let lease_end = holder.renew().await.unwrap();
        let slow_holder = async {
            let invalidation = holder.invalidation().await;
            assert!(
                invalidation.group == "users" && invalidation.keys == [hit.as_bytes()],
                "{invalidation:?}"
            );
            assert!(invalidation.sequence > loan);
            sleep(Duration::from_millis(100)).await;
            let acknowledged = Instant::now();
            holder.send(LeaseRequest { acknowledged: invalidation.sequence, ..Default::default() });
            acknowledged
        };
        let removal = async { writer.remove(remove(&hit)).await.map(|_| Instant::now()).unwrap() };
        let (acknowledged, removed) = tokio::join!(slow_holder, removal);
        assert!(removed >= acknowledged.min(lease_end));
        if removed < lease_end {
            break;
        }
        assert!(loan_count < 10, "no acknowledgement has ended the wait");
        writer.set(set(&hit, "set")).await.unwrap();
        loan = holder.borrow(&[&hit]).await[0].sequence;
        loan_count += 1;
    }

    let lease_end = holder.renew().await.unwrap();
    drop(holder);
    writer.remove(remove(&miss)).await.unwrap();
    assert!(Instant::now() >= lease_end, "a broken stream releases nothing");
    assert_eq!(cluster.nodes[1].groups().get("users").unwrap().stats().removes_barred, 0);
    assert_eq!(metric(&cluster.nodes[0], "groupcache_near_cache_loans_total").await, loan_count);
}

#[tokio::test]
async fn a_client_that_asks_for_no_resumable_lease_reads_without_loans() {
    let source = Source::start().await;
    source.put("k", "v");
    let cluster = Cluster::start(1, lending(&source)).await;
    let mut holder = Holder::open(&cluster.nodes[0], "").await;
    let calls = vec![BatchCall { id: 7, deadline_ms: 0, wanted: Some(Wanted::Key("k".into())) }];
    let groups = vec![SessionCalls { group: "users".into(), calls, borrow: true, ..Default::default() }];
    holder.send(LeaseRequest { heartbeat: true, ..Default::default() });
    let refusal = holder.receive().await;
    assert!(refusal.lease_id.is_empty());
    assert!(refusal.renewal.is_some_and(|renewal| renewal.lease_ms == 0 && renewal.next_heartbeat_ms > 0));

    holder.requests.unbounded_send(SessionRequest { groups, ..Default::default() }).unwrap();
    let response = timeout(TIMEOUT, holder.responses.message()).await.unwrap().unwrap().unwrap();
    assert!(
        matches!(response.answers[0].answer, Some(Answer::Get(_))) && response.lease.is_none(),
        "{response:?}"
    );
    assert_eq!(holder.renew().await, None, "only the first request counts");
}

#[tokio::test]
async fn a_full_budget_fails_the_calls_of_a_message_and_keeps_the_stream_and_its_lease() {
    const CALLS: u64 = 2_000;
    let source = Source::start().await;
    source.put("k", "v");
    let cluster = Cluster::start(1, lending(&source)).await;
    let connection = Connection::of(&http::Extensions::new());
    let budget = connection.unsent.budget().clone();
    let mut holder = Holder::on_connection(&cluster.nodes[0], connection).await;
    holder.renew().await.unwrap();
    holder.borrow(&["k"]).await;

    budget.set_limit(0);
    let calls =
        (100..100 + CALLS).map(|id| BatchCall { id, deadline_ms: 0, wanted: Some(Wanted::Key("k".into())) });
    let groups = vec![SessionCalls { group: "users".into(), calls: calls.collect(), ..Default::default() }];
    let lease = Some(LeaseRequest { heartbeat: true, ..Default::default() });
    holder.requests.unbounded_send(SessionRequest { groups, lease, ..Default::default() }).unwrap();
    let mut failed = Vec::new();
    let mut renewal = None;
    while failed.len() < CALLS as usize {
        let response = timeout(TIMEOUT, holder.responses.message()).await.unwrap().unwrap().unwrap();
        renewal = renewal.or(response.lease.and_then(|lease| lease.renewal));
        for answer in response.answers {
            assert!(
                matches!(&answer.answer, Some(Answer::Failure(failure)) if failure.reason == "NO_ROOM"),
                "{answer:?}"
            );
            failed.push(answer.id);
        }
    }
    assert!(failed.into_iter().eq(100..100 + CALLS));
    assert!(renewal.unwrap().lease_ms > 0, "the heartbeat in that message is answered");

    // The copy is still lent on this stream, so a Remove invalidates it there.
    let mut writer = client(&cluster.nodes[0]).await;
    let acknowledge = async {
        let invalidation = holder.invalidation().await;
        assert_eq!(invalidation.keys, ["k"]);
        holder.send(LeaseRequest { acknowledged: invalidation.sequence, ..Default::default() });
    };
    let (removed, ()) = tokio::join!(writer.remove(remove("k")), acknowledge);
    removed.unwrap();
    assert_eq!(budget.taken(), 0);
}

#[tokio::test]
async fn a_node_that_stops_keeps_its_own_lease_until_those_of_its_clients_have_ended() {
    let source = Source::start().await;
    source.put("k", "v");
    let shutdown = Shutdown::new();
    let node = Node::start(config("a"), shutdown.clone(), None).await.unwrap();
    let mut cluster = Cluster { nodes: vec![node], configuration: lending(&source) };
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 1))).await;
    cluster.wait_until_serving().await;
    let mut holder = Holder::open(&cluster.nodes[0], "").await;
    holder.renew().await.unwrap();
    let loans = holder.borrow(&["k"]).await;
    let lease_end = holder.renew().await.unwrap();
    let leases = cluster.nodes[0].groups().leases().clone();
    shutdown.drain();
    let cut_off = async {
        assert!(holder.invalidation().await.recall_below > loans[0].sequence);
        drop(holder);
        while !leases.is_released() {
            sleep(Duration::from_millis(10)).await;
        }
        assert!(Instant::now() >= lease_end);
    };
    tokio::join!(Box::pin(cluster.nodes.remove(0).run()), cut_off);
}

#[tokio::test]
async fn no_copy_outlasts_the_lease_in_which_its_token_has_lost_the_group() {
    let source = Source::start().await;
    source.put("k", "v");
    let (node, _tokens) = start_without_snapshot().await;
    let mut cluster = Cluster { nodes: vec![node], configuration: lending(&source) };
    let access = |verb| Some(Access { open: false, tokens: vec![rule("reader", &[], &[verb])] });
    cluster.configuration.access = access(Verb::Get);
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 1))).await;
    cluster.wait_until_serving().await;
    let mut idle = Holder::open(&cluster.nodes[0], READER).await;
    idle.begin(None).await;
    idle.borrow(&["k"]).await;
    let mut holder = Holder::open(&cluster.nodes[0], READER).await;
    holder.renew().await.unwrap();
    let loans = holder.borrow(&["k"]).await;
    let lease_end = holder.renew().await.unwrap();
    cluster.configuration.access = access(Verb::Remove);
    apply(&cluster.nodes[0], cluster.snapshot(Version::new(1, 2))).await;
    let next_lease = async {
        loop {
            let response = holder.begin(None).await;
            if response.renewal.unwrap().lease_ms > 0 {
                return response;
            }
            sleep(Duration::from_millis(10)).await;
        }
    };
    let renewed = timeout(TIMEOUT, next_lease).await.unwrap();
    assert!(Instant::now() >= lease_end && renewed.invalidations[0].recall_below > loans[0].sequence);

    let what = PurgeTarget::Keys([Key::new("k", 1).unwrap()].into());
    cluster.nodes[0].groups().get("users").unwrap().read_through().unwrap().purge(
        &what,
        Duration::ZERO,
        None,
        false,
    );
    let invalidation = idle.invalidation().await;
    assert!(invalidation.whole_group && invalidation.keys.is_empty(), "it learns nothing: {invalidation:?}");
}

#[tokio::test]
async fn a_lease_resumes_at_its_node_and_is_released_through_another() {
    let source = Source::start().await;
    let cluster = Cluster::start(2, lending(&source)).await;
    let key = cluster.key_of(0, "k");
    source.put(&key, "v");
    let mut first = Holder::open(&cluster.nodes[0], "").await;
    let lease_id = first.begin(None).await.lease_id;
    let resume = |attempt| Some(Resume { lease_id: lease_id.clone(), attempt });
    first.borrow(&[&key]).await;
    client(&cluster.nodes[1]).await.remove(remove(&key)).await.unwrap();
    let unacknowledged = first.invalidation().await;
    drop(first);

    let mut second = Holder::open(&cluster.nodes[0], "").await;
    let resumed = second.begin(resume(1)).await;
    assert_eq!((&resumed.lease_id, &resumed.invalidations[0]), (&lease_id, &unacknowledged));
    assert!((1..1_000).contains(&resumed.renewal.unwrap().lease_ms));
    second.send(LeaseRequest { acknowledged: u64::MAX, ..Default::default() });
    second.renew().await.unwrap();

    let other_id = Holder::open(&cluster.nodes[1], "").await.begin(resume(2)).await.lease_id;
    assert!(!other_id.is_empty() && other_id != lease_id);
    timeout(TIMEOUT, async { while second.renew().await.is_some() {} }).await.unwrap();
    for unknown in [resume(3), Some(Resume { lease_id: "short".into(), attempt: 1 })] {
        let response = Holder::open(&cluster.nodes[0], "").await.begin(unknown).await;
        assert!(response.lease_id != lease_id && response.renewal.unwrap().lease_ms > 0);
    }
}
