//! Tells clients which nodes own keys, when they connect and after each membership change.

use futures::stream::{self, BoxStream, StreamExt};
use groupcache_group::view::View;
use groupcache_proto::cache as wire;
use groupcache_ring::State;

use crate::calls::Calls;

/// The current owners, and the new ones after each change of the membership.
pub(super) fn follow(calls: &Calls) -> BoxStream<'static, wire::Owners> {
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
    wire::Owners { time: Some(calls.node_time()), ..owners }
}

fn owners(view: &View) -> wire::Owners {
    let members = view.snapshot().members().iter();
    let active = members.filter(|member| member.state == State::Active);
    // If Go processes also own keys, the ring is different and clients cannot call every owner.
    let owners = if view.fleet().is_some() { Vec::new() } else { active.map(|m| m.name.clone()).collect() };
    let version = view.version();
    wire::Owners {
        node: view.me().to_owned(),
        epoch: version.epoch,
        sequence: version.sequence,
        owners,
        time: None,
    }
}
