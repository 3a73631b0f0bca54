//! The admin port with real sockets.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::process_metrics::ProcessMetrics;
use crate::telemetry::{self, LogFormat, TelemetryArgs};

/// A request that announces ten bytes and sends none.
const INCOMPLETE_REQUEST: &str = "PUT /debug/log HTTP/1.1\r\nhost: x\r\ncontent-length: 10\r\n\r\n";

/// More than the system buffers of an answer that the client does not read.
const LARGE: usize = 64 << 20;

struct TestServer {
    address: std::net::SocketAddr,
    readiness: Readiness,
    stop: CancellationToken,
    task: tokio::task::JoinHandle<()>,
}

async fn serve() -> TestServer {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(ProcessMetrics));
    let readiness = Readiness::new();
    let stop = CancellationToken::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("an address");
    let large = Router::new().route("/debug/large", get(async || vec![b'x'; LARGE]));
    let admin = Admin::new(Arc::new(registry), readiness.clone()).with_routes(large);
    let task = tokio::spawn(admin.serve(listener, stop.clone()));
    TestServer { address, readiness, stop, task }
}

async fn send(address: std::net::SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("it listens");
    stream.write_all(request.as_bytes()).await.expect("it reads");
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer).await;
    String::from_utf8_lossy(&answer).into_owned()
}

async fn fetch(address: std::net::SocketAddr, path: &str) -> String {
    send(address, &format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")).await
}

#[tokio::test]
async fn readyz_lists_missing_conditions() {
    let server = serve().await;
    let condition = server.readiness.condition("snapshot", "none applied yet");
    let answer = fetch(server.address, "/readyz").await;
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("snapshot: none applied yet"), "{answer}");
    condition.met();
    let answer = fetch(server.address, "/readyz").await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert!(fetch(server.address, "/healthz").await.starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn metrics_have_the_requested_format() {
    let server = serve().await;
    let answer = fetch(server.address, "/metrics").await;
    assert!(answer.contains("# TYPE process_cpu_seconds_total counter"), "{answer}");
    let request = "GET /metrics HTTP/1.1\r\nhost: x\r\naccept: application/openmetrics-text\r\nconnection: close\r\n\r\n";
    let answer = send(server.address, request).await;
    assert!(answer.ends_with("# EOF\n") && answer.contains("# TYPE process_cpu_seconds counter"), "{answer}");
}

#[tokio::test(start_paused = true)]
async fn an_invalid_or_idle_client_does_not_stop_the_port() {
    let server = serve().await;
    let started = tokio::time::Instant::now();
    assert_eq!(send(server.address, "").await, "");
    assert_eq!(started.elapsed().as_secs(), CONNECTION_TIMEOUT.as_secs());
    send(server.address, "\x16\x03\x01 not http at all\r\n\r\n").await;
    assert!(fetch(server.address, "/healthz").await.starts_with("HTTP/1.1 200"));
    server.stop.cancel();
    server.task.await.expect("it ends when stopped");
}

/// Catches: connections without a timeout; a new connection that has to wait for an old one to end.
#[tokio::test(start_paused = true)]
async fn incomplete_requests_do_not_block_a_probe() {
    let server = serve().await;
    let mut slow = Vec::new();
    for _ in 0..3 * MAX_CONNECTIONS {
        let mut stream = TcpStream::connect(server.address).await.expect("it listens");
        // A connection that was closed already may reject further bytes.
        let _ = stream.write_all(INCOMPLETE_REQUEST.as_bytes()).await;
        slow.push(stream);
    }
    assert!(fetch(server.address, "/healthz").await.starts_with("HTTP/1.1 200"));
    let started = tokio::time::Instant::now();
    for mut stream in slow {
        let ended = timeout(Duration::from_secs(60), stream.read_to_end(&mut Vec::new())).await;
        assert!(ended.is_ok(), "a connection with an incomplete request stays open");
    }
    assert!(started.elapsed() <= CONNECTION_TIMEOUT, "{:?}", started.elapsed());
}

/// Catches: a timeout for requests but not for answers.
#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_loses_its_connection() {
    let server = serve().await;
    let mut stream = TcpStream::connect(server.address).await.expect("it listens");
    let request = "GET /debug/large HTTP/1.1\r\nhost: x\r\n\r\n";
    stream.write_all(request.as_bytes()).await.expect("it reads");
    stream.readable().await.expect("an answer");
    tokio::time::sleep(CONNECTION_TIMEOUT + Duration::from_secs(1)).await;
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer).await;
    assert!(answer.len() < LARGE, "the whole answer was buffered");
}

/// Catches: a body that is read before the client's permission is checked.
#[tokio::test(start_paused = true)]
async fn only_localhost_may_change_the_log_filter_and_the_body_of_others_is_not_read() {
    let args = TelemetryArgs { filter: "off".into(), format: LogFormat::Text };
    let log = telemetry::init(&args).expect("no other test starts logs");
    let admin = Admin::new(Arc::default(), Readiness::new()).with_log_filter(log);
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let mut stream =
        TcpStream::connect(listener.local_addr().expect("an address")).await.expect("it listens");
    let remote = Caller("10.0.0.1:1".parse().expect("an address"));
    let (accepted, _) = listener.accept().await.expect("a connection");
    let router = admin.clone().into_router().layer(Extension(remote));
    let graceful = GracefulShutdown::new();
    tokio::spawn(serve_connection(accepted, router, &graceful));
    stream.write_all(INCOMPLETE_REQUEST.as_bytes()).await.expect("it reads");
    let mut answer = [0; 12];
    let read = timeout(Duration::from_secs(60), stream.read_exact(&mut answer)).await;
    read.expect("it waits for the body").expect("an answer");
    assert_eq!(&answer, b"HTTP/1.1 403");

    tokio::time::resume();
    let address = listener.local_addr().expect("an address");
    tokio::spawn(admin.serve(listener, CancellationToken::new()));
    for (host, status) in [("page.example:9090", "HTTP/1.1 403"), ("localhost:9090", "HTTP/1.1 200")] {
        let request = format!("PUT /debug/log HTTP/1.1\r\nhost: {host}\r\ncontent-length: 3\r\n\r\noff");
        let answer = send(address, &request).await;
        assert!(answer.starts_with(status), "{host}: {answer}");
    }
}

#[test]
fn only_loopback_addresses_are_local() {
    let local = |address: &str| Caller(address.parse().expect("an address")).is_local();
    assert!(local("127.0.0.1:1") && local("[::1]:1") && local("[::ffff:127.0.0.1]:1"));
    assert!(!local("127.0.0.6:1") && !local("[::6]:1"), "a service mesh forwards remote clients from these");
    assert!(!local("10.0.0.1:1") && !local("[2001:db8::1]:1") && !local("[::ffff:10.0.0.1]:1"));
}
