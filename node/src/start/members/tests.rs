//! Invalid lists, and which settings must be equal at all nodes with a fixed membership.

use std::sync::Arc;

use groupcache_cluster::view::View;
use groupcache_member::agreement::Agreement;
use groupcache_member::configuration::check;

use super::*;
use crate::start::config_file;

const FILE: &str = r#"{
    "groups": [{"name": "users", "aliases": ["people"], "loader": "source", "maxBytes": "64Mi", "ttl": "1m"}],
    "loaders": [{"name": "source", "http": {"url": "http://source/{key}"}}],
    "purgeTimeout": "2s", "stalenessBound": "5s"
}"#;

/// The hash of a node with these members and this file.
fn hash(members: &[&str], file: &str) -> u64 {
    let members = members.iter().map(|name| Member::active(*name, format!("{name}:1"))).collect();
    let snapshot =
        Snapshot::new(FIXED_CLUSTER_UID, VERSION, VERSION, Vec::new(), members).expect("a valid membership");
    let file_content = config_file::parse(file).expect("a valid file");
    let checked = check(&file_content.configuration, 1 << 30).expect("a valid configuration");
    let agreement = Agreement::default();
    agreement.set_membership(&View::new("a", Arc::new(snapshot)), &checked);
    agreement.number()
}

/// Catches: nodes that compare their lists of members and not their files. A Remove then misses a group that only
/// one of them has.
#[test]
fn only_members_names_and_times_must_be_equal_at_all_nodes() {
    let all = ["a", "b", "c"];
    let expected = hash(&all, FILE);
    assert_eq!(hash(&["c", "a", "b"], FILE), expected);
    assert_ne!(hash(&["a", "b"], FILE), expected);
    for (here, there) in [("users", "clients"), ("people", "persons"), ("2s", "1s"), ("5s", "6s")] {
        assert_ne!(hash(&all, &FILE.replace(here, there)), expected, "{there} instead of {here}");
    }
    for (here, there) in [("1m", "2m"), ("64Mi", "32Mi"), ("//source", "//replica")] {
        assert_eq!(hash(&all, &FILE.replace(here, there)), expected, "{there} instead of {here}");
    }
}

#[test]
fn an_invalid_list_is_rejected_with_its_error() {
    let none = Configuration::default;
    let error = snapshot("a", "a=h:1,b", none()).unwrap_err();
    assert!(error.to_string().contains("\"b\" is not name=host:port"), "{error}");
    let error = snapshot("a", "a=h:1,a=h:2", none()).unwrap_err();
    assert!(error.to_string().contains("a is used twice"), "{error}");
    let error = snapshot("a", "b=h:1,c=h:2", none()).unwrap_err();
    assert!(error.to_string().contains("\"a\", is not among the members (b, c)"), "{error}");
    snapshot("a", "b=h:1,a=h:2", none()).unwrap();
}
