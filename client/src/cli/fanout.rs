//! Sends the same request to every node concurrently.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, bail};
use futures::future::join_all;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use crate::cli::args::SharedArgs;
use crate::config::Builder;
use crate::dial::dial_later;
use crate::error::root_cause;
use crate::resolve::{Dns, Resolve};
use crate::target::Target;

/// The default timeout per node.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

/// Lazy connections to all nodes, which reconnect after a failure.
pub(crate) struct Fanout<'a> {
    shared: &'a SharedArgs,
    builder: Builder,
    nodes: Vec<(String, Channel)>,
}

/// The response of one node.
pub(crate) struct Reply<T> {
    /// The node's address, or its name if the kubectl plugin discovered it.
    pub(crate) address: String,
    pub(crate) answer: Result<T, NodeError>,
}

/// Why a node did not respond.
pub(crate) struct NodeError {
    pub(crate) message: String,
    /// The node runs a release that does not implement the call.
    pub(crate) is_old: bool,
}

impl<'a> Fanout<'a> {
    /// Finds the nodes.
    pub(crate) async fn new(shared: &'a SharedArgs) -> anyhow::Result<Self> {
        let Some(nodes) = shared.found.nodes.clone() else { return resolve(shared).await };
        let builder = shared.builder()?;
        let connect = |(address, name)| Ok((name, dial_later(&builder, address)?));
        let nodes = nodes.into_iter().map(connect).collect::<anyhow::Result<_>>()?;
        Ok(Fanout { shared, builder, nodes })
    }

    /// Sends a message to every node.
    pub(crate) async fn ask<Q: Clone, A>(
        &self,
        message: Q,
        call: impl AsyncFn(Channel, Request<Q>) -> Result<Response<A>, Status>,
    ) -> Vec<Reply<A>> {
        let time_limit = self.shared.deadline.unwrap_or(DEFAULT_TIMEOUT);
        let ask = async |(address, channel): &(String, Channel)| {
            let answer =
                match timeout(time_limit, call(channel.clone(), self.builder.authorized(message.clone())))
                    .await
                {
                    Ok(answer) => answer.map(Response::into_inner).map_err(|status| self.node_error(&status)),
                    Err(_) => {
                        Err(NodeError { message: format!("no answer within {time_limit:?}"), is_old: false })
                    }
                };
            Reply { address: address.clone(), answer }
        };
        join_all(self.nodes.iter().map(ask)).await
    }

    fn node_error(&self, status: &Status) -> NodeError {
        let is_old = status.code() == Code::Unimplemented;
        let message = match std::error::Error::source(status) {
            Some(source) => root_cause(source),
            None if is_old => "its release does not support this command; upgrade it".to_owned(),
            None if status.code() == Code::Unauthenticated => format!("{} (--token-file)", status.message()),
            None => status.message().to_owned(),
        };
        NodeError { message: format!("{message}{}", self.shared.hint(&message).unwrap_or_default()), is_old }
    }
}

async fn resolve(shared: &SharedArgs) -> anyhow::Result<Fanout<'_>> {
    let addresses = &shared.address;
    let targets = addresses.split(',').map(|address| address.trim().parse());
    let targets: Vec<Target> = targets.collect::<Result<_, _>>().context("--address")?;
    let builder = shared.builder()?.for_targets(&targets).context("--address")?;
    let dns = Dns::new(targets);
    let nodes = BTreeSet::from_iter(dns.resolve().await?);
    if nodes.is_empty() {
        bail!("{addresses} has no address");
    }
    let connect =
        |address| Ok((format!("{address}"), dial_later(&builder.for_address(&dns, address), address)?));
    let nodes = nodes.into_iter().map(connect).collect::<anyhow::Result<_>>()?;
    Ok(Fanout { shared, builder, nodes })
}
