//! Extracts the values that nodes need for databases and loaders from the user's Secrets.

use std::collections::BTreeMap;

use groupcache_settings::Settings;
use groupcache_settings::credentials::value_fault;
use groupcache_settings::database_url::DatabaseUrl;
use groupcache_settings::secret::{SecretKind, SecretUse};
use groupcache_tls::credentials::CertifiedChain;
use groupcache_tls::database::Trusted;

/// The content of a Secret, or of the files that nodes read.
pub type Values = BTreeMap<String, Vec<u8>>;

/// Maximum total size of the values, which is the API server's limit for a Secret.
pub const MAX_BYTES: usize = 1 << 20;

/// Returns the values that these settings need, by file name, and an error message for each unusable Secret. `secret`
/// looks up the content of a Secret.
#[must_use]
pub fn collect<'a>(
    settings: &Settings,
    secret: impl Fn(&str) -> Option<&'a Values>,
) -> (Values, Vec<String>) {
    let mut values = Values::new();
    let mut faults = Vec::new();
    for wanted in settings.secrets() {
        let found = read(&wanted, secret(wanted.secret)).and_then(|found| {
            let new = found.iter().filter(|(file, _)| !values.contains_key(*file));
            let bytes = size(&values) + new.map(|(_, value)| value.len()).sum::<usize>();
            if bytes > MAX_BYTES { Err(TOO_LARGE.to_owned()) } else { Ok(found) }
        });
        match found {
            Ok(found) => values.extend(found),
            Err(why) => faults.push(format!("the Secret {} in spec.{} {why}", wanted.secret, wanted.field)),
        }
    }
    (values, faults)
}

/// The total size of the values, in bytes.
#[must_use]
pub fn size(values: &Values) -> usize {
    values.values().map(Vec::len).sum()
}

const TOO_LARGE: &str = "is too large: the values for all databases and loaders are limited to 1 MiB in total, the maximum size of a Secret";

/// The desired values of a Secret, or why nodes cannot use them.
fn read(wanted: &SecretUse<'_>, secret: Option<&Values>) -> Result<Values, String> {
    let secret = secret.ok_or("does not exist")?;
    let mut found = Values::new();
    for (key, file) in wanted.keys.iter().zip(wanted.files()) {
        let value = secret.get(*key).filter(|value| !value.is_empty());
        found.insert(file, value.ok_or_else(|| format!("has no {key}"))?.clone());
    }
    check(wanted, &found)?;
    Ok(found)
}

