//! Runs the systems under test in interleaved rounds, and computes medians, ranges and ratios.

use std::time::Duration;

use anyhow::Context;
use serde::Serialize;

/// The result of one round of a system under test.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reading {
    /// The metric to compare.
    pub value: f64,
    /// The server's CPU time for each key, in microseconds.
    pub server: Option<f64>,
    /// The client's CPU time for each key, in microseconds.
    pub client: Option<f64>,
    /// The calls between nodes for each operation.
    pub peer_calls: Option<f64>,
}

/// A cache or server that is compared with others.
pub struct SystemUnderTest<'a> {
    /// The name in the table.
    pub name: String,
    /// Runs a round of a given length.
    pub round: Box<dyn FnMut(Duration) -> anyhow::Result<Reading> + 'a>,
}

impl SystemUnderTest<'_> {
    /// The same system under test, compared by the CPU time of its server.
    #[must_use]
    pub fn by_server_time(self) -> Self {
        let SystemUnderTest { name, mut round } = self;
        let round = move |length| {
            let reading = round(length)?;
            Ok(Reading { value: reading.server.unwrap_or(f64::NAN), server: None, ..reading })
        };
        SystemUnderTest { name, round: Box::new(round) }
    }
}

impl std::fmt::Debug for SystemUnderTest<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SystemUnderTest").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A workload and its results.
#[derive(Clone, Debug, Serialize)]
pub struct Workload {
    /// The description in the table.
    pub name: String,
    /// The unit of the medians.
    pub unit: &'static str,
    /// The results of the systems under test, in execution order.
    #[serde(rename = "contestants")]
    pub systems: Vec<SystemResult>,
}

/// The result of a system under test.
#[derive(Clone, Debug, Serialize)]
pub struct SystemResult {
    /// The name of the system under test.
    pub name: String,
    /// The median of the per-round ratios to the baseline.
    pub ratio: f64,
    /// Whether this is the baseline for the ratios.
    pub is_reference: bool,
    /// The median of all rounds.
    pub median: f64,
    /// The lowest and the highest round.
    pub spread: (f64, f64),
    /// The server's CPU time for each key, in microseconds.
    pub server_us: Option<f64>,
    /// The client's CPU time for each key, in microseconds.
    pub client_us: Option<f64>,
    /// The calls between nodes for each operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peer_calls: Option<f64>,
}

/// The number of rounds and their length.
#[derive(Clone, Copy, Debug)]
pub struct Rounds {
    /// The number of measured rounds.
    pub count: usize,
    /// The number of rounds before them, which warm up caches and connections.
    pub discarded: usize,
    /// How long each system under test works in a round.
    pub length: Duration,
}

/// Measures the systems under test. The baseline is the one in `references` with the highest median, or else the first
/// one.
///
/// # Errors
/// If a system under test fails.
pub fn measure(
    name: &str,
    unit: &'static str,
    systems: &mut [SystemUnderTest<'_>],
    references: &[&str],
    rounds: Rounds,
) -> anyhow::Result<Workload> {
    let mut readings: Vec<Vec<Reading>> = vec![Vec::new(); systems.len()];
    for round in 0..rounds.discarded + rounds.count {
        for (system, readings) in systems.iter_mut().zip(&mut readings) {
            let reading = (system.round)(rounds.length).with_context(|| system.name.clone())?;
            if round >= rounds.discarded {
                readings.push(reading);
            }
        }
    }
    let values = |at: usize| readings[at].iter().map(|reading| reading.value);
    let reference = (0..systems.len())
        .filter(|at| references.contains(&systems[*at].name.as_str()))
        .max_by(|a, b| median(values(*a)).total_cmp(&median(values(*b))))
        .unwrap_or_default();
    let result = |(at, system): (usize, &SystemUnderTest<'_>)| SystemResult {
        name: system.name.clone(),
        ratio: median(values(at).zip(values(reference)).map(|(value, reference)| value / reference)),
        is_reference: at == reference,
        median: median(values(at)),
        spread: (values(at).fold(f64::INFINITY, f64::min), values(at).fold(f64::NEG_INFINITY, f64::max)),
        server_us: median_of_some(readings[at].iter().map(|reading| reading.server)),
        client_us: median_of_some(readings[at].iter().map(|reading| reading.client)),
        peer_calls: median_of_some(readings[at].iter().map(|reading| reading.peer_calls)),
    };
    let systems = systems.iter().enumerate().map(result).collect();
    Ok(Workload { name: name.to_owned(), unit, systems })
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

fn median_of_some(values: impl Iterator<Item = Option<f64>>) -> Option<f64> {
    values.collect::<Option<Vec<f64>>>().map(|values| median(values.into_iter()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A system under test with these values; the first one is discarded.
    fn system(name: &str, values: [f64; 4]) -> SystemUnderTest<'static> {
        let mut values = values.into_iter();
        let round = move |_| Ok(Reading { value: values.next().unwrap(), ..Reading::default() });
        SystemUnderTest { name: name.to_owned(), round: Box::new(round) }
    }

    #[test]
    fn ratios_compare_with_the_best_reference_in_the_same_round() {
        let mut systems = [
            system("ours", [0.0, 20.0, 60.0, 10.0]),
            system("slow", [900.0, 1.0, 1.0, 1.0]),
            system("fast", [0.0, 10.0, 20.0, 10.0]),
        ];
        let rounds = Rounds { count: 3, discarded: 1, length: Duration::ZERO };
        let workload = measure("w", "requests/s", &mut systems, &["slow", "fast"], rounds).unwrap();
        let [ours, slow, fast] = &workload.systems[..] else { panic!("there are not three results") };
        assert_eq!((ours.ratio, ours.median, ours.spread), (2.0, 20.0, (10.0, 60.0)));
        assert_eq!((slow.ratio, fast.ratio, fast.is_reference), (0.1, 1.0, true));
    }
}
