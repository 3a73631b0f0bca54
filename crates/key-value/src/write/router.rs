//! Finds the primary of a key, by the latest layout that this node knows of.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::ArcSwap;
use groupcache_cluster::view::View;
use groupcache_ring::Member;

use crate::layout::placement::Placement;
use crate::layout::{Epoch, Participant};

#[derive(Default)]
pub(crate) struct Router(ArcSwap<Routes>);

#[derive(Clone, Default)]
pub(crate) struct Routes {
    pub(crate) view: Option<Arc<View>>,
    /// The active layout or, while this node has none that is confirmed, that of other nodes.
    pub(crate) placement: Option<Arc<Placement>>,
    /// The participants of that layout, with their current addresses.
    pub(crate) members: Vec<Member>,
    /// Commands for these nodes are held back, because those that were never sent can be retried.
    pub(crate) unreachable: BTreeSet<String>,
}

pub(crate) enum Route {
    Local(Epoch),
    Remote(Hop),
    /// There is no layout, or the primary is unreachable.
    None,
}

/// Another node, as a participant of a layout.
pub(crate) struct Hop {
    routes: Arc<Routes>,
    pub(crate) placement: Arc<Placement>,
    node: usize,
}

impl Hop {
    pub(crate) fn member(&self) -> &Member {
        &self.routes.members[self.node]
    }

    pub(crate) fn participant(&self) -> &Participant {
        &self.placement.layout.participants[self.node]
    }

    /// The nodes to which this one sends the writes of a key, and whether each is the local one.
    pub(crate) fn recipients(&self, hash: u64) -> Vec<(bool, &Member)> {
        let nodes = self.placement.recipients(hash).into_iter();
        nodes.map(|node| (Some(node) == self.placement.me, &self.routes.members[node])).collect()
    }
}

impl Router {
    pub(crate) fn routes(&self) -> Arc<Routes> {
        self.0.load_full()
    }

    pub(crate) fn view(&self) -> Option<Arc<View>> {
        self.0.load().view.clone()
    }

    pub(crate) fn route(&self, hash: u64) -> Route {
        let routes = self.0.load();
        let Some(placement) = &routes.placement else { return Route::None };
        match placement.primary(hash) {
            Some(node) if Some(node) == placement.me => Route::Local(placement.layout.epoch),
            Some(node) if !routes.unreachable.contains(&routes.members[node].name) => {
                Route::Remote(Hop { routes: Arc::clone(&routes), placement: placement.clone(), node })
            }
            _ => Route::None,
        }
    }

    pub(crate) fn change(&self, change: impl Fn(&mut Routes)) {
        self.0.rcu(|routes| {
            let mut routes = Routes::clone(routes);
            change(&mut routes);
            let member = |it: &Participant| {
                let listed = routes.view.as_ref().and_then(|view| view.member(&it.name));
                listed.cloned().unwrap_or_else(|| Member::active(&it.name, &it.address))
            };
            let participants = routes.placement.iter().flat_map(|placement| &placement.layout.participants);
            Routes { members: participants.map(member).collect(), ..routes }
        });
    }
}