fn check(wanted: &SecretUse<'_>, found: &Values) -> Result<(), String> {
    match (wanted.kind, &found.values().collect::<Vec<_>>()[..]) {
        (SecretKind::Header, [value]) => {
            // Nodes also ignore a trailing newline.
            let end =
                value.iter().rposition(|byte| !matches!(byte, b'\n' | b'\r')).map_or(0, |last| last + 1);
            let error = value_fault(&value[..end]);
            error.map_or(Ok(()), |why| Err(format!("has an invalid {}: it {why}", wanted.keys[0])))
        }
        (SecretKind::Certificate, [chain, key]) => {
            let checked =
                CertifiedChain::from_pem(chain, key).and_then(|chain| Ok(chain.validity.check_expiry()?));
            checked.map_err(|error| format!("has no usable certificate: {error}"))
        }
        (SecretKind::DatabaseUrl, [url]) => DatabaseUrl::parse(url)
            .map(drop)
            .map_err(|why| format!("has an invalid {}: it {why}", wanted.keys[0])),
        (SecretKind::Authorities, [pem]) => Trusted::from_pem(pem)
            .map(drop)
            .map_err(|why| format!("has an invalid {}: it {why}", wanted.keys[0])),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use groupcache_tls::authority::Authority;
    use groupcache_tls::identity::{Identity, Role};

    use super::*;

    const TWO: &str = "
databases:
- { name: a, address: 'postgres:1', secretName: first }
- { name: b, address: 'postgres:1', secretName: second }
";

    fn values(entries: &[(&str, &str)]) -> Values {
        entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).into())).collect()
    }

    /// Collects from these Secrets. Returns the names of the files, and the errors.
    fn collected(yaml: &str, secrets: &[(&str, Values)]) -> (Vec<String>, Vec<String>) {
        let settings = serde_yaml::from_str(yaml).expect("settings");
        let (values, faults) =
            collect(&settings, |name| secrets.iter().find(|one| one.0 == name).map(|one| &one.1));
        (values.into_keys().collect(), faults)
    }

    #[test]
    fn only_the_named_values_are_taken_and_an_error_of_one_secret_does_not_affect_others() {
        let login = values(&[("username", "a"), ("password", "b"), ("other", "c")]);
        let (files, faults) = collected(TWO, &[("first", login.clone())]);
        assert_eq!(files, ["first_password", "first_username"]);
        assert_eq!(faults, ["the Secret second in spec.databases[b].secretName does not exist"]);
        for incomplete in [values(&[("username", "a")]), values(&[("username", "a"), ("password", "")])] {
            let faults = collected(TWO, &[("first", incomplete), ("second", login.clone())]).1;
            assert_eq!(faults, ["the Secret first in spec.databases[a].secretName has no password"]);
        }
    }

    /// Catches: a Secret that the API server rejects, so that no value reaches the nodes any more.
    #[test]
    fn values_that_do_not_fit_together_are_left_out_and_reported() {
        let large = values(&[("username", "a"), ("password", &"x".repeat(MAX_BYTES - 1))]);
        let small = values(&[("username", "a"), ("password", "b")]);
        let (files, faults) = collected(TWO, &[("first", large), ("second", small)]);
        assert_eq!(files, ["first_password", "first_username"]);
        assert!(faults[0].starts_with("the Secret second in spec.databases[b].secretName is too large"));
        assert!(!faults[0].contains("xx"));
    }

    /// Catches: a working value that is replaced by one that makes every load fail.
    #[test]
    fn a_value_that_nodes_cannot_use_is_reported_without_its_text() {
        let loader = "
loaders:
- name: a
  grpc: { target: 'a:1' }
  tls: {}
  credentials:
    headers: [{ name: X-Api-Key, valueFrom: { secretName: keys, key: api } }]
    bearerToken: { secretName: keys, key: token }
    clientCertificate: { secretName: mine }
";
        let day = Duration::from_secs(24 * 3600);
        let authority = Authority::generate("ours", SystemTime::now(), day).expect("an authority");
        let issued = authority.issue(&Identity::new("u", Role::Node), SystemTime::now(), day).expect("one");
        let mine = values(&[("tls.crt", &issued.chain_pem), ("tls.key", &issued.key_pem)]);
        let keys = |token: &str| ("keys", values(&[("api", "an api key"), ("token", token)]));
        let (files, faults) = collected(loader, &[keys("some-token\n"), ("mine", mine)]);
        assert_eq!(files, ["keys_api", "keys_token", "mine_tls.crt", "mine_tls.key"]);
        assert_eq!(faults, [""; 0]);
        let mine = values(&[("tls.crt", "nonsense"), ("tls.key", &issued.key_pem)]);
        let (files, faults) = collected(loader, &[keys("some\ntoken"), ("mine", mine)]);
        assert_eq!(files, ["keys_api"]);
        let path = "in spec.loaders[a].credentials";
        assert!(
            faults[0]
                .starts_with(&format!("the Secret keys {path}.bearerToken has an invalid token: it must"))
        );
        assert!(
            faults[1].starts_with(&format!("the Secret mine {path}.clientCertificate has no usable cert"))
        );
        assert!(!faults.concat().contains("some") && !faults.concat().contains("nonsense"), "{faults:?}");
    }
}
