//! The headers that tell a client over HTTP or gRPC which node to ask for a key next time.

use groupcache_cluster::answer::{Answer, Source};
use groupcache_cluster::view::Place;
use groupcache_group::groups::Groups;
use http::{HeaderMap, HeaderName, HeaderValue};

/// The name of the node that owns the key.
const OWNER: HeaderName = HeaderName::from_static("groupcache-owner");

/// The name of the responding node, which a client uses to tell its connections apart.
const NODE: HeaderName = HeaderName::from_static("groupcache-node");

/// The headers of the response for a key. They are set only if another node had to be asked: hits stay cheap, and a hot
/// copy exists to take load off the owner.
pub(crate) fn of(groups: &Groups, key: &[u8], answer: &Answer) -> HeaderMap {
    let headers = || {
        // Clients cannot call Go processes.
        let view = groups.view().filter(|view| view.fleet().is_none())?;
        let Place::Peer(owner) = view.owner(key)? else { return None };
        let [owner, node] = [owner.name.as_str(), view.me()].map(|name| HeaderValue::from_str(name).ok());
        Some(HeaderMap::from_iter([(OWNER, owner?), (NODE, node?)]))
    };
    (answer.source == Source::Peer).then(headers).flatten().unwrap_or_default()
}
