//! Creates the certificate authority of a cluster, the API server's certificate, and the tokens of all components.

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

use crate::cluster::plan::Plan;

/// The number of random bytes in a token.
const TOKEN_BYTES: usize = 24;

/// A user or component that may call the API server.
pub(crate) struct Identity {
    /// The name of the kubeconfig, without its extension.
    pub(crate) file: String,
    user: String,
    group: &'static str,
    token: String,
}

impl Identity {
    fn new(file: &str, user: &str, group: &'static str) -> Result<Self> {
        Ok(Self { file: file.to_owned(), user: user.to_owned(), group, token: random_token()? })
    }
}

/// The identities of the admin user (first) and of all components.
///
/// # Errors
/// When no random bytes can be read.
pub(crate) fn identities(plan: &Plan) -> Result<Vec<Identity>> {
    let mut all = vec![
        Identity::new("admin", "admin", "system:masters")?,
        Identity::new("kube-controller-manager", "system:kube-controller-manager", "")?,
        Identity::new("kube-scheduler", "system:kube-scheduler", "")?,
        Identity::new("kube-proxy", "system:kube-proxy", "")?,
        Identity::new("coredns", "system:coredns", "system:masters")?,
    ];
    for node in plan.all_nodes() {
        all.push(Identity::new(&node.name, &format!("system:node:{}", node.name), "system:nodes")?);
    }
    Ok(all)
}

/// Writes the CA, the serving certificate, the service account key, the API server's token file and one kubeconfig per
/// identity to the cluster's state directory.
///
/// # Errors
/// When a file cannot be written.
pub(crate) fn write_all(plan: &Plan) -> Result<()> {
    let state = plan.paths().state;
    let ca_pem = write_certificates(plan, &state)?;
    let identities = identities(plan)?;
    let tokens: String = identities
        .iter()
        .map(|identity| {
            format!("{},{},{},\"{}\"\n", identity.token, identity.user, identity.file, identity.group)
        })
        .collect();
    write_private(&state.join("tokens.csv"), &tokens)?;
    for identity in &identities {
        let text = kubeconfig(&plan.name, &plan.inner_server(), &ca_pem, &identity.token);
        write_private(&state.join(format!("{}.kubeconfig", identity.file)), &text)?;
    }
    let admin = identities.first().context("a cluster has an admin")?;
    let server = format!("https://127.0.0.1:{}", plan.host_port());
    write_private(&plan.paths().kubeconfig(), &kubeconfig(&plan.name, &server, &ca_pem, &admin.token))
}

fn write_certificates(plan: &Plan, state: &Path) -> Result<String> {
    let ca_key = KeyPair::generate()?;
    let mut ca = CertificateParams::new(Vec::new())?;
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ca.key_usages =
        vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
    ca.distinguished_name.push(DnType::CommonName, format!("groupcache local cluster {}", plan.name));
    let ca_pem = ca.self_signed(&ca_key)?.pem();

    let mut serving = CertificateParams::new(vec![
        "127.0.0.1".to_owned(),
        "localhost".to_owned(),
        plan.control_plane().to_string(),
        plan.api_service().to_string(),
        "kubernetes".to_owned(),
        "kubernetes.default".to_owned(),
        "kubernetes.default.svc".to_owned(),
        "kubernetes.default.svc.cluster.local".to_owned(),
    ])?;
    serving.distinguished_name.push(DnType::CommonName, "kube-apiserver");
    serving.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let serving_key = KeyPair::generate()?;
    let serving_pem = serving.signed_by(&serving_key, &Issuer::new(ca, ca_key))?.pem();

    write_private(&state.join("ca.pem"), &ca_pem)?;
    write_private(&state.join("serving.pem"), &serving_pem)?;
    write_private(&state.join("serving.key"), &serving_key.serialize_pem())?;
    let accounts = KeyPair::generate()?;
    write_private(&state.join("service-accounts.key"), &accounts.serialize_pem())?;
    write_private(&state.join("service-accounts.pub"), &accounts.public_key_pem())?;
    Ok(ca_pem)
}

fn kubeconfig(cluster: &str, server: &str, ca_pem: &str, token: &str) -> String {
    let ca = BASE64.encode(ca_pem);
    // In quotes, because YAML reads a name such as `y` as a boolean.
    let cluster = format!("\"{cluster}\"");
    format!(
        "apiVersion: v1\nkind: Config\n\
         clusters:\n- name: {cluster}\n  cluster:\n    server: {server}\n    certificate-authority-data: {ca}\n\
         users:\n- name: {cluster}\n  user:\n    token: {token}\n\
         contexts:\n- name: {cluster}\n  context:\n    cluster: {cluster}\n    user: {cluster}\n\
         current-context: {cluster}\n"
    )
}

/// Writes a file with a token or a key, which only its owner may read.
pub(crate) fn write_private(path: &Path, text: &str) -> Result<()> {
    let mut file = fs::File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
        .with_context(|| format!("creating {}", path.display()))?;
    file.write_all(text.as_bytes()).with_context(|| format!("writing {}", path.display()))
}

/// A new token for the API server's token file.
pub(crate) fn random_token() -> Result<String> {
    let mut bytes = [0_u8; TOKEN_BYTES];
    let mut source = fs::File::open("/dev/urandom").context("opening /dev/urandom")?;
    std::io::Read::read_exact(&mut source, &mut bytes)?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_cluster_is_quoted_in_its_kubeconfig() {
        assert!(kubeconfig("y", "https://a", "", "t").ends_with("current-context: \"y\"\n"));
    }

    #[test]
    fn every_component_and_node_has_a_different_token() {
        let plan = Plan::new("some", 0, 2).unwrap();

        let identities = identities(&plan).unwrap();

        let tokens: std::collections::BTreeSet<_> =
            identities.iter().map(|identity| &identity.token).collect();
        assert_eq!(tokens.len(), identities.len());
        assert!(
            identities
                .iter()
                .any(|identity| identity.user == "system:node:node-2" && identity.group == "system:nodes")
        );
    }
}
