//! The flags and variables that name a collector.

use std::path::PathBuf;

/// Where spans are sent. The variables are those of OpenTelemetry.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Traces")]
pub struct TraceArgs {
    /// URL of an OpenTelemetry collector, such as http://collector:4318. Calls with a sampled traceparent then get
    /// spans. Tracing is off by default.
    #[arg(long, value_name = "URL", env = "OTEL_EXPORTER_OTLP_ENDPOINT", hide_env_values = true)]
    #[allow(rustdoc::bare_urls, reason = "this is the text of --help")]
    pub otlp_endpoint: Option<String>,

    /// The full URL for spans, if its path is not /v1/traces. Overrides --otlp-endpoint.
    #[arg(long, value_name = "URL", env = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", hide_env_values = true)]
    pub otlp_traces_endpoint: Option<String>,

    /// grpc or http/protobuf. Defaults to grpc for port 4317, otherwise http/protobuf.
    #[arg(long, value_name = "PROTOCOL", env = "OTEL_EXPORTER_OTLP_PROTOCOL")]
    pub otlp_protocol: Option<String>,

    /// File with the CA certificates for a collector with an https URL. Defaults to the public CAs.
    #[arg(long, value_name = "FILE", env = "OTEL_EXPORTER_OTLP_CERTIFICATE", value_parser = any_path)]
    pub otlp_ca_file: Option<PathBuf>,

    /// The service name in traces. Defaults to groupcache.
    #[arg(long, value_name = "NAME", env = "OTEL_SERVICE_NAME")]
    pub otlp_service_name: Option<String>,
}

/// Also accepts an empty variable, which is treated as unset.
#[allow(clippy::unnecessary_wraps, reason = "clap's parsers return a Result")]
fn any_path(text: &str) -> Result<PathBuf, std::convert::Infallible> {
    Ok(text.into())
}
