//! Checks how a key-value group decodes and handles the messages of its peers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use groupcache_cluster::answer::Origin;
use groupcache_cluster::loading::Loading;
use groupcache_cluster::peer::{
    Call, KeyValueAnswer, KeyValueRequest, PeerAnswer, PeerError, Peers, Reply, Request, with_deadline,
};
use groupcache_cluster::settings::Settings;
use groupcache_cluster::view::View;
use groupcache_group::groups::Groups;
use groupcache_group::leases::Leases;
use groupcache_ring::Member;
use groupcache_store::value::Key;
use tokio::time::{Instant, sleep, timeout};

use crate::sequence;

/// A request for the node's status, and what precedes the id of its instance in the response.
const POLL: &[u8] = &[1, 0, 0];
const STATUS: &[u8] = &[1, 2];

/// In an input, this byte stands for that id. It is random, and epochs and layouts must name it to have an effect.
const INSTANCE: u8 = 0x1F;

const ROUND_TRIP: Duration = Duration::from_millis(20);
const DEADLINE: Duration = Duration::from_millis(50);

/// A call that takes longer hangs.
const LIMIT: Duration = Duration::from_secs(5);

/// Peers that give the same response to every call.
struct FixedResponse(Bytes);

impl Peers for FixedResponse {
    fn call<'a>(&'a self, _: &'a Member, call: Call) -> BoxFuture<'a, Result<Reply, PeerError>> {
        with_deadline(call.deadline, async move {
            sleep(ROUND_TRIP).await;
            Ok(Reply {
                version: call.version,
                answer: PeerAnswer::KeyValue(KeyValueAnswer::Body(self.0.clone())),
            })
        })
    }
}

/// A sequence of requests from the node `b` to the node `a`, whose last message is also the response to all calls of
/// `a`. Every call ends, also those of a client afterwards, and the node still reports its status.
pub(crate) fn decode(bytes: &[u8]) -> bool {
    sequence::run(Box::pin(async {
        let response = Bytes::copy_from_slice(sequence::messages(bytes).last().unwrap_or_default());
        let groups = Groups::new(Arc::new(FixedResponse(response)), Leases::standalone());
        groups.configure(vec![(settings(), Loading::None)]);
        groups.adopt(Arc::new(View::alone("a").expect("the name is valid")));
        let id = instance(&groups).await;

        let mut is_accepted = false;
        for message in sequence::messages(bytes) {
            let parts: Vec<&[u8]> = message.split(|byte| *byte == INSTANCE).collect();
            is_accepted |= request(&groups, parts.join(id.as_slice()).into()).await.is_some();
        }
        if is_accepted {
            timeout(LIMIT, call_as_client(&groups)).await.expect("a client's call hangs");
        }
        assert_eq!(instance(&groups).await, id);
        is_accepted
    }))
}

fn settings() -> Settings {
    Settings { copies: 2, ..Settings::new("g", 1 << 20) }
}

/// The response; `None` if the request is refused.
async fn request(groups: &Groups, body: Bytes) -> Option<Bytes> {
    let call = Call {
        group: settings().named(false),
        version: groups.version(),
        deadline: Instant::now() + DEADLINE,
        request: Request::KeyValue(KeyValueRequest { body, is_urgent: false }),
    };
    match timeout(LIMIT, groups.answer("b", call, usize::MAX)).await.expect("a request hangs") {
        Ok(Reply { answer: PeerAnswer::KeyValue(KeyValueAnswer::Body(body)), .. }) => Some(body),
        Err(PeerError::Refused(_)) => None,
        other => panic!("a request must be answered or refused: {other:?}"),
    }
}

/// The id of the group's instance, as a varint.
async fn instance(groups: &Groups) -> Vec<u8> {
    let response = request(groups, Bytes::from_static(POLL)).await.expect("a poll is answered");
    let status = response.strip_prefix(STATUS).expect("the response is a status");
    status.split_inclusive(|byte| *byte < 0x80).next().expect("a status is not empty").to_vec()
}

/// Uses the entries and the layout that the requests have left. The calls may fail.
async fn call_as_client(groups: &Groups) {
    let group = groups.get("g").expect("the group is configured");
    let key = Key::new("k", 1).expect("the key is valid");
    let _ = group.get(key.clone(), Origin::Client, Instant::now() + DEADLINE).await;
    let _ = group.set(key, Bytes::from_static(b"1"), Instant::now() + DEADLINE).await;
}
