//! A shorter staleness bound: what still depends on the previous one, and until when.

use super::*;

#[test]
fn a_shorter_bound_counts_only_after_every_node_has_adopted_it() {
    let seconds = |writer: &Writer| writer.0.longest_bound.as_secs();
    let mut writer = Writer::settled(&["a"]);
    let with = |seconds| WantedLedger { configuration: Some(with_bound(seconds)), ..wanted(&["a"]) };
    writer.write(with(60));
    assert_eq!((seconds(&writer), writer.previous_memberships().len()), (60, 0));
    writer.write(with(2));
    assert_eq!(
        (seconds(&writer), writer.previous_memberships().len()),
        (60, 1),
        "a node may still hold a lease of 60 s"
    );
    let since = writer.0.membership_since;
    writer.write(WantedLedger { settled: since, ..with(2) });
    assert_eq!((seconds(&writer), writer.previous_memberships().len()), (2, 0));
}

#[test]
fn nodes_get_the_previous_longer_bound_until_all_its_leases_have_expired() {
    let longest = |writer: &Writer| writer.0.configuration.longest_staleness_bound_ms;
    let mut writer = Writer::settled(&["a"]);
    let with = |seconds| WantedLedger { configuration: Some(with_bound(seconds)), ..wanted(&["a"]) };
    writer.write(with(60));
    assert_eq!(longest(&writer), 0, "the present bound is the longest");
    writer.write(with(2));
    assert_eq!(longest(&writer), 60_000);
    assert!(writer.0.is_configured_as(&with_bound(2)) && !writer.0.is_configured_as(&with_bound(60)));
    assert!(!writer.write(with(2)), "the settings of the user have not changed");
    let since = writer.0.membership_since;
    let configured = writer.0.configuration_since;
    let without = WantedLedger { configuration: None, settled: since, ..with(2) };
    assert!(writer.write(without));
    assert_eq!((longest(&writer), writer.0.configuration_since), (0, configured));
}

#[test]
fn a_ledger_without_the_longest_bound_is_written_again() {
    let mut writer = Writer::settled(&["a"]);
    let with = |seconds| WantedLedger { configuration: Some(with_bound(seconds)), ..wanted(&["a"]) };
    writer.write(with(60));
    writer.write(with(2));
    let version = writer.0.version();
    let longest = writer.0.longest_bound;
    writer.0.configuration.longest_staleness_bound_ms = 0;
    let bytes = writer.0.to_wire().encode_to_vec();
    let membership = writer.0.membership_since;
    let configuration = writer.0.configuration_since;
    writer.0 = Ledger::from_stored(&bytes, membership, configuration, Some(longest)).unwrap();
    assert!(
        writer.write(with(2)),
        "under a new version, because nodes refuse other content for the same one"
    );
    assert_eq!(writer.0.version(), version.next());
    assert_eq!(writer.0.configuration.longest_staleness_bound_ms, 60_000);
}
