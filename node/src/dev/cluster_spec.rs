//! Reads the cluster file: a `CacheCluster` and the Secrets it references.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use groupcache_control::configuration::{settings, to_wire};
use groupcache_control::secrets::{self, Values as Files};
use groupcache_proto::cluster::Configuration;
use groupcache_settings::Settings;
use groupcache_tls::credentials::{CHAIN_FILE, KEY_FILE};
use groupcache_tls::server_certificate::ServerCertificate;
use serde_json::Value;

use crate::start::cluster_object::{self, ClusterFile, Rules};
use crate::start::config_file::{self, ShortFile};

/// Fields of a spec that have no effect here, because they are about pods and Services.
const ONLY_IN_KUBERNETES: [&str; 13] = [
    "balancedService",
    "drainSeconds",
    "image",
    "imagePullPolicy",
    "imagePullSecrets",
    "managementState",
    "monitoring",
    "networkPolicy",
    "podDisruptionBudget",
    "podMetadata",
    "podOverrides",
    "scheduling",
    "serviceMetadata",
];

/// The least memory limit of a node whose file has none. The host's memory would not do, because all nodes share it.
const DEFAULT_MEMORY_LIMIT: u64 = 256 << 20;

/// The desired state of a cluster.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ClusterSpec {
    pub(super) name: String,
    pub(super) replicas: usize,
    pub(super) configuration: Configuration,
    /// The memory limit of each node, in bytes.
    pub(super) memory_limit: u64,
    pub(super) cache_percent: u32,
    /// The tokens of callers; `None`: no token is required.
    pub(super) tokens: Option<Files>,
    /// Whether there is a port for Redis clients.
    pub(super) redis: bool,
    /// The data port's certificate; `None`: the port does not use TLS.
    pub(super) certificate: Option<Files>,
    /// The values of Secrets for databases and loaders.
    pub(super) secrets: Files,
    /// The fields of the file that have no effect here.
    pub(super) without_effect: Vec<&'static str>,
    /// Settings that are valid, but probably mistakes.
    pub(super) warnings: Vec<String>,
    /// The object with the CRD's defaults applied.
    object: Value,
}

impl ClusterSpec {
    /// True if the URL of an HTTP loader has this port. The host may be written in several ways.
    pub(super) fn calls_port(&self, port: u16) -> bool {
        let port = format!(":{port}/");
        let loaders = settings(&self.configuration).unwrap_or_default().loaders;
        loaders.iter().filter_map(|loader| loader.http.as_ref()).any(|http| http.url.contains(&port))
    }
}

/// Local addresses of loaders that have another address in the cluster, by the loader's name.
pub(super) type LoaderAddresses = BTreeMap<String, String>;

/// Validates a file for `dev` or `--config`, and returns its warnings. The Secrets that it names may be missing.
///
/// # Errors
/// As [`read`].
pub(super) fn check(text: &str) -> anyhow::Result<Vec<String>> {
    let documents = cluster_object::documents(text)?;
    if let Some(ShortFile { settings, warnings }) = config_file::short_form(&documents)? {
        // The checks of a node that starts with this file. Its memory limit is a flag, and unknown here.
        return match groupcache_member::configuration::check(&to_wire(&settings), u64::MAX) {
            Ok(_) => Ok(warnings),
            Err(errors) => bail!("the configuration is invalid:\n* {}", errors.join("\n* ")),
        };
    }
    let file = cluster_object::read(documents, None, Rules::Kubernetes)?;
    file.configuration()?;
    let mut warnings = warnings(&file);
    for name in secret_names(&file) {
        if let Some(found) = find_secret(&file.documents, name)
            && let Err(error) = secret_files(found, name)
        {
            warnings.push(error.to_string());
        }
    }
    Ok(warnings)
}

fn warnings(file: &ClusterFile) -> Vec<String> {
    let mut warnings = file.warnings();
    if file.memory_limit().is_none() && !file.settings.groups.is_empty() {
        warnings.push(format!(
            "resources.limits.memory is not set, which Kubernetes requires: dev gives each node {}Mi, and a node \
             with --config takes --memory-limit, or the memory of its container or host",
            default_memory_limit(&file.settings) >> 20
        ));
    }
    warnings
}

/// Enough for the budgets of the groups, in whole MiB.
fn default_memory_limit(settings: &Settings) -> u64 {
    let percent = u64::from(settings.memory.cache_percent.unsigned_abs().max(1));
    let needed = settings.budgets().div_ceil(percent).saturating_mul(100);
    needed.next_multiple_of(1 << 20).max(DEFAULT_MEMORY_LIMIT)
}

