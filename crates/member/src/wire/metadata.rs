//! The messages for what the source says: the metadata of entries, and the status of loads without a value.

use std::time::Duration;

use groupcache_cluster::loader::SourceStatus;
use groupcache_proto::cluster as wire;
use groupcache_store::metadata::{Metadata, TimeLimits};

use crate::wire::millis;

pub(super) fn metadata_to_wire(metadata: &Metadata) -> Option<Box<wire::Metadata>> {
    let text = |text: Option<&str>| text.unwrap_or_default().to_owned();
    (!metadata.is_empty()).then(|| {
        Box::new(wire::Metadata {
            content_type: text(metadata.content_type()),
            etag: text(metadata.etag()),
            last_modified: text(metadata.last_modified()),
            http_status: metadata.http_status().unwrap_or_default().into(),
            max_age_ms: metadata.max_age().map(millis),
            stale_while_revalidate_ms: metadata.stale_while_revalidate().map(millis),
            stale_if_error_ms: metadata.stale_if_error().map(millis),
            tags: metadata.tags().map(str::to_owned).collect(),
            is_private: metadata.is_private(),
            vary: text(metadata.vary()),
            cdn_limits: limits_to_wire(metadata.cdn_limits()),
            surrogate_limits: limits_to_wire(metadata.surrogate_limits()),
        })
    })
}

/// Empty and invalid texts are left out: the value is still useful without them. Invalid tags count as unknown.
pub(super) fn metadata_from_wire(wire: Option<Box<wire::Metadata>>, tags_known: bool) -> Metadata {
    let mut metadata = Metadata::NONE;
    if !tags_known {
        metadata.set_unknown_tags();
    }
    let Some(wire) = wire else { return metadata };
    metadata.set_content_type(&wire.content_type).ok();
    metadata.set_etag(&wire.etag).ok();
    metadata.set_last_modified(&wire.last_modified).ok();
    if let Some(status) = http_status(wire.http_status) {
        metadata.set_http_status(status);
    }
    metadata.set_max_age(wire.max_age_ms.map(Duration::from_millis));
    metadata.set_stale_while_revalidate(wire.stale_while_revalidate_ms.map(Duration::from_millis));
    metadata.set_stale_if_error(wire.stale_if_error_ms.map(Duration::from_millis));
    if let Some(limits) = wire.cdn_limits {
        metadata.set_cdn_limits(limits_from_wire(limits));
    }
    if let Some(limits) = wire.surrogate_limits {
        metadata.set_surrogate_limits(limits_from_wire(limits));
    }
    metadata.set_private(wire.is_private);
    metadata.set_vary(&wire.vary).ok();
    if tags_known {
        metadata.set_source_tags(&wire.tags);
    }
    metadata
}

fn limits_to_wire(limits: TimeLimits) -> Option<wire::TimeLimits> {
    (limits != TimeLimits::default()).then(|| wire::TimeLimits {
        max_age_ms: limits.max_age.map(millis),
        stale_while_revalidate_ms: limits.stale_while_revalidate.map(millis),
        stale_if_error_ms: limits.stale_if_error.map(millis),
    })
}

fn limits_from_wire(wire: wire::TimeLimits) -> TimeLimits {
    TimeLimits {
        max_age: wire.max_age_ms.map(Duration::from_millis),
        stale_while_revalidate: wire.stale_while_revalidate_ms.map(Duration::from_millis),
        stale_if_error: wire.stale_if_error_ms.map(Duration::from_millis),
    }
}

pub(super) fn status_to_wire(status: &SourceStatus) -> Option<Box<wire::SourceStatus>> {
    (*status != SourceStatus::default()).then(|| {
        Box::new(wire::SourceStatus {
            about_key: status.is_about_key,
            http_status: status.http_status.unwrap_or_default().into(),
            location: status.location.as_deref().filter(|text| is_location(text)).unwrap_or_default().into(),
            retry_after_ms: status.retry_after.map(millis),
            is_private: status.is_private,
        })
    })
}

pub(super) fn status_from_wire(wire: Option<Box<wire::SourceStatus>>) -> SourceStatus {
    let mut status = SourceStatus::default();
    let Some(wire) = wire else { return status };
    status.is_about_key = wire.about_key;
    status.http_status = http_status(wire.http_status);
    status.location = is_location(&wire.location).then(|| wire.location.as_str().into());
    status.retry_after = wire.retry_after_ms.map(Duration::from_millis);
    status.is_private = wire.is_private;
    status
}

fn http_status(status: u32) -> Option<u16> {
    u16::try_from(status).ok().filter(|status| (100..1000).contains(status))
}

/// True if the text is safe to pass on in a header.
fn is_location(text: &str) -> bool {
    (1..=SourceStatus::MAX_LOCATION_BYTES).contains(&text.len())
        && text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
}
