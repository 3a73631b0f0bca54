//! Tells clients which nodes own keys, when they connect and after each membership change.

use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt};
use groupcache_group::groups::Groups;
use groupcache_group::view::View;
use groupcache_proto::cache as wire;
use groupcache_ring::State;

/// The current owners, and the new ones after each change of the membership.
pub(super) fn follow(groups: &Arc<Groups>) -> BoxStream<'static, wire::Owners> {
    // Subscribe before the first read, so that no change in between is missed.
    let adopted = groups.subscribe();
    let first = present(groups);
    let changes = stream::unfold((Arc::clone(groups), adopted), async |(groups, mut adopted)| {
        adopted.changed().await.ok()?;
        Some((present(&groups), (groups, adopted)))
    });
    stream::iter([first]).chain(changes).boxed()
}

fn present(groups: &Groups) -> wire::Owners {
    groups.view().map(|view| owners(&view)).unwrap_or_default()
}

fn owners(view: &View) -> wire::Owners {
    let members = view.snapshot().members().iter();
    let active = members.filter(|member| member.state == State::Active);
    // If Go processes also own keys, the ring is different and clients cannot call every owner.
    let owners = if view.fleet().is_some() { Vec::new() } else { active.map(|m| m.name.clone()).collect() };
    let version = view.version();
    wire::Owners { node: view.me().to_owned(), epoch: version.epoch, sequence: version.sequence, owners }
}
