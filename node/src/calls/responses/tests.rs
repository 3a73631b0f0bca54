//! Each status fits into the headers that clients accept.

use groupcache_cluster::failure::NodeFailure;
use groupcache_cluster::loader::SourceStatus;

use super::*;

/// The size of a status among the headers, as HTTP/2 counts it (RFC 9113, 6.5.2).
fn header_bytes(status: Status) -> usize {
    let headers = status.into_http::<()>().into_parts().0.headers;
    headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum()
}

#[test]
fn every_status_fits_into_the_headers_that_clients_accept() {
    const SOFT_LIMIT_OF_COMMON_CLIENTS: usize = 8 << 10;
    for text in ["no ".repeat(20_000), "ü".repeat(30_000), "\n".repeat(30_000)] {
        let failed = GetError::Load(LoadError::Failed { code: 2, message: text.as_str().into() });
        let overloaded =
            LoadError::Overloaded { message: text.as_str().into(), retry_after: Duration::from_millis(1) };
        let mut moved = GetFailure::from(failed.clone());
        moved.status.is_about_key = true;
        moved.status.http_status = Some(301);
        moved.status.location = Some("l".repeat(SourceStatus::MAX_LOCATION_BYTES).into());
        for error in [
            moved.into(),
            CallError::Get(failed),
            CallError::Get(GetError::Load(overloaded)),
            CallError::Invalid(text.clone()),
            CallError::Encoded(text.clone()),
            CallError::UnknownGroup { name: text.clone(), usable: text.as_str().into() },
        ] {
            let status = status(&error);
            assert!(status.message().len() > 900, "{status:?}");
            let bytes = header_bytes(status);
            assert!(bytes < SOFT_LIMIT_OF_COMMON_CLIENTS, "{bytes} bytes of headers");
        }
    }
    for (count, reason) in [(1, "x".repeat(9_000)), (20, "x".repeat(300)), (200, "gone".to_owned())] {
        let failure = |number| NodeFailure { node: format!("users-cache-{number}"), reason: reason.clone() };
        let status = status(&CallError::Partial((0..count).map(failure).collect()));
        let rich = tonic_types::Status::decode(status.details()).unwrap();
        let named = cache::PartialDetail::decode(&*rich.details[0].value).unwrap().failures;
        assert!(named.len() == count || named.len() > 80, "{} of {count} nodes are named", named.len());
        assert!(header_bytes(status) < SOFT_LIMIT_OF_COMMON_CLIENTS);
    }
}

#[test]
fn a_text_is_truncated_between_characters() {
    assert_eq!(truncate("a text", 6), "a text");
    assert_eq!(truncate("a longer text", 6), "a l...");
    assert_eq!((truncate("über", 4).as_str(), truncate("über", 2).as_str()), ("...", ""));
}

/// Fails if a key that the loader rejects is an invalid request over gRPC but a loader failure over HTTP.
#[test]
fn a_key_that_the_loader_rejects_is_an_invalid_request_over_http_too() {
    for (code, status) in [(Code::InvalidArgument, 400), (Code::Unknown, 502), (Code::Unavailable, 502)] {
        let error = LoadError::Failed { code: code.into(), message: "why".into() };
        let codes = error_codes(&CallError::Get(GetError::Load(error)));
        assert_eq!((codes.code, codes.status.as_u16()), (code, status));
    }
}

#[test]
fn http_callers_get_the_status_of_the_source_unless_it_would_mislead_them() {
    let pause = Some(Duration::from_secs(7));
    for (is_about_key, http_status, code, wait, expected) in [
        (true, Some(403), Code::PermissionDenied, None, 403),
        (true, Some(401), Code::PermissionDenied, None, 502),
        (true, Some(206), Code::FailedPrecondition, None, 502),
        (true, None, Code::PermissionDenied, None, 403),
        (true, None, Code::Unauthenticated, None, 502),
        (true, None, Code::InvalidArgument, None, 400),
        // A value over the size limit, which is not the fault of the caller.
        (true, None, Code::OutOfRange, None, 502),
        (false, Some(500), Code::Unknown, None, 502),
        (false, Some(429), Code::ResourceExhausted, pause, 429),
        (false, None, Code::Unavailable, pause, 503),
    ] {
        let mut failed = GetFailure::from(LoadError::Failed { code: code.into(), message: "why".into() });
        failed.status.is_about_key = is_about_key;
        failed.status.http_status = http_status;
        failed.status.retry_after = wait;
        let error = CallError::from(failed);
        let codes = error_codes(&error);
        assert_eq!(
            (codes.status.as_u16(), codes.code, codes.reason),
            (expected, code, Reason::LoaderFailed.as_str())
        );
        assert_eq!(retry_after(&error), wait);
    }
}
