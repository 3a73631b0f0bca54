//! Reads and writes the two Secrets of a cluster's certificates, and reads the user's.

use std::collections::BTreeMap;

use groupcache_crds::CacheCluster;
use groupcache_tls::authority::Authority;
use groupcache_tls::credentials::{CHAIN_FILE, KEY_FILE, ROOTS_FILE, certificates};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::PostParams;
use kube::{Api, Client, ResourceExt};

use crate::certificates::CertificateError;
use crate::certificates::rotation::{Leaf, Next, Origin, Rotation};
use crate::{names, ownership};

const NEXT_CHAIN: &str = "next.crt";
const NEXT_KEY: &str = "next.key";
const OLD_CHAIN: &str = "old.crt";
/// The value of the annotation when a rotation was last requested.
const ROTATED: &str = "rotated";
/// The sources of the current and of the next CA.
const ORIGIN: &str = "origin";
const NEXT_ORIGIN: &str = "next.origin";
const FROM_USER: &str = "user";
const FROM_OPERATOR: &str = "operator";
/// The fingerprint of the CA that issued the nodes' certificate.
const ISSUER: &str = "issuer";

/// The content of the Secrets.
#[derive(Clone, Debug, Default)]
pub struct StoredSecrets {
    /// `None`: there is no CA yet, or it cannot be read.
    pub rotation: Option<Rotation>,
    /// The CAs that the nodes trust although the Secret with the CA is lost.
    pub orphan: Option<String>,
    /// Why the Secrets must not be written: one of the names belongs to something else.
    pub foreign: Option<String>,
    authority: Option<Secret>,
    nodes: Option<Secret>,
}

/// Reads both Secrets.
///
/// # Errors
/// If the API server does not respond.
pub async fn read(client: &Client, cluster: &CacheCluster) -> kube::Result<StoredSecrets> {
    let api = names::api::<Secret>(client, cluster);
    let ca = names::authority(cluster);
    let tls = names::certificates(cluster);
    let (authority, nodes) = tokio::try_join!(api.get_opt(&ca), api.get_opt(&tls))?;
    for secret in [&authority, &nodes].into_iter().flatten() {
        if let Some(why) = ownership::foreign_reason(&secret.metadata, cluster) {
            let foreign = Some(format!("{} {why}", secret.name_any()));
            return Ok(StoredSecrets { foreign, ..StoredSecrets::default() });
        }
    }
    let rotation = authority.as_ref().and_then(|authority| {
        rotation(authority, nodes.as_ref())
            .inspect_err(|why| tracing::warn!(cluster = %cluster.name_any(), %why, "the Secret {ca} is invalid; generating a new CA"))
            .ok()
    });
    let orphan = nodes.as_ref().filter(|_| rotation.is_none()).and_then(|nodes| text(nodes, ROOTS_FILE));
    Ok(StoredSecrets { rotation, orphan, foreign: None, authority, nodes })
}

/// The CA that the user provides.
#[derive(Debug)]
pub enum UserAuthority {
    /// The spec names none, so the operator generates one.
    NotConfigured,
    /// The CA in the user's Secret.
    Valid(Authority),
    /// The Secret is missing, or contains no CA.
    Unusable(CertificateError),
}

/// Reads the user's CA.
///
/// # Errors
/// If the API server does not respond.
pub async fn user_authority(
    client: &Client,
    cluster: &CacheCluster,
    name: &str,
) -> kube::Result<UserAuthority> {
    let Some(secret) = names::api::<Secret>(client, cluster).get_opt(name).await? else {
        return Ok(UserAuthority::Unusable(CertificateError::SecretMissing(name.to_owned())));
    };
    let chain = text(&secret, CHAIN_FILE);
    let key = text(&secret, KEY_FILE);
    match Authority::from_pem(&chain.unwrap_or_default(), &key.unwrap_or_default()) {
        Ok(authority) => Ok(UserAuthority::Valid(authority)),
        Err(error) => Ok(UserAuthority::Unusable(CertificateError::NotAnAuthority {
            name: name.to_owned(),
            why: error.to_string(),
        })),
    }
}

