//! Detects a group whose keys no feed can produce, such as `shop.find_user(42)` with the template `{id}`.

use std::collections::BTreeSet;
use std::sync::Arc;

use groupcache_group::group::Group;

use crate::feeds::Feed;

/// Returns a finding if the group has keys in use on this node, and none of them fits a template of its feeds. It names
/// no key, because keys can be private, and the output of `check` ends up in logs.
pub(super) fn finding(group: &Group, feeds: &[Arc<Feed>]) -> Option<String> {
    let settings = group.settings();
    let name = &*settings.name;
    let mut tables = feeds.iter().flat_map(|feed| &feed.settings.tables);
    // Tags reach keys of any form.
    let has_tags = tables.any(|table| table.tag.is_some() && table.groups.iter().any(|other| other == name));
    // A feed that is behind may not have read its catalog yet.
    if has_tags || !feeds.iter().all(|feed| feed.state.is_caught_up()) {
        return None;
    }
    let of_feeds: Vec<_> = feeds.iter().map(|feed| feed.templates.load_full()).collect();
    let templates: Vec<_> = of_feeds.iter().flat_map(|templates| templates.of(name)).collect();
    if templates.is_empty() || group.sizes().main_entries == 0 {
        return None;
    }
    // The hot keys are a sample that takes no scan. Callers can ask for anything, so only keys with a value count.
    let mut sample = group.hot_keys();
    sample.retain(|hot| hot.value_bytes.is_some() && !hot.is_cut);
    if sample.is_empty() || sample.iter().any(|hot| templates.iter().any(|template| template.fits(&hot.key)))
    {
        return None;
    }
    let texts: BTreeSet<&str> = templates.iter().map(|template| template.text.as_str()).collect();
    Some(format!(
        "no recently read key of group {name} fits {}, so changed rows stay cached: correct `key` in changeFeeds; \
         to see the keys, run: groupcachectl hot {name}",
        Vec::from_iter(texts).join(" or ")
    ))
}
