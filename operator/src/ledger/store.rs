//! Reads the ledger's ConfigMap, and writes it with compare-and-swap.

use std::collections::BTreeMap;
use std::time::Duration;

use groupcache_control::ledger::Ledger;
use groupcache_crds::CacheCluster;
use groupcache_proto::cluster::SignedSnapshot;
use groupcache_ring::Version;
use groupcache_tls::credentials::Credentials;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::PostParams;
use kube::{Client, ResourceExt};
use prost::Message;

use crate::ledger::signature;
use crate::{names, ownership};

/// The version as text, so that users can read it without decoding the snapshot.
const VERSION_KEY: &str = "version";
const MEMBERSHIP_SINCE_KEY: &str = "membershipSince";
const CONFIGURATION_SINCE_KEY: &str = "configurationSince";
const LONGEST_BOUND_KEY: &str = "longestStalenessBoundMilliseconds";
const MEMBERS_KEY: &str = "members";

/// The ledger as it was read, with the metadata for overwriting it.
#[derive(Clone, Debug, Default)]
pub struct StoredLedger {
    /// The content; `None` if there is no ledger yet, or it is invalid.
    ledger: Option<Ledger>,
    /// The stored snapshot. Its signature was not verified.
    signed: SignedSnapshot,
    /// Why the ledger must not be written: a ConfigMap with its name belongs to something else.
    pub foreign: Option<String>,
    /// The metadata of the ConfigMap; `None` if it must be created.
    metadata: Option<ObjectMeta>,
}

/// Reads the ledger.
///
/// # Errors
/// If the API server does not respond.
pub async fn read(client: &Client, cluster: &CacheCluster) -> kube::Result<StoredLedger> {
    let Some(map) = names::api::<ConfigMap>(client, cluster).get_opt(&names::ledger(cluster)).await? else {
        return Ok(StoredLedger::default());
    };
    if let Some(why) = ownership::foreign_reason(&map.metadata, cluster) {
        let foreign = Some(format!("ConfigMap {} {why}", map.name_any()));
        return Ok(StoredLedger { foreign, ..StoredLedger::default() });
    }
    let (ledger, signed) = match parse(&map) {
        Ok((ledger, signed)) => (Some(ledger), signed),
        Err(error) => {
            tracing::warn!(
                cluster = %cluster.name_any(), namespace = ?cluster.namespace(), %error,
                "the ledger is invalid; rewriting it with a higher epoch than the nodes have"
            );
            (None, SignedSnapshot::default())
        }
    };
    Ok(StoredLedger { ledger, signed, foreign: None, metadata: Some(map.metadata) })
}

impl StoredLedger {
    /// The content, if these credentials trust its signature. Without credentials no signature is needed.
    ///
    /// Content without a valid signature counts as lost. Otherwise an account that may write ConfigMaps could have the
    /// operator sign another membership or loader address.
    #[must_use]
    pub fn verified(&self, credentials: Option<&Credentials>) -> Option<&Ledger> {
        let ledger = self.ledger.as_ref()?;
        match signature::verify(&self.signed, credentials) {
            Ok(()) => Some(ledger),
            Err(error) => {
                tracing::warn!(version = %ledger.version(), %error, "the ledger has no valid signature, and is ignored");
                None
            }
        }
    }
}

/// Writes the ledger, if it is unchanged since it was read.
///
/// # Errors
/// A conflict if it has changed; then nothing is written.
pub async fn write(
    client: &Client,
    cluster: &CacheCluster,
    present: &StoredLedger,
    ledger: &Ledger,
) -> kube::Result<()> {
    let mut map = to_map(cluster, ledger);
    let api = names::api::<ConfigMap>(client, cluster);
    let params = PostParams { field_manager: Some(names::FIELD_MANAGER.to_owned()), ..PostParams::default() };
    match &present.metadata {
        None => api.create(&params, &map).await?,
        Some(metadata) => {
            map.metadata = ownership::merged(metadata, map.metadata);
            api.replace(&names::ledger(cluster), &params, &map).await?
        }
    };
    Ok(())
}

