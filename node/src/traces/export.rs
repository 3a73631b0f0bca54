//! Starts and ends the export of spans, for the whole process.

use std::sync::atomic::Ordering;
use std::time::Duration;

use opentelemetry::{KeyValue, global};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::EnvResourceDetector;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};

use crate::traces::IS_ON;
use crate::traces::collector::Collector;
use crate::traces::flags::TraceArgs;

/// How long a process that ends waits for the collector to take the last spans.
const LAST_EXPORT: Duration = Duration::from_secs(1);

/// The running export; call [`Export::end`] before the process ends.
#[derive(Debug)]
pub struct Export(Option<SdkTracerProvider>);

impl Export {
    /// Starts the export if there is a collector. `instance` names this process in traces.
    ///
    /// Invalid settings are logged and leave tracing off. Platforms set these variables in all pods, and a cache must
    /// not stop for the sake of its traces.
    pub fn start(args: &TraceArgs, instance: &str) -> Self {
        let collector = match Collector::new(args) {
            Ok(Some(collector)) => collector,
            Ok(None) => return Export(None),
            Err(error) => {
                tracing::error!("no traces are sent: {error:#}");
                return Export(None);
            }
        };
        let named = args.otlp_service_name.clone().filter(|name| !name.is_empty());
        let resource = Resource::builder_empty()
            .with_service_name("groupcache")
            .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
            .with_attribute(KeyValue::new("service.instance.id", instance.to_owned()))
            .with_detector(Box::new(EnvResourceDetector::new()))
            .with_attributes(named.map(|name| KeyValue::new("service.name", name)));
        let provider = SdkTracerProvider::builder()
            .with_resource(resource.build())
            .with_sampler(Sampler::ParentBased(Box::new(Sampler::AlwaysOff)))
            .with_batch_exporter(collector)
            .build();
        global::set_tracer_provider(provider.clone());
        IS_ON.store(true, Ordering::Relaxed);
        Export(Some(provider))
    }

    /// Sends the spans that are still queued, if the collector takes them soon.
    pub async fn end(self) {
        if let Some(provider) = self.0 {
            // A failure was logged by the export itself.
            let _ = tokio::task::spawn_blocking(move || provider.shutdown_with_timeout(LAST_EXPORT)).await;
        }
    }
}