/// Reads a file; `before` is its previous content.
///
/// # Errors
/// All validation errors, formatted as an API server would.
pub(super) fn read(
    text: &str,
    addresses: &LoaderAddresses,
    before: Option<&ClusterSpec>,
) -> anyhow::Result<ClusterSpec> {
    let documents = cluster_object::documents(text)?;
    let mut file = cluster_object::read(documents, before.map(|before| &before.object), Rules::Node)?;
    replace_addresses(&mut file.settings, addresses)?;
    let configuration = file.configuration()?;
    let spec = &file.checked["spec"];
    let written = &file.object["spec"];
    let tokens = match &file.settings.access {
        Some(access) => Some(secret(&file.documents, &access.secret_name)?),
        None => None,
    };
    Ok(ClusterSpec {
        name: file.object["metadata"]["name"].as_str().unwrap_or_default().to_owned(),
        replicas: usize::try_from(spec["replicas"].as_u64().unwrap_or_default())?,
        configuration,
        memory_limit: file.memory_limit().unwrap_or_else(|| default_memory_limit(&file.settings)),
        cache_percent: u32::try_from(file.settings.memory.cache_percent)?,
        tokens,
        redis: spec["redis"].is_object(),
        certificate: certificate(&file)?,
        secrets: values(&file.documents, &file.settings)?,
        without_effect: ONLY_IN_KUBERNETES.into_iter().filter(|field| written.get(field).is_some()).collect(),
        warnings: warnings(&file),
        object: file.checked,
    })
}

fn certificate_secret(file: &ClusterFile) -> Option<&str> {
    file.checked["spec"]["tls"]["data"]["secretName"].as_str()
}

/// The certificate of the data port, if it uses TLS.
fn certificate(file: &ClusterFile) -> anyhow::Result<Option<Files>> {
    let Some(name) = certificate_secret(file) else { return Ok(None) };
    let files = secret(&file.documents, name)?;
    let chain = files.get(CHAIN_FILE).map_or(&[][..], Vec::as_slice);
    let key = files.get(KEY_FILE).map_or(&[][..], Vec::as_slice);
    ServerCertificate::from_pem(chain, key).context("the Secret of tls.data")?;
    Ok(Some(files))
}

/// The Secrets that `dev` reads.
fn secret_names(file: &ClusterFile) -> BTreeSet<&str> {
    let mut names: BTreeSet<&str> = file.settings.secrets().into_iter().map(|wanted| wanted.secret).collect();
    names.extend(file.settings.access.as_ref().map(|access| access.secret_name.as_str()));
    names.extend(certificate_secret(file));
    names
}

/// Replaces the addresses of loaders and databases: those of the cluster's Services are not valid here.
fn replace_addresses(
    Settings { loaders, databases, .. }: &mut Settings,
    addresses: &LoaderAddresses,
) -> anyhow::Result<()> {
    let mut unknown: Vec<&str> = addresses.keys().map(String::as_str).collect();
    for loader in loaders {
        let Some(address) = addresses.get(&loader.name) else { continue };
        unknown.retain(|other| *other != loader.name);
        if let Some(grpc) = &mut loader.grpc {
            grpc.target.clone_from(address);
        }
        if let Some(http) = &mut loader.http {
            let (scheme, rest) = http.url.split_once("://").context("a URL has a scheme")?;
            let path = rest.split_once('/').map_or("", |(_, path)| path);
            http.url = format!("{scheme}://{address}/{path}");
        }
        if let Some(sql) = &loader.sql {
            let queried = databases.iter_mut().filter(|database| database.name == sql.database);
            queried.for_each(|database| {
                database.address = Some(address.clone());
                database.feed_address = None;
            });
        }
    }
    // A database may only have a change feed, and no loader that queries it.
    for database in databases.iter_mut().filter(|database| unknown.contains(&database.name.as_str())) {
        database.address = Some(addresses[&database.name].clone());
        database.feed_address = None;
    }
    unknown.retain(|name| !databases.iter().any(|database| database.name == *name));
    ensure!(
        unknown.is_empty(),
        "--loader names {}, which is not an entry of loaders or databases",
        unknown.join(", ")
    );
    Ok(())
}