/// Adds new labels and annotations to the ConfigMap, unless `ledger` has replaced what was read, which adds them too.
///
/// # Errors
/// As [`write()`].
pub async fn update_metadata(
    client: &Client,
    cluster: &CacheCluster,
    present: &StoredLedger,
    ledger: &Ledger,
) -> kube::Result<()> {
    let Some(metadata) = &present.metadata else { return Ok(()) };
    let wanted = ownership::merged(metadata, names::child(cluster, names::ledger(cluster)));
    let is_same = wanted.labels == metadata.labels && wanted.annotations == metadata.annotations;
    if is_same || present.ledger.as_ref() != Some(ledger) {
        return Ok(());
    }
    write(client, cluster, present, ledger).await
}

fn to_map(cluster: &CacheCluster, ledger: &Ledger) -> ConfigMap {
    let members = ledger.snapshot.members().iter().map(|member| {
        let zone = if member.zone.is_empty() { "-" } else { &member.zone };
        format!("{} {} {} {zone}\n", member.name, member.address, member.state)
    });
    let data = [
        (VERSION_KEY, ledger.version().to_string()),
        (MEMBERSHIP_SINCE_KEY, ledger.membership_since.to_string()),
        (CONFIGURATION_SINCE_KEY, ledger.configuration_since.to_string()),
        (LONGEST_BOUND_KEY, ledger.longest_bound.as_millis().to_string()),
        (MEMBERS_KEY, members.collect()),
    ];
    let snapshot = ByteString(ledger.to_wire().encode_to_vec());
    ConfigMap {
        metadata: names::child(cluster, names::ledger(cluster)),
        data: Some(data.map(|(key, value)| (key.to_owned(), value)).into()),
        binary_data: Some(BTreeMap::from([(names::SNAPSHOT_KEY.to_owned(), snapshot)])),
        ..ConfigMap::default()
    }
}

fn parse(map: &ConfigMap) -> Result<(Ledger, SignedSnapshot), String> {
    let bytes = map
        .binary_data
        .as_ref()
        .and_then(|data| data.get(names::SNAPSHOT_KEY))
        .ok_or("it has no snapshot")?;
    let text = |key: &str| map.data.as_ref().and_then(|data| data.get(key));
    let since = |key: &str| {
        let text = text(key).ok_or(format!("{key} is missing"))?;
        parse_version(text).ok_or(format!("{key} is {text:?}, not epoch.sequence"))
    };
    // Ledgers from early releases, which did not wait for leases to expire, lack this entry.
    let longest = text(LONGEST_BOUND_KEY).map(|text| {
        let bound = text.parse().map(Duration::from_millis);
        bound.map_err(|_| format!("{LONGEST_BOUND_KEY} is {text:?}, not a number"))
    });
    let membership = since(MEMBERSHIP_SINCE_KEY)?;
    let configuration = since(CONFIGURATION_SINCE_KEY)?;
    let ledger = Ledger::from_stored(&bytes.0, membership, configuration, longest.transpose()?)?;
    Ok((ledger, SignedSnapshot::decode(&bytes.0[..]).map_err(|error| error.to_string())?))
}

