//! Holds back the parts of new settings that need a Secret which the nodes lack, so that the rest can take effect.

use std::collections::HashSet;

use groupcache_settings::Settings;
use groupcache_settings::secret::SecretUse;

/// The desired settings, in which every database, loader, change feed and group that depends on a missing file is as in
/// the `current` ones, or left out if it is new. The result may be invalid, for example if the previous version of a
/// group has a loader that was removed.
#[must_use]
pub fn without_missing(wanted: &Settings, current: &Settings, is_missing: impl Fn(&str) -> bool) -> Settings {
    let held = Held::find(wanted, is_missing);
    // With fewer loaders, a group must not get another one by default.
    let groups = super::normalized(wanted);
    let mut settings = Settings {
        databases: hold(&wanted.databases, &current.databases, &held.databases, |one| &one.name),
        loaders: hold(&wanted.loaders, &current.loaders, &held.loaders, |one| &one.name),
        change_feeds: hold(&wanted.change_feeds, &current.change_feeds, &held.feeds, |one| &one.database),
        groups: hold(&groups, &current.groups, &held.groups, |one| &one.name),
        ..wanted.clone()
    };
    if let Some(access) = &mut settings.access {
        for groups in access.tokens.iter_mut().filter_map(|token| token.groups.as_mut()) {
            groups.retain(|name| settings.groups.iter().any(|group| group.name == *name));
        }
        access.tokens.retain(|token| token.groups.as_ref().is_none_or(|groups| !groups.is_empty()));
    }
    settings
}

/// The names of the parts that must wait. A change feed has the name of its database.
#[derive(Default)]
struct Held<'a> {
    databases: HashSet<&'a str>,
    loaders: HashSet<&'a str>,
    feeds: HashSet<&'a str>,
    groups: HashSet<&'a str>,
}

impl<'a> Held<'a> {
    fn find(wanted: &'a Settings, is_missing: impl Fn(&str) -> bool) -> Self {
        let lacks =
            |part: Settings| part.secrets().iter().flat_map(SecretUse::files).any(|file| is_missing(&file));
        let mut held = Held::default();
        for database in &wanted.databases {
            if lacks(Settings { databases: vec![database.clone()], ..Settings::default() }) {
                held.databases.insert(&database.name);
            }
        }
        for loader in &wanted.loaders {
            if lacks(Settings { loaders: vec![loader.clone()], ..Settings::default() })
                || loader.sql.as_ref().is_some_and(|sql| held.databases.contains(&*sql.database))
            {
                held.loaders.insert(&loader.name);
            }
        }
        // A group changes together with its loader and its feed, or it could miss invalidations.
        while held.spread(wanted) {}
        held
    }

    /// Holds the parts that belong with a held one. Returns whether there were any.
    fn spread(&mut self, wanted: &'a Settings) -> bool {
        let count = |held: &Self| held.loaders.len() + held.feeds.len() + held.groups.len();
        let before = count(self);
        for group in &wanted.groups {
            let Some(loader) = wanted.loader_of(group) else { continue };
            if self.loaders.contains(&*loader.name) || self.groups.contains(&*group.name) {
                self.loaders.insert(&loader.name);
                self.groups.insert(&group.name);
            }
        }
        for feed in &wanted.change_feeds {
            if self.databases.contains(&*feed.database)
                || feed.groups().iter().any(|group| self.groups.contains(group))
            {
                self.feeds.insert(&feed.database);
                self.groups.extend(feed.groups());
            }
        }
        count(self) > before
    }
}

/// The desired list, with the current version of each held entry.
fn hold<T: Clone>(wanted: &[T], current: &[T], held: &HashSet<&str>, name: fn(&T) -> &str) -> Vec<T> {
    let choose = |new: &T| {
        if held.contains(name(new)) {
            current.iter().find(|old| name(old) == name(new)).cloned()
        } else {
            Some(new.clone())
        }
    };
    wanted.iter().filter_map(choose).collect()
}
