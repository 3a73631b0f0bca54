//! The messages for the pages of a handoff, and for its status.

use groupcache_group::handoff::{Cursor, OfferedKey, Page, Progress};
use groupcache_proto::cluster as wire;
use groupcache_store::value::Key;

use crate::configuration::MAX_KEY_BYTES;

/// Progress is rounded down to this, because the operator writes the status for each change.
const PERCENT_STEP: u64 = 10;

pub(crate) fn cursor_to_wire(cursor: Cursor) -> wire::HandoffCursor {
    let Cursor { pass, position, first_key, started, total } = cursor;
    wire::HandoffCursor { pass, position, first_key, started, total }
}

pub(crate) fn cursor_from_wire(cursor: wire::HandoffCursor) -> Cursor {
    let wire::HandoffCursor { pass, position, first_key, started, total } = cursor;
    Cursor { pass, position, first_key, started, total }
}

pub(crate) fn page_to_wire(Page { keys, total, next }: Page) -> wire::ListPageResponse {
    let keys = keys.into_iter().map(|OfferedKey { key, usage, size }| wire::OfferedKey {
        key: key.to_bytes(),
        usage: u8::from(usage).into(),
        size: u32::try_from(size).unwrap_or(u32::MAX),
    });
    wire::ListPageResponse { keys: keys.collect(), total, next: next.map(cursor_to_wire) }
}

/// Invalid keys are left out.
pub(crate) fn page_from_wire(wire::ListPageResponse { keys, total, next }: wire::ListPageResponse) -> Page {
    let keys = keys.into_iter().filter_map(|wire::OfferedKey { key, usage, size }| {
        let usage = u8::try_from(usage).unwrap_or(u8::MAX).into();
        Some(OfferedKey { key: Key::new(key, MAX_KEY_BYTES as usize).ok()?, usage, size: size as usize })
    });
    Page { keys: keys.collect(), total, next: next.map(cursor_from_wire) }
}

pub(crate) fn progress_to_wire(
    Progress { offered, pending, left_behind, .. }: Progress,
) -> wire::HandoffProgress {
    let percent = (offered - pending).saturating_mul(100).checked_div(offered).unwrap_or(0);
    wire::HandoffProgress { percent: (percent - percent % PERCENT_STEP) as u32, left_behind }
}
