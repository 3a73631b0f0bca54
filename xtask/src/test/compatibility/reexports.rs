//! Merges the rustdoc JSON of an internal crate into that of the crate that re-exports its items.
//!
//! cargo-semver-checks does not follow re-exports to other crates, so it would report a moved item as removed, and
//! would not notice later changes to it.

use std::collections::HashMap;

use serde_json::{Map, Value};

/// The tables of a crate whose keys are the ids of items.
const TABLES: [&str; 2] = ["index", "paths"];

/// Makes the items of `part` items of `facade`. Returns `None` if the JSON has another format.
pub(super) fn inline(facade: &mut Value, mut part: Value) -> Option<()> {
    let id_offset = next_key(facade, "index")?.max(next_key(facade, "paths")?);
    let crate_offset = next_key(facade, "external_crates")?;
    let shift_crate = |number: u64| if number == 0 { 0 } else { number + crate_offset };
    renumber(&mut part, &|id| id + id_offset, &shift_crate)?;

    let name = |summary: &Value| (summary["path"].to_string(), summary["kind"].to_string());
    let own = part["paths"].as_object()?.iter().filter(|(_, summary)| summary["crate_id"] == 0);
    let defined: HashMap<_, u64> =
        own.filter_map(|(id, summary)| Some((name(summary), id.parse().ok()?))).collect();
    let paths = facade["paths"].as_object()?.iter();
    let moved: HashMap<u64, u64> =
        paths.filter_map(|(id, summary)| Some((id.parse().ok()?, *defined.get(&name(summary))?))).collect();
    renumber(facade, &|id| moved.get(&id).copied().unwrap_or(id), &|number| number)?;

    for table in TABLES {
        facade[table].as_object_mut()?.append(part[table].as_object_mut()?);
    }
    for (number, external) in part["external_crates"].as_object()? {
        facade["external_crates"][shift_crate(number.parse().ok()?).to_string()] = external.clone();
    }
    Some(())
}

/// A number above all keys of a table.
fn next_key(api: &Value, table: &str) -> Option<u64> {
    let keys = api[table].as_object()?.keys().filter_map(|key| key.parse::<u64>().ok());
    Some(keys.max().unwrap_or_default() + 1)
}

/// Changes the ids of all items and crates in [`TABLES`].
fn renumber(api: &mut Value, item: &dyn Fn(u64) -> u64, krate: &dyn Fn(u64) -> u64) -> Option<()> {
    for table in TABLES {
        let mut renumbered = Map::new();
        for (id, mut entry) in std::mem::take(api[table].as_object_mut()?) {
            entry["crate_id"] = krate(entry["crate_id"].as_u64()?).into();
            for field in ["id", "links", "visibility", "inner"] {
                entry.get_mut(field).into_iter().for_each(|value| map_numbers(value, item));
            }
            renumbered.insert(item(id.parse().ok()?).to_string(), entry);
        }
        api[table] = renumbered.into();
    }
    Some(())
}

fn map_numbers(value: &mut Value, map: &dyn Fn(u64) -> u64) {
    match value {
        Value::Array(values) => values.iter_mut().for_each(|value| map_numbers(value, map)),
        Value::Object(fields) => fields.values_mut().for_each(|value| map_numbers(value, map)),
        _ => {
            if let Some(number) = value.as_u64() {
                *value = map(number).into();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_reexport_leads_to_the_item_and_its_fields() {
        let mut facade = json!({
            "index": {"0": {"id": 0, "crate_id": 0, "inner": {"use": {"id": 1}}}},
            "paths": {"1": {"crate_id": 1, "path": ["part", "A"], "kind": "struct"}},
            "external_crates": {"1": {"name": "part"}},
        });
        let part = json!({
            "index": {
                "0": {"id": 0, "crate_id": 0, "name": "field"},
                "5": {"id": 5, "crate_id": 0, "name": "A", "inner": {"fields": [0]}},
            },
            "paths": {"5": {"crate_id": 0, "path": ["part", "A"], "kind": "struct"}},
            "external_crates": {},
        });

        inline(&mut facade, part).unwrap();

        let item = |id: &Value| &facade["index"][id.to_string()];
        let target = item(&facade["index"]["0"]["inner"]["use"]["id"]);
        assert_eq!((&target["name"], &target["crate_id"]), (&json!("A"), &json!(0)));
        assert_eq!(item(&target["inner"]["fields"][0])["name"], "field");
    }
}
