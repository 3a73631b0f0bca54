//! Reads a directory with one token per file, and identifies callers by their tokens.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::Path;

use groupcache_tls::mounted;
use groupcache_tls::token::{self, MAX_BYTES};
use sha2::{Digest, Sha256};

/// Read limit per file: the longest token plus trailing newlines.
const LONGEST_FILE: u64 = MAX_BYTES as u64 + 64;

/// A caller, identified by the digest of its token, so that the time of a comparison reveals nothing about a token.
/// Permissions are checked per request, because a token may be revoked while a stream is open.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Caller([u8; 32]);

impl Caller {
    pub(super) fn with(token: &[u8]) -> Self {
        Caller(Sha256::digest(token).into())
    }
}

impl fmt::Debug for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omit the digest, which could be compared with the digests of known tokens.
        f.write_str("Caller")
    }
}

/// The tokens of a directory, by file name.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Tokens {
    pub(super) by_name: BTreeMap<String, Box<[u8]>>,
    /// Files without a valid token, each with the reason, but never with its content.
    pub(super) errors: Vec<String>,
}

impl Tokens {
    /// Reads a directory. The files of a Kubernetes volume are all from the same version. An unreadable file affects
    /// only its own token.
    pub(super) fn read(folder: &Path) -> io::Result<Self> {
        let mut tokens = Tokens::default();
        for (name, text) in mounted::read(folder, LONGEST_FILE)? {
            let text = text.map_err(|error| format!("it cannot be read: {error}"));
            match text.and_then(|text| token::of(&text).map(Box::from)) {
                Ok(token) => drop(tokens.by_name.insert(name, token)),
                Err(reason) => tokens.errors.push(format!("{name}: {reason}")),
            }
        }
        Ok(tokens)
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_name.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn an_invalid_token_is_reported_by_name_without_its_content() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        write("good", "0123456789abcdef-._~+/==\n");
        write("short", "tooshort");
        write("empty", "\n");
        write("spaced", "0123456789 0123456789");
        write("long", &"x".repeat(groupcache_tls::token::MAX_BYTES + 1));
        write(".hidden", "0123456789abcdef");
        fs::create_dir(folder.path().join("folder")).unwrap();
        let tokens = Tokens::read(folder.path()).unwrap();
        assert_eq!(format!("{tokens:?}"), r#"{"good"}"#);
        let names: Vec<_> = tokens.errors.iter().filter_map(|error| error.split(':').next()).collect();
        assert_eq!(names, ["empty", "long", "short", "spaced"]);
        assert!(!tokens.errors.concat().contains("tooshort"));
        assert_eq!(*tokens.by_name["good"], *b"0123456789abcdef-._~+/==");
        assert!(Tokens::read(&folder.path().join("nowhere")).is_err());
    }

    #[test]
    fn a_kubernetes_volume_is_read_after_an_update() {
        let folder = tempfile::tempdir().unwrap();
        let at = |path: &str| folder.path().join(path);
        for (version, token) in [("..1", "first-0123456789ab"), ("..2", "second-0123456789")] {
            fs::create_dir(at(version)).unwrap();
            fs::write(at(version).join("app"), token).unwrap();
        }
        symlink("..1", at("..data")).unwrap();
        symlink("..data/app", at("app")).unwrap();
        let first = Tokens::read(folder.path()).unwrap();
        fs::remove_file(at("..data")).unwrap();
        symlink("..2", at("..data")).unwrap();
        let second = Tokens::read(folder.path()).unwrap();
        assert_eq!(*first.by_name["app"], *b"first-0123456789ab");
        assert_eq!(*second.by_name["app"], *b"second-0123456789");
    }
}
