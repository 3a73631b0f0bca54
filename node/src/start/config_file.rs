//! The configuration file (`--config`) with the groups and loaders of a node that runs without Kubernetes.

mod short;

use std::path::Path;

use anyhow::{Context, bail};
use groupcache_control::configuration::to_wire;
use groupcache_proto::cluster::Configuration;
use groupcache_settings::Settings;
use groupcache_settings::group::Group;
use serde_json::Value;

use crate::start::cluster_object::{self, Rules};
use crate::start::file_text;
use crate::start::stray_fields;

/// The contents of a node's configuration file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConfigFile {
    /// The groups, the loaders and the access rules.
    pub configuration: Configuration,
    /// `resources.limits.memory`, if set.
    pub memory_limit: Option<u64>,
    /// `memory.cachePercent`, if set.
    pub cache_percent: Option<u32>,
    /// `tls.data` is set: the data port must use TLS.
    pub secures_data: bool,
    /// `redis` is set: a port for Redis clients is wanted.
    pub opens_redis: bool,
    /// A group has `zoneCopies`, which needs zones in the membership.
    pub has_zone_copies: bool,
    /// Settings that are valid, but probably mistakes.
    pub warnings: Vec<String>,
}

/// The port options that only flags can provide, not the file.
#[derive(Clone, Copy, Debug)]
pub struct PortFlags {
    /// `--token-dir`
    pub tokens: bool,
    /// `--data-tls-dir`
    pub certificate: bool,
    /// `--redis-address`
    pub redis: bool,
}

impl ConfigFile {
    /// Compares the file with the flags. Access rules without tokens would leave a port open that should be closed;
    /// tokens without rules would reject every call.
    ///
    /// # Errors
    /// If a port would be less protected than the file demands, or reject every call.
    pub fn check(&self, flags: PortFlags) -> anyhow::Result<()> {
        match (self.configuration.access.is_some(), flags.tokens) {
            (true, false) => bail!("--config has access rules: --token-dir must say where the tokens are"),
            (false, true) => {
                bail!(
                    "--token-dir is given: --config must say what each token allows, as \"access\". For the file \
                     shop: access: {{secretName: tokens, tokens: [{{name: shop, verbs: [Get, Set, Remove]}}]}}"
                )
            }
            _ => {}
        }
        if self.secures_data && !flags.certificate {
            bail!("--config has tls.data: --data-tls-dir must say where the certificate of the data port is");
        }
        if self.opens_redis && !flags.redis {
            tracing::warn!(
                "--config has redis, but there is no port for its clients: set --redis-address to open one"
            );
        }
        for warning in &self.warnings {
            tracing::warn!("--config: {warning}");
        }
        Ok(())
    }
}

/// Reads a node's configuration file.
///
/// # Errors
/// If it cannot be read or [parsed](parse).
pub fn read(path: &Path) -> anyhow::Result<ConfigFile> {
    file_text::read(path).and_then(|text| parse(&text)).with_context(|| format!("reading {}", path.display()))
}

/// Parses YAML or JSON with a `CacheCluster`, its `spec` alone, or the short form, in which times and sizes have units.
///
/// # Errors
/// If the text is none of these, or is invalid. Further checks run when the snapshot is adopted.
pub fn parse(text: &str) -> anyhow::Result<ConfigFile> {
    let documents = cluster_object::documents(text)?;
    if let Some(ShortFile { settings, warnings }) = short_form(&documents)? {
        return Ok(ConfigFile {
            configuration: without_open_access(to_wire(&settings)),
            warnings,
            ..ConfigFile::default()
        });
    }
    let cluster = cluster_object::read(documents, None, Rules::Node)?;
    // Only an explicit value: the CRD's default is for pods, and lower than that of a node without Kubernetes.
    let cache_percent = &cluster.object["spec"]["memory"]["cachePercent"];
    Ok(ConfigFile {
        configuration: without_open_access(cluster.configuration()?),
        memory_limit: cluster.memory_limit(),
        cache_percent: cache_percent.as_u64().and_then(|percent| percent.try_into().ok()),
        secures_data: cluster.checked["spec"]["tls"]["data"].is_object(),
        opens_redis: cluster.checked["spec"]["redis"].is_object(),
        has_zone_copies: cluster.settings.groups.iter().any(Group::has_zone_copies),
        warnings: cluster.warnings(),
    })
}

/// A file in the short form.
pub(crate) struct ShortFile {
    /// Not yet validated.
    pub(crate) settings: Settings,
    /// What is valid, but probably a mistake.
    pub(crate) warnings: Vec<String>,
}

/// Reads a file in the short form; `None` if it has another form.
///
/// # Errors
/// If a field is unknown, or its value has the wrong type.
pub(crate) fn short_form(documents: &[Value]) -> anyhow::Result<Option<ShortFile>> {
    let [document] = documents else { return Ok(None) };
    if !short::is_short(document) {
        return Ok(None);
    }
    let settings = short::parse(document)?;
    let mut warnings = stray_fields::warnings(document, &short::field_names(), "");
    warnings.extend(settings.warnings());
    Ok(Some(ShortFile { settings, warnings }))
}

