//! The table of an object's fields, and the patterns that are too long for the table.

use serde_json::Value;

use crate::reference::cells;
use crate::reference::table::table;

/// An object of the schema and its path, for example `spec.groups[]`.
pub(crate) struct Object<'a> {
    pub(crate) path: String,
    pub(crate) schema: &'a Value,
}

/// One field of an object.
pub(crate) struct Field<'a> {
    pub(crate) name: &'a str,
    schema: &'a Value,
    required: bool,
}

impl<'a> Object<'a> {
    /// The fields in alphabetical order, the required ones first.
    pub(crate) fn fields(&self) -> impl Iterator<Item = Field<'a>> {
        let required: Vec<&str> =
            self.schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        let properties = self.schema["properties"].as_object().into_iter().flatten();
        let mut fields: Vec<Field<'a>> = properties
            .map(|(name, schema)| Field { name, schema, required: required.contains(&name.as_str()) })
            .collect();
        fields.sort_by_key(|field| !field.required);
        fields.into_iter()
    }

    pub(crate) fn table(&self) -> String {
        let row = |field: Field<'_>| {
            let name = match field.section(&self.path) {
                Some(section) => format!("[`{}`](#{})", field.name, anchor(&section)),
                None => format!("`{}`", field.name),
            };
            let default = if field.required { "required".to_owned() } else { cells::default(field.schema) };
            let meaning = cells::text(&field.schema["description"]) + &cells::meanings(field.schema);
            vec![name, cells::kind(field.schema), default, cells::bounds(field.schema), meaning]
        };
        table(&["Field", "Type", "Default", "Validation", "Description"], self.fields().map(row))
    }

    /// Regular expressions that fields must match.
    pub(crate) fn patterns(&self) -> String {
        let mut text = String::new();
        for field in self.fields() {
            let schema = field.schema;
            let patterns = [
                ("must match", &schema["pattern"]),
                ("each value must match", &schema["additionalProperties"]["pattern"]),
                ("each entry must match", &schema["items"]["pattern"]),
            ];
            for (verb, pattern) in patterns {
                if let Some(pattern) = pattern.as_str() {
                    text.push_str(&format!("* `{}`: {verb} `{pattern}`\n", field.name));
                }
            }
        }
        if text.is_empty() { text } else { format!("\nPatterns:\n\n{text}") }
    }
}

impl Field<'_> {
    /// The path of the section that explains the field's own fields, if it has any.
    fn section(&self, path: &str) -> Option<String> {
        let path = format!("{path}.{}", self.name);
        if self.schema["items"]["properties"].is_object() {
            return Some(format!("{path}[]"));
        }
        self.schema["properties"].is_object().then_some(path)
    }
}

/// The anchor that GitHub and others give to a heading that is a path.
fn anchor(path: &str) -> String {
    path.to_lowercase().chars().filter(|c| c.is_alphanumeric()).collect()
}
