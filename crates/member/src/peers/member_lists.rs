//! Sends a node's report on static member lists to another node.

use std::error::Error;
use std::{io, iter};

use futures::future::BoxFuture;
use groupcache_proto::cluster::{CompareListsRequest, ListReport};
use groupcache_ring::Member;
use tonic::Status;

use crate::member_lists::{ListAnswer, ListClient};
use crate::peers::PeerClient;

impl ListClient for PeerClient {
    fn compare<'a>(&'a self, node: &'a Member, report: ListReport) -> BoxFuture<'a, ListAnswer> {
        let node = self.current(node);
        let mut client = self.links.to(node.boot, &node.address).members.clone();
        Box::pin(async move {
            match client.compare_lists(CompareListsRequest { report: Some(report) }).await {
                Ok(response) => {
                    response.into_inner().report.map_or(ListAnswer::NotRunning, ListAnswer::Report)
                }
                Err(status) if is_connection_refused(&status) => ListAnswer::NotRunning,
                Err(_) => ListAnswer::Silent,
            }
        })
    }
}

fn is_connection_refused(status: &Status) -> bool {
    iter::successors(status.source(), |cause| (*cause).source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}
