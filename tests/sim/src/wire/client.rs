//! The clients, which run on their own host and call nodes through the data port.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_cluster::answer::Source;
use groupcache_cluster::selector::Selector;
use groupcache_proto::cache::cache_service_client::CacheServiceClient;
use groupcache_proto::cache::load_token_service_client::LoadTokenServiceClient;
use groupcache_proto::cache::{
    self, CompleteLoadRequest, FlushRequest, GetManyRequest, GetOrLoadRequest, GetRequest, GetResponse,
    KeyResult, NotFound, RemoveManyRequest, RemoveMatchingRequest, RemoveRequest, SetRequest,
    complete_load_request, get_or_load_response, get_response, key_result,
};
use groupcache_store::value::{Key, Outcome};
use http::Uri;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Request, Response, Status};

use crate::calls::{Call, Client, Failure, GetAnswer, GetResult};
use crate::plan::GROUP;
use crate::shared::{Shared, name};
use crate::tags;
use crate::wire::connection::{self, Connection};
use crate::wire::getter;
use crate::wire::ports::DATA_PORT;

/// A call without a response is abandoned this long after its deadline, which is enough for the checker to report it.
const GIVE_UP: Duration = Duration::from_secs(1);

/// How long a caller may hold a load token, in milliseconds.
const LOAD_TIME: u64 = 1000;

/// The origin of all requests. The connection determines the node.
const ORIGIN: &str = "http://node";

/// The connections that all applications share, by node.
type Connections = Arc<Mutex<BTreeMap<usize, Connection>>>;

/// Runs calls until the channel is closed.
///
/// # Errors
/// Never: call results go to the checker.
pub async fn run(shared: Arc<Shared>, mut calls: mpsc::UnboundedReceiver<Call>) -> turmoil::Result {
    let connections = Connections::default();
    while let Some(call) = calls.recv().await {
        let application = Application {
            shared: Arc::clone(&shared),
            node: call.spec.node,
            connections: Arc::clone(&connections),
        };
        tokio::spawn(call.run(application));
    }
    Ok(())
}

struct Application {
    shared: Arc<Shared>,
    node: usize,
    connections: Connections,
}

impl Application {
    async fn connect(&self, deadline: Instant) -> Result<CacheServiceClient<Connection>, Failure> {
        Ok(CacheServiceClient::with_origin(self.connection(deadline).await?, Uri::from_static(ORIGIN)))
    }

    /// An existing connection to the node, or a new one.
    async fn connection(&self, deadline: Instant) -> Result<Connection, Failure> {
        let existing =
            self.connections.lock().get(&self.node).filter(|connection| !connection.is_closed()).cloned();
        let connection = match existing {
            Some(existing) => existing,
            None => {
                let new = timeout_at(deadline, connection::open(&name(self.node), DATA_PORT)).await;
                let failure =
                    |message: String, timed_out| Failure { message, timed_out, may_still_run: true };
                let new = new.map_err(|_| failure("no connection in time".into(), true))?;
                let new = new.map_err(|error| failure(error.to_string(), false))?;
                self.connections.lock().insert(self.node, new.clone());
                new
            }
        };
        Ok(connection)
    }

    /// Gets a key, and loads it if the node answers with a load token. A plain Get would leave a missing key uncached.
    async fn get_or_load(&self, key: &Key, deadline: Instant) -> GetResult {
        let connection = self.connection(deadline).await?;
        let mut client = LoadTokenServiceClient::with_origin(connection, Uri::from_static(ORIGIN));
        let get = GetOrLoadRequest {
            group: GROUP.to_owned(),
            key: key.to_bytes(),
            load_ms: LOAD_TIME,
            renew_ms: 0,
        };
        let token = match with_timeout(client.get_or_load(request(get, deadline)), deadline).await?.result {
            Some(get_or_load_response::Result::Response(response)) => return get_result(&response),
            Some(get_or_load_response::Result::Load(load)) => load.token,
            None => return Err(failure(&Status::internal("neither a response nor a load token"))),
        };
        let value = getter::read(&self.shared, self.shared.key_index(key));
        let outcome = match value.clone() {
            Some(value) => complete_load_request::Outcome::Value(value),
            None => complete_load_request::Outcome::NotFound(NotFound {}),
        };
        let result = CompleteLoadRequest {
            group: GROUP.to_owned(),
            key: key.to_bytes(),
            token,
            outcome: Some(outcome),
            tags: self.tags(key),
            ..Default::default()
        };
        with_timeout(client.complete_load(request(result, deadline)), deadline).await?;
        let outcome = value.map_or(Outcome::NotFound, Outcome::Value);
        Ok(GetAnswer { outcome, source: Source::Loader, may_be_stale: false })
    }

