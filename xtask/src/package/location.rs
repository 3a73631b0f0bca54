//! Where a release is published. Every image name and link in its files comes from here.

use anyhow::{Result, ensure};
use clap::Args;
use groupcache_local_kubernetes::images::archive::{ImageRef, REGISTRY};

use crate::package::output::VERSION;

/// The options that name the repository and the registry.
#[derive(Args)]
pub(crate) struct LocationOptions {
    /// The URL of the source repository, for links and downloads [default: `repository` in Cargo.toml]
    #[arg(long, value_name = "URL", env = "GROUPCACHE_REPOSITORY")]
    repository: Option<String>,
    /// The registry and path of the images [default: ghcr.io/OWNER/NAME for a repository on GitHub, else localhost]
    #[arg(long, value_name = "HOST/PATH", env = "GROUPCACHE_REGISTRY")]
    registry: Option<String>,
}

impl LocationOptions {
    /// # Errors
    /// When an option is invalid.
    pub(crate) fn resolve(&self) -> Result<Location> {
        Location::new(
            self.repository.as_deref().unwrap_or(env!("CARGO_PKG_REPOSITORY")),
            self.registry.as_deref(),
        )
    }
}

/// The repository and the registry, without trailing slashes.
#[derive(Debug)]
pub(crate) struct Location {
    pub(crate) repository: Option<String>,
    pub(crate) registry: String,
}

impl Location {
    /// An empty repository means that there is none.
    ///
    /// # Errors
    /// When the repository is no HTTPS URL, or the registry is not the beginning of an image name.
    pub(crate) fn new(repository: &str, registry: Option<&str>) -> Result<Self> {
        let is_plain = |text: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || "-._~:/".contains(c));
        let repository = repository.trim_end_matches('/').trim_end_matches(".git");
        ensure!(
            repository.is_empty() || (repository.starts_with("https://") && is_plain(repository)),
            "invalid repository {repository:?}: use a URL such as https://github.com/OWNER/NAME"
        );
        let registry = match (registry, repository.strip_prefix("https://github.com/")) {
            (Some(registry), _) => registry.trim_end_matches('/').to_owned(),
            (None, Some(path)) => format!("ghcr.io/{}", path.to_lowercase()),
            (None, None) => REGISTRY.to_owned(),
        };
        // Container runtimes look up a name without a host on Docker Hub, where it may be somebody else's.
        let host = registry.split('/').next().unwrap_or_default();
        let has_host = host == "localhost" || host.contains(['.', ':']);
        ensure!(
            has_host
                && is_plain(&registry)
                && !registry.contains("//")
                && registry == registry.to_lowercase(),
            "invalid registry {registry:?}: use a host and a path in lower case, without https://, such as registry.example/team"
        );
        Ok(Self { repository: (!repository.is_empty()).then(|| repository.to_owned()), registry })
    }

    pub(crate) fn image(&self, name: &str) -> ImageRef {
        ImageRef { repository: format!("{}/{name}", self.registry), tag: VERSION.to_owned() }
    }

    /// The URL of a file of this version's source.
    pub(super) fn source_url(&self, path: &str) -> Option<String> {
        self.repository.as_ref().map(|repository| format!("{repository}/blob/v{VERSION}/{path}"))
    }

    /// The URL of a file of the release, or only its name if there is no repository.
    pub(super) fn download_url(&self, file: &str) -> String {
        match &self.repository {
            Some(repository) => format!("{repository}/releases/download/v{VERSION}/{file}"),
            None => file.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_registry_follows_a_repository_on_github() {
        let registry = |repository, registry| Location::new(repository, registry).unwrap().registry;
        assert_eq!(registry("https://github.com/Team/cache.git", None), "ghcr.io/team/cache");
        assert_eq!(
            registry("https://github.com/Team/cache", Some("registry.example/a/")),
            "registry.example/a"
        );
        assert_eq!(registry("https://git.example/team/cache", None), "localhost");
        assert_eq!(registry("", None), "localhost");
    }

    #[test]
    fn invalid_names_are_rejected() {
        for registry in ["", "team", "https://registry.example", "registry.example/Team", "a.example/b c"] {
            assert!(Location::new("", Some(registry)).unwrap_err().to_string().contains("invalid registry"));
        }
        for repository in ["team/cache", "https://git.example/\"a"] {
            assert!(Location::new(repository, None).unwrap_err().to_string().contains("invalid repository"));
        }
    }
}
