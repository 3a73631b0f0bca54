//! The chart and the Kubernetes manifests of a release, with its images and links.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_local_kubernetes::images::archive::{ImageRef, REGISTRY, append};
use groupcache_local_kubernetes::install::{self, NAMESPACE, RELEASE};
use groupcache_local_kubernetes::quickstart::{self, CLUSTER_FILE};
use groupcache_tools::run;
use serde_json::Value;
use tar::Builder;
use walkdir::WalkDir;

use crate::package::location::Location;

/// The files of the chart as Helm packages them, in a directory with the name of the chart.
pub(super) fn chart(location: &Location) -> Result<Vec<u8>> {
    let chart = install::chart();
    let mut tar = Builder::new(Vec::new());
    for entry in WalkDir::new(&chart).sort_by_file_name() {
        let entry = entry?;
        let path = entry.path().strip_prefix(&chart)?.to_string_lossy();
        if entry.file_type().is_file() && path != ".helmignore" {
            let text = for_release(&path, fs::read_to_string(entry.path())?, location)?;
            append(&mut tar, &format!("{RELEASE}/{path}"), text.as_bytes(), 0o644)?;
        }
    }
    Ok(tar.into_inner()?)
}

/// Writes the location into a file of the chart.
fn for_release(path: &str, text: String, location: &Location) -> Result<String> {
    match (path, &location.repository) {
        ("Chart.yaml", Some(url)) => Ok(format!("{text}home: {url}\nsources: [\"{url}\"]\n")),
        ("values.yaml", _) => {
            let runbooks = location.source_url("docs/operations/alerts.md").unwrap_or_default();
            let text = replace(&text, "runbookUrl: \"\"", &format!("runbookUrl: \"{runbooks}\""))?;
            replace(
                &text,
                &format!("repository: {REGISTRY}/"),
                &format!("repository: {}/", location.registry),
            )
        }
        _ => Ok(text),
    }
}

/// The objects of a packaged chart with its default values, and their namespace.
pub(super) fn install(helm: &Path, chart: &Path) -> Result<String> {
    let mut template = Command::new(helm);
    template.args(["template", RELEASE]).arg(chart);
    template.args(["--namespace", NAMESPACE, "--no-hooks", "--kube-version=1.30.0"]);
    let objects = replace(&run::output(&mut template)?, "managed-by: Helm", "managed-by: kubectl")?;
    Ok(format!("apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {NAMESPACE}\n{objects}"))
}

/// The quickstart's loader and CacheCluster in one file.
pub(crate) fn quickstart(loader_image: &ImageRef) -> Result<String> {
    let loader = fs::read_to_string(quickstart::path("loader.yaml"))?;
    // The comment at the top explains the placeholder.
    let loader: String = loader.split_inclusive('\n').skip_while(|line| line.starts_with('#')).collect();
    let loader = replace(&loader, "localhost/unicode-loader:latest", &loader_image.to_string())?;
    Ok(format!("{loader}---\n{}", fs::read_to_string(quickstart::path(CLUSTER_FILE))?))
}

/// The same, with a loader that is pulled and scheduled like the nodes. `defaults` is the chart's `clusterDefaults`.
pub(crate) fn quickstart_with_defaults(loader_image: &ImageRef, defaults: &Value) -> Result<String> {
    const CONTAINERS: &str = "      containers:\n";
    let fields = ["imagePullSecrets", "nodeSelector", "tolerations"];
    let lines = fields.map(|field| format!("      {field}: {}\n", defaults[field]));
    replace(&quickstart(loader_image)?, CONTAINERS, &(lines.concat() + CONTAINERS))
}

fn replace(text: &str, from: &str, to: &str) -> Result<String> {
    ensure!(text.contains(from), "a file of the release no longer contains `{from}`, which must be replaced");
    Ok(text.replace(from, to))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::io::read_to_string;

    use super::*;
    use crate::package::output::VERSION;

    fn files(location: &Location) -> BTreeMap<String, String> {
        let bytes = chart(location).unwrap();
        let mut archive = tar::Archive::new(bytes.as_slice());
        let entries = archive.entries().unwrap().map(Result::unwrap);
        entries
            .map(|entry| (entry.path().unwrap().display().to_string(), read_to_string(entry).unwrap()))
            .collect()
    }

    #[test]
    fn the_chart_has_the_version_the_images_and_the_links_of_the_release() {
        let location = Location::new("https://github.com/team/cache", None).unwrap();

        let files = files(&location);

        let chart = &files["groupcache-operator/Chart.yaml"];
        let values = &files["groupcache-operator/values.yaml"];
        assert!(chart.contains(&format!("\nversion: {VERSION}\nappVersion: \"{VERSION}\"\n")), "{chart}");
        assert!(chart.contains("\nhome: https://github.com/team/cache\n"));
        assert_eq!(values.matches("repository: ghcr.io/team/cache/groupcache-").count(), 2);
        assert!(values.contains(&format!("team/cache/blob/v{VERSION}/docs/operations/alerts.md")));
        assert!(files.contains_key("groupcache-operator/templates/crds/cacheclusters.yaml"));
        assert!(files.contains_key("groupcache-operator/files/cacheclusters.yaml"));
        let loader = format!("image: ghcr.io/team/cache/groupcache-unicode-loader:{VERSION}");
        assert!(quickstart(&location.image("groupcache-unicode-loader")).unwrap().contains(&loader));
    }

    #[test]
    fn the_loader_gets_the_pull_secrets_and_the_placement_of_the_nodes() {
        let image = Location::new("", None).unwrap().image("groupcache-unicode-loader");
        let defaults = serde_json::json!({"imagePullSecrets": [{"name": "a"}], "nodeSelector": {"b": "c"}, "tolerations": []});

        let text = quickstart_with_defaults(&image, &defaults).unwrap();

        let expected = "\n      imagePullSecrets: [{\"name\":\"a\"}]\n      nodeSelector: {\"b\":\"c\"}\n";
        assert_eq!(text.matches(expected).count(), 1, "{text}");
    }

    /// OpenShift rejects a pod that chooses its user. Elsewhere the image's user applies.
    #[test]
    fn the_pods_of_the_quickstart_choose_no_user() {
        for file in quickstart::FILES {
            let text = fs::read_to_string(quickstart::path(file)).unwrap();
            assert!(!text.contains("runAsUser") && !text.contains("runAsGroup"), "{file}");
        }
    }

    /// Catches: a default that pulls from, or links to, the domain of the API group.
    #[test]
    fn without_a_repository_nothing_refers_to_another_host() {
        let mut texts = files(&Location::new("", None).unwrap());
        for file in ["loader.yaml", "herd.yaml", "load.yaml"] {
            texts.insert(file.to_owned(), fs::read_to_string(quickstart::path(file)).unwrap());
            let mut images = texts[file].lines().filter_map(|line| line.trim().strip_prefix("image: "));
            assert!(images.all(|image| image.starts_with("localhost/")), "{file}");
        }
        assert_eq!(texts["groupcache-operator/values.yaml"].matches("repository: localhost/").count(), 2);
        for (file, text) in texts {
            assert!(!text.contains("https://groupcache.dev"), "{file}");
        }
    }
}