    fn tags(&self, key: &Key) -> Vec<String> {
        tags::metadata(&self.shared.plan, self.shared.key_index(key)).tags().map(str::to_owned).collect()
    }

    async fn get(&self, keys: &[Key], deadline: Instant) -> Result<Vec<GetResult>, Failure> {
        let group = GROUP.to_owned();
        let mut client = self.connect(deadline).await?;
        if let [key] = keys {
            let get = GetRequest { group, key: key.to_bytes(), ..Default::default() };
            let answer = with_timeout(client.get(request(get, deadline)), deadline).await?;
            return Ok(vec![get_result(&answer)]);
        }
        let get = GetManyRequest { group, keys: keys.iter().map(Key::to_bytes).collect() };
        let answers = with_timeout(client.get_many(request(get, deadline)), deadline).await?;
        Ok(answers.results.into_iter().map(result_for_key).collect())
    }
}

impl Client for Application {
    async fn get(&self, keys: Vec<Key>, deadline: Instant) -> Vec<GetResult> {
        if let [key] = &keys[..]
            && self.shared.plan.has_getters()
        {
            return vec![self.get_or_load(key, deadline).await];
        }
        self.get(&keys, deadline).await.unwrap_or_else(|failure| vec![Err(failure); keys.len()])
    }

    async fn remove(&self, keys: Vec<Key>, deadline: Instant) -> Result<(), Failure> {
        let group = GROUP.to_owned();
        let mut client = self.connect(deadline).await?;
        if let [key] = &keys[..] {
            let remove = RemoveRequest { group, key: key.to_bytes(), source_version: None, attempt: None };
            return with_timeout(client.remove(request(remove, deadline)), deadline).await.map(drop);
        }
        let remove =
            RemoveManyRequest { group, keys: keys.iter().map(Key::to_bytes).collect(), attempt: None };
        with_timeout(client.remove_many(request(remove, deadline)), deadline).await.map(drop)
    }

    async fn remove_matching(&self, selector: Selector, deadline: Instant) -> Result<(), Failure> {
        let group = GROUP.to_owned();
        let mut client = self.connect(deadline).await?;
        let tags = selector.tags().to_vec();
        let prefixes = selector.prefixes().to_vec();
        let remove = RemoveMatchingRequest { group, tags, prefixes };
        with_timeout(client.remove_matching(request(remove, deadline)), deadline).await.map(drop)
    }

    async fn set(&self, key: Key, value: Bytes, deadline: Instant) -> Result<(), Failure> {
        let group = GROUP.to_owned();
        let mut client = self.connect(deadline).await?;
        let tags = self.tags(&key);
        let set = SetRequest { group, key: key.to_bytes(), value, tags, ..Default::default() };
        with_timeout(client.set(request(set, deadline)), deadline).await.map(drop)
    }

    async fn flush(&self, deadline: Instant) -> Result<(), Failure> {
        let group = GROUP.to_owned();
        let mut client = self.connect(deadline).await?;
        with_timeout(client.flush(request(FlushRequest { group, attempt: None }, deadline)), deadline)
            .await
            .map(drop)
    }
}

fn request<T>(message: T, deadline: Instant) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(deadline.saturating_duration_since(Instant::now()));
    request
}

async fn with_timeout<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
    deadline: Instant,
) -> Result<T, Failure> {
    let answer = timeout_at(deadline + GIVE_UP, call).await;
    let answer = answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")));
    answer.map(Response::into_inner).map_err(|status| failure(&status))
}

fn failure(status: &Status) -> Failure {
    // After a lost connection the node may still be processing the call.
    let may_still_run = std::error::Error::source(status).is_some();
    Failure {
        message: format!("{status:?}"),
        timed_out: status.code() == Code::DeadlineExceeded,
        may_still_run,
    }
}

fn result_for_key(result: KeyResult) -> GetResult {
    match result.result {
        Some(key_result::Result::Response(response)) => get_result(&response),
        Some(key_result::Result::Failure(failed)) => {
            Err(failure(&Status::new(Code::from(failed.code), failed.message)))
        }
        None => Err(failure(&Status::internal("neither a response nor a failure"))),
    }
}

fn get_result(response: &GetResponse) -> GetResult {
    let outcome = match &response.outcome {
        Some(get_response::Outcome::Value(value)) => Outcome::Value(value.clone()),
        Some(get_response::Outcome::NotFound(_)) => Outcome::NotFound,
        _ => return Err(failure(&Status::internal("neither a value nor its absence"))),
    };
    let source = match response.source() {
        cache::Source::Main => Source::Main,
        cache::Source::Hot => Source::Hot,
        cache::Source::Peer => Source::Peer,
        cache::Source::Loader => Source::Loader,
        cache::Source::Stale | cache::Source::Unspecified => Source::Stale,
    };
    Ok(GetAnswer { outcome, source, may_be_stale: false })
}
