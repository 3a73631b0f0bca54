//! Checks what the reference says about the effect of each field on the pods.

#[path = "../../../../node/tests/node/spec_edits/edits.rs"]
mod edits;

use groupcache_crds::{CacheCluster, fields};
use serde_json::Value;

use crate::decide::plan::mounts::Mounts;
use crate::decide::plan::{Defaults, children};

#[test]
fn each_edit_does_to_the_pods_what_the_reference_says() {
    let planned = |spec: Value| {
        let cluster = CacheCluster::new("c", serde_json::from_value(spec).unwrap());
        assert_eq!(cluster.spec.settings().faults(), [""; 0]);
        children(&cluster, &Defaults::default(), &Mounts::in_spec(&cluster))
            .statefulset
            .unwrap()
            .spec
            .unwrap()
    };
    for edit in edits::documented("Pods", "source:80") {
        let before = planned(edit.before);
        let after = planned(edit.after);
        let effect = if before == after {
            "Unchanged"
        } else if before.template == after.template {
            "Scaled"
        } else {
            "Replaced"
        };
        assert_eq!(effect, edit.effect, "{}", edit.field);
    }
}

#[test]
fn the_reference_has_the_effect_of_every_field() {
    let edits = edits::documented("Pods", "source:80");
    let is_within = |inner: &str, outer: &str| {
        inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    let fields: Vec<&str> =
        fields::HELD.lines().filter_map(|line| Some(line.split_once(" .spec.")?.1)).collect();
    for field in &fields {
        let has_row = edits.iter().any(|edit| is_within(field, edit.field) || is_within(edit.field, field));
        assert!(has_row, "docs/reference/changes.md lacks {field}");
    }
    for edit in &edits {
        assert!(fields.contains(&edit.field), "{} is not a field", edit.field);
    }
}
