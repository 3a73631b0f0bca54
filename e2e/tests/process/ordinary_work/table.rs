//! The table of ordinary workloads: Redis or nginx serve such work without a failure.

use std::fmt;

use groupcache_e2e::contract::Language;

use super::job::Client::{Go, Grpc, Http, HttpWithoutKeepAlive, Redis, RedisPipe};
use super::job::Operation::{GetMany, Remove, Set};
use super::job::{Client, Job, KEY_VALUE_GROUP, Keys, OTHER_GROUP, Refusals, Target};

/// One workload.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    name: &'static str,
    pub(super) job: Job,
    /// Other applications, which make calls for as long as the job runs. They do not grow with it.
    pub(super) bystanders: &'static [Job],
}

impl fmt::Display for Row {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} ({:?})", self.name, self.job.client)
    }
}

const fn row(name: &'static str, job: Job) -> Row {
    Row { name, job, bystanders: &[] }
}

/// Each caller wants another key from a source that takes 50 ms.
const fn cold_start(client: Client) -> Job {
    Job { callers: 2_000, source_ms: 50, ..Job::of(client) }
}

const fn large_sets(client: Client) -> Job {
    Job { operation: Set, callers: 20, calls: 3, value_bytes: 1_000_000, ..Job::of(client) }
}

const fn bulk_load(keys_per_call: usize, value_bytes: usize) -> Job {
    Job { operation: Set, keys_per_call, value_bytes, ..Job::of(RedisPipe) }
}

const fn batches(callers: usize, keys_per_call: usize) -> Job {
    Job { operation: GetMany, callers, keys_per_call, ..Job::of(Redis) }
}

const fn bystander(client: Client) -> Job {
    Job { group: OTHER_GROUP, target: Target::OneNode, pause_ms: 20, ..Job::of(client) }
}

const fn hits(client: Client) -> Job {
    Job { keys: Keys::Cached(10), refusals: Refusals::Never, ..bystander(client) }
}

const fn removes(client: Client) -> Job {
    Job { operation: Remove, refusals: Refusals::Never, ..bystander(client) }
}

pub(super) const BULK_LOAD: Row = row("bulk load of 10 KB values", bulk_load(2_000, 10_000));
pub(super) const COLD_START: Row = row("cold start", Job { shared: Some(10), ..cold_start(Go) });
pub(super) const LARGE_SETS: Row = row("large Sets", Job { shared: Some(1), ..large_sets(Go) });

pub(super) const WARM_BATCHES: Row = row(
    "batches of cached values of 5 KB",
    Job { calls: 5, value_bytes: 5_000, keys: Keys::Cached(300), ..batches(50, 100) },
);

const KEY_VALUE_BATCHES: Row =
    row("batches of a key-value group", Job { group: KEY_VALUE_GROUP, ..WARM_BATCHES.job });

pub(super) const CONNECTION_POOLS: Row = row(
    "HTTP connection pools",
    Job {
        operation: Set,
        group: KEY_VALUE_GROUP,
        callers: 2_000,
        calls: 2,
        pause_ms: 1_000,
        keys: Keys::Repeated(500),
        ..Job::of(Http)
    },
);

pub(super) const GRPC_CHANNELS: Row = row(
    "nine gRPC channels to one node",
    Job { callers: 900, shared: Some(9), target: Target::OneNode, ..cold_start(Grpc) },
);

pub(super) const SLOW_SOURCE_OF_ANOTHER_GROUP: Row = Row {
    name: "Removes and hits beside a slow source",
    job: Job { callers: 300, source_ms: 1_500, target: Target::OneNode, ..Job::of(Http) },
    bystanders: &[removes(Http), removes(HttpWithoutKeepAlive), hits(Http), hits(HttpWithoutKeepAlive)],
};

