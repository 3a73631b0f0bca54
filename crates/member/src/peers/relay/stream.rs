//! An open relay: passes the owner's attempts to this node's clients, and their results back.

use std::any::Any;
use std::collections::BTreeMap;

use futures::StreamExt;
use futures::channel::mpsc::UnboundedSender;
use futures::stream::{BoxStream, SelectAll};
use groupcache_cluster::caller::{CallerLoader, GetterResult, LoadProgress};
use groupcache_proto::cluster::{self as wire, relay_request, relay_response};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};
use tonic::{Status, Streaming};

use crate::peers::relay::permits::RelayPermit;
use crate::wire::relay::{load_from_wire, result_to_wire, status_to_wire};

/// The next part of the fetch; `None` after the last one.
type NextPart = Result<Option<wire::FetchManyResponse>, Status>;

/// The owner's answer to the fetch. If this is dropped, the getters that are running still deliver their results.
pub(super) struct FetchParts {
    parts: mpsc::Receiver<NextPart>,
    task: JoinHandle<()>,
}

impl FetchParts {
    pub(super) async fn next(&mut self) -> NextPart {
        self.parts.recv().await.ok_or_else(ended)?
    }

    /// Cancels the getters, and lets the owner choose other callers.
    pub(super) fn abort(self) {
        self.task.abort();
    }
}

pub(super) struct RelayStream {
    loader: CallerLoader,
    responses: Streaming<wire::RelayResponse>,
    requests: UnboundedSender<wire::RelayRequest>,
    /// The progress of the owner's attempts, with their ids.
    loads: SelectAll<BoxStream<'static, (u64, LoadProgress)>>,
    /// The memory of the results that were sent. They may be in a buffer until the owner has confirmed them.
    reservations: BTreeMap<u64, Box<dyn Any + Send>>,
    /// When all loads have timed out; `None` until there is one.
    last_deadline: Option<Instant>,
    _permit: RelayPermit,
}

impl RelayStream {
    /// Runs the relay in a task, because its getters can outlive the fetch: in a refresh, or if their callers leave.
    pub(super) fn spawn(
        loader: CallerLoader,
        responses: Streaming<wire::RelayResponse>,
        requests: UnboundedSender<wire::RelayRequest>,
        permit: RelayPermit,
    ) -> FetchParts {
        let stream = RelayStream {
            loader,
            responses,
            requests,
            loads: SelectAll::new(),
            reservations: BTreeMap::new(),
            last_deadline: None,
            _permit: permit,
        };
        let (sender, parts) = mpsc::channel(1);
        FetchParts { parts, task: tokio::spawn(stream.run(sender)) }
    }

    async fn run(mut self, fetch: mpsc::Sender<NextPart>) {
        while let Ok(slot) = fetch.reserve().await {
            let part = tokio::select! {
                biased;
                part = self.next_part() => part,
                () = fetch.closed() => break,
            };
            let has_ended = part.is_err();
            slot.send(part);
            if has_ended {
                return;
            }
        }
        // The owner ends the stream when it needs no further result.
        if let Some(deadline) = self.last_deadline {
            while let Ok(Ok(_)) = timeout_at(deadline, self.next_part()).await {}
        }
    }

    /// Relays loads until the next part of the fetch arrives.
    async fn next_part(&mut self) -> NextPart {
        loop {
            let response = tokio::select! {
                biased;
                Some((attempt_id, progress)) = self.loads.next() => {
                    self.send_progress(attempt_id, progress);
                    continue;
                }
                response = self.responses.message() => response?,
            };
            match response.ok_or_else(ended)?.message {
                Some(relay_response::Message::Fetched(part)) => return Ok(Some(part)),
                Some(relay_response::Message::End(_)) => return Ok(None),
                Some(relay_response::Message::Load(load)) => self.start_load(load)?,
                Some(relay_response::Message::ReceivedAttemptId(id)) => drop(self.reservations.remove(&id)),
                None => {}
            }
        }
    }

    fn start_load(&mut self, load: wire::RelayedLoad) -> Result<(), Status> {
        let (keys, deadline) = load_from_wire(&load)?;
        let ids = load.attempt_ids;
        if ids.len() != keys.len() {
            return Err(Status::invalid_argument("a relayed load must have one attempt for each key"));
        }
        self.last_deadline = self.last_deadline.max(Some(deadline));
        let progress = self.loader.ask(keys, deadline);
        self.loads.push(progress.map(move |(index, progress)| (ids[index], progress)).boxed());
        Ok(())
    }

    fn send_progress(&mut self, attempt_id: u64, progress: LoadProgress) {
        let message = match progress {
            LoadProgress::Status(status) => {
                relay_request::Message::Status(status_to_wire(attempt_id, status))
            }
            LoadProgress::Finished(None) => relay_request::Message::Result(result_to_wire(attempt_id, None)),
            LoadProgress::Finished(Some(GetterResult { answer, reservation })) => {
                if let Some(reservation) = reservation {
                    self.reservations.insert(attempt_id, reservation);
                }
                relay_request::Message::Result(result_to_wire(attempt_id, Some(answer)))
            }
        };
        // If the stream is broken, reading it reports that.
        self.requests.unbounded_send(wire::RelayRequest { message: Some(message) }).ok();
    }
}

fn ended() -> Status {
    Status::unavailable("the peer ended the relay")
}
