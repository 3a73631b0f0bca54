//! Shows each way to start the embedded cache, inside a small web service.
//!
//! ```sh
//! cargo run --example start -- alone 127.0.0.1:8000
//! export SHARED_KEY='16 characters or more'
//! cargo run --example start -- join 127.0.0.1:8000 app-1 127.0.0.1:8081 127.0.0.1:8081,127.0.0.1:8082
//! cargo run --example start -- share 127.0.0.1:8000 app-1 127.0.0.1:8000,127.0.0.1:8001
//! cargo run --example start -- share-tls 127.0.0.1:8000 app-1 127.0.0.1:8000,127.0.0.1:8001 cert.pem key.pem
//! curl http://127.0.0.1:8000/greetings/ada http://127.0.0.1:8000/metrics
//! ```

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::get;
use groupcache_embedded::{Cache, Definition, Expiring, Json, Load, Running, Settings};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let bind = async |address: &str| TcpListener::bind(address).await.context(address.to_owned());
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["alone", address] => alone(bind(address).await?).await,
        ["join", address, name, own, others] => {
            own_port(bind(address).await?, joining(name, others)?, own.parse()?).await
        }
        ["share", address, name, others] => shared_port(bind(address).await?, joining(name, others)?).await,
        ["share-tls", address, name, others, certificate, key] => {
            let chain = CertificateDer::pem_file_iter(certificate)?.collect::<Result<_, _>>()?;
            let config = ServerConfig::builder().with_no_client_auth();
            let config = config.with_single_cert(chain, PrivateKeyDer::from_pem_file(key)?)?;
            shared_port_with_tls(bind(address).await?, joining(name, others)?, Arc::new(config).into()).await
        }
        _ => bail!("invalid arguments: see the top of examples/start.rs for usage"),
    }
}

/// Configures a cache that joins the instances at these addresses.
fn joining(name: &str, addresses: &str) -> Result<Cache> {
    let key =
        std::env::var("SHARED_KEY").context("SHARED_KEY must be set to the same value in all instances")?;
    Ok(Cache::new(name).join(addresses.split(','), &key))
}

/// Runs a standalone cache, which opens no port of its own.
async fn alone(port: TcpListener) -> Result<()> {
    let running = Cache::new("app").start().await?;
    Ok(axum::serve(port, service(running)?).await?)
}

/// Runs the cache on a dedicated port.
async fn own_port(port: TcpListener, cache: Cache, address: SocketAddr) -> Result<()> {
    let running = cache.listen(address).start().await?;
    Ok(axum::serve(port, service(running)?).await?)
}

/// Runs the cache on the application's port.
async fn shared_port(port: TcpListener, cache: Cache) -> Result<()> {
    let (running, port) = cache.start_on(port).await?;
    Ok(axum::serve(port, service(running)?).await?)
}

/// Shares the port of an application that terminates TLS. It receives its connections before the handshake.
async fn shared_port_with_tls(port: TcpListener, cache: Cache, tls: TlsAcceptor) -> Result<()> {
    let (running, mut port) = cache.start_on(port).await?;
    let service = TowerToHyperService::new(service(running)?);
    loop {
        let handshake = tls.accept(port.accept().await.0);
        let service = service.clone();
        tokio::spawn(async move {
            if let Ok(Ok(stream)) = timeout(Duration::from_secs(10), handshake).await {
                Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await.ok();
            }
        });
    }
}

/// Builds the application. The router owns the cache, which runs until the router is dropped.
fn service(running: Running) -> Result<Router> {
    let load = |load: Load| async move {
        let value = format!("Hello, {}, from process {}\n", load.key, std::process::id());
        Ok::<_, Infallible>(Some(Expiring { value, ttl: Some(Duration::from_secs(60)) }))
    };
    let greetings =
        running.add_group(Definition::with_loader(Settings::new("greetings", 16 << 20), Json, load))?;
    let greet = async move |Path(name): Path<String>| match greetings.get(name).await {
        Ok(Some(greeting)) => (StatusCode::OK, greeting),
        Ok(None) => (StatusCode::NOT_FOUND, String::new()),
        Err(error) => (StatusCode::BAD_GATEWAY, error.to_string()),
    };
    let running = Arc::new(running);
    let metrics = move || std::future::ready(running.metrics_text());
    Ok(Router::new().route("/greetings/{name}", get(greet)).route("/metrics", get(metrics)))
}
