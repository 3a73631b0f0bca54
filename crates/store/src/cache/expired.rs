//! Finds the expired entries of a cache whose owner removes them itself.

use std::time::Duration;

use tokio::time::Instant;

use crate::cache::deadlines::Deadlines;
use crate::cache::place::Place;
use crate::cache::size::Size;
use crate::cache::writer::Writer;
use crate::timestamp::Timestamp;
use crate::value::Key;

/// An expired entry that is still there is listed again after this time.
const RELISTING_DELAY: Duration = Duration::from_millis(250);

/// Why expired entries are listed. Each reason has its own schedule, so an entry that was passed over for one is still
/// found at once for the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// They are of no use.
    Routine,
    /// Their memory is needed.
    ForMemory,
}

/// An entry whose TTL has ended.
#[derive(Debug)]
pub struct Expired {
    /// Its key.
    pub key: Key,
    /// What its removal frees.
    pub size: Size,
    /// Its version.
    pub version: Option<u64>,
}

/// Lists the entries of one page; `None` if no page is due.
pub(super) fn list_page(
    writer: &mut Writer<'_>,
    listing: Listing,
    now: Instant,
    is_wanted: &dyn Fn(&[u8], Duration) -> bool,
) -> Option<Vec<Expired>> {
    let at = Timestamp::of(now);
    let page = schedule(writer, listing).due(at)?;
    let shard = writer.shards.of_page(page).read();
    let mut expired = Vec::new();
    let mut next_due = Timestamp::NEVER;
    for (cell, header) in shard.pages.headers(page).iter().enumerate() {
        if header.expires > at {
            next_due = next_due.min(header.expires);
            continue;
        }
        next_due = next_due.min(at.after(RELISTING_DELAY));
        let record = shard.pages.record(Place::new(page, cell));
        if is_wanted(record.key_bytes(), now.saturating_duration_since(header.expires.instant())) {
            let size = Size::of_entry(record.charge());
            expired.push(Expired { key: record.key(), size, version: record.source_version() });
        }
    }
    drop(shard);
    schedule(writer, listing).set(page, next_due);
    if listing == Listing::Routine {
        // Each removal moves a record. If an expired one made its new page due, that would be listed again and again.
        writer.state.useless.defer(at, at.after(RELISTING_DELAY));
    }
    Some(expired)
}

fn schedule<'a>(writer: &'a mut Writer<'_>, listing: Listing) -> &'a mut Deadlines {
    match listing {
        Listing::Routine => &mut writer.state.useless,
        Listing::ForMemory => &mut writer.state.expiring,
    }
}
