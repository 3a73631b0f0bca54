//! Pairs an edit of each field with its documented effect. Unit tests of the node and the operator include this file.

use serde_json::Value;

const PAGE: &str = include_str!("../../../../docs/reference/changes.md");
const EDITS: &str = include_str!("edits.yaml");

/// A change of one field of a spec.
pub(crate) struct Edit {
    pub(crate) field: &'static str,
    pub(crate) before: Value,
    pub(crate) after: Value,
    /// What the page says.
    pub(crate) effect: &'static str,
}

/// An edit for each field on the page, with the effect in this column. Loaders and databases are at `source`.
pub(crate) fn documented(column: &str, source: &str) -> Vec<Edit> {
    let (_, port) = source.rsplit_once(':').expect("a port");
    let text = EDITS.replace("SOURCE", source).replace("PORT", port);
    let file: Value = serde_yaml::from_str(&text).expect("YAML");
    let cells = |row: &'static str| row.split('|').map(str::trim).collect::<Vec<_>>();
    let head = PAGE.lines().find(|line| line.starts_with("| Field")).expect("a table");
    let column = cells(head).iter().position(|name| *name == column).expect("the column");
    let mut edits = Vec::new();
    for row in PAGE.lines().filter(|line| line.starts_with("| `")).map(cells) {
        for field in row[1].split('`').skip(1).step_by(2) {
            let edit = &file["edits"][field];
            assert!(edit.is_object(), "edits.yaml has no edit of {field}");
            let before = changed(&file["spec"], &edit["given"]);
            let mut after = changed(&before, &edit["with"]);
            set(&mut after, field, &edit["to"]);
            assert_ne!(before, after, "{field}");
            edits.push(Edit { field, before, after, effect: row[column] });
        }
    }
    edits
}

fn changed(spec: &Value, fields: &Value) -> Value {
    let mut spec = spec.clone();
    for (field, value) in fields.as_object().into_iter().flatten() {
        set(&mut spec, field, value);
    }
    spec
}

fn set(mut place: &mut Value, field: &str, value: &Value) {
    for name in field.split('.') {
        place = match name.strip_suffix("[]") {
            Some(list) => &mut place[list][0],
            None => &mut place[name],
        };
    }
    *place = value.clone();
}
