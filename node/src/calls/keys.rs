//! Listing and counting the keys of key-value groups.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use groupcache_group::group::GetError;
use groupcache_group::value::Key;
use tokio::time::Instant;

use crate::access::rules::Verb;
use crate::calls::{CallError, CallerCalls, check_key_count};

/// Timeout for counting keys before a Remove, so that an unresponsive node does not delay it.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// The names of keys, with their hashes.
pub(crate) type ListedKeys = Vec<(u64, Bytes)>;

impl CallerCalls<'_> {
    /// Lists up to `limit` keys of each key-value group in hash order, starting at the hash `from`. `name` maps a group
    /// name and a key to the name to list, or to `None` to skip the key. Each name is the key or `GROUP:KEY`, and
    /// starts with `prefix`.
    ///
    /// # Errors
    /// If the caller may not Get from any key-value group, or this node cannot list all keys right now.
    pub(crate) async fn keys(
        &self,
        from: u64,
        limit: usize,
        prefix: &Bytes,
        name: impl Fn(&str, &[u8]) -> Option<Bytes> + Clone + Send + 'static,
    ) -> Result<ListedKeys, CallError> {
        let none = "only key-value groups can list their keys, and there is none";
        let (mut listed, mut allowed) = (ListedKeys::new(), Err(CallError::Invalid(none.to_owned())));
        for group in self.calls.groups.all().into_iter().filter(|group| group.is_key_value()) {
            let group_name = Arc::clone(&group.settings().name);
            if let Err(denied) = self.allow(Verb::Get, &group_name) {
                allowed = allowed.or(Err(denied));
                continue;
            }
            allowed = Ok(());
            let (wanted_name, is_wanted) = (Arc::clone(&group_name), name.clone());
            let is_wanted = move |key: &[u8]| is_wanted(&wanted_name, key).is_some();
            let keys = group.keys(from, limit, key_prefixes(&group_name, prefix), is_wanted).await;
            let names = keys.ok_or(GetError::NotReady)?.into_iter();
            listed.extend(names.filter_map(|(hash, key)| Some((hash, name(&group_name, key.as_bytes())?))));
        }
        allowed.map(|()| listed)
    }

    /// Removes keys and returns how many of them existed. In a read-through group every key counts, because nodes do
    /// not know which keys the source has.
    ///
    /// # Errors
    /// As [`CallerCalls::remove`].
    pub(crate) async fn remove_and_count(
        &self,
        group: &str,
        keys: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<usize, CallError> {
        // Counting asks other nodes, so it comes after the checks.
        self.allow(Verb::Remove, group)?;
        check_key_count(keys.len())?;
        let mut count = keys.len();
        if let Some(group) = self.calls.groups.get(group).filter(|group| group.is_key_value()) {
            let distinct: HashSet<&Bytes> = keys.iter().collect();
            let valid = distinct.into_iter().filter_map(|key| Key::new(key.clone(), usize::MAX).ok());
            count =
                group.count_present(valid.collect(), Instant::now() + COUNT_TIMEOUT).await.unwrap_or(count);
        }
        self.remove(group, keys, None, deadline).await?;
        Ok(count)
    }
}

/// The possible prefixes of a key if either the key or `GROUP:KEY` starts with `prefix`.
fn key_prefixes(group: &str, prefix: &Bytes) -> Vec<Bytes> {
    let head = [group.as_bytes(), b":"].concat();
    let shared = head.len().min(prefix.len());
    let after_group = (head[..shared] == prefix[..shared]).then(|| prefix.slice(shared..));
    [prefix.clone()].into_iter().chain(after_group).collect()
}
