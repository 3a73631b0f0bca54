//! Tests that the trace context propagates to the loader.

use std::convert::Infallible;

use groupcache_embedded::{Cache, Group};
use opentelemetry::context::FutureExt;
use opentelemetry::trace::{TraceContextExt, Tracer};
use opentelemetry::{Context, global};
use opentelemetry_sdk::trace::SdkTracerProvider;

/// The ids of the current trace and span; `None` outside a trace.
fn current_ids() -> Option<(String, String)> {
    let span = Context::current().span().span_context().clone();
    span.is_valid().then(|| (span.trace_id().to_string(), span.span_id().to_string()))
}

#[tokio::test]
async fn the_loader_runs_in_a_span_of_its_callers_trace() {
    global::set_tracer_provider(SdkTracerProvider::builder().build());
    let mut cache = Cache::new("app");
    let ids: Group<Option<(String, String)>> =
        cache.group("ids", 1 << 20, |_: String| async { Ok::<_, Infallible>(Some(current_ids())) });
    let _running = cache.start().await.unwrap();

    let request = Context::current_with_span(global::tracer("app").start("request"));
    let get = async { (current_ids().unwrap(), ids.get("traced").await.unwrap().flatten().unwrap()) };
    let (caller, loader) = get.with_context(request).await;

    assert!(caller.0 == loader.0 && caller.1 != loader.1, "{caller:?} {loader:?}");
    assert_eq!(ids.get("not traced").await.unwrap(), Some(None));
}