/// Writes changed Secrets. The CA comes first, because certificates are useless without it.
///
/// # Errors
/// On a write conflict.
pub async fn write(
    client: &Client,
    cluster: &CacheCluster,
    stored: &StoredSecrets,
    rotation: &Rotation,
) -> kube::Result<()> {
    let api = names::api::<Secret>(client, cluster);
    put(&api, stored.authority.as_ref(), authority_secret(cluster, rotation)).await?;
    put(&api, stored.nodes.as_ref(), nodes_secret(cluster, rotation)).await
}

/// Writes a Secret if it has changed, preserving what others have added.
///
/// # Errors
/// On a write conflict.
pub async fn put(api: &Api<Secret>, present: Option<&Secret>, wanted: Secret) -> kube::Result<()> {
    let params = PostParams { field_manager: Some(names::FIELD_MANAGER.to_owned()), ..PostParams::default() };
    let name = wanted.name_any();
    let namespace = wanted.namespace();
    match present {
        None => drop(api.create(&params, &wanted).await?),
        Some(present) => match merge(present, wanted) {
            None => return Ok(()),
            Some(wanted) => drop(api.replace(&name, &params, &wanted).await?),
        },
    }
    tracing::info!(secret = %name, ?namespace, "a Secret was written");
    Ok(())
}

/// Builds the replacement object, preserving what others have added. `None` if nothing has changed.
fn merge(present: &Secret, wanted: Secret) -> Option<Secret> {
    let metadata = ownership::merged(&present.metadata, wanted.metadata);
    let is_same = present.data == wanted.data
        && present.metadata.labels == metadata.labels
        && present.metadata.annotations == metadata.annotations
        && present.metadata.owner_references == metadata.owner_references;
    (!is_same).then_some(Secret { metadata, ..wanted })
}

fn authority_secret(cluster: &CacheCluster, rotation: &Rotation) -> Secret {
    let signer = &rotation.signer;
    let mut data = vec![
        (CHAIN_FILE, signer.certificate_pem()),
        (KEY_FILE, signer.key_pem()),
        (ORIGIN, origin_text(rotation.origin)),
        (ROTATED, rotation.rotated.as_str()),
    ];
    if let Some(next) = &rotation.next {
        let chain = next.authority.certificate_pem();
        let key = next.authority.key_pem();
        data.extend([(NEXT_CHAIN, chain), (NEXT_KEY, key), (NEXT_ORIGIN, origin_text(next.origin))]);
    }
    data.extend(rotation.old.as_deref().map(|old| (OLD_CHAIN, old)));
    secret(names::child(cluster, names::authority(cluster)), data)
}

fn nodes_secret(cluster: &CacheCluster, rotation: &Rotation) -> Secret {
    let leaf = &rotation.leaf;
    let bundle = rotation.bundle();
    let data = vec![
        (CHAIN_FILE, leaf.chain_pem.as_str()),
        (KEY_FILE, leaf.key_pem.as_str()),
        (ROOTS_FILE, bundle.as_str()),
        (ISSUER, leaf.issuer.as_str()),
    ];
    secret(names::child(cluster, names::certificates(cluster)), data)
}

fn secret(metadata: ObjectMeta, data: Vec<(&str, &str)>) -> Secret {
    let data: BTreeMap<String, ByteString> = data
        .into_iter()
        .map(|(key, value)| (key.to_owned(), ByteString(value.as_bytes().to_vec())))
        .collect();
    // The Secret type for certificates and keys: tools then show their expiry.
    Secret { metadata, data: Some(data), type_: Some("kubernetes.io/tls".to_owned()), ..Secret::default() }
}

fn origin_text(origin: Origin) -> &'static str {
    match origin {
        Origin::Operator => FROM_OPERATOR,
        Origin::User => FROM_USER,
    }
}

/// The source of a CA. Earlier releases did not store it: their CAs count as the operator's, and are kept.
fn origin(secret: &Secret, key: &str) -> Origin {
    let is_from_user = text(secret, key).is_some_and(|origin| origin == FROM_USER);
    if is_from_user { Origin::User } else { Origin::Operator }
}

fn text(secret: &Secret, key: &str) -> Option<String> {
    let bytes = &secret.data.as_ref()?.get(key)?.0;
    String::from_utf8(bytes.clone()).ok()
}

