//! The name and the duration of a scenario, and the line that it prints at its end.

use std::time::{Duration, Instant};

/// A running scenario. It measures the time from its creation.
#[derive(Debug)]
pub struct Scenario {
    name: &'static str,
    started: Instant,
}

impl Scenario {
    /// Starts the scenario of this name.
    #[must_use]
    pub fn begin(name: &'static str) -> Self {
        Self { name, started: Instant::now() }
    }

    /// Prints the name, the summary and the duration of the scenario.
    pub fn end(self, summary: &str) {
        println!("\nscenario {}: {summary} [{:.1} s]", self.name, self.started.elapsed().as_secs_f64());
    }
}

/// A number with separators, such as `1,000`.
#[must_use]
pub fn format_count(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// A duration with a unit, such as `3.2 s` or `12 ms`.
#[must_use]
pub fn format_time(time: Duration) -> String {
    if time < Duration::from_secs(1) {
        format!("{} ms", time.as_millis())
    } else {
        format!("{:.1} s", time.as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_durations_are_human_readable() {
        assert_eq!(
            (format_count(7), format_count(1000), format_count(1_234_567)),
            ("7".into(), "1,000".into(), "1,234,567".into())
        );
        assert_eq!(format_time(Duration::from_millis(12)), "12 ms");
        assert_eq!(format_time(Duration::from_millis(3210)), "3.2 s");
    }
}
