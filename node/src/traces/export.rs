//! Starts and stops the process-wide span export.

use std::sync::atomic::Ordering;
use std::time::Duration;

use opentelemetry::{KeyValue, global};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SdkTracerProvider;

use crate::traces::collector::Collector;
use crate::traces::flags::TraceArgs;
use crate::traces::variables::Variables;
use crate::traces::{IS_ON, PROPAGATES};

/// How long to wait at shutdown for the last spans to be exported.
const LAST_EXPORT: Duration = Duration::from_secs(1);

/// The running export; call [`Export::end`] before the process ends.
#[derive(Debug)]
pub struct Export(Option<SdkTracerProvider>);

impl Export {
    /// Starts the export if there is a collector. `instance` identifies this process in traces.
    ///
    /// Invalid settings are logged and leave tracing off: platforms set these variables in all pods, and a tracing
    /// problem must not stop the cache.
    pub fn start(args: &TraceArgs, instance: &str) -> Self {
        let variables = Variables(&|name| std::env::var(name).ok());
        PROPAGATES.store(variables.propagates(), Ordering::Relaxed);
        if !variables.exports() {
            return Export(None);
        }
        let collector = match Collector::new(args, &variables) {
            Ok(Some(collector)) => collector,
            Ok(None) => return Export(None),
            Err(error) => {
                tracing::error!("tracing is disabled: {error:#}");
                return Export(None);
            }
        };
        let named = args.otlp_service_name.clone().filter(|name| !name.is_empty());
        let resource = Resource::builder_empty()
            .with_service_name("groupcache")
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
            .with_attribute(KeyValue::new("service.instance.id", instance.to_owned()))
            .with_attributes(variables.resource_attributes())
            .with_attributes(named.map(|name| KeyValue::new("service.name", name)));
        let provider = SdkTracerProvider::builder()
            .with_resource(resource.build())
            .with_sampler(variables.sampler())
            .with_batch_exporter(collector)
            .build();
        global::set_tracer_provider(provider.clone());
        IS_ON.store(true, Ordering::Relaxed);
        Export(Some(provider))
    }

    /// Flushes the queued spans, with a short timeout.
    pub async fn end(self) {
        if let Some(provider) = self.0 {
            // A failure was logged by the export itself.
            let _ = tokio::task::spawn_blocking(move || provider.shutdown_with_timeout(LAST_EXPORT)).await;
        }
    }
}
