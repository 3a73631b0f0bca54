//! The settings that only some kinds of group have, and the changes between kinds.

use groupcache_settings::Settings;
use kube::core::cel;
use serde_json::{Value, json};

use crate::validation::{SCHEMA, valid_object};

fn object(fields: &Value) -> Value {
    let mut object = valid_object();
    let group = object["spec"]["groups"][0].as_object_mut().expect("a group");
    group.insert("mode".into(), json!("Owned"));
    group.extend(fields.as_object().expect("fields").clone());
    group.retain(|_, value| !value.is_null());
    object
}

#[test]
fn the_definition_and_the_nodes_accept_the_same_settings_for_each_kind() {
    for (fields, is_valid) in [
        (json!({"loader": "Caller", "maxBytes": null, "negativeTtlSeconds": 5}), true),
        (json!({"loader": "Caller", "mode": "Replicated", "nearCache": "Leased"}), true),
        (json!({"loader": "Caller", "loadTimeoutMilliseconds": 100}), true),
        (json!({"loader": "None", "copies": 2, "eviction": "Forbidden", "nearCache": "Unleased"}), true),
        (json!({"mode": "Replicated", "eviction": "Forbidden"}), true),
        (json!({"eviction": "Allowed", "nearCache": "Leased"}), true),
        (json!({"loader": "Caller", "compression": "Enabled"}), true),
        (json!({"loader": "None", "copies": 1, "eviction": "Allowed", "compression": "Disabled"}), true),
        (json!({"loader": "None", "copies": 1, "eviction": "Allowed", "compression": "Enabled"}), false),
        (json!({"loader": "Caller", "copies": 2}), false),
        (json!({"loader": "Caller", "loaderName": "people"}), false),
        (json!({"loader": "Caller", "eviction": "Forbidden"}), false),
        (json!({"loader": "None", "copies": 1, "eviction": "Allowed", "maxBytes": null}), false),
        (json!({"mode": "Replicated", "eviction": "Allowed", "nearCache": "Leased"}), false),
        (json!({"loadTimeoutMilliseconds": 100}), false),
    ] {
        let object = object(&fields);
        let result = cel::Validator::new().validate(&SCHEMA, &object, None);
        assert_eq!(result.is_ok(), is_valid, "{fields}: {result:?}");
        let faults = serde_json::from_value::<Settings>(object["spec"].clone()).expect("settings").faults();
        assert_eq!(faults.is_empty(), is_valid, "{fields}: {faults:?}");
    }
}

#[test]
fn callers_and_a_named_loader_can_replace_each_other_but_not_a_key_value_group() {
    let may_change =
        |from: &Value, to: &Value| cel::Validator::new().validate(&SCHEMA, to, Some(from)).is_ok();
    for mode in ["Owned", "Replicated"] {
        let callers = object(&json!({"mode": mode, "loader": "Caller"}));
        let named = object(&json!({"mode": mode, "loaderName": "people"}));
        let copies = (mode == "Owned").then_some(1);
        let key_value =
            object(&json!({"mode": mode, "loader": "None", "copies": copies, "eviction": "Allowed"}));
        assert!(may_change(&key_value, &key_value), "{mode}");
        assert!(may_change(&callers, &named) && may_change(&named, &callers), "{mode}");
        assert!(!may_change(&callers, &key_value) && !may_change(&key_value, &callers), "{mode}");
    }
}
