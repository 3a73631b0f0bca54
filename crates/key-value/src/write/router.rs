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

impl Routes {
    pub(crate) fn participant(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }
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

    /// Another participant of the same layout.
    pub(crate) fn member_at(&self, index: usize) -> &Member {
        &self.routes.members[index]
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

    /// The epoch of the layout that this node routes by.
    pub(crate) fn epoch(&self) -> Option<Epoch> {
        self.0.load().placement.as_ref().map(|placement| placement.layout.epoch)
    }

    pub(crate) fn is_unreachable(&self, name: &str) -> bool {
        self.0.load().unreachable.contains(name)
    }

    pub(crate) fn set_view(&self, view: &Arc<View>) {
        self.change(|routes| routes.view = Some(view.clone()));
    }

    pub(crate) fn set_placement(&self, placement: Option<&Arc<Placement>>) {
        self.change(|routes| routes.placement = placement.cloned());
    }

    pub(crate) fn set_unreachable(&self, names: &BTreeSet<String>) {
        if self.0.load().unreachable != *names {
            self.change(|routes| routes.unreachable.clone_from(names));
        }
    }

    pub(crate) fn mark_unreachable(&self, name: &str) {
        self.change(|routes| {
            routes.unreachable.insert(name.to_owned());
        });
    }

    pub(crate) fn mark_reachable(&self, name: &str) {
        self.change(|routes| {
            routes.unreachable.remove(name);
        });
    }

    fn change(&self, change: impl Fn(&mut Routes)) {
        self.0.rcu(|routes| {
            let mut routes = Routes::clone(routes);
            change(&mut routes);
            let member = |participant: &Participant| {
                let listed = routes.view.as_ref().and_then(|view| view.member(&participant.name));
                listed.cloned().unwrap_or_else(|| Member::active(&participant.name, &participant.address))
            };
            let participants = routes.placement.iter().flat_map(|placement| &placement.layout.participants);
            Routes { members: participants.map(member).collect(), ..routes }
        });
    }
}
