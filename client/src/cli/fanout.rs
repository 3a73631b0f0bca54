//! Sends the same request to every node concurrently.

use std::collections::BTreeSet;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, bail};
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use crate::cli::args::{SharedArgs, TOKEN_HINT};
use crate::config::Builder;
use crate::dial::dial_later;
use crate::error::root_cause;
use crate::resolve::{Dns, Resolve};
use crate::target::Target;

/// The default timeout per node.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before a node that has refused the connection is tried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Lazy connections to all nodes, which reconnect after a failure.
pub(crate) struct Fanout<'a> {
    shared: &'a SharedArgs,
    builder: Builder,
    nodes: Vec<(String, Channel)>,
    /// The address, if `--address` has exactly one.
    seed: Option<SocketAddr>,
    retries: Retries,
}

/// Retries during the first deadline of a command, because a network plugin may refuse the connections of a new pod for
/// a moment. Later requests do not wait again for a node that is down.
#[derive(Clone, Copy)]
struct Retries {
    until: Instant,
}

impl Retries {
    /// Pauses before another attempt. Returns false if there is no time for one.
    async fn pause(self) -> bool {
        let has_time = Instant::now() + RETRY_INTERVAL < self.until;
        if has_time {
            sleep(RETRY_INTERVAL).await;
        }
        has_time
    }
}

/// The response of one node.
pub(crate) struct Reply<T> {
    /// The node's address, or its name if the kubectl plugin discovered it.
    pub(crate) address: String,
    pub(crate) answer: Result<T, NodeError>,
}

const NOT_OFFERED: &str =
    "its release lacks this call, it is not the data port of a node, or a proxy does not allow the call";

/// Why a node did not respond.
pub(crate) struct NodeError {
    pub(crate) message: String,
    /// True if it does not offer the call, so that another attempt would fail, too.
    pub(crate) lacks_call: bool,
}

impl<'a> Fanout<'a> {
    /// Finds the nodes.
    pub(crate) async fn new(shared: &'a SharedArgs) -> anyhow::Result<Self> {
        Self::find(shared, Retries { until: Instant::now() + time_limit(shared) }).await
    }

    /// Finds the nodes, for a command that must not wait for one that is down.
    pub(crate) async fn without_retries(shared: &'a SharedArgs) -> anyhow::Result<Self> {
        Self::find(shared, Retries { until: Instant::now() }).await
    }

    async fn find(shared: &'a SharedArgs, retries: Retries) -> anyhow::Result<Self> {
        let Some(found) = &shared.found.nodes else { return resolve(shared, retries).await };
        let found = found.borrow().clone();
        let builder = shared.builder()?;
        let mut nodes = Vec::new();
        for (address, name) in found {
            nodes.push((name, dial_later(&builder, address)?));
        }
        Ok(Fanout { shared, builder, nodes, seed: None, retries })
    }

    /// The same connections, on which a refusal fails at once.
    pub(crate) fn clone_without_retries(&self) -> Self {
        let retries = Retries { until: Instant::now() };
        Fanout { builder: self.builder.clone(), nodes: self.nodes.clone(), retries, ..*self }
    }

