//! Metrics that the code updates as events happen: `metrics.loads.with([group]).inc()`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::RwLock;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::{TypedMetric, counter, gauge, histogram};

use crate::metrics::{Label, Metric};

/// A metric that the code updates, with one series per combination of labels. Clones share the series.
#[derive(Clone, Debug)]
pub struct MetricFamily<N> {
    /// The declaration.
    pub metric: Metric,
    zero: fn() -> N,
    series: Arc<RwLock<BTreeMap<Vec<String>, N>>>,
}

/// A monotonically increasing value.
pub type Counter = MetricFamily<counter::Counter>;
/// A value that can go up and down.
pub type Gauge = MetricFamily<gauge::Gauge>;
/// A distribution, counted in buckets.
pub type Histogram = MetricFamily<histogram::Histogram>;

impl Counter {
    /// A metric with these labels. The series whose labels are known in advance start at zero.
    #[must_use]
    pub fn new(name: &'static str, labels: &'static [Label], help: &'static str) -> Self {
        Self::declare(name, labels, help, Default::default)
    }
}

impl Gauge {
    /// A metric with these labels. The series whose labels are known in advance start at zero.
    #[must_use]
    pub fn new(name: &'static str, labels: &'static [Label], help: &'static str) -> Self {
        Self::declare(name, labels, help, Default::default)
    }
}

impl Histogram {
    /// The same with these buckets.
    #[must_use]
    pub fn new(
        name: &'static str,
        labels: &'static [Label],
        help: &'static str,
        buckets: fn() -> histogram::Histogram,
    ) -> Self {
        Self::declare(name, labels, help, buckets)
    }
}

impl<N: Clone + EncodeMetric + TypedMetric> MetricFamily<N> {
    fn declare(name: &'static str, labels: &'static [Label], help: &'static str, zero: fn() -> N) -> Self {
        let metric = Metric { name, kind: N::TYPE, labels, help };
        let counted = MetricFamily { metric, zero, series: Arc::default() };
        counted.begin(&[]);
        counted
    }

    /// The series with these label values.
    #[must_use]
    pub fn with<const L: usize>(&self, values: [&str; L]) -> N {
        let is_declared = |((_, values), value): (&Label, &str)| values.is_empty() || values.contains(&value);
        debug_assert!(
            L == self.metric.labels.len() && self.metric.labels.iter().zip(values).all(is_declared),
            "{} is not declared with {values:?}",
            self.metric.name
        );
        let values = values.map(str::to_owned).to_vec();
        if let Some(number) = self.series.read().get(&values) {
            return number.clone();
        }
        self.series.write().entry(values).or_insert_with(self.zero).clone()
    }

    /// Initializes to zero the series whose leading labels have these values, if the values of the remaining labels are
    /// known in advance.
    pub fn begin(&self, first: &[&str]) {
        let open = self.metric.labels.iter().take_while(|(_, values)| values.is_empty()).count();
        if open < first.len() {
            // The metric does not have these labels.
            return;
        }
        let mut combinations = vec![first.iter().map(ToString::to_string).collect::<Vec<_>>()];
        for (_, label_values) in self.metric.labels.iter().skip(first.len()) {
            let mut longer = Vec::new();
            for values in &combinations {
                for value in *label_values {
                    longer.push([&values[..], &[value.to_string()]].concat());
                }
            }
            combinations = longer;
        }
        let mut series = self.series.write();
        for values in combinations {
            series.entry(values).or_insert_with(self.zero);
        }
    }

    /// Replaces all series whose leading labels have these values. Scrapes see either the old series or the new ones.
    pub fn replace(&self, first: &[&str], by: impl IntoIterator<Item = (Vec<String>, N)>) {
        let mut series = self.series.write();
        series.retain(|values, _| {
            values.len() < first.len() || values.iter().zip(first).any(|(value, first)| value != first)
        });
        series.extend(by);
    }

    /// Removes the series whose leading labels have these values.
    pub fn end(&self, first: &[&str]) {
        self.replace(first, []);
    }

    /// Writes all series.
    ///
    /// # Errors
    /// If the encoder cannot write.
    pub fn encode(&self, to: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let series = self.series.read();
        self.metric.encode(to, series.iter().map(|(values, number)| (values.clone(), number.clone())))
    }
}

