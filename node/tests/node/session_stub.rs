//! A `Session` stream from the generated stub, on which a test sends and expects each message itself.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc;
use groupcache_node::node::Node;
use groupcache_proto::cache::batch_answer::Answer;
use groupcache_proto::cache::batch_call::Wanted;
use groupcache_proto::cache::getter_result::Outcome;
use groupcache_proto::cache::session_service_client::SessionServiceClient;
use groupcache_proto::cache::{
    BatchCall, Failure, GetResponse, GetterRequest, GetterResult, SessionCalls, SessionRequest,
    SessionResponse,
};
use tokio::time::timeout;
use tonic::Streaming;

use crate::support::{channel, text};
use crate::tokens::authorized;

/// Shorter than the default deadline of a call.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

/// A stream on a connection of its own, with what it has received and the test has not taken yet.
pub(crate) struct Stub {
    requests: mpsc::UnboundedSender<SessionRequest>,
    responses: Streaming<SessionResponse>,
    last_id: u64,
    answers: HashMap<u64, VecDeque<Answer>>,
    pub(crate) loads: VecDeque<GetterRequest>,
    pub(crate) canceled: Vec<u64>,
    pub(crate) ready: Vec<u64>,
    /// The timeout and the options of later calls.
    pub(crate) deadline_ms: u64,
    pub(crate) depth: u32,
    pub(crate) finishes_getter: bool,
    pub(crate) uncounted: bool,
}

impl Stub {
    pub(crate) async fn open(node: &Node) -> Self {
        Self::with_token(node, "").await
    }

    pub(crate) async fn with_token(node: &Node, token: &str) -> Self {
        let (requests, sent) = mpsc::unbounded();
        let responses =
            SessionServiceClient::new(channel(node.data).await).session(authorized(token, sent)).await;
        Stub {
            requests,
            responses: responses.unwrap().into_inner(),
            last_id: 0,
            answers: HashMap::new(),
            loads: VecDeque::new(),
            canceled: Vec::new(),
            ready: Vec::new(),
            deadline_ms: 0,
            depth: 0,
            finishes_getter: false,
            uncounted: false,
        }
    }

    pub(crate) fn call(&mut self, wanted: Wanted, has_getter: bool) -> u64 {
        self.last_id += 1;
        let calls = vec![BatchCall { id: self.last_id, deadline_ms: self.deadline_ms, wanted: Some(wanted) }];
        let groups = vec![SessionCalls {
            group: "users".into(),
            calls,
            has_getter,
            depth: self.depth,
            finishes_getter: self.finishes_getter,
            uncounted: self.uncounted,
            ..Default::default()
        }];
        self.requests.unbounded_send(SessionRequest { groups, ..Default::default() }).unwrap();
        self.last_id
    }

    pub(crate) fn get(&mut self, key: &str) -> u64 {
        self.call(Wanted::Key(key.to_owned().into()), false)
    }

    pub(crate) fn get_or_load(&mut self, key: &str) -> u64 {
        self.call(Wanted::Key(key.to_owned().into()), true)
    }

    pub(crate) fn cancel(&self, call: u64) {
        self.requests.unbounded_send(SessionRequest { canceled: vec![call], ..Default::default() }).unwrap();
    }

    pub(crate) fn send(&self, result: GetterResult) {
        self.requests.unbounded_send(SessionRequest { results: vec![result], ..Default::default() }).unwrap();
    }

    /// Reads one message.
    pub(crate) async fn receive(&mut self) {
        let response = timeout(TIMEOUT, self.responses.message()).await.unwrap().unwrap().unwrap();
        self.loads.extend(response.loads);
        self.canceled.extend(response.canceled_attempts);
        self.ready.extend(response.ready_attempts);
        for answer in response.answers {
            self.answers.entry(answer.id).or_default().extend(answer.answer);
        }
    }

    /// Waits until the node has read all earlier messages.
    pub(crate) async fn flush(&mut self) {
        let invalid = self.get("");
        self.failure(invalid).await;
    }

    pub(crate) async fn load(&mut self) -> GetterRequest {
        while self.loads.is_empty() {
            self.receive().await;
        }
        self.loads.pop_front().unwrap()
    }

    /// The id of the only attempt of the next load.
    pub(crate) async fn attempt(&mut self) -> u64 {
        let load = self.load().await;
        assert_eq!(load.attempts.len(), 1);
        load.attempts[0].id
    }

    pub(crate) async fn answer(&mut self, call: u64) -> Answer {
        loop {
            if let Some(answer) = self.answers.get_mut(&call).and_then(VecDeque::pop_front) {
                return answer;
            }
            self.receive().await;
        }
    }

    pub(crate) async fn response(&mut self, call: u64) -> GetResponse {
        match self.answer(call).await {
            Answer::Get(response) => response,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn value(&mut self, call: u64) -> String {
        text(&self.response(call).await)
    }

    pub(crate) async fn failure(&mut self, call: u64) -> Failure {
        match self.answer(call).await {
            Answer::Failure(failure) => failure,
            other => panic!("{other:?}"),
        }
    }

    /// Gets a missing key with a getter that has this result.
    pub(crate) async fn fill(&mut self, key: &str, result: GetterResult) -> GetResponse {
        let call = self.get_or_load(key);
        let attempt_id = self.attempt().await;
        self.send(GetterResult { attempt_id, ..result });
        self.response(call).await
    }
}

pub(crate) fn result(attempt_id: u64, outcome: Outcome) -> GetterResult {
    GetterResult { attempt_id, outcome: Some(outcome), ..Default::default() }
}

pub(crate) fn loaded(attempt_id: u64, value: impl Into<Bytes>) -> GetterResult {
    result(attempt_id, Outcome::Value(value.into()))
}
