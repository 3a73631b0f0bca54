//! The thread that compresses the entries of all groups in the background, and the metrics of compression.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use groupcache_compression::compressor::{Compressor, Progress};
use groupcache_compression::now::Now;
use groupcache_compression::time_spent::{TimeSpent, Work};
use groupcache_group::groups::Groups;
use groupcache_process::metrics::Metric;
use groupcache_sources::loaders::metrics::GROUP;
use groupcache_store::cache::CompressionStatus;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use tokio::runtime::Handle;

/// How soon a full cache is noticed, and how long a handoff may wait for that.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);

/// No further step starts after this much work. A pause of the same length as the work follows, up to the maximum.
const TIME_SLICE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_millis(500);

const PLAIN_BYTES: Metric = Metric::read(
    "groupcache_compressed_plain_bytes",
    &[GROUP],
    "Bytes that a group's compressed values would take without compression",
);

const STORED_BYTES: Metric = Metric::read(
    "groupcache_compressed_stored_bytes",
    &[GROUP],
    "Bytes that a group's compressed values take",
);

const SECONDS: Metric = Metric::read(
    "groupcache_compression_seconds_total",
    &[GROUP, ("work", &["compress", "decompress", "train"])],
    "Time spent on a group's compression. It is CPU time, unless the node is throttled",
);

const FAILURES: Metric = Metric::read(
    "groupcache_decompression_failures_total",
    &[GROUP],
    "Values that could not be decompressed, and were treated as misses",
);

/// The metrics of this module.
pub(crate) const METRICS: [Metric; 4] = [PLAIN_BYTES, STORED_BYTES, SECONDS, FAILURES];

/// The compression of one group.
pub(crate) struct GroupCompression {
    status: CompressionStatus,
    time: Arc<TimeSpent>,
}

impl GroupCompression {
    pub(crate) fn bytes_saved(&self) -> u64 {
        self.status.totals.plain_bytes - self.status.totals.stored_bytes
    }

    pub(crate) fn total_time(&self) -> Duration {
        Work::ALL.into_iter().map(|work| self.time.on(work)).sum()
    }
}

/// A handle to the thread, which ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Compression {
    groups: Weak<Groups>,
    times: Arc<Mutex<BTreeMap<Arc<str>, Arc<TimeSpent>>>>,
    _running: mpsc::Sender<()>,
}

impl Compression {
    /// It has a thread of its own, because training blocks for much longer than a worker may.
    pub(crate) fn start(groups: &Arc<Groups>) -> io::Result<Self> {
        let (running, stopped) = mpsc::channel();
        let compression =
            Compression { groups: Arc::downgrade(groups), times: Arc::default(), _running: running };
        let worker = Worker {
            groups: compression.groups.clone(),
            times: compression.times.clone(),
            compressors: BTreeMap::new(),
            waiting: Vec::new(),
            progress: Progress::Idle,
        };
        let runtime = Handle::current();
        std::thread::Builder::new().name("compression".to_owned()).spawn(move || {
            // The runtime's clock, which a test may have paused.
            let _runtime = runtime.enter();
            worker.run(&stopped);
        })?;
        Ok(compression)
    }

    /// `None` unless this is a read-through group.
    pub(crate) fn of(&self, name: &str) -> Option<GroupCompression> {
        let group = self.groups.upgrade()?.get(name)?;
        let caches = group.read_through()?.caches();
        let time = self.times.lock().get(name).cloned().unwrap_or_default();
        Some(GroupCompression { status: caches.compression().status(), time })
    }
}

impl Collector for Compression {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> fmt::Result {
        let mut plain = Vec::new();
        let mut stored = Vec::new();
        let mut seconds = Vec::new();
        let mut failures = Vec::new();
        for group in self.groups.upgrade().map(|groups| groups.all()).unwrap_or_default() {
            let name = group.settings().name.to_string();
            let Some(GroupCompression { status, time }) = self.of(&name) else { continue };
            plain.push((vec![name.clone()], status.totals.plain_bytes));
            stored.push((vec![name.clone()], status.totals.stored_bytes));
            failures.push((vec![name.clone()], status.failures));
            for work in Work::ALL {
                seconds.push((vec![name.clone(), work.label().to_owned()], time.on(work).as_secs_f64()));
            }
        }
        PLAIN_BYTES.encode_read(&mut to, plain)?;
        STORED_BYTES.encode_read(&mut to, stored)?;
        SECONDS.encode_read(&mut to, seconds)?;
        FAILURES.encode_read(&mut to, failures)
    }
}

struct Worker {
    groups: Weak<Groups>,
    times: Arc<Mutex<BTreeMap<Arc<str>, Arc<TimeSpent>>>>,
    compressors: BTreeMap<Arc<str>, Compressor>,
    /// The groups that have not had their turn in this round.
    waiting: Vec<Arc<str>>,
    /// Whether any of the others has more to do.
    progress: Progress,
}

impl Worker {
    fn run(mut self, stopped: &Receiver<()>) {
        while let Some(pause) = self.work() {
            if stopped.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
        }
    }

    /// Gives the groups their turns, until the round or the time slice ends. Returns how long to pause; `None` if the
    /// groups are gone.
    fn work(&mut self) -> Option<Duration> {
        let groups = self.groups.upgrade()?;
        let started = Instant::now();
        if self.waiting.is_empty() {
            self.start_round(&groups);
        }
        while started.elapsed() < TIME_SLICE
            && let Some(name) = self.waiting.pop()
        {
            if self.step(&groups, name) == Progress::Busy {
                self.progress = Progress::Busy;
            }
        }
        // The thread takes half of a core at most, so that it leaves a small CPU quota to the calls.
        let pause = started.elapsed().min(MAX_PAUSE);
        let is_idle = self.waiting.is_empty() && self.progress == Progress::Idle;
        Some(if is_idle { pause.max(IDLE_INTERVAL) } else { pause })
    }

    fn start_round(&mut self, groups: &Groups) {
        self.compressors.retain(|name, _| groups.contains(name));
        self.times.lock().retain(|name, _| groups.contains(name));
        self.waiting = groups.all().iter().map(|group| group.settings().name.clone()).collect();
        self.progress = Progress::Idle;
    }

    fn step(&mut self, groups: &Groups, name: Arc<str>) -> Progress {
        let Some(group) = groups.get(&*name).filter(|group| !group.is_key_value()) else {
            self.compressors.remove(&name);
            return Progress::Idle;
        };
        let compressor = self.compressors.entry(name.clone()).or_default();
        self.times.lock().insert(name, compressor.time_spent().clone());
        let instant = groups.leases().clock().now();
        compressor.step(
            &group.caches(),
            group.settings().compression,
            Now { instant, second: groups.leases().second(instant) },
        )
    }
}
