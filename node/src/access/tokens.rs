//! Reads a directory with one token per file. Only digests of the tokens are kept in memory.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::Path;

use groupcache_tls::mounted;
use groupcache_tls::token::{self, MAX_BYTES};
use sha2::{Digest as _, Sha256};
use subtle::{Choice, ConstantTimeEq};

/// Read limit per file: the longest token plus trailing newlines.
const LONGEST_FILE: u64 = MAX_BYTES as u64 + 64;

/// The digest of a token. A leaked digest gives no access, and comparison takes constant time.
#[derive(Clone, Copy)]
pub(super) struct Digest([u8; 32]);

impl Digest {
    pub(super) fn of(token: &[u8]) -> Self {
        Digest(Sha256::digest(token).into())
    }

    pub(super) fn equals(&self, other: &Self) -> Choice {
        self.0.ct_eq(&other.0)
    }
}

/// The tokens of a directory, by file name.
#[derive(Clone, Default)]
pub struct Tokens {
    digests: BTreeMap<String, Digest>,
    /// Files without a valid token, each with the reason, but never with its content.
    errors: Vec<String>,
}

impl Tokens {
    /// Reads a directory. The files of a Kubernetes volume are all from the same version.
    ///
    /// # Errors
    /// If the directory cannot be read. An unreadable file affects only its own token.
    pub fn read(folder: &Path) -> io::Result<Self> {
        let mut tokens = Tokens::default();
        for (name, text) in mounted::read(folder, LONGEST_FILE)? {
            let text = text.map_err(|error| format!("it cannot be read: {error}"));
            match text.and_then(|text| token::of(&text).map(Digest::of)) {
                Ok(digest) => drop(tokens.digests.insert(name, digest)),
                Err(reason) => tokens.errors.push(format!("{name}: {reason}")),
            }
        }
        Ok(tokens)
    }

    pub(super) fn get(&self, name: &str) -> Option<&Digest> {
        self.digests.get(name)
    }

    /// The files without a valid token, with the reasons.
    #[must_use]
    pub fn errors(&self) -> &[String] {
        &self.errors
    }

    /// True if `other` has the same tokens and errors.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let same = |(a, b): ((&String, &Digest), (&String, &Digest))| a.0 == b.0 && a.1.equals(b.1).into();
        self.errors == other.errors
            && self.digests.len() == other.digests.len()
            && self.digests.iter().zip(&other.digests).all(same)
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.digests.keys()).finish()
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
        let names: Vec<_> = tokens.errors().iter().filter_map(|error| error.split(':').next()).collect();
        assert_eq!(names, ["empty", "long", "short", "spaced"]);
        assert!(!tokens.errors().concat().contains("tooshort"));
        assert!(bool::from(tokens.get("good").unwrap().equals(&Digest::of(b"0123456789abcdef-._~+/=="))));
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
        assert!(first.is_same(&first) && !first.is_same(&second));
        assert!(bool::from(second.get("app").unwrap().equals(&Digest::of(b"second-0123456789"))));
    }
}
