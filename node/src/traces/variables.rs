//! The standard variables of OpenTelemetry that have no flag.
//!
//! As its specification says, an empty variable is unset, names of choices ignore case, and an invalid value is logged
//! and ignored.

use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry_sdk::trace::Sampler;
use percent_encoding::percent_decode_str;

/// The default timeout for exporting one batch, including retries.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Looks up variables.
pub(super) struct Variables<'a>(pub(super) &'a dyn Fn(&str) -> Option<String>);

impl Variables<'_> {
    pub(super) fn text(&self, name: &str) -> Option<String> {
        Some(self.0(name)?.trim().to_owned()).filter(|text| !text.is_empty())
    }

    fn choice(&self, name: &str) -> Option<String> {
        self.text(name).map(|text| text.to_ascii_lowercase())
    }

    fn parsed<T>(&self, name: &str, expected: &str, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let text = self.choice(name)?;
        let parsed = parse(&text);
        if parsed.is_none() {
            tracing::warn!("ignoring {name}: it is {text:?}; use {expected}");
        }
        parsed
    }

    /// Whether the trace context of callers is read and passed on.
    pub(super) fn propagates(&self) -> bool {
        self.choice("OTEL_PROPAGATORS").as_deref() != Some("none")
    }

    /// Whether spans are exported if there is a collector.
    pub(super) fn exports(&self) -> bool {
        let is_disabled = self.parsed("OTEL_SDK_DISABLED", "true or false", |text| text.parse().ok());
        let has_otlp = self.parsed("OTEL_TRACES_EXPORTER", "otlp or none", |list| {
            let has = |name| list.split(',').any(|exporter| exporter.trim() == name);
            (has("otlp") || has("none")).then(|| has("otlp"))
        });
        is_disabled != Some(true) && has_otlp != Some(false)
    }

    /// The sampler. It is asked only about calls that their caller has sampled, so it can only lower the rate.
    pub(super) fn sampler(&self) -> Sampler {
        let ratio = || {
            let parse = |text: &str| text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
            self.parsed("OTEL_TRACES_SAMPLER_ARG", "a number from 0 to 1", parse).unwrap_or(1.0)
        };
        let expected = "always_on, always_off, traceidratio, or one of them after parentbased_";
        let sampler = self.parsed("OTEL_TRACES_SAMPLER", expected, |name| match name {
            "always_off" => Some(Sampler::AlwaysOff),
            "traceidratio" => Some(Sampler::TraceIdRatioBased(ratio())),
            _ => (name == "always_on" || name.starts_with("parentbased_")).then_some(Sampler::AlwaysOn),
        });
        sampler.unwrap_or(Sampler::AlwaysOn)
    }

    /// Whether the collector is called by gRPC; `None`: no protocol is named. `general`: the protocol for all signals.
    pub(super) fn is_grpc(&self, general: Option<&str>) -> Option<bool> {
        let is_grpc = |variables: &Variables<'_>, name| {
            variables.parsed(name, "grpc or http/protobuf", |protocol| match protocol {
                "grpc" => Some(true),
                // Collectors accept both encodings at the same URL.
                "http/protobuf" | "http/json" | "http" => Some(false),
                _ => None,
            })
        };
        is_grpc(self, "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL").or_else(|| {
            is_grpc(
                &Variables(&|_| general.map(str::to_owned)),
                "--otlp-protocol (OTEL_EXPORTER_OTLP_PROTOCOL)",
            )
        })
    }

    /// The timeout for exporting one batch.
    pub(super) fn timeout(&self) -> Duration {
        let parse = |text: &str| text.parse().ok().filter(|millis| *millis > 0).map(Duration::from_millis);
        let timeout = |name| self.parsed(name, "a number of milliseconds", parse);
        timeout("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT")
            .or_else(|| timeout("OTEL_EXPORTER_OTLP_TIMEOUT"))
            .unwrap_or(EXPORT_TIMEOUT)
    }

    /// The attributes of this process. The SDK's own reader does not decode their percent-encoding.
    pub(super) fn resource_attributes(&self) -> Vec<KeyValue> {
        let decoded = |text: &str| Some(percent_decode_str(text.trim()).decode_utf8().ok()?.into_owned());
        let attribute = |pair: &str| {
            let (name, value) = pair.split_once('=')?;
            Some(KeyValue::new(decoded(name)?, decoded(value)?))
        };
        let list = self.text("OTEL_RESOURCE_ATTRIBUTES").unwrap_or_default();
        let pairs = list.split(',').filter(|pair| !pair.trim().is_empty());
        let attributes = pairs.filter_map(|pair| {
            attribute(pair).or_else(|| {
                tracing::warn!("ignoring {pair:?} in OTEL_RESOURCE_ATTRIBUTES: use name=value");
                None
            })
        });
        attributes.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads variables that are written as `NAME=value`, without `OTEL_`, and separated by semicolons.
    fn with(set: &'static str) -> Variables<'static> {
        Variables(Box::leak(Box::new(move |name: &str| {
            let name = format!("{}=", name.strip_prefix("OTEL_")?);
            set.split(';').find_map(|one| one.strip_prefix(&name)).map(str::to_owned)
        })))
    }

    #[test]
    fn the_export_can_be_switched_off() {
        for (set, exports) in [
            ("", true),
            ("SDK_DISABLED=TRUE", false),
            ("SDK_DISABLED=false", true),
            ("SDK_DISABLED=1", true),
            ("TRACES_EXPORTER=None", false),
            ("TRACES_EXPORTER=console, otlp", true),
            ("TRACES_EXPORTER=", true),
        ] {
            assert_eq!(with(set).exports(), exports, "{set}");
        }
    }

    #[test]
    fn a_sampler_can_only_lower_the_rate() {
        for (set, sampler) in [
            ("", "AlwaysOn"),
            ("TRACES_SAMPLER=ALWAYS_OFF", "AlwaysOff"),
            ("TRACES_SAMPLER=parentbased_always_off", "AlwaysOn"),
            ("TRACES_SAMPLER=traceidratio;TRACES_SAMPLER_ARG=0.25", "TraceIdRatioBased(0.25)"),
            ("TRACES_SAMPLER=traceidratio;TRACES_SAMPLER_ARG=25", "TraceIdRatioBased(1.0)"),
            ("TRACES_SAMPLER=xray", "AlwaysOn"),
        ] {
            assert_eq!(format!("{:?}", with(set).sampler()), sampler, "{set}");
        }
    }

    #[test]
    fn the_variables_for_traces_override_those_for_all_signals() {
        for (set, general, is_grpc) in [
            ("", None, None),
            ("", Some("HTTP/Protobuf"), Some(false)),
            ("", Some("thrift"), None),
            ("EXPORTER_OTLP_TRACES_PROTOCOL=http/protobuf", Some("grpc"), Some(false)),
            ("EXPORTER_OTLP_TRACES_PROTOCOL=thrift", Some("grpc"), Some(true)),
        ] {
            assert_eq!(with(set).is_grpc(general), is_grpc, "{set} {general:?}");
        }
        let both = "EXPORTER_OTLP_TIMEOUT=5;EXPORTER_OTLP_TRACES_TIMEOUT=30000";
        assert_eq!(with(both).timeout(), Duration::from_secs(30));
    }

    #[test]
    fn resource_attributes_are_decoded() {
        let set = "RESOURCE_ATTRIBUTES=team=Shop%2C%20Pay, broken,a%3Db = K%C3%A4se,";
        let expected = [KeyValue::new("team", "Shop, Pay"), KeyValue::new("a=b", "Käse")];
        assert_eq!(with(set).resource_attributes(), expected);
    }
}
