//! The flags and variables that name a collector.

use std::path::PathBuf;

/// Where spans are sent. The variables are those of OpenTelemetry.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Traces")]
pub struct TraceArgs {
    /// URL of a collector of OpenTelemetry, such as http://collector:4318. Calls whose traceparent is sampled then get
    /// spans. Without it nothing is traced.
    #[arg(long, value_name = "URL", env = "OTEL_EXPORTER_OTLP_ENDPOINT", hide_env_values = true)]
    #[allow(rustdoc::bare_urls, reason = "this is the text of --help")]
    pub otlp_endpoint: Option<String>,

    /// The whole URL for spans, if its path is not /v1/traces. It takes the place of --otlp-endpoint.
    #[arg(long, value_name = "URL", env = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", hide_env_values = true)]
    pub otlp_traces_endpoint: Option<String>,

    /// grpc or http/protobuf. Without it grpc for the port 4317, else http/protobuf.
    #[arg(long, value_name = "PROTOCOL", env = "OTEL_EXPORTER_OTLP_PROTOCOL")]
    pub otlp_protocol: Option<String>,

    /// File with the authorities of a collector with an https URL. Without it the public ones.
    #[arg(long, value_name = "FILE", env = "OTEL_EXPORTER_OTLP_CERTIFICATE", value_parser = any_path)]
    pub otlp_ca_file: Option<PathBuf>,

    /// The name of the service in traces. Without it groupcache.
    #[arg(long, value_name = "NAME", env = "OTEL_SERVICE_NAME")]
    pub otlp_service_name: Option<String>,
}

/// Accepts an empty variable, too, which means the same as none.
#[allow(clippy::unnecessary_wraps, reason = "clap's parsers return a Result")]
fn any_path(text: &str) -> Result<PathBuf, std::convert::Infallible> {
    Ok(text.into())
}
