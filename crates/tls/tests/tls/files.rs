//! Certificates in files that are replaced atomically while a process reads them, as in a Kubernetes volume.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use groupcache_tls::authority::Authority;
use groupcache_tls::credentials::{Credentials, CredentialsError};
use groupcache_tls::identity::Role;
use groupcache_tls::reloader::Reloader;

use crate::cluster::{authority, issue};

/// Writes a version of the three files and points `..data` to it, as the kubelet does.
fn publish(folder: &Path, version: &str, by: &Authority) {
    let version_folder = folder.join(version);
    fs::create_dir(&version_folder).expect("it works");
    let issued = issue(by, "uid-1", Role::Node);
    fs::write(version_folder.join("tls.crt"), issued.chain_pem).expect("it works");
    fs::write(version_folder.join("tls.key"), issued.key_pem).expect("it works");
    fs::write(version_folder.join("ca.crt"), by.certificate_pem()).expect("it works");
    let new = folder.join("..data_tmp");
    symlink(version, &new).expect("it works");
    fs::rename(new, folder.join("..data")).expect("it works");
}

#[test]
fn new_files_are_used_and_invalid_ones_are_not() {
    let folder = tempfile::tempdir().expect("it works");
    let old = authority("old");
    let new = authority("new");
    publish(folder.path(), "..1", &old);
    let reloader = Reloader::new(Credentials::read(folder.path()).expect("it works"));
    let first = reloader.current();

    reloader.reload(folder.path()).expect("it works");
    assert_eq!(reloader.current().leaf, first.leaf, "the files have not changed");

    publish(folder.path(), "..2", &new);
    reloader.reload(folder.path()).expect("it works");
    let second = reloader.current();
    assert_ne!((&second.leaf, &second.trust), (&first.leaf, &first.trust));

    publish(folder.path(), "..3", &old);
    fs::write(folder.path().join("..3/ca.crt"), new.certificate_pem()).expect("it works");
    let error = reloader.reload(folder.path()).expect_err("a fault");
    assert!(matches!(error, CredentialsError::Rustls(_)), "{error}");
    fs::remove_file(folder.path().join("..3/tls.key")).expect("it works");
    let error = reloader.reload(folder.path()).expect_err("a fault");
    assert!(error.to_string().contains("tls.key cannot be read"), "{error}");
    assert_eq!(reloader.current().leaf, second.leaf, "the old certificate stays in use");
}

#[test]
fn a_plain_folder_works() {
    let folder = tempfile::tempdir().expect("it works");
    let by = authority("ours");
    let issued = issue(&by, "uid-1", Role::Operator);
    fs::write(folder.path().join("tls.crt"), issued.chain_pem).expect("it works");
    fs::write(folder.path().join("tls.key"), issued.key_pem).expect("it works");
    fs::write(folder.path().join("ca.crt"), by.certificate_pem()).expect("it works");
    assert_eq!(Credentials::read(folder.path()).expect("it works").identity.role, Role::Operator);
}
