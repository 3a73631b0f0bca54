//! Which purges a voter logs for whom, and for how long.

use groupcache_ring::{Member, Snapshot};
use groupcache_store::value::Key;

use super::*;

const FIRST: Version = Version::new(1, 1);

/// A view of members with their pod uids.
fn view(version: Version, members: &[(&str, &str)]) -> Arc<View> {
    let members = members.iter().map(|(name, pod_uid)| Member {
        pod_uid: (*pod_uid).to_owned(),
        ..Member::active(*name, format!("{name}:1"))
    });
    Arc::new(View::new(
        "a",
        Arc::new(Snapshot::new("u", version, version, Vec::new(), members.collect()).unwrap()),
    ))
}

fn purge(group: &str, key: &str) -> LoggedPurge {
    let what = PurgeTarget::Keys([Key::new(key.to_owned(), 1024).unwrap()].into());
    LoggedPurge { group: group.into(), what, window: Duration::from_secs(1), source_version: None }
}

/// A voter whose log `x` has begun to read.
struct Fixture {
    log: PurgeLog,
    view: Arc<View>,
    cursor: LogCursor,
    now: Instant,
}

impl Fixture {
    fn new() -> Self {
        let view = view(FIRST, &[("a", "1"), ("x", "2")]);
        let mut log = PurgeLog::default();
        log.adopt(&view);
        let mut fixture = Fixture { log, view, cursor: LogCursor::default(), now: Instant::now() };
        fixture.cursor = fixture.read().end;
        fixture
    }

    fn read(&mut self) -> LogPage {
        self.log.read("x".into(), self.cursor, &self.view, self.now)
    }

    fn record_fenced(&mut self, purge: LoggedPurge) {
        self.log.record(FIRST, &["x".to_owned()], || purge);
    }

    /// Reads to the end. Returns the records and the number of pages.
    fn read_all(&mut self) -> (Vec<LoggedPurge>, usize) {
        let mut purges = Vec::new();
        let mut pages = 0;
        loop {
            let page = self.read();
            assert_eq!(page.end.log, self.cursor.log);
            self.cursor = page.end;
            purges.extend(page.purges);
            pages += 1;
            if page.end.position == page.latest {
                return (purges, pages);
            }
        }
    }
}

#[test]
fn a_purge_is_logged_only_for_nodes_that_its_remove_may_skip() {
    let second = FIRST.next();
    let listed = [("a", "1"), ("x", "2")];
    // The voter's members, the coordinator's version, the fenced node, and whether `x` gets a record.
    let cases = [
        (&listed[..], second, None, false),
        (&listed, second, Some("y"), false),
        (&listed, second, Some("x"), true),
        (&listed, FIRST, None, true),
        (&listed, second.next(), None, true),
        (&listed[..1], second, None, true),
        (&[("a", "1"), ("x", "another pod")], second, None, true),
    ];
    for (members, version, fenced, is_logged) in cases {
        let mut fixture = Fixture::new();
        fixture.log.adopt(&view(second, members));
        let fenced: Vec<String> = fenced.into_iter().map(str::to_owned).collect();
        fixture.log.record(version, &fenced, || purge("g", "k"));
        assert_eq!(fixture.read().purges.len(), usize::from(is_logged), "{members:?}, {version}, {fenced:?}");
    }
}

#[test]
fn records_stay_until_the_cursor_has_passed_them() {
    let mut fixture = Fixture::new();
    let purges: Vec<_> = (0..2_000).map(|n| purge("g", &n.to_string())).collect();
    purges.iter().for_each(|purge| fixture.record_fenced(purge.clone()));
    assert_eq!(fixture.read(), fixture.read(), "a reply may be lost");
    let (read, pages) = fixture.read_all();
    assert!(read == purges && pages > 1, "{} records in {pages} pages", read.len());
    assert_eq!((fixture.read().purges.len(), fixture.log.bytes()), (0, 0));
}

#[test]
fn a_full_log_flushes_only_its_largest_group() {
    let mut fixture = Fixture::new();
    fixture.record_fenced(purge("quiet", "k"));
    for n in 0..MAX_BYTES / 1_000 {
        fixture.record_fenced(purge("busy", &format!("{n:01000}")));
        assert!(fixture.log.bytes() <= MAX_BYTES);
    }
    let (read, _) = fixture.read_all();
    assert_eq!(read[0], purge("quiet", "k"));
    assert_eq!(read[1], LoggedPurge { what: PurgeTarget::Group, ..purge("busy", "k") });
}

#[test]
fn a_log_that_has_lost_records_has_another_id() {
    let mut fixture = Fixture::new();
    let later = fixture.now + MAX_ABSENCE * 2;
    fixture.log.forget_absent(later);
    assert_eq!(fixture.read().end.log, fixture.cursor.log, "an empty log costs nothing");
    fixture.record_fenced(purge("g", "k"));
    fixture.log.forget_absent(later);
    assert_eq!(fixture.log.bytes(), 0);
    assert_ne!(fixture.read().end.log, fixture.cursor.log);
}

#[test]
fn the_backlog_of_a_dead_node_does_not_flush_a_paused_one() {
    let mut fixture = Fixture::new();
    // It is not listed, so it gets every record.
    let dead = fixture.log.read("dead".into(), LogCursor::default(), &fixture.view, fixture.now).end;
    fixture.record_fenced(purge("busy", "missed"));
    for n in 0..MAX_BYTES / 1_000 {
        fixture.log.record(FIRST, &[], || purge("busy", &format!("{n:01000}")));
        assert!(fixture.log.bytes() <= MAX_BYTES);
    }
    assert_eq!(fixture.read_all().0, [purge("busy", "missed")]);
    let page = fixture.log.read("dead".into(), dead, &fixture.view, fixture.now);
    assert_eq!(page.purges[0].what, PurgeTarget::Group);
}