/// The workloads for three nodes.
pub(super) const ROWS: &[Row] = &[
    BULK_LOAD,
    row("bulk load of 200 B values", bulk_load(100_000, 200)),
    row(
        "pipeline of 9 MB that is sent before any reply is read",
        Job {
            keys_per_call: 9_000,
            key_bytes: 980,
            value_bytes: 10_000,
            keys: Keys::Cached(100),
            ..Job::of(Redis)
        },
    ),
    Row {
        name: "Sets beside twelve bulk loads",
        job: Job { callers: 12, target: Target::OneNode, ..bulk_load(300, 10_000) },
        bystanders: &[Job { operation: Set, value_bytes: 20_000, ..bystander(Redis) }],
    },
    COLD_START,
    row("cold start", cold_start(Http)),
    row("cold start", cold_start(HttpWithoutKeepAlive)),
    row("cold start", cold_start(Redis)),
    row("cold start", Job { shared: Some(21), ..cold_start(Grpc) }),
    row("HTTP Gets wait for a source of 500 ms", Job { callers: 1_000, source_ms: 500, ..Job::of(Http) }),
    GRPC_CHANNELS,
    LARGE_SETS,
    row("large Sets of 300 KB", Job { callers: 50, value_bytes: 300_000, ..LARGE_SETS.job }),
    row("large Sets", Job { target: Target::OneNode, ..large_sets(Http) }),
    row("large Sets", Job { target: Target::OneNode, ..large_sets(Redis) }),
    row("large Sets", Job { shared: Some(1), ..large_sets(Grpc) }),
    row("batches of cached keys", Job { calls: 10, keys: Keys::Cached(1_000), ..batches(50, 100) }),
    WARM_BATCHES,
    // With their content type, the values are just within the limit of one MGET.
    row(
        "one batch of 200,000 keys",
        Job { value_bytes: 24, keys: Keys::Cached(1_000), ..batches(1, 200_000) },
    ),
    row("cold batches of 100", Job { source_ms: 50, ..batches(20, 100) }),
    row("cold batches of 1,000", Job { source_ms: 50, ..batches(10, 1_000) }),
    row("batches of cached values of 5 KB", Job { client: Grpc, shared: Some(9), ..WARM_BATCHES.job }),
    row("batches of cached values of 5 KB", Job { client: Go, shared: Some(5), ..WARM_BATCHES.job }),
    row("cold batches of 1,000", Job { client: Grpc, source_ms: 50, ..batches(10, 1_000) }),
    row("cold batches of 1,000", Job { client: Go, shared: Some(1), source_ms: 50, ..batches(10, 1_000) }),
    KEY_VALUE_BATCHES,
    row(KEY_VALUE_BATCHES.name, Job { client: Grpc, shared: Some(9), ..KEY_VALUE_BATCHES.job }),
    row(KEY_VALUE_BATCHES.name, Job { client: Go, shared: Some(5), ..KEY_VALUE_BATCHES.job }),
    Row {
        name: "cached batches beside those of a slow source",
        job: Job { source_ms: 1_000, target: Target::OneNode, ..batches(12, 100) },
        bystanders: &[Job { operation: GetMany, keys_per_call: 100, keys: Keys::Cached(300), ..hits(Redis) }],
    },
    CONNECTION_POOLS,
    SLOW_SOURCE_OF_ANOTHER_GROUP,
];

const LARGE_READS: Job = Job {
    callers: 150,
    calls: 5,
    value_bytes: 900_000,
    keys: Keys::Cached(180),
    target: Target::OneNode,
    ..Job::of(Redis)
};

/// The workloads for six nodes, where the limits for each peer add up.
pub(super) const VALUES_OF_PEERS: &[Row] = &[
    row("large values of peers, GET", LARGE_READS),
    row("large values of peers, MGET", Job { operation: GetMany, keys_per_call: 4, calls: 3, ..LARGE_READS }),
];

/// The workloads of a client library. In the cold start, its getter is the source.
pub(super) fn library_rows(language: Language) -> [Row; 2] {
    let client = Client::Driver(language);
    [
        row("cold start", Job { shared: Some(1), ..cold_start(client) }),
        row("large Sets", Job { shared: Some(1), calls: 1, ..large_sets(client) }),
    ]
}
