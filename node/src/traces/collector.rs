//! Sends batches of spans to a collector by OTLP, over HTTP or gRPC.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use bytes::Bytes;
use groupcache_process::causes::causes;
use groupcache_process::log_limiter::LogLimiter;
use groupcache_sources::loaders::dialer::anonymous_config;
use groupcache_tls::expected::ServerRequirements;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use opentelemetry_http::{HttpClient, HttpError};
use opentelemetry_otlp::{Protocol, WithExportConfig, WithHttpConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tonic::transport::Endpoint;

use crate::start::file_text;
use crate::traces::flags::TraceArgs;
use crate::traces::variables::Variables;

/// The port at which collectors serve gRPC.
const GRPC_PORT: u16 = 4317;

/// Longest response of a collector that is read.
const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// Minimum interval between warnings about failed exports.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// Why the last request over HTTP has failed. The exporter reports only "network error".
type NetworkError = Arc<Mutex<Option<String>>>;

/// The OTLP exporter, using the node's TLS stack and runtime, and logging failures.
#[derive(Debug)]
pub(super) struct Collector {
    exporter: Arc<opentelemetry_otlp::SpanExporter>,
    /// Host and port, for warnings. The rest of a URL may have a secret in it.
    address: String,
    network_error: NetworkError,
    /// Timeout for exporting one batch, including retries.
    timeout: Duration,
    runtime: Handle,
    warnings: LogLimiter,
}

impl Collector {
    /// The collector that the flags name, if any. It is not called yet.
    ///
    /// # Errors
    /// If a flag is invalid.
    pub(super) fn new(args: &TraceArgs, variables: &Variables<'_>) -> anyhow::Result<Option<Self>> {
        let given =
            |flag: &Option<String>| Some(flag.as_deref()?.trim().to_owned()).filter(|text| !text.is_empty());
        let (url, path) = match (given(&args.otlp_traces_endpoint), given(&args.otlp_endpoint)) {
            (Some(full_url), _) => (full_url, ""),
            (None, Some(base)) => (base.trim_end_matches('/').to_owned(), "/v1/traces"),
            (None, None) => return Ok(None),
        };
        let uri = url.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        let uri = uri.context(
            "--otlp-endpoint (OTEL_EXPORTER_OTLP_ENDPOINT) must be a URL such as http://collector:4318",
        )?;
        let host = uri.host().unwrap_or_default();
        let address = uri.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        let is_grpc =
            variables.is_grpc(args.otlp_protocol.as_deref()).unwrap_or(uri.port_u16() == Some(GRPC_PORT));
        let tls =
            HttpsConnectorBuilder::new().with_tls_config(tls(args, variables, &address)?).https_or_http();
        let builder = opentelemetry_otlp::SpanExporter::builder();
        let network_error = NetworkError::default();
        let exporter = if is_grpc {
            let channel = Endpoint::from(uri).connect_with_connector_lazy(tls.enable_http2().build());
            builder.with_tonic().with_protocol(Protocol::Grpc).with_channel(channel).build()
        } else {
            let client = Client::builder(TokioExecutor::new()).build(tls.enable_http1().build());
            let builder = builder.with_http().with_protocol(Protocol::HttpBinary);
            builder
                .with_endpoint(format!("{url}{path}"))
                .with_http_client(Http(client, Arc::clone(&network_error)))
                .build()
        };
        tracing::info!(collector = address, grpc = is_grpc, "sending traces");
        let runtime = Handle::current();
        let warnings = LogLimiter::new(WARNING_PAUSE);
        let timeout = variables.timeout();
        Ok(Some(Collector {
            exporter: Arc::new(exporter?),
            address,
            network_error,
            timeout,
            runtime,
            warnings,
        }))
    }
}

fn tls(args: &TraceArgs, variables: &Variables<'_>, address: &str) -> anyhow::Result<rustls::ClientConfig> {
    let for_traces = variables.text("OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE").map(PathBuf::from);
    let file =
        for_traces.as_deref().or(args.otlp_ca_file.as_deref()).filter(|file| !file.as_os_str().is_empty());
    let read = |file: &Path| file_text::read(file).with_context(|| format!("reading {}", file.display()));
    let expected = ServerRequirements::parse(file.map(read).transpose()?.as_deref(), None, address);
    let errors = |errors: Vec<_>| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
    let expected =
        expected.map_err(|all| anyhow!("the collector's certificate cannot be checked: {}", errors(all)))?;
    Ok(anonymous_config(&expected))
}

impl SpanExporter for Collector {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let exporter = Arc::clone(&self.exporter);
        let spans = batch.len();
        let limit = self.timeout;
        // The caller is a thread without a runtime.
        let export = self.runtime.spawn(async move { timeout(limit, exporter.export(batch)).await });
        let result = match export.await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(OTelSdkError::Timeout(limit)),
            Err(_) => return Err(OTelSdkError::AlreadyShutdown),
        };
        if let Err(error) = &result
            && self.warnings.is_due(())
        {
            let collector = &self.address;
            let error = self.network_error.lock().take().unwrap_or_else(|| error.to_string());
            tracing::warn!(collector, spans, %error, "failed to export spans; dropping them, calls are not affected");
        }
        result
    }

    fn set_resource(&mut self, resource: &Resource) {
        // It is called before the first export, so no task has the exporter.
        if let Some(exporter) = Arc::get_mut(&mut self.exporter) {
            exporter.set_resource(resource);
        }
    }
}

/// The client for OTLP over HTTP.
#[derive(Debug)]
struct Http(Client<HttpsConnector<HttpConnector>, Full<Bytes>>, NetworkError);

#[tonic::async_trait]
impl HttpClient for Http {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let response = self.0.request(request.map(Full::new)).await;
        *self.1.lock() = response.as_ref().err().map(|error| causes(error));
        let (head, body) = response?.into_parts();
        Ok(Response::from_parts(head, Limited::new(body, MAX_RESPONSE_BYTES).collect().await?.to_bytes()))
    }
}