/// Metrics that are declared together.
pub trait MetricSet: Collector {
    /// The declaration of each metric.
    fn declared(&self) -> Vec<Metric>;
}

/// Declares metrics that the code updates, as the fields of a struct:
///
/// ```
/// groupcache_process::metrics! {
///     /// The metrics of a shop.
///     pub struct Shop {
///         sold: Counter("shop_sold_total", &[("till", &["left", "right"])], "Things sold"),
///     }
/// }
/// let shop = Shop::default();
/// shop.sold.with(["left"]).inc();
/// ```
#[macro_export]
macro_rules! metrics {
    ($($(#[$attribute:meta])* $vis:vis struct $set:ident { $($field:ident: $kind:ident($($argument:expr),+ $(,)?),)+ })+) => {$(
        $(#[$attribute])*
        #[derive(Clone, Debug)]
        $vis struct $set {
            $(pub(crate) $field: $crate::metrics::counted::$kind,)+
        }

        impl Default for $set {
            fn default() -> Self {
                $set { $($field: $crate::metrics::counted::$kind::new($($argument),+),)+ }
            }
        }

        impl $set {
            /// Initializes to zero the series whose leading labels have these values, if the values of the remaining
            /// labels are known in advance.
            $vis fn begin(&self, first: &[&str]) {
                $(self.$field.begin(first);)+
            }

            /// Removes the series whose leading labels have these values.
            $vis fn end(&self, first: &[&str]) {
                $(self.$field.end(first);)+
            }
        }

        impl $crate::metrics::counted::MetricSet for $set {
            fn declared(&self) -> Vec<$crate::metrics::Metric> {
                vec![$(self.$field.metric),+]
            }
        }

        impl prometheus_client::collector::Collector for $set {
            fn encode(&self, mut to: prometheus_client::encoding::DescriptorEncoder<'_>) -> std::fmt::Result {
                $(self.$field.encode(&mut to)?;)+
                Ok(())
            }
        }
    )+};
}

#[cfg(test)]
mod tests {
    use prometheus_client::registry::Registry;

    use super::MetricSet as _;
    use crate::exposition;

    metrics! {
        /// The metrics of these tests.
        struct Few {
            gets: Counter("t_gets_total", &[("group", &[]), ("end", &["hit", "miss"])], "Gets"),
            state: Gauge("t_state", &[("of", &[]), ("is", &[])], "States"),
            sent: Counter("t_sent_bytes_total", &[("port", &["a", "b"])], "Bytes sent"),
        }
    }

    fn series(few: &Few) -> Vec<String> {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(few.clone()));
        let text = exposition::prometheus(&registry).expect("it encodes");
        text.lines().filter(|line| !line.starts_with("# HELP")).map(str::to_owned).collect()
    }

    #[test]
    fn series_with_known_labels_start_at_zero_and_can_be_removed() {
        let few = Few::default();
        assert_eq!(few.declared().len(), 3);
        few.sent.with(["a"]).inc_by(3);
        let types =
            ["# TYPE t_gets_total counter", "# TYPE t_state gauge", "# TYPE t_sent_bytes_total counter"];
        let sent = [r#"t_sent_bytes_total{port="a"} 3"#, r#"t_sent_bytes_total{port="b"} 0"#];
        assert_eq!(series(&few), [&types[..], &sent].concat());
        few.begin(&["g"]);
        few.gets.with(["h", "hit"]).inc();
        let gets = [r#"t_gets_total{group="g",end="hit"} 0"#, r#"t_gets_total{group="g",end="miss"} 0"#];
        let other = [r#"t_gets_total{group="h",end="hit"} 1"#];
        assert_eq!(series(&few), [&types[..1], &gets, &other, &types[1..], &sent].concat());
        few.end(&["g"]);
        assert_eq!(series(&few), [&types[..1], &other, &types[1..], &sent].concat());
    }

    #[test]
    fn only_series_with_the_given_labels_are_replaced() {
        let few = Few::default();
        few.state.with(["x", "old"]).set(1);
        few.state.with(["y", "old"]).set(1);
        few.state.replace(&["x"], [(vec!["x".into(), "new".into()], Default::default())]);
        assert_eq!(series(&few)[2..4], [r#"t_state{of="x",is="new"} 0"#, r#"t_state{of="y",is="old"} 1"#]);
    }
}