/// Drops an `access` that opens the port to all: without rules in the file, the node's flags decide.
fn without_open_access(configuration: Configuration) -> Configuration {
    Configuration { access: configuration.access.filter(|access| !access.open), ..configuration }
}

#[cfg(test)]
mod tests {
    use groupcache_control::configuration::settings;
    use groupcache_settings::group::OnQuorumLoss;

    use super::*;

    #[test]
    fn a_spec_whose_groups_have_no_loader_is_not_taken_for_the_short_form() {
        let spec = "
resources: { limits: { memory: 256Mi } }
groups: [{ name: pages, loader: None, copies: 2, eviction: Allowed, maxBytes: 64Mi }]
loaders: []
";
        let own = parse(spec).unwrap();
        assert!(own.configuration.settings.contains(r#""copies":2"#), "{}", own.configuration.settings);
        for (from, to, expected) in [
            ("copies: 2", "copies: 3", "copies"),
            ("copies: 2", "loaderName: people", "must have no loaderName"),
            ("loader: None", "mode: Replicated", "copies must be set only with"),
            ("copies: 2", "negativeTtlSeconds: 5", "they only affect loads"),
        ] {
            let error = format!("{:#}", parse(&spec.replace(from, to)).unwrap_err());
            assert!(error.contains(expected), "{to}: {error}");
        }
    }

    #[test]
    fn a_key_value_group_states_whether_it_may_lose_data() {
        let with =
            |fields: &str| parse(&format!("loaders: []\ngroups: [{{name: a, maxBytes: 8Mi, {fields}}}]"));
        let owned = ["eviction: Allowed and copies: 1", "eviction: Forbidden and copies: 2"];
        let replicated = ["eviction: Allowed for a cache", "eviction: Forbidden for sessions"];
        for (fields, choices, missing) in [
            ("loader: None", owned, "eviction: Allowed, copies: 1"),
            ("loader: None, copies: 2", owned, "eviction: Forbidden"),
            ("loader: None, eviction: Forbidden", owned, "copies: 2"),
            ("mode: Replicated", replicated, "eviction: Allowed"),
            ("mode: Replicated, loader: None", replicated, "eviction: Forbidden"),
        ] {
            let error = with(fields).unwrap_err().to_string();
            assert!(choices.iter().all(|choice| error.contains(choice)), "{fields}: {error}");
            with(&format!("{fields}, {missing}")).unwrap();
        }
    }

    #[test]
    fn a_file_is_a_spec_a_whole_object_or_the_short_form() {
        let short = r#"{"groups": [{"name": "users", "loader": "people", "maxBytes": "64Mi", "ttl": "1m"}],
            "loaders": [{"name": "people", "http": {"url": "http://people/{key}"}}]}"#;
        let spec = "
resources: { limits: { memory: 256Mi } }
groups: [{ name: users, maxBytes: 64Mi, ttlSeconds: 60 }]
loaders: [{ name: people, http: { url: 'http://people/{key}' } }]
";
        let object = format!(
            "apiVersion: groupcache.dev/v1alpha1\nkind: CacheCluster\nmetadata: {{ name: c }}\nspec:{}",
            spec.replace('\n', "\n  ").trim_end()
        );
        for (text, limit) in [(short, None), (spec, Some(256 << 20)), (&object, Some(256 << 20))] {
            let own = parse(text).unwrap();
            let group = settings(&own.configuration).unwrap().groups.remove(0);
            assert_eq!(group.ttl_seconds.unwrap().millis(), 60_000);
            assert_eq!(group.max_bytes.whole(), Some(64 << 20));
            assert_eq!(group.loader_name.as_deref(), Some("people"));
            // As in an application that embeds the cache.
            let embedded = groupcache_cluster::settings::Settings::new("users", 64 << 20);
            assert_eq!(group.hot_cache_percent.unsigned_abs(), embedded.hot_percent, "{text}");
            assert_eq!((own.memory_limit, own.configuration.access), (limit, None), "{text}");
        }
        let error = parse(&spec.replace("ttlSeconds", "ttl")).unwrap_err().to_string();
        assert!(error.contains("unknown field \"spec.groups[0].ttl\""), "{error}");
    }

    #[test]
    fn the_memory_limit_may_come_from_elsewhere() {
        let groups = "groups: [{name: a, loader: Caller}, {name: b, loader: None, copies: 1, eviction: Allowed, maxBytes: 64Gi}]";
        let header = "apiVersion: groupcache.dev/v1alpha1\nkind: CacheCluster\nmetadata: {name: c}";
        let expected = parse(groups).unwrap();
        assert_eq!(expected.memory_limit, None);
        for resources in ["null", "{}", "{limits: null}", "{limits: {cpu: 1}}", "{requests: {memory: 1Gi}}"] {
            let spec = format!("{{resources: {resources}, {groups}}}");
            assert_eq!(parse(&spec).unwrap(), expected, "{spec}");
            assert_eq!(parse(&format!("{header}\nspec: {spec}")).unwrap(), expected, "{spec}");
        }

        let check = groupcache_member::configuration::check;
        assert!(check(&expected.configuration, 65 << 30).is_ok());
        let errors = check(&expected.configuration, 1 << 30).unwrap_err();
        assert!(errors[0].contains("this node has only"), "{errors:?}");
    }

    #[test]
    fn a_spec_that_names_its_loader_in_the_wrong_field_is_not_taken_for_the_short_form() {
        let loaders = "loaders: [{name: people, http: {url: 'http://people/{key}'}}]";
        for rest in [
            "replicas: 3\ngroups: [{name: users, loader: people}]",
            "groups: [{name: users, loader: people, ttlSeconds: 60}]",
        ] {
            let error = parse(&format!("{loaders}\n{rest}")).unwrap_err().to_string();
            assert!(error.contains("write loaderName: people"), "{error}");
        }
    }

    #[test]
    fn the_short_form_warns_only_about_the_empty_fields_that_it_does_not_know() {
        let document = serde_json::json!({
            "groups": [{"name": "users", "loader": "people", "maxBytes": "64Mi", "ttl": null, "negativeTt": null}],
            "loaders": [{"name": "people", "http": {"url": "http://people/{key}"}}],
        });
        let warnings = short_form(&[document]).unwrap().unwrap().warnings;
        let ignored: Vec<_> = warnings.iter().filter(|warning| warning.contains("without a value")).collect();
        assert_eq!(ignored.len(), 1, "{warnings:?}");
        assert!(ignored[0].contains("did you mean negativeTtl?"), "{warnings:?}");
    }

    /// Catches: a TTL that is dropped silently.
    #[test]
    fn a_missing_space_after_a_colon_is_named_in_a_warning_or_in_the_error() {
        let loaders = "loaders: [{name: people, http: {url: 'http://people/{key}'}}]";
        for group in ["ttlSeconds:60", "loader: people, ttl:60s"] {
            let file =
                parse(&format!("{loaders}\ngroups: [{{name: users, maxBytes: 8Mi, {group}}}]")).unwrap();
            assert!(file.warnings[0].ends_with("put a space after the colon"), "{:?}", file.warnings);
        }
        let error = parse("groups: [{name: users, loader:Caller}]").unwrap_err().to_string();
        assert!(error.contains("\"spec.groups[0].loader:Caller\" is read as a field"), "{error}");
    }

    /// Catches: a file in UTF-16 or with a byte-order mark, as some editors on Windows save it, that is read as
    /// UTF-8.
    #[test]
    fn a_file_may_be_utf_8_or_utf_16() {
        let text = "
resources: { limits: { memory: 256Mi } }
groups: [{ name: users, maxBytes: 64Mi, onQuorumLoss: ServeStale }]
loaders: [{ name: people, http: { url: 'http://people/{key}' } }]
";
        let wide = text.encode_utf16().flat_map(u16::to_le_bytes);
        let folder = tempfile::tempdir().unwrap();
        for bytes in [
            text.as_bytes().to_vec(),
            [b"\xEF\xBB\xBF", text.as_bytes()].concat(),
            b"\xFF\xFE".iter().copied().chain(wide).collect(),
        ] {
            let file = folder.path().join("groups.yaml");
            std::fs::write(&file, bytes).unwrap();
            let groups = settings(&read(&file).unwrap().configuration).unwrap().groups;
            assert_eq!(groups[0].on_quorum_loss, OnQuorumLoss::ServeStale);
        }
    }

    /// Catches: a port that is open although the file has rules for it, or a setting that is ignored silently.
    #[test]
    fn settings_that_need_a_flag_are_rejected_without_it() {
        let spec = "
resources: { limits: { memory: 256Mi } }
memory: { cachePercent: 50 }
groups: [{ name: users, maxBytes: 64Mi }]
loaders: [{ name: people, http: { url: 'http://people/{key}' } }]
";
        let check = |more: &str, flags: PortFlags| {
            let own = parse(&format!("{spec}{more}")).unwrap();
            assert_eq!(own.cache_percent, Some(50));
            own.check(flags).map_err(|check| check.to_string())
        };
        let none = PortFlags { tokens: false, certificate: false, redis: false };
        let rules = "access: { secretName: tokens, tokens: [{ name: app, verbs: [Get] }] }";
        assert_eq!(check("", none), Ok(()));
        assert_eq!(check("redis: {}", none), Ok(()));
        for (more, flags, flag) in [
            (rules, none, "--token-dir"),
            ("", PortFlags { tokens: true, ..none }, "\"access\""),
            ("tls: { data: { secretName: web } }", none, "--data-tls-dir"),
        ] {
            assert!(check(more, flags).is_err_and(|error| error.contains(flag)), "{more}");
        }
        assert_eq!(check(rules, PortFlags { tokens: true, ..none }), Ok(()));
    }
}
