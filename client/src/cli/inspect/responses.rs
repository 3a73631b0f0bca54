//! Collects the responses and failures of a request that was sent to all nodes.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use groupcache_proto::inspect::inspect_service_client::InspectServiceClient;
use groupcache_proto::inspect::{StatusRequest, StatusResponse};
use serde_json::{Value, json};
use tonic::transport::Channel;

use crate::cli::fanout::{Fanout, NodeError, Reply};
use crate::cli::output::Outcome;
use crate::cli::screen::Screen;

/// The maximum response size: enough for the status of 10,000 groups with their histograms.
pub(super) const MAX_ANSWER_BYTES: usize = 64 << 20;

pub(super) fn service(channel: Channel) -> InspectServiceClient<Channel> {
    InspectServiceClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES)
}

pub(super) struct NodeResponses<T> {
    /// Sorted by node name. A node with several addresses appears once.
    pub(super) answers: Vec<T>,
    /// By address.
    pub(super) failures: Vec<(String, NodeError)>,
}

impl<T> NodeResponses<T> {
    pub(super) fn new(replies: Vec<Reply<T>>, node: impl Fn(&T) -> &String) -> Self {
        let mut answers = BTreeMap::new();
        let mut failures = Vec::new();
        for Reply { address, answer } in replies {
            match answer {
                Ok(answer) => drop(answers.insert(node(&answer).clone(), answer)),
                Err(failure) => failures.push((address, failure)),
            }
        }
        NodeResponses { answers: answers.into_values().collect(), failures }
    }

    /// Fails if no node responded, listing each distinct reason once.
    pub(super) fn require_any(self) -> anyhow::Result<Self> {
        if !self.answers.is_empty() {
            return Ok(self);
        }
        let mut by_reason = BTreeMap::<_, Vec<_>>::new();
        self.failures
            .iter()
            .for_each(|(address, failure)| by_reason.entry(&failure.message).or_default().push(&**address));
        let reasons =
            by_reason.iter().map(|(reason, addresses)| format!("{}: {reason}", addresses.join(", ")));
        bail!("{}", reasons.collect::<Vec<_>>().join("; "))
    }

    pub(super) fn show_failures(&self, screen: &mut Screen) {
        for (address, failure) in &self.failures {
            screen.item("! ", &format!("{address} is left out: {}", failure.message));
        }
    }

    pub(super) fn failures_json(&self) -> Value {
        self.failures
            .iter()
            .map(|(address, failure)| json!({ "address": address, "error": failure.message }))
            .collect()
    }

    /// Success only if every node responded.
    pub(super) fn outcome(&self) -> Outcome {
        if self.failures.is_empty() && !self.answers.is_empty() { Outcome::Done } else { Outcome::Failed }
    }
}

impl NodeResponses<StatusResponse> {
    pub(super) async fn statuses(fanout: &Fanout<'_>) -> Self {
        let replies =
            fanout.ask(StatusRequest {}, async |channel, request| service(channel).status(request).await);
        NodeResponses::new(replies.await, |status| &status.node)
    }

    /// Describes the ring members that were not queried. Addresses that did not respond may account for them.
    pub(super) fn unasked(&self) -> Option<String> {
        let members = self.answers.iter().flat_map(|node| &node.members).map(|member| &*member.name);
        let mut members: BTreeSet<&str> = members.collect();
        members.retain(|member| self.answers.iter().all(|node| node.node != *member));
        if members.len() <= self.failures.len() {
            return None;
        }
        Some(format!("the stats exclude {}", Vec::from_iter(members).join(", ")))
    }

    /// Prints the nodes that are missing from the stats.
    pub(super) fn show_unasked(&self, screen: &mut Screen) {
        self.unasked()
            .iter()
            .for_each(|unasked| screen.item("! ", &format!("{unasked}: list all nodes in --address")));
    }
}
