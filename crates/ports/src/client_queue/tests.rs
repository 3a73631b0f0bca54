//! Tests of the queue, with its sockets and its listener.

use std::io::ErrorKind;

use futures::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{advance, pause, resume};

use super::*;
use crate::accepting::{Accepted, Acceptor};
use crate::listener::client_listener::{ClientListener, Encryption};
use groupcache_memory::working_memory::WorkingMemory;

/// The open connections, and the numbers of those that were woken.
#[derive(Default)]
struct Connections {
    open: Mutex<Vec<Arc<QueuedWaker>>>,
    woken: Arc<Mutex<Vec<usize>>>,
}

/// A task that logs its number when it is woken.
struct LoggedTask(usize, Arc<Mutex<Vec<usize>>>);

impl Wake for LoggedTask {
    fn wake(self: Arc<Self>) {
        self.1.lock().push(self.0);
    }
}

fn connection(queue: &Arc<ClientQueue>, number: usize, connections: &Connections) -> Arc<QueuedWaker> {
    let waker = QueuedWaker::new(queue);
    waker.register(&Arc::new(LoggedTask(number, Arc::clone(&connections.woken))).into());
    connections.open.lock().push(Arc::clone(&waker));
    waker
}

/// A queue in which this many connections have got input.
fn queue_with(count: usize) -> (Arc<ClientQueue>, Connections) {
    let queue = ClientQueue::new(1);
    let connections = Connections::default();
    for number in 0..count {
        connection(&queue, number, &connections).wake();
    }
    (queue, connections)
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        yield_now().await;
    }
}

#[tokio::test]
async fn connections_run_in_order_and_other_tasks_run_between_their_batches() {
    let (queue, connections) = queue_with(1000);
    assert_eq!(connections.woken.lock().len(), BATCH_PER_WORKER);

    tokio::spawn(Arc::clone(&queue).dispatch_forever());
    while queue.waiting() > 0 {
        let before = queue.waiting();
        yield_now().await;
        assert!(before - queue.waiting() <= 2 * BATCH_PER_WORKER);
    }
    assert_eq!(*connections.woken.lock(), Vec::from_iter(0..1000));

    // The dispatcher has gone to sleep, and a full batch must wake it.
    for number in 1000..1100 {
        connection(&queue, number, &connections).wake();
    }
    until(|| connections.woken.lock().len() == 1100).await;
}

#[tokio::test]
async fn preferred_connections_overtake_the_others_but_do_not_starve_them() {
    let (queue, connections) = queue_with(500);
    for number in 500..1000 {
        let waker = connection(&queue, number, &connections);
        waker.prefer();
        waker.wake_by_ref();
        waker.wake();
    }
    assert_eq!(queue.waiting(), 1000 - BATCH_PER_WORKER, "each waits only once");

    tokio::spawn(Arc::clone(&queue).dispatch_forever());
    until(|| queue.waiting() == 0).await;
    let second_batch = &connections.woken.lock()[BATCH_PER_WORKER..2 * BATCH_PER_WORKER];
    assert_eq!(second_batch.iter().filter(|number| **number >= 500).count(), BATCH_PER_WORKER / 2);
}

#[tokio::test(start_paused = true)]
async fn congestion_ends_with_its_cause() {
    let (queue, _) = queue_with(100);
    assert!(!queue.is_congested());
    advance(CONGESTED_WAIT * 2).await;
    assert_eq!(queue.delay(), CONGESTED_WAIT * 2);
    assert!(queue.is_congested());

    tokio::spawn(Arc::clone(&queue).dispatch_forever());
    until(|| queue.waiting() == 0).await;
    assert!(!queue.is_congested());

    queue.note_abandoned();
    assert!(queue.is_congested());
    advance(CONGESTED_AFTER_ABANDONMENT).await;
    assert!(!queue.is_congested());
}

#[tokio::test]
async fn canceled_calls_use_up_no_turn() {
    let (queue, connections) = queue_with(BATCH_PER_WORKER);
    let multiplexed = connection(&queue, 0, &connections);
    for _ in 0..1000 {
        assert!(multiplexed.wait_for_call(false).now_or_never().is_none());
    }
    multiplexed.wake();

    let mut batch = Vec::new();
    queue.take_batch(&mut batch);
    assert_eq!((batch.len(), queue.waiting()), (1, 0));
}

