//! Tells a client which nodes own keys, when it connects and after each change, and when its connection is closing.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::stream::{self, BoxStream, StreamExt};
use groupcache_cluster::view::View;
use groupcache_proto::cache as wire;
use groupcache_ring::State;
use groupcache_ring::hash::xxh64;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::calls::Calls;
use crate::grpc::stream::StreamContext;

enum ConnectionState {
    /// The future ends when the node begins to close the connection.
    Open(Pin<Box<WaitForCancellationFutureOwned>>),
    ClosingAnnounced,
}

pub(super) struct Notices {
    owners: BoxStream<'static, wire::Owners>,
    connection: ConnectionState,
}

impl Notices {
    pub(super) fn new(calls: &Calls, closing: CancellationToken) -> Self {
        Notices {
            owners: follow_owners(calls),
            connection: ConnectionState::Open(Box::pin(closing.cancelled_owned())),
        }
    }

    /// Adds the notices that are due. The task is woken for later ones.
    pub(super) fn add_to(
        &mut self,
        message: &mut wire::SessionResponse,
        context: &StreamContext,
        cx: &mut Context<'_>,
    ) {
        while let Poll::Ready(Some(owners)) = self.owners.poll_next_unpin(cx) {
            if context.calls.access().verify(context.caller.as_ref()).is_ok() {
                message.owners = Some(owners);
            }
        }
        if let ConnectionState::Open(closing) = &mut self.connection
            && closing.as_mut().poll(cx).is_ready()
        {
            self.connection = ConnectionState::ClosingAnnounced;
            message.closing = true;
        }
    }
}

/// The current owners, and the new ones after each change of the membership.
fn follow_owners(calls: &Calls) -> BoxStream<'static, wire::Owners> {
    // Subscribe before the first read, so that no change in between is missed.
    let adopted = calls.groups().subscribe();
    let first = present(calls);
    let changes = stream::unfold((calls.clone(), adopted), async |(calls, mut adopted)| {
        adopted.changed().await.ok()?;
        Some((present(&calls), (calls, adopted)))
    });
    stream::iter([first]).chain(changes).boxed()
}

fn present(calls: &Calls) -> wire::Owners {
    let owners = calls.groups().view().map(|view| owners(&view)).unwrap_or_default();
    let zone_groups =
        calls.groups().names_with_zone_copies().iter().map(|name| xxh64(name.as_bytes())).collect();
    wire::Owners { time: Some(calls.node_time()), zone_groups, streams_writes: true, ..owners }
}

fn owners(view: &View) -> wire::Owners {
    let members = view.snapshot().members().iter();
    // If Go processes also own keys, the ring is different and clients cannot call every owner.
    let active = members.filter(|member| member.state == State::Active && view.fleet().is_none());
    let (owners, zones) = active.map(|member| (member.name.clone(), member.zone.clone())).unzip();
    let version = view.version();
    wire::Owners {
        node: view.me().to_owned(),
        epoch: version.epoch,
        sequence: version.sequence,
        owners,
        zones,
        ..wire::Owners::default()
    }
}
