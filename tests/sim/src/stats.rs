//! The stats of simulation runs, and the summary that the binary prints.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::linearizable::summary::Summary;

/// The stats of one or more runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunStats {
    /// Runs.
    pub seeds: u64,
    /// Simulated time in milliseconds.
    pub simulated: u64,
    /// Events in the journal.
    pub events: u64,
    /// Messages between nodes.
    pub messages: u64,
    /// Loads.
    pub loads: u64,
    /// Gets that were called.
    pub gets: u64,
    /// Gets that were answered.
    pub answered: u64,
    /// Gets that the called node served from its main or hot cache.
    pub hits: u64,
    /// Gets that it served from its hot cache.
    pub hot_hits: u64,
    /// Keys that clients with near caches have returned.
    pub client_reads: u64,
    /// Those that came from the near cache.
    pub near_hits: u64,
    /// Keys that their getters have loaded.
    pub getter_loads: u64,
    /// Results of slow functions that they have offered.
    pub late_results: u64,
    /// Those that a node has accepted.
    pub late_accepted: u64,
    /// Removes, Sets and Flushes that were called.
    pub removes: u64,
    /// Those that succeeded. All later Gets are checked against them.
    pub succeeded: u64,
    /// Those that succeeded because an unreachable node was fenced.
    pub fenced: u64,
    /// Writes that involved only the replicas of their keys.
    pub direct: u64,
    /// Those that went to all members although direct writes are on.
    pub broadcast: u64,
    /// Those that succeeded, and during whose call a Get of the key was running.
    pub with_get: u64,
    /// Those that succeeded, and during which a fault or the view changed.
    pub across: u64,
    /// Those during which a fault or the view changed, whatever their result.
    pub called_across: u64,
    /// Those with enough time and without a fault: called and succeeded.
    pub steady: (u64, u64),
    /// Those with enough time during faults, at a node that reaches a majority: called and succeeded.
    pub with_faults: (u64, u64),
    /// Gets that returned the value of a Set which was concurrent with a Remove.
    pub unordered: u64,
    /// Gets that returned a removed value at a node that may serve stale copies.
    pub stale: u64,
    /// Suspensions after which a node kept its entries.
    pub resumed: u64,
    /// Those after which it dropped them.
    pub dropped: u64,
    /// Dictionaries that nodes have adopted.
    pub dictionaries: u64,
    /// Compressed values that nodes have read.
    pub decompressed: u64,
    /// Faults and membership changes, by kind.
    pub faults: BTreeMap<&'static str, u64>,
    /// The longest time by which a call missed its deadline, in milliseconds.
    pub latest: u64,
    /// The stats of `--linearizable`.
    pub histories: Summary,
}

impl RunStats {
    /// Adds the stats of another run.
    pub fn add(&mut self, other: &RunStats) {
        let sums = [
            (&mut self.seeds, other.seeds),
            (&mut self.simulated, other.simulated),
            (&mut self.events, other.events),
            (&mut self.messages, other.messages),
            (&mut self.loads, other.loads),
            (&mut self.gets, other.gets),
            (&mut self.answered, other.answered),
            (&mut self.hits, other.hits),
            (&mut self.hot_hits, other.hot_hits),
            (&mut self.client_reads, other.client_reads),
            (&mut self.near_hits, other.near_hits),
            (&mut self.getter_loads, other.getter_loads),
            (&mut self.late_results, other.late_results),
            (&mut self.late_accepted, other.late_accepted),
            (&mut self.removes, other.removes),
            (&mut self.succeeded, other.succeeded),
            (&mut self.fenced, other.fenced),
            (&mut self.direct, other.direct),
            (&mut self.broadcast, other.broadcast),
            (&mut self.with_get, other.with_get),
            (&mut self.across, other.across),
            (&mut self.called_across, other.called_across),
            (&mut self.unordered, other.unordered),
            (&mut self.stale, other.stale),
            (&mut self.resumed, other.resumed),
            (&mut self.dropped, other.dropped),
            (&mut self.dictionaries, other.dictionaries),
            (&mut self.decompressed, other.decompressed),
            (&mut self.steady.0, other.steady.0),
            (&mut self.steady.1, other.steady.1),
            (&mut self.with_faults.0, other.with_faults.0),
            (&mut self.with_faults.1, other.with_faults.1),
        ];
        for (sum, one) in sums {
            *sum += one;
        }
        self.latest = self.latest.max(other.latest);
        self.histories.add(&other.histories);
        for (kind, count) in &other.faults {
            *self.faults.entry(kind).or_default() += count;
        }
    }

    /// The simulated time in cluster-hours.
    #[must_use]
    pub fn hours(&self) -> f64 {
        Duration::from_millis(self.simulated).as_secs_f64() / 3600.0
    }

    /// Removes, Sets and Flushes during a change of faults or views, per minute of CPU time.
    #[must_use]
    pub fn writes_across_faults_per_minute(&self, cpu_time: Duration) -> f64 {
        self.called_across as f64 / cpu_time.as_secs_f64().max(1e-9) * 60.0
    }
}

/// The percentage of successful calls; 100 without any call.
#[must_use]
pub fn percent((called, succeeded): (u64, u64)) -> f64 {
    if called == 0 { 100.0 } else { 100.0 * succeeded as f64 / called as f64 }
}

impl fmt::Display for RunStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RunStats { seeds, events, messages, loads, gets, answered, hits, hot_hits, .. } = self;
        writeln!(f, "simulated  {:.2} cluster-hours, {seeds} seeds, {events} events", self.hours())?;
        let kinds: Vec<String> = self.faults.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
        writeln!(f, "faults     {}: {}", self.faults.values().sum::<u64>(), kinds.join(", "))?;
        if self.histories.keys > 0 {
            return write!(f, "messages   {messages}\n{}", self.histories);
        }
        writeln!(
            f,
            "Gets       {gets} called, {answered} answered, {hits} from the node itself ({hot_hits} hot); {loads} loads, {messages} messages"
        )?;
        if let RunStats {
            client_reads: reads @ 1..,
            near_hits,
            getter_loads,
            late_results,
            late_accepted,
            ..
        } = self
        {
            writeln!(
                f,
                "clients    {reads} reads, {near_hits} from near caches; {getter_loads} getter loads, {late_accepted} of {late_results} late results accepted"
            )?;
        }
        let RunStats { removes, succeeded, fenced, with_get, across, called_across, .. } = self;
        writeln!(
            f,
            "Removes    {removes} called, {succeeded} succeeded and checked, {fenced} of them fenced"
        )?;
        writeln!(
            f,
            "           of the checked {with_get} with a Get of the key in flight, {across} across a fault or view change (of {called_across} called)"
        )?;
        writeln!(
            f,
            "           succeed without faults {:.2} % of {}, within faults {:.2} % of {}",
            percent(self.steady),
            self.steady.0,
            percent(self.with_faults),
            self.with_faults.0
        )?;
        writeln!(
            f,
            "           {} Gets answered a value Set in the same window as a Remove",
            self.unordered
        )?;
        writeln!(
            f,
            "           {} Gets were answered stale by a node that was isolated and may do so",
            self.stale
        )?;
        if self.direct > 0 {
            writeln!(f, "           {} direct, {} broadcast", self.direct, self.broadcast)?;
        }
        if self.dictionaries > 0 {
            writeln!(f, "compressed {} values read, {} dictionaries", self.decompressed, self.dictionaries)?;
        }
        writeln!(f, "leases     {} regained with the entries, {} without", self.resumed, self.dropped)?;
        write!(f, "deadlines  overrun by {} ms at most", self.latest)
    }
}