fn rotation(authority: &Secret, nodes: Option<&Secret>) -> Result<Rotation, String> {
    let parse = |chain: &str, key: &str| {
        let chain = text(authority, chain).ok_or(format!("{chain} is missing"))?;
        let key = text(authority, key).ok_or(format!("{key} is missing"))?;
        Authority::from_pem(&chain, &key).map_err(|error| error.to_string())
    };
    // If the next CA is invalid, another one is generated: no node uses its certificates yet.
    let next = text(authority, NEXT_CHAIN).is_some().then(|| parse(NEXT_CHAIN, NEXT_KEY)).transpose();
    let mut rotated = text(authority, ROTATED).unwrap_or_default();
    let next = next.unwrap_or_else(|why| {
        tracing::warn!(secret = %authority.name_any(), %why, "ignoring the next CA, which is invalid");
        // The user's rotation request becomes pending again.
        rotated.clear();
        None
    });
    // A missing or invalid certificate is issued again.
    let leaf = nodes.and_then(|nodes| {
        let leaf = Leaf {
            chain_pem: text(nodes, CHAIN_FILE)?,
            key_pem: text(nodes, KEY_FILE)?,
            issuer: text(nodes, ISSUER)?,
        };
        leaf.is_usable().then_some(leaf)
    });
    let signer = parse(CHAIN_FILE, KEY_FILE)?;
    let leaf = leaf.unwrap_or_else(|| Leaf::placeholder(&signer));
    Ok(Rotation {
        signer,
        origin: origin(authority, ORIGIN),
        next: next.map(|next| Next { authority: next, origin: origin(authority, NEXT_ORIGIN) }),
        // Nodes that read an invalid certificate do not trust it.
        old: text(authority, OLD_CHAIN).filter(|old| certificates(old.as_bytes(), OLD_CHAIN).is_ok()),
        rotated,
        leaf,
    })
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;

    use super::*;
    use crate::certificates::rotation::{Request, next};

    fn cluster() -> CacheCluster {
        let mut cluster = CacheCluster::new("c", serde_json::from_str("{}").expect("a spec"));
        cluster.metadata.uid = Some("uid-1".into());
        cluster
    }

    fn request(rotate: &str) -> Request<'_> {
        let lifetime = Duration::from_secs(90 * 24 * 3600);
        let now = SystemTime::now();
        Request { cluster_uid: "uid-1", user_authority: None, keep: false, rotate, lifetime, now }
    }

    /// A rotation after its first step, so that all fields are set.
    fn running_rotation() -> Rotation {
        let (running, _) = next(None, None, &request("once"), None).expect("a rotation");
        next(Some(running), None, &request("twice"), Some(&[])).expect("a step").0
    }

    #[test]
    fn a_written_rotation_can_be_read() {
        let running = running_rotation();
        let ca = authority_secret(&cluster(), &running);
        let tls = nodes_secret(&cluster(), &running);
        let read = rotation(&ca, Some(&tls)).expect("a rotation");
        assert!(running.next.is_some(), "a new authority is being introduced");
        assert_eq!(read.signer.fingerprint(), running.signer.fingerprint());
        let parts =
            |next: &Option<Next>| next.as_ref().map(|next| (next.authority.fingerprint(), next.origin));
        assert_eq!(parts(&read.next), parts(&running.next));
        assert_eq!((read.old, read.rotated, read.leaf), (running.old, running.rotated, running.leaf));
    }

    #[test]
    fn the_source_of_an_authority_is_stored() {
        let mut running = running_rotation();
        for (origin, next) in [(Origin::User, Origin::Operator), (Origin::Operator, Origin::User)] {
            running.origin = origin;
            running.next.as_mut().expect("half-way").origin = next;
            let read = rotation(&authority_secret(&cluster(), &running), None).expect("a rotation");
            assert_eq!((read.origin, read.next.expect("half-way").origin), (origin, next));
        }
    }

    /// Catches: one invalid entry that makes the entire Secret unreadable; a request wrongly considered done.
    #[test]
    fn an_invalid_next_authority_is_dropped_and_requested_again() {
        let running = running_rotation();
        let sound = authority_secret(&cluster(), &running);
        for (key, value) in [(NEXT_CHAIN, Some("garbage")), (NEXT_KEY, Some("")), (NEXT_KEY, None)] {
            let mut ca = sound.clone();
            let data = ca.data.as_mut().expect("data");
            match value {
                Some(text) => drop(data.insert(key.to_owned(), ByteString(text.into()))),
                None => drop(data.remove(key)),
            }
            let read = rotation(&ca, None).expect("a rotation");
            assert!(read.next.is_none(), "{key}");
            assert_eq!(read.signer.fingerprint(), running.signer.fingerprint());
            let (again, _) = next(Some(read), None, &request("twice"), Some(&[])).expect("a step");
            assert!(again.next.is_some(), "{key}");
        }
    }

    #[test]
    fn an_invalid_former_authority_is_dropped() {
        let running = Rotation { old: Some("garbage".into()), ..running_rotation() };
        let read = rotation(&authority_secret(&cluster(), &running), None).expect("a rotation");
        assert_eq!(read.old, None);
        assert!(read.next.is_some());
    }

    /// Catches: labels that are compared for equality; additions of others that are replaced.
    #[test]
    fn additions_of_others_to_a_secret_are_kept_and_cause_no_write() {
        let wanted = authority_secret(&cluster(), &running_rotation());
        let other = OwnerReference { uid: "other".into(), ..OwnerReference::default() };
        let mut present = wanted.clone();
        present.metadata.resource_version = Some("7".into());
        present.metadata.annotations = Some([("policy".to_owned(), "seen".to_owned())].into());
        present.metadata.labels.as_mut().expect("labels").insert("policy".into(), "strict".into());
        present.metadata.owner_references.as_mut().expect("owners").push(other.clone());
        assert_eq!(merge(&present, wanted.clone()), None);

        present.data.as_mut().expect("data").remove(KEY_FILE);
        present.metadata.labels.as_mut().expect("labels").insert(names::CLUSTER_LABEL.into(), "lost".into());
        let written = merge(&present, wanted.clone()).expect("something to write");
        let labels = written.metadata.labels.as_ref();
        let owners = written.metadata.owner_references.as_ref();
        assert_eq!(written.data, wanted.data);
        assert_eq!(labels.expect("labels")["policy"], "strict");
        assert_eq!(labels.expect("labels")[names::CLUSTER_LABEL], "c");
        assert_eq!(owners, present.metadata.owner_references.as_ref());
        assert_eq!(written.metadata.annotations, present.metadata.annotations);
        assert_eq!(written.metadata.resource_version.as_deref(), Some("7"));
    }

    /// Catches: a check of data and labels alone. Kubernetes would not delete the Secret with the cluster.
    #[test]
    fn a_secret_that_was_orphaned_is_owned_again() {
        let wanted = authority_secret(&cluster(), &running_rotation());
        let mut present = wanted.clone();
        present.metadata.owner_references = None;
        let written = merge(&present, wanted.clone()).expect("something to write");
        assert_eq!(written.metadata.owner_references, wanted.metadata.owner_references);
        assert_eq!(written.metadata.owner_references.as_ref().expect("owners")[0].uid, "uid-1");
        assert_eq!(merge(&written, wanted), None);
    }

    #[test]
    fn a_lost_or_invalid_certificate_is_issued_again_by_the_same_authority() {
        let running = running_rotation();
        let ca = authority_secret(&cluster(), &running);
        let tls = nodes_secret(&cluster(), &running);
        let with = |file: &str, text: &str| {
            let mut tls = tls.clone();
            tls.data.as_mut().expect("data").insert(file.to_owned(), ByteString(text.into()));
            Some(tls)
        };
        let foreign_key = running.signer.key_pem();
        for nodes in
            [with(CHAIN_FILE, "garbage"), with(KEY_FILE, "garbage"), with(KEY_FILE, foreign_key), None]
        {
            let read = rotation(&ca, nodes.as_ref()).expect("a rotation");
            assert_eq!(read.signer.fingerprint(), running.signer.fingerprint());
            assert_ne!(read.leaf.issuer, read.signer.fingerprint());
        }
    }

    #[test]
    fn an_invalid_authority_has_an_error_text() {
        let mut ca = authority_secret(&cluster(), &running_rotation());
        ca.data.as_mut().expect("data").remove(KEY_FILE);
        assert_eq!(rotation(&ca, None).expect_err("an error"), "tls.key is missing");
    }
}