/// The values for databases and loaders, from Secrets of the same file.
fn values(documents: &[Value], settings: &Settings) -> anyhow::Result<Files> {
    let names = settings.secrets().into_iter().map(|wanted| wanted.secret);
    let found: BTreeMap<&str, Files> =
        names.map(|name| Ok((name, secret(documents, name)?))).collect::<anyhow::Result<_>>()?;
    let (values, errors) = secrets::collect(settings, |name| found.get(name));
    if !errors.is_empty() {
        bail!("{}", errors.join("; "));
    }
    Ok(values)
}

/// The content of a Secret in the same file.
fn secret(documents: &[Value], name: &str) -> anyhow::Result<Files> {
    let found = find_secret(documents, name)
        .with_context(|| format!("the Secret {name} is missing: add it to the file with the CacheCluster"))?;
    secret_files(found, name)
}

fn find_secret<'a>(documents: &'a [Value], name: &str) -> Option<&'a Value> {
    documents.iter().find(|one| one["kind"] == "Secret" && one["metadata"]["name"] == name)
}

fn secret_files(found: &Value, name: &str) -> anyhow::Result<Files> {
    let mut files = Files::new();
    for (file, text) in found["data"].as_object().into_iter().flatten() {
        // Like Kubernetes, accept the line breaks that the `base64` command writes.
        let bytes = text.as_str().and_then(|text| BASE64.decode(text.trim().replace(['\r', '\n'], "")).ok());
        files.insert(
            file.clone(),
            bytes.with_context(|| format!("data.{file} of the Secret {name} is not base64"))?,
        );
    }
    // As in Kubernetes, `stringData` takes precedence over `data`.
    for (file, text) in found["stringData"].as_object().into_iter().flatten() {
        ensure!(
            text.is_string() || text.is_null(),
            "stringData.{file} of the Secret {name} is not a string: put it in quotes"
        );
        files.insert(file.clone(), text.as_str().unwrap_or_default().as_bytes().to_vec());
    }
    for file in files.keys() {
        // The same rule as in Kubernetes. A name with a slash would lead to another directory.
        let is_valid =
            !file.starts_with('.') && file.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
        ensure!(
            is_valid,
            "the key {file:?} of the Secret {name} must be of [A-Za-z0-9._-] and must not start with '.'"
        );
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::start::file_text;

    const VALID_FILE: &str = "
apiVersion: groupcache.dev/v1alpha1
kind: CacheCluster
metadata: { name: shop }
spec:
  replicas: 2
  drainSeconds: 5
  resources: { limits: { memory: 256Mi } }
  groups: [{ name: users, maxBytes: 64Mi, ttlSeconds: 60 }]
  loaders: [{ name: people, http: { url: 'http://people.shop.svc/users/{key}' } }]
";

    fn parse(text: &str) -> Result<ClusterSpec, String> {
        read(text, &LoaderAddresses::new(), None).map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn a_cluster_may_be_among_other_objects_or_a_spec_alone() {
        let shop = parse(&format!("kind: Service\n---{VALID_FILE}")).unwrap();
        assert_eq!((shop.name.as_str(), shop.replicas, shop.memory_limit), ("shop", 2, 256 << 20));
        assert_eq!(settings(&shop.configuration).unwrap().groups[0].ttl_seconds.unwrap().millis(), 60_000);
        assert_eq!(shop.without_effect, ["drainSeconds"]);
        let spec = VALID_FILE.split_once("spec:\n").unwrap().1;
        assert_eq!(parse(spec).unwrap().configuration, shop.configuration);
        let list = json!({"kind": "List", "items": file_text::parse(VALID_FILE).unwrap()});
        assert_eq!(parse(&list.to_string()).unwrap().configuration, shop.configuration);
    }

    #[test]
    fn errors_have_the_form_of_kubectl() {
        let error =
            parse(&VALID_FILE.replace("ttlSeconds: 60", "ttlSeconds: 0, negativeTtl: 1")).unwrap_err();
        assert_eq!(
            error,
            "the CacheCluster \"shop\" is invalid:\n\
             * unknown field \"spec.groups[0].negativeTtl\"\n  \
             hint: did you mean negativeTtlSeconds? It is a number of seconds\n\
             * spec.groups[0].ttlSeconds: Invalid value: 0: spec.groups[0].ttlSeconds in body should be greater than or equal to 1"
        );
        assert!(parse("kind: Service").unwrap_err().contains("no object of the kind CacheCluster"));
        assert!(parse(&format!("{VALID_FILE}---{VALID_FILE}")).unwrap_err().contains("2 CacheClusters"));
        let old = parse(&VALID_FILE.replace("v1alpha1", "v1")).unwrap_err();
        assert!(old.contains("it must be \"groupcache.dev/v1alpha1\""), "{old}");
    }

    #[test]
    fn a_file_without_a_cluster_is_told_what_it_has() {
        for (text, expected) in [
            ("# nothing\n", "it is empty"),
            ("hello", "it is neither one CacheCluster nor one spec"),
            (&VALID_FILE.replace("kind: CacheCluster", "kind: Cachecluster"), r#"only of ["Cachecluster"]"#),
            (&VALID_FILE.replace("kind: CacheCluster", ""), "write `kind: CacheCluster`"),
            ("spec: {replicas: 1}", "write `kind: CacheCluster`"),
            (&VALID_FILE.replace("apiVersion", "# "), "has no apiVersion"),
            (
                &VALID_FILE.replace("metadata", "# "),
                "the CacheCluster is invalid:\n* metadata.name: Required",
            ),
            ("replicas: many", "the spec is invalid:\n* spec.replicas"),
            ("resources: 256Mi", "the spec is invalid:\n* spec.resources: Invalid value"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn only_the_check_of_a_whole_object_needs_a_memory_limit() {
        let object = VALID_FILE.replace("resources", "# ");
        let error = format!("{:#}", check(&object).unwrap_err());
        assert!(error.contains("resources.limits.memory must be set") && error.contains("hint"), "{error}");
        let running = parse(&object).unwrap();
        assert_eq!(running.memory_limit, 256 << 20);
        assert!(running.warnings[0].contains("which Kubernetes requires"), "{:?}", running.warnings);

        let spec = object.split_once("spec:\n").unwrap().1;
        assert!(check(spec).unwrap()[0].contains("dev gives each node 256Mi"));
        assert_eq!(parse(spec).unwrap().memory_limit, 256 << 20);
        let large = parse(&spec.replace("64Mi", "1Gi")).unwrap();
        let memory = groupcache_member::memory::Memory::detect(Some(large.memory_limit), large.cache_percent);
        assert!((1 << 30..1025 << 20).contains(&memory.groups), "{memory:?}");
    }

    /// Catches: a password of digits that becomes an empty one.
    #[test]
    fn the_values_of_a_secret_are_read_as_by_kubernetes() {
        let spec = "access: { secretName: tokens, tokens: [{ name: app, verbs: [Get] }] }";
        let file =
            |fields: &str| format!("{spec}\n---\nkind: Secret\nmetadata: {{ name: tokens }}\n{fields}");

        let wrapped = parse(&file("data:\n  app: |\n    YWJj\n    ZGVm\n")).unwrap();
        assert_eq!(wrapped.tokens.unwrap()["app"], b"abcdef");
        let digits = file("stringData: { app: 1234567890123456 }");
        let expected = "stringData.app of the Secret tokens is not a string: put it in quotes";
        assert_eq!(parse(&digits).unwrap_err(), expected);
        assert_eq!(check(&digits).unwrap(), [expected]);
    }

    #[test]
    fn a_likely_typo_in_a_url_is_a_warning() {
        assert_eq!(check(&VALID_FILE.replace("{key}", "{+key}")).unwrap(), Vec::<String>::new());
        let warnings = check(&VALID_FILE.replace("{key}", "${key}")).unwrap();
        assert!(warnings[0].starts_with("loaders[people].http.url has `$` before"), "{warnings:?}");
    }

    #[test]
    fn a_missing_space_after_a_colon_is_a_warning() {
        let file = VALID_FILE.replace("ttlSeconds: 60", "ttlSeconds:60");
        for warnings in [check(&file).unwrap(), parse(&file).unwrap().warnings] {
            assert!(warnings[0].starts_with("\"spec.groups[0].ttlSeconds:60\" is read as"), "{warnings:?}");
        }
    }

    #[test]
    fn the_short_form_of_a_config_file_can_be_checked() {
        let short = r#"{"groups": [{"name": "users", "loader": "people", "maxBytes": "64Mi", "ttl": "5m"}],
            "loaders": [{"name": "people", "http": {"url": "http://people/{key}"}}],
            "access": {"tokens": [{"name": "shop", "verbs": ["Get"]}]}}"#;

        assert_eq!(check(short).unwrap(), Vec::<String>::new());
        assert_eq!(check(&short.replace("{key}", "${key}")).unwrap().len(), 1);
        for (from, to, expected) in [
            (r#""loader": "people""#, r#""loader": "nobody""#, "nobody"),
            (r#""ttl""#, r#""tll""#, "unknown field \"tll\""),
            (r#""ttl""#, r#""ttl": "1m", "ttl""#, "duplicate"),
        ] {
            let error = format!("{:#}", check(&short.replace(from, to)).unwrap_err());
            assert!(error.contains(expected), "{to}: {error}");
        }
    }

    #[test]
    fn the_address_of_a_loader_can_be_replaced() {
        let addresses = |name: &str| LoaderAddresses::from([(name.to_owned(), "127.0.0.1:9000".to_owned())]);
        let moved = read(VALID_FILE, &addresses("people"), None).unwrap();
        assert!(moved.configuration.settings.contains("http://127.0.0.1:9000/users/{key}"));
        let error = read(VALID_FILE, &addresses("nobody"), None).unwrap_err().to_string();
        assert!(error.contains("--loader names nobody"), "{error}");
    }

    /// Catches: a login in what the nodes store and send.
    #[test]
    fn a_database_has_its_login_in_the_same_file_and_its_address_from_the_loader() {
        let example = include_str!("../../../examples/postgres/cachecluster.yaml");
        let addresses = LoaderAddresses::from([("users".to_owned(), "127.0.0.1:5432".to_owned())]);
        let spec = read(example, &addresses, None).unwrap();
        let [user, password] =
            ["username", "password"].map(|key| &*spec.secrets[&format!("shop-login_{key}")]);
        assert_eq!((user, password), (&b"cache"[..], &b"change-me"[..]));
        let sent = format!("{:?}", spec.configuration);
        assert!(sent.contains("127.0.0.1:5432") && !sent.contains("change-me"), "{sent}");
        let by_name = LoaderAddresses::from([("shop".to_owned(), "127.0.0.1:5432".to_owned())]);
        assert_eq!(read(example, &by_name, None).unwrap().configuration, spec.configuration);
        let error = parse(&example.replace("  password: change-me\n", "")).unwrap_err();
        assert!(
            error.contains("the Secret shop-login in spec.databases[shop].secretName has no password"),
            "{error}"
        );
    }

    #[test]
    fn the_credentials_of_a_loader_come_from_secrets_in_the_same_file() {
        let example = include_str!("../../../examples/cacheclusters/loader-credentials.yaml");
        let error = parse(example).unwrap_err();
        assert!(error.contains("the Secret billing-certificate is missing"), "{error}");
        let example = example.replace("clientCertificate: { secretName: billing-certificate }", "");
        let secrets = parse(&example).unwrap().secrets;
        assert_eq!(secrets.keys().collect::<Vec<_>>(), ["billing-access_api-key", "billing-access_token"]);
        assert_eq!(secrets["billing-access_token"], b"change-me");
    }

    /// Catches: a Secret that stops all nodes as soon as they use it.
    #[test]
    fn an_invalid_secret_is_rejected_with_the_file() {
        let secured = format!("{VALID_FILE}  tls: {{ data: {{ secretName: web }} }}\n");
        for (data, error) in [
            ("tls.crt: none, tls.key: none", "the Secret of tls.data: tls.crt holds no PEM certificate"),
            ("a/b: text", "the key \"a/b\" of the Secret web must be of"),
        ] {
            let secret = format!("---\nkind: Secret\nmetadata: {{ name: web }}\nstringData: {{ {data} }}\n");
            let refused = parse(&format!("{secured}{secret}")).unwrap_err();
            assert!(refused.contains(error), "{refused}");
        }
    }

    #[test]
    fn tokens_come_from_the_secret_in_the_file() {
        let with_access = format!(
            "{VALID_FILE}  access: {{ secretName: tokens, tokens: [{{ name: app, verbs: [Get] }}] }}\n"
        );
        assert!(parse(&with_access).unwrap_err().contains("the Secret tokens is missing"));
        check(&with_access).unwrap();
        let secret = "---\nkind: Secret\nmetadata: { name: tokens }\nstringData: { app: 0123456789abcdef }\ndata: { old: YWJj }\n";
        let tokens = parse(&format!("{with_access}{secret}")).unwrap().tokens.unwrap();
        assert_eq!(
            (tokens["app"].as_slice(), tokens["old"].as_slice()),
            (&b"0123456789abcdef"[..], &b"abc"[..])
        );
    }
}
