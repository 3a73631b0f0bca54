//! What a group's audit has found.

use groupcache_cluster::explanation::AuditReport;

use crate::read_through::ReadThrough;

/// `None` if the group is not audited.
#[must_use]
pub fn audit_report(group: &ReadThrough) -> Option<AuditReport> {
    let cache = &group.gets.cache;
    let percent = cache.state.load().settings.audit_percent;
    if percent == 0 {
        return None;
    }
    let mut report = AuditReport::default();
    report.percent = percent;
    report.missed = cache.suspects.missed();
    Some(report)
}
