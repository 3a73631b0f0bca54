//! Merges the watches of several namespaces into one.
//!
//! Each watch has its own backoff, so a deleted or unreadable namespace does not delay the others.

use std::collections::{HashMap, HashSet};
use std::fmt::Debug;
use std::future::ready;

use futures::stream::{self, BoxStream, select_all};
use futures::{Stream, StreamExt};
use kube::runtime::reflector::{Store, store::Writer};
use kube::runtime::watcher::{self, Config, Event, watcher};
use kube::runtime::{WatchStreamExt, reflector};
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;

/// The events of one watch. Failures are logged and left out.
type Events<K> = BoxStream<'static, watcher::Result<Event<K>>>;

/// The objects that are created, changed or deleted.
pub fn changed_objects<K>(
    apis: Vec<Api<K>>,
    config: &Config,
) -> impl Stream<Item = watcher::Result<K>> + Send + use<K>
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
{
    select_all(apis.into_iter().map(|api| events(api, config).touched_objects()))
}

/// The events of objects, which are also written into a store.
pub fn stored_events<K>(
    apis: Vec<Api<K>>,
    config: &Config,
    writer: Writer<K>,
) -> impl Stream<Item = watcher::Result<Event<K>>> + Send + use<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    let watches = apis.into_iter().map(|api| (api.namespace().map(str::to_owned), events(api, config)));
    let events = merge(watches.collect(), writer.as_reader());
    reflector(writer, events)
}

/// Merges the events of several watches for one store.
///
/// The first list makes the store ready, without a wait for the others, because one of them may never respond. A list
/// replaces the whole content of a store, so later lists are converted into changes of their namespace.
fn merge<K>(
    watches: Vec<(Option<String>, Events<K>)>,
    store: Store<K>,
) -> impl Stream<Item = watcher::Result<Event<K>>> + Send
where
    K: Resource<DynamicType = ()> + Clone + Send + Sync + 'static,
{
    let watches = watches.into_iter().map(|(namespace, events)| {
        events.map(move |event| event.map(|event| (namespace.clone(), event))).boxed()
    });
    let mut lists: HashMap<Option<String>, Vec<K>> = HashMap::new();
    let mut is_ready = false;
    select_all(watches).flat_map(move |event| {
        let events = event.map(|(namespace, event)| match event {
            Event::Init => {
                lists.insert(namespace, Vec::new());
                Vec::new()
            }
            Event::InitApply(object) => {
                lists.entry(namespace).or_default().push(object);
                Vec::new()
            }
            Event::InitDone => {
                let listed = lists.remove(&namespace).unwrap_or_default();
                let is_first = !std::mem::replace(&mut is_ready, true);
                if is_first { list_events(listed) } else { changes(listed, &store, namespace.as_deref()) }
            }
            change => vec![change],
        });
        let events = match events {
            Ok(events) => events.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        };
        stream::iter(events)
    })
}

/// The events of a new list.
fn list_events<K>(listed: Vec<K>) -> Vec<Event<K>> {
    let objects = listed.into_iter().map(Event::InitApply);
    [Event::Init].into_iter().chain(objects).chain([Event::InitDone]).collect()
}

/// The differences between the store's content and a new list of a namespace.
fn changes<K>(listed: Vec<K>, store: &Store<K>, namespace: Option<&str>) -> Vec<Event<K>>
where
    K: Resource<DynamicType = ()> + Clone + 'static,
{
    let names: HashSet<_> = listed.iter().map(|object| (object.namespace(), object.name_any())).collect();
    let deleted = store.state_filter(|object| {
        let exists = names.contains(&(object.namespace(), object.name_any()));
        !exists && namespace.is_none_or(|namespace| object.namespace().as_deref() == Some(namespace))
    });
    let deleted = deleted.into_iter().map(|object| Event::Delete((*object).clone()));
    deleted.chain(listed.into_iter().map(Event::Apply)).collect()
}

fn events<K>(api: Api<K>, config: &Config) -> Events<K>
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let namespace = api.namespace().map(str::to_owned);
    let log_failure = move |event: &watcher::Result<Event<K>>| {
        if let Err(error) = event {
            log(error, namespace.as_deref());
        }
        ready(event.is_ok())
    };
    watcher(api, config.clone()).default_backoff().filter(log_failure).boxed()
}

fn log(error: &watcher::Error, namespace: Option<&str>) {
    match error {
        // The API server drops old changes; the list is read again.
        watcher::Error::WatchError(status) if status.code == 410 => {
            tracing::debug!(%error, namespace, "watch expired; relisting");
        }
        _ => tracing::warn!(%error, namespace, "watch failed; restarting it"),
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc::{UnboundedSender, unbounded};
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::runtime::reflector::store;

    use super::*;

    fn object(namespace: &str, name: &str) -> ConfigMap {
        let mut object = ConfigMap::default();
        object.metadata.namespace = Some(namespace.into());
        object.metadata.name = Some(name.into());
        object
    }

    fn list(watch: &UnboundedSender<watcher::Result<Event<ConfigMap>>>, objects: &[ConfigMap]) {
        for event in list_events(objects.to_vec()) {
            watch.unbounded_send(Ok(event)).expect("the watch runs");
        }
    }

    /// Catches: a store that a second list empties; one that waits for a namespace that never responds; deleted objects
    /// that stay in it.
    #[tokio::test]
    async fn a_store_has_the_objects_of_all_namespaces_after_repeated_lists() {
        let (reader, writer) = store::<ConfigMap>();
        let (shop, shops) = unbounded();
        let (team, teams) = unbounded();
        let (_silent, silents) = unbounded();
        let watches = [("shop", shops.boxed()), ("team", teams.boxed()), ("silent", silents.boxed())];
        let watches = watches.map(|(namespace, events)| (Some(namespace.to_owned()), events)).into();
        let mut events = Box::pin(reflector(writer, merge(watches, reader.clone())));
        let mut stored = async || {
            // Processes all events that the channels have now.
            while futures::poll!(events.next()).is_ready() {}
            let names =
                reader.state().into_iter().map(|o| format!("{}/{}", o.namespace().unwrap(), o.name_any()));
            let mut names: Vec<String> = names.collect();
            names.sort();
            names.join(" ")
        };

        list(&team, &[object("team", "a"), object("team", "b")]);
        assert_eq!(stored().await, "team/a team/b");
        reader.wait_until_ready().await.expect("the store is ready without the other lists");

        list(&shop, &[object("shop", "a")]);
        assert_eq!(stored().await, "shop/a team/a team/b");
        list(&team, &[object("team", "b"), object("team", "c")]);
        assert_eq!(
            stored().await,
            "shop/a team/b team/c",
            "an object that was deleted between two lists is removed"
        );

        shop.unbounded_send(Ok(Event::Delete(object("shop", "a")))).expect("the watch runs");
        shop.unbounded_send(Ok(Event::Apply(object("shop", "d")))).expect("the watch runs");
        assert_eq!(stored().await, "shop/d team/b team/c");
    }
}
