//! Edits the settings in a configuration, by the names that they have in a `CacheCluster`.

use groupcache_proto::cluster::Configuration;
use serde_json::{Value, json};

pub(crate) trait EditSettings {
    fn edit(&mut self, change: impl FnOnce(&mut Value));

    /// Sets a field of the first group. `()` unsets it.
    fn set_group(&mut self, field: &str, value: impl Into<Value>) {
        self.edit(|settings| settings["groups"][0][field] = value.into());
    }

    /// Sets a field of the first loader, such as `concurrency.maxQueued`.
    fn set_loader(&mut self, path: &str, value: impl Into<Value>) {
        self.edit(|settings| {
            let field = path.split('.').fold(&mut settings["loaders"][0], |object, name| &mut object[name]);
            *field = value.into();
        });
    }

    /// Adds a group like the first one.
    fn add_group(&mut self, name: &str) {
        self.edit(|settings| {
            let mut group = settings["groups"][0].clone();
            group["name"] = json!(name);
            group["aliases"] = json!([]);
            settings["groups"].as_array_mut().unwrap().push(group);
        });
    }
}

impl EditSettings for Configuration {
    fn edit(&mut self, change: impl FnOnce(&mut Value)) {
        let mut settings = serde_json::from_str(&self.settings).unwrap();
        change(&mut settings);
        self.settings = settings.to_string();
    }
}