fn parse_version(text: &str) -> Option<Version> {
    let (epoch, sequence) = text.split_once('.')?;
    Some(Version::new(epoch.parse().ok()?, sequence.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use groupcache_crds::CacheClusterSpec;
    use groupcache_proto::cluster::Configuration;
    use groupcache_ring::{Member, Snapshot};
    use groupcache_tls::authority::Authority;
    use groupcache_tls::identity::{Identity, Role};

    use serde_json::json;

    use super::*;
    use crate::api_server::ApiServer;
    use crate::ledger::signature::sign;

    fn cluster() -> CacheCluster {
        let spec: CacheClusterSpec = serde_json::from_str("{}").unwrap();
        CacheCluster::new("c", spec)
    }

    fn ledger() -> Ledger {
        let members = vec![Member::active("a", "10.0.0.1:8081")];
        let version = Version::new(3, 4);
        let snapshot = Snapshot::new("uid", version, Version::new(3, 3), vec!["a".into()], members).unwrap();
        Ledger {
            membership_since: Version::new(3, 3),
            configuration_since: Version::new(2, 1),
            longest_bound: Duration::from_secs(60),
            ..Ledger::new(snapshot, Configuration { staleness_bound_ms: 5, ..Configuration::default() })
        }
    }

    /// Catches: an operator that signs what another account has written into the ConfigMap.
    #[test]
    fn a_ledger_without_a_valid_signature_counts_as_lost() {
        let authority =
            |name: &str| Authority::generate(name, SystemTime::now(), Duration::from_secs(3600)).unwrap();
        let ours = authority("ours");
        let other = authority("other");
        let issued = ours
            .issue(&Identity::new("uid", Role::Operator), SystemTime::now(), Duration::from_secs(60))
            .unwrap();
        let chain = issued.chain_pem.as_bytes();
        let key = issued.key_pem.as_bytes();
        let trusting = Credentials::from_pem(chain, key, ours.certificate_pem().as_bytes()).unwrap();
        let read = |ledger: &Ledger| {
            let (ledger, signed) = parse(&to_map(&cluster(), ledger)).unwrap();
            StoredLedger { ledger: Some(ledger), signed, ..StoredLedger::default() }
        };
        let signed = sign(ledger(), &ours).unwrap();
        assert_eq!(read(&signed).verified(Some(&trusting)), Some(&signed));
        assert_eq!(read(&ledger()).verified(None), Some(&ledger()), "no signature is needed");
        assert_eq!(read(&ledger()).verified(Some(&trusting)), None, "it is not signed");
        assert_eq!(
            read(&sign(ledger(), &other).unwrap()).verified(Some(&trusting)),
            None,
            "its signer is not trusted"
        );
        let edited = Ledger { configuration: Configuration::default(), ..signed.clone() };
        assert_eq!(read(&edited).verified(Some(&trusting)), None, "the signature is for other content");

        // An unknown field, as from a later release: the ledger is signed again and not lost.
        let mut wire = signed.to_wire();
        wire.snapshot = [&wire.snapshot[..], &[0xf8, 0x07, 0x01]].concat().into();
        wire.signature = ours.sign(&wire.snapshot).unwrap().into();
        let mut map = to_map(&cluster(), &signed);
        let data = map.binary_data.as_mut().unwrap();
        data.insert(names::SNAPSHOT_KEY.to_owned(), ByteString(wire.encode_to_vec()));
        let (later, signed) = parse(&map).unwrap();
        let later = StoredLedger { ledger: Some(later), signed, ..StoredLedger::default() };
        assert_eq!(later.verified(Some(&trusting)).map(Ledger::signer), Some(None));
    }

    #[test]
    fn a_written_ledger_can_be_read() {
        let ledger = ledger();
        let mut map = to_map(&cluster(), &ledger);
        assert_eq!(parse(&map).unwrap().0, ledger);

        map.data.as_mut().unwrap().insert(LONGEST_BOUND_KEY.into(), "long".into());
        let error = parse(&map).unwrap_err();
        assert_eq!(error, "longestStalenessBoundMilliseconds is \"long\", not a number");
        map.data.as_mut().unwrap().remove(LONGEST_BOUND_KEY);
        assert_eq!(parse(&map).unwrap().0.longest_bound, ledger.bound());

        map.data.as_mut().unwrap().insert(MEMBERSHIP_SINCE_KEY.into(), "three".into());
        assert_eq!(parse(&map).unwrap_err(), "membershipSince is \"three\", not epoch.sequence");
        map.binary_data = None;
        assert_eq!(parse(&map).unwrap_err(), "it has no snapshot");
    }

    #[tokio::test]
    async fn a_config_map_of_another_owner_is_not_used() {
        let server = ApiServer::default();
        server.put("configmaps/c-ledger", json!({"metadata": {"name": "c-ledger"}}));
        let read = read(&server.client(), &cluster()).await.unwrap();
        assert!(read.foreign.unwrap().starts_with("ConfigMap c-ledger already exists"));
    }

    #[tokio::test]
    async fn additions_of_others_to_the_ledger_are_kept() {
        let server = ApiServer::default();
        let path = "configmaps/c-ledger";
        let client = server.client();
        let cluster = cluster();
        write(&client, &cluster, &StoredLedger::default(), &ledger()).await.unwrap();
        let mut map = server.get(path).unwrap();
        map["metadata"]["labels"]["policy"] = json!("strict");
        map["metadata"]["annotations"] = json!({"policy": "seen"});
        map["metadata"]["finalizers"] = json!(["policy.dev/kept"]);
        server.put(path, map.clone());
        let stored = read(&client, &cluster).await.unwrap();
        let later = Ledger { configuration: Configuration::default(), ..ledger() };
        write(&client, &cluster, &stored, &later).await.unwrap();
        let written = server.get(path).unwrap();
        assert_ne!(written["binaryData"], map["binaryData"]);
        for field in ["labels", "annotations", "finalizers"] {
            assert_eq!(written["metadata"][field], map["metadata"][field], "{field}");
        }
    }
}
