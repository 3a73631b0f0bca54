//! Metric declarations, from which the exported metrics, `--list-metrics` and the reference page are generated.
//!
//! * [`counted`]: metrics that the code updates, as the fields of a struct.
//! * A bare [`Metric`] declares a metric whose value is read at scrape time.

use std::fmt;

use prometheus_client::encoding::{DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;

pub mod counted;
pub mod reference;

/// A label's name and all of its values, if they are known in advance. The series for known values start at zero.
pub type Label = (&'static str, &'static [&'static str]);

/// The declaration of a metric.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// The name in Prometheus, with its unit and `_total`.
    pub name: &'static str,
    /// The type.
    pub kind: MetricType,
    /// The labels.
    pub labels: &'static [Label],
    /// The help text.
    pub help: &'static str,
}

impl Metric {
    /// A metric whose value is read at each scrape: a counter if its name ends with `_total`, else a gauge.
    #[must_use]
    pub const fn read(name: &'static str, labels: &'static [Label], help: &'static str) -> Self {
        let is_counter = matches!(name.as_bytes(), [.., b'_', b't', b'o', b't', b'a', b'l']);
        Metric { name, kind: if is_counter { MetricType::Counter } else { MetricType::Gauge }, labels, help }
    }

    /// The unit, and the name without the suffixes that the encoder adds.
    fn unit(&self) -> (Option<Unit>, &'static str) {
        let name = self.name.trim_end_matches("_total");
        if let Some(stem) = name.strip_suffix("_seconds") {
            (Some(Unit::Seconds), stem)
        } else if let Some(stem) = name.strip_suffix("_bytes") {
            (Some(Unit::Bytes), stem)
        } else {
            (None, name)
        }
    }

    /// Writes the series, each with the values of its labels.
    ///
    /// # Errors
    /// If the encoder cannot write.
    pub fn encode<N: EncodeMetric>(
        &self,
        to: &mut DescriptorEncoder<'_>,
        series: impl IntoIterator<Item = (Vec<String>, N)>,
    ) -> fmt::Result {
        let (unit, stem) = self.unit();
        let mut family = to.encode_descriptor(stem, self.help, unit.as_ref(), self.kind)?;
        for (values, number) in series {
            if self.labels.is_empty() {
                return number.encode(family);
            }
            let labels: Vec<_> = self.labels.iter().map(|(name, _)| *name).zip(values).collect();
            number.encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }

    /// The same for plain numbers, which are read at each scrape.
    ///
    /// # Errors
    /// If the encoder cannot write.
    pub fn encode_read<N: EncodeCounterValue + EncodeGaugeValue>(
        &self,
        to: &mut DescriptorEncoder<'_>,
        series: impl IntoIterator<Item = (Vec<String>, N)>,
    ) -> fmt::Result {
        let series = series.into_iter();
        match self.kind {
            MetricType::Counter => {
                self.encode(to, series.map(|(values, now)| (values, ConstCounter::new(now))))
            }
            _ => self.encode(to, series.map(|(values, now)| (values, ConstGauge::new(now)))),
        }
    }
}

/// The format of `--list-metrics`.
impl fmt::Display for Metric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let labels: Vec<&str> = self.labels.iter().map(|(name, _)| *name).collect();
        let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
        let unit = self.unit().0.map_or(String::new(), |unit| format!(" in {}", unit.as_str()));
        write!(f, "{}{labels}\n    {}{unit}: {}", self.name, self.kind.as_str(), self.help)
    }
}
