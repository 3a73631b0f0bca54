//! The manifest with which krew installs the kubectl plugin.

use groupcache_local_kubernetes::images::build::PLUGIN;

use crate::package::binaries::Architecture;
use crate::package::location::Location;
use crate::package::output::{self, VERSION};

/// The manifest for the archives of binaries with these checksums.
pub(super) fn manifest(location: &Location, archives: &[(Architecture, String)]) -> String {
    let homepage = location.repository.as_ref().map(|url| format!("  homepage: {url}\n")).unwrap_or_default();
    let platforms: Vec<_> =
        archives.iter().map(|(one, checksum)| platform(location, *one, checksum)).collect();
    format!(
        "apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: groupcache
spec:
  version: v{VERSION}
{homepage}  shortDescription: Inspect groupcache clusters
  description: Shows the status, the hot keys and the owner of a key for a CacheCluster.
  platforms:
{}",
        platforms.concat()
    )
}

fn platform(location: &Location, architecture: Architecture, checksum: &str) -> String {
    let uri = location.download_url(&output::binaries_file(architecture.target()));
    let name = architecture.name();
    let program = PLUGIN.program;
    format!(
        "    - selector:
        matchLabels: {{ os: linux, arch: {name} }}
      uri: {uri}
      sha256: \"{checksum}\"
      bin: {program}
      files:
        - {{ from: groupcache-{VERSION}/{program}, to: . }}
        - {{ from: groupcache-{VERSION}/LICENSE, to: . }}
"
    )
}