/// Catches: a removal that is dropped because its client has closed its side, and a patient client that counts as gone.
#[tokio::test]
async fn a_queued_request_is_delivered_and_counts_as_abandoned_only_if_its_client_has_left() {
    let cases = [("DEL k\r\n", true, true), ("DEL k\r\n", false, false), ("", true, false)];
    for (request, leaves, is_abandoned) in cases {
        let (queue, _) = queue_with(BATCH_PER_WORKER);
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(tcp.local_addr().unwrap()).await.unwrap();
        let mut listener = ClientListener::new(tcp, Arc::clone(&queue), Encryption::Plaintext);
        let Accepted { mut io, queued, .. } =
            listener.accept(WorkingMemory::unlimited()).await.unwrap().await.unwrap();
        assert!(io.read(&mut [0; 64]).now_or_never().is_none());
        client.write_all(request.as_bytes()).await.unwrap();
        if leaves {
            client.shutdown().await.unwrap();
        }
        until(|| queue.waiting() == 1).await;
        pause();
        advance(Duration::from_secs(1)).await;
        resume();

        tokio::spawn(Arc::clone(&queue).dispatch_forever());
        until(|| queue.waiting() == 0).await;
        assert_eq!(io.read(&mut [0; 64]).await.unwrap(), request.len());
        assert_eq!(queue.abandoned(), u64::from(is_abandoned));
        assert_eq!(CURRENT_CONNECTION.sync_scope(queued, is_current_abandoned), is_abandoned);
    }
}

/// Catches: a TLS handshake for each client that has given up, which keeps the backlog too long for all others.
#[tokio::test]
async fn a_connection_that_was_abandoned_in_the_backlog_is_dropped() {
    let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
    for _ in 0..2 {
        let mut client = TcpStream::connect(tcp.local_addr().unwrap()).await.unwrap();
        client.write_all(&[0; 200]).await.unwrap();
    }
    let mut listener = ClientListener::new(tcp, ClientQueue::new(1), Encryption::Tls);

    for expected in [Ok(200), Err(ErrorKind::ConnectionAborted)] {
        let mut io = listener.accept(WorkingMemory::unlimited()).await.unwrap().await.unwrap().io;
        assert_eq!(io.read(&mut [0; 512]).await.map_err(|error| error.kind()), expected);
        pause();
        advance(Duration::from_secs(1)).await;
        resume();
    }
}

#[tokio::test]
async fn new_connections_take_turns_with_the_open_ones() {
    let (queue, connections) = queue_with(1000);
    let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut clients = Vec::new();
    for _ in 0..20 {
        clients.push(TcpStream::connect(tcp.local_addr().unwrap()).await.unwrap());
    }
    let mut listener = ClientListener::new(tcp, Arc::clone(&queue), Encryption::Plaintext);

    tokio::spawn(queue.dispatch_forever());
    for _ in &clients {
        drop(listener.accept(WorkingMemory::unlimited()).await.unwrap());
    }
    assert_eq!(connections.woken.lock().len(), 1000);
}

/// Catches: a version of tokio whose `yield_now` lets the dispatcher run ahead of the tasks that it has woken. The node
/// uses this scheduler, and one worker makes its order repeatable.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn started_calls_take_their_steps_before_the_next_batch_starts() {
    let (queue, _connections) = queue_with(BATCH_PER_WORKER);
    let running = Arc::new(AtomicU64::new(0));
    let mut calls = tokio::task::JoinSet::new();
    for _ in 0..1000 {
        let waker = QueuedWaker::new(&queue);
        let running = Arc::clone(&running);
        calls.spawn(async move {
            waker.wait_for_turn().await;
            let others = running.fetch_add(1, Ordering::Relaxed);
            yield_now().await;
            yield_now().await;
            running.fetch_sub(1, Ordering::Relaxed);
            others
        });
    }
    until(|| queue.waiting() == 1000).await;

    tokio::spawn(queue.dispatch_forever());
    let most = calls.join_all().await.into_iter().max().unwrap();
    assert!(most < BATCH_PER_WORKER as u64, "a call has started beside {most} others");
}
