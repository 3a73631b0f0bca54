//! Reads the metrics of nodes, which show whether a phase has done its work.

use std::net::SocketAddr;

use anyhow::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The responses of some admin ports.
pub(crate) struct Metrics(String);

impl Metrics {
    pub(crate) async fn read(nodes: impl IntoIterator<Item = SocketAddr>) -> Result<Self> {
        let mut text = String::new();
        for admin in nodes {
            let mut stream = TcpStream::connect(admin).await?;
            stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
            stream.read_to_string(&mut text).await?;
        }
        Ok(Self(text))
    }

    /// The sum of the series that match a name and, after spaces, some label values: `groupcache_gets_total rows main`.
    pub(crate) fn sum(&self, selector: &str) -> f64 {
        let mut words = selector.split(' ');
        let name = words.next();
        let labels: Vec<String> = words.map(|value| format!("=\"{value}\"")).collect();
        let mut sum = 0.0;
        for (series, value) in self.0.lines().filter_map(|line| line.rsplit_once(' ')) {
            if series.split('{').next() == name && labels.iter().all(|label| series.contains(label)) {
                sum += value.parse().unwrap_or(0.0);
            }
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_series_with_the_name_and_all_labels_are_added() {
        let text = r#"# HELP gets 9
gets{group="rows",result="main"} 1
gets{group="rows",result="load"} 2
gets{group="rows2",result="main"} 4
gets_failed{group="rows",result="main"} 8
gets{group="rows",result="main"} 16
ready 1
"#;
        let metrics = Metrics(text.to_owned());
        assert_eq!(metrics.sum("gets rows main"), 17.0);
        assert_eq!(metrics.sum("gets"), 23.0);
        assert_eq!(metrics.sum("ready"), 1.0);
    }
}
