//! Parses metrics in the text format of Prometheus, and finds and sums their series.

use std::net::SocketAddr;

use anyhow::Result;

use crate::admin;

/// Series and their values at one moment. A series is written as in the text format: `name{label="value"}`.
#[derive(Clone, Debug, Default)]
pub struct Metrics(Vec<(String, f64)>);

impl Metrics {
    /// Parses the body of a response.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let sample = |line: &str| {
            let (series, value) = line.rsplit_once(' ')?;
            // A series without labels may have braces or not.
            Some((series.trim_end_matches("{}").to_owned(), value.parse().ok()?))
        };
        Self(text.lines().filter(|line| !line.starts_with('#')).filter_map(sample).collect())
    }

    /// Reads the series of all these admin ports, as [`admin::get`] does.
    ///
    /// # Errors
    /// When a node does not respond.
    pub fn read(nodes: impl IntoIterator<Item = SocketAddr>) -> Result<Self> {
        let pages = nodes.into_iter().map(|node| admin::get(node, "/metrics"));
        Ok(Self::parse(&pages.collect::<Result<String>>()?))
    }

    /// All series with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, f64)> {
        self.0.iter().map(|(series, value)| (series.as_str(), *value))
    }

    /// The value of the first series with exactly this name and these labels.
    #[must_use]
    pub fn get(&self, series: &str) -> Option<f64> {
        self.iter().find_map(|(other, value)| (other == series).then_some(value))
    }

    /// The sum of the series with this name whose labels contain all these texts. `None` if there is no such series.
    #[must_use]
    pub fn sum(&self, name: &str, labels: &[&str]) -> Option<f64> {
        let matching = self.iter().filter(|(series, _)| {
            let (its_name, its_labels) = series.split_once('{').unwrap_or((series, ""));
            its_name == name && labels.iter().all(|label| its_labels.contains(label))
        });
        matching.map(|(_, value)| value).reduce(|sum, value| sum + value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_are_found_and_summed_by_their_whole_name_and_all_labels() {
        let metrics = Metrics::parse(
            r#"# HELP gets 9
gets{group="a b",result="main"} 1
gets{group="a b",result="load"} 2.5
gets{group="c",result="main"} 4
gets_failed{group="a b",result="main"} 8
ready{} 0
"#,
        );
        assert_eq!(metrics.iter().count(), 5);
        assert_eq!(metrics.get(r#"gets{group="a b",result="load"}"#), Some(2.5));
        assert_eq!(metrics.get("gets"), None);
        assert_eq!(metrics.get("ready"), Some(0.0));
        assert_eq!(metrics.sum("gets", &[]), Some(7.5));
        assert_eq!(metrics.sum("gets", &[r#"result="main""#, r#"group="a b""#]), Some(1.0));
        assert_eq!(metrics.sum("gets", &[r#"group="d""#]), None);
    }
}
