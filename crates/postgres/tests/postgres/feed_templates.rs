//! Which keys fit the templates of a feed, given the types that the catalog has for their columns.

use crate::feed_support::{feed, inspect, start};

/// The dropped column must not shift the types of the others.
const SCHEMA: &str =
    "create table t (old text, id int primary key, big bigint, price numeric, token uuid, name text);
    alter table t drop column old;
    create publication cache for table t";

#[tokio::test]
async fn a_key_fits_if_it_has_the_text_of_the_template_and_values_of_the_types_of_its_columns() {
    let server = start(SCHEMA);
    // Backtracking would not finish these.
    let many_columns = format!("{}!", "{name}a".repeat(50));
    let long_key = "a".repeat(1024);
    for (template, key, expected) in [
        ("{id}", "-42", true),
        ("{id}", "shop.find_user(42)", false),
        ("shop.find_user({id})", "shop.find_user(42)", true),
        ("find_user({id})", "shop.find_user(42)", false),
        ("users:{big}", "users:42L", false),
        ("users:{big}L", "users:42L", true),
        ("{price}", "1.50", true),
        ("{price}", "price(1.50)", false),
        ("{token}", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", true),
        ("{token}", "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11", false),
        ("{name}", "shop.find_user(42)", true),
        ("{missing}", "shop.find_user(42)", true),
        ("{name}/{id}", "a/b/7", true),
        ("{name}/{id}", "/7", true),
        ("{name}/{id}", "a/7/b", false),
        ("{name}/{id}", "7", false),
        (&many_columns, &long_key, false),
    ] {
        let templates = inspect(&server, &feed("cache", &[("t", template)])).await.templates;
        let fits = templates.of("t").next().unwrap().fits(key.as_bytes());
        assert_eq!(fits, expected, "{template} {key}");
    }
}