    pub(crate) fn shared(&self) -> &'a SharedArgs {
        self.shared
    }

    /// The timeout of one call.
    pub(crate) fn time_limit(&self) -> Duration {
        time_limit(self.shared)
    }

    /// The connections, by address.
    pub(crate) fn nodes(&self) -> &[(String, Channel)] {
        &self.nodes
    }

    pub(crate) fn seed(&self) -> Option<SocketAddr> {
        self.seed
    }

    /// Whether requests carry a token that any server could read.
    pub(crate) fn sends_plaintext_token(&self) -> bool {
        self.builder.token.is_some() && self.builder.tls.is_none()
    }

    /// A connection to another address, with the same token and TLS settings. It is not retried.
    pub(crate) fn to(&self, address: SocketAddr) -> anyhow::Result<Self> {
        // A proxy would route by the host of `--address`.
        let builder = Builder { host: None, ..self.builder.clone() };
        let nodes = vec![(address.to_string(), dial_later(&builder, address)?)];
        Ok(Fanout {
            shared: self.shared,
            builder,
            nodes,
            seed: None,
            retries: Retries { until: Instant::now() },
        })
    }

    /// Adds the addresses that are new.
    pub(crate) fn merge(&mut self, mut other: Self) {
        other.retain(|address| self.nodes.iter().all(|(known, _)| known != address));
        self.nodes.extend(other.nodes);
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(&str) -> bool) {
        self.nodes.retain(|(address, _)| keeps(address));
    }

    /// Sends a message to every node.
    pub(crate) async fn ask<Q: Clone, A>(
        &self,
        message: Q,
        call: impl AsyncFn(Channel, Request<Q>) -> Result<Response<A>, Status>,
    ) -> Vec<Reply<A>> {
        let replies = self.nodes.iter().map(async |(address, channel)| {
            let answer = self.ask_node(channel, &message, &call).await;
            Reply { address: address.clone(), answer }
        });
        join_all(replies).await
    }

    pub(crate) async fn ask_node<Q: Clone, A>(
        &self,
        channel: &Channel,
        message: &Q,
        call: &impl AsyncFn(Channel, Request<Q>) -> Result<Response<A>, Status>,
    ) -> Result<A, NodeError> {
        let time_limit = time_limit(self.shared);
        loop {
            let response = call(channel.clone(), self.builder.authorized(message.clone()));
            let status = match timeout(time_limit, response).await {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) => status,
                Err(_) => {
                    return Err(NodeError {
                        message: format!("no answer within {time_limit:?}"),
                        lacks_call: false,
                    });
                }
            };
            if !is_blocked(&status) || !self.retries.pause().await {
                return Err(self.node_error(&status));
            }
        }
    }

    fn node_error(&self, status: &Status) -> NodeError {
        let lacks_call = status.code() == Code::Unimplemented;
        let message = match status.source() {
            Some(source) => root_cause(source),
            None if lacks_call => NOT_OFFERED.to_owned(),
            None if status.code() == Code::Unauthenticated => format!("{}{TOKEN_HINT}", status.message()),
            None => status.message().to_owned(),
        };
        NodeError {
            message: format!("{message}{}", self.shared.hint(&message).unwrap_or_default()),
            lacks_call,
        }
    }
}

fn time_limit(shared: &SharedArgs) -> Duration {
    shared.deadline.unwrap_or(DEFAULT_TIMEOUT)
}

/// Whether the connection has failed in one of the ways in which firewalls reject or drop it.
fn is_blocked(status: &Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<io::Error>() {
            return matches!(
                error.kind(),
                ErrorKind::ConnectionRefused
                    | ErrorKind::HostUnreachable
                    | ErrorKind::NetworkUnreachable
                    | ErrorKind::PermissionDenied
                    | ErrorKind::TimedOut
            );
        }
        cause = error.source();
    }
    false
}

async fn resolve(shared: &SharedArgs, retries: Retries) -> anyhow::Result<Fanout<'_>> {
    let addresses = &shared.address;
    let targets = Target::parse_list(addresses).context("--address")?;
    let builder = shared.builder()?.for_targets(&targets).context("--address")?;
    let dns = Dns::new(targets);
    let mut resolved = dns.resolve().await;
    while resolved.is_err() && retries.pause().await {
        resolved = dns.resolve().await;
    }
    let resolved = BTreeSet::from_iter(resolved?);
    let seed = resolved.first().copied().filter(|_| resolved.len() == 1);
    let mut nodes = Vec::new();
    for address in resolved {
        nodes.push((address.to_string(), dial_later(&builder.for_address(&dns, address), address)?));
    }
    if nodes.is_empty() {
        bail!("{addresses} has no address");
    }
    Ok(Fanout { shared, builder, nodes, seed, retries })
}
