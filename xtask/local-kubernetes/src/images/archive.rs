//! Packs container images as reproducible tar archives for containerd and Docker.

use std::collections::BTreeMap;
use std::env;
use std::fmt;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tar::{Builder, EntryType, Header};

/// The registry in the names of images that are imported into the nodes. If one is missing, no other host is asked.
pub const REGISTRY: &str = "localhost";
const INDEX_TYPE: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
/// The images' user. Numeric, so that Kubernetes can verify that it is not root.
pub const USER: u32 = 65_532;
/// The number of hex digits of the content's digest in a tag.
pub const TAG_DIGITS: usize = 12;

/// The content of an image.
#[derive(Debug, Default)]
pub struct Content {
    pub(crate) entrypoint: Vec<String>,
    /// Each as `NAME=value`.
    pub(crate) environment: Vec<String>,
    /// Files, directories and links, by their path without the leading slash.
    entries: BTreeMap<String, Entry>,
}

#[derive(Debug)]
enum Entry {
    Folder { mode: u32 },
    File { bytes: Vec<u8>, mode: u32 },
    Link { target: String },
}

/// The full name of an image. The tag usually comes from the content, so that a pod gets exactly this build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageRef {
    /// For example `localhost/groupcache-node`.
    pub repository: String,
    /// For example `3f2a9c01b7de`.
    pub tag: String,
}

impl fmt::Display for ImageRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.repository, self.tag)
    }
}

/// A packed image.
#[derive(Debug)]
pub struct Archive {
    /// The name of the image.
    pub reference: ImageRef,
    /// The digest of the manifest, beginning with `sha256:`.
    pub digest: String,
    /// The unpacked size of the files, for the architecture with the largest.
    pub(crate) layer_bytes: usize,
    /// The tar for `ctr images import` or `docker load`.
    pub bytes: Vec<u8>,
}

impl Content {
    /// An image without files, whose containers run this command.
    #[must_use]
    pub fn new(entrypoint: &[&str]) -> Self {
        Self { entrypoint: entrypoint.iter().map(|word| (*word).to_owned()).collect(), ..Self::default() }
    }

    /// Adds a local file to the image at `path`.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn add_file(&mut self, path: &str, from: &Path, mode: u32) -> Result<()> {
        let bytes = fs::read(from).with_context(|| format!("reading {}", from.display()))?;
        self.add(path, Entry::File { bytes, mode });
        Ok(())
    }

    pub(crate) fn add_link(&mut self, path: &str, target: &str) {
        self.add(path, Entry::Link { target: target.to_owned() });
    }

    pub(crate) fn add_folder(&mut self, path: &str, mode: u32) {
        self.add(path, Entry::Folder { mode });
    }

    fn add(&mut self, path: &str, entry: Entry) {
        let path = path.trim_start_matches('/');
        for (slash, _) in path.match_indices('/') {
            self.entries.entry(path[..slash].to_owned()).or_insert(Entry::Folder { mode: 0o755 });
        }
        self.entries.insert(path.to_owned(), entry);
    }
}

/// Packs an image with one layer. The tag comes from the content.
///
/// # Errors
/// When an entry does not fit into a tar, for example because its path is too long.
pub fn pack(name: &str, content: &Content) -> Result<Archive> {
    pack_as(format!("{REGISTRY}/{name}"), None, content)
}

/// Packs an image with one layer and a fixed tag, for manifests that users copy.
///
/// # Errors
/// When an entry does not fit into a tar, for example because its path is too long.
pub(crate) fn pack_with_tag(name: &str, tag: &str, content: &Content) -> Result<Archive> {
    pack_as(format!("{REGISTRY}/{name}"), Some(tag), content)
}

/// Packs one image per architecture, such as `arm64`, under one name, as an OCI index.
///
/// # Errors
/// When there is no image, or an entry does not fit into a tar.
pub fn pack_index(reference: ImageRef, contents: &[(&str, Content)]) -> Result<Archive> {
    let mut images = Vec::new();
    let mut manifests = Vec::new();
    for (architecture, content) in contents {
        let image = Blobs::new(content, architecture)?;
        let mut manifest = descriptor(MANIFEST_TYPE, &image.manifest);
        manifest["platform"] = json!({"os": "linux", "architecture": architecture});
        manifests.push(manifest);
        images.push(image);
    }
    let index = json!({"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": manifests});
    write_layout(reference, &images, Some(&serde_json::to_vec(&index)?))
}

fn pack_as(repository: String, tag: Option<&str>, content: &Content) -> Result<Archive> {
    let image = Blobs::new(content, host_architecture())?;
    let tag = tag.map_or_else(|| sha256(&image.manifest)[..TAG_DIGITS].to_owned(), str::to_owned);
    write_layout(ImageRef { repository, tag }, &[image], None)
}

/// The parts of an image for one architecture.
struct Blobs {
    manifest: Vec<u8>,
    config: Vec<u8>,
    layer: Vec<u8>,
    layer_digest: String,
}

impl Blobs {
    fn new(content: &Content, architecture: &str) -> Result<Self> {
        let layer = layer(content)?;
        let layer_digest = sha256(&layer);
        let config = serde_json::to_vec(&config(content, architecture, &layer_digest))?;
        let manifest = serde_json::to_vec(&json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST_TYPE,
            "config": descriptor("application/vnd.oci.image.config.v1+json", &config),
            "layers": [{
                "mediaType": "application/vnd.oci.image.layer.v1.tar",
                "digest": format!("sha256:{layer_digest}"),
                "size": layer.len(),
            }],
        }))?;
        Ok(Self { manifest, config, layer, layer_digest })
    }
}

/// Writes an OCI image layout in which the name refers to the index, or without one to the first image.
fn write_layout(reference: ImageRef, images: &[Blobs], index: Option<&[u8]>) -> Result<Archive> {
    let first = images.first().context("an image needs at least one architecture")?;
    let (media_type, named) =
        index.map_or((MANIFEST_TYPE, first.manifest.as_slice()), |index| (INDEX_TYPE, index));
    let mut descriptor = descriptor(media_type, named);
    descriptor["annotations"] = json!({
        "io.containerd.image.name": reference.to_string(),
        "org.opencontainers.image.ref.name": reference.tag,
    });
    let names = json!({"schemaVersion": 2, "manifests": [descriptor]});
    // For versions of Docker that do not read index.json. They know only one architecture per name.
    let docker = json!([{
        "Config": blob(&sha256(&first.config)),
        "RepoTags": [reference.to_string()],
        "Layers": [blob(&first.layer_digest)],
    }]);
    let mut tar = Builder::new(Vec::new());
    append(&mut tar, "oci-layout", br#"{"imageLayoutVersion":"1.0.0"}"#, 0o644)?;
    append(&mut tar, "index.json", &serde_json::to_vec(&names)?, 0o644)?;
    append(&mut tar, "manifest.json", &serde_json::to_vec(&docker)?, 0o644)?;
    if let Some(index) = index {
        append(&mut tar, &blob(&sha256(index)), index, 0o644)?;
    }
    for Blobs { manifest, config, layer, layer_digest } in images {
        append(&mut tar, &blob(&sha256(manifest)), manifest, 0o644)?;
        append(&mut tar, &blob(&sha256(config)), config, 0o644)?;
        append(&mut tar, &blob(layer_digest), layer, 0o644)?;
    }
    let digest = format!("sha256:{}", sha256(named));
    let layer_bytes = images.iter().map(|image| image.layer.len()).max().unwrap_or_default();
    Ok(Archive { reference, digest, layer_bytes, bytes: tar.into_inner()? })
}

fn layer(content: &Content) -> Result<Vec<u8>> {
    let mut tar = Builder::new(Vec::new());
    for (path, entry) in &content.entries {
        match entry {
            Entry::File { bytes, mode } => append(&mut tar, path, bytes, *mode)?,
            Entry::Folder { mode } => {
                let mut header = header(EntryType::Directory, 0, *mode);
                tar.append_data(&mut header, format!("{path}/"), std::io::empty())?;
            }
            Entry::Link { target } => {
                tar.append_link(&mut header(EntryType::Symlink, 0, 0o777), path, target)?;
            }
        }
    }
    Ok(tar.into_inner()?)
}

/// Adds a file without its timestamp and owner, so that the archive is reproducible.
///
/// # Errors
/// When the path does not fit into a tar.
pub fn append(tar: &mut Builder<Vec<u8>>, path: &str, bytes: &[u8], mode: u32) -> Result<()> {
    let mut header = header(EntryType::Regular, bytes.len() as u64, mode);
    tar.append_data(&mut header, path, bytes).with_context(|| format!("packing {path}"))
}

fn header(kind: EntryType, size: u64, mode: u32) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(mode);
    header.set_mtime(0);
    header.set_uid(0);
    header.set_gid(0);
    header
}

/// The architecture of this machine, as images name it.
#[must_use]
pub fn host_architecture() -> &'static str {
    match env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn config(content: &Content, architecture: &str, layer_digest: &str) -> Value {
    json!({
        "architecture": architecture,
        "os": "linux",
        "created": "1970-01-01T00:00:00Z",
        "config": {
            "User": format!("{USER}:{USER}"),
            "Entrypoint": content.entrypoint,
            "Env": content.environment,
            "WorkingDir": "/",
        },
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{layer_digest}")]},
    })
}

fn descriptor(media_type: &str, bytes: &[u8]) -> Value {
    json!({"mediaType": media_type, "digest": format!("sha256:{}", sha256(bytes)), "size": bytes.len()})
}

fn blob(digest: &str) -> String {
    format!("blobs/sha256/{digest}")
}

/// The SHA-256 digest in hexadecimal digits.
#[must_use]
pub fn sha256(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    fn content(program: &[u8]) -> Content {
        let mut content = Content::new(&["/bin/program"]);
        content.add("/bin/program", Entry::File { bytes: program.to_vec(), mode: 0o755 });
        content.add_link("/lib64", "usr/lib64");
        content.add_folder("/tmp", 0o1777);
        content
    }

    fn read(archive: &[u8]) -> BTreeMap<String, (Vec<u8>, u32, u64)> {
        let mut found = BTreeMap::new();
        for entry in tar::Archive::new(archive).entries().unwrap() {
            let mut entry = entry.unwrap();
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).unwrap();
            let path = entry.path().unwrap().display().to_string();
            let mode = entry.header().mode().unwrap();
            let time = entry.header().mtime().unwrap();
            found.insert(path, (bytes, mode, time));
        }
        found
    }

    #[test]
    fn the_same_content_gives_the_same_bytes_and_name() {
        let one = pack("node", &content(b"same")).unwrap();
        let two = pack("node", &content(b"same")).unwrap();

        assert_eq!(one.bytes, two.bytes);
        assert_eq!(one.reference, two.reference);
    }

    #[test]
    fn other_content_gives_another_tag() {
        let one = pack("node", &content(b"old")).unwrap();
        let two = pack("node", &content(b"new")).unwrap();

        assert_eq!(one.reference.repository, two.reference.repository);
        assert_ne!(one.reference.tag, two.reference.tag);
    }

    #[test]
    fn a_fixed_tag_does_not_depend_on_the_content() {
        let one = content(b"old");
        let two = content(b"new");

        let one = pack_with_tag("python", "3", &one).unwrap();
        let two = pack_with_tag("python", "3", &two).unwrap();

        assert_eq!(one.reference.to_string(), "localhost/python:3");
        assert_eq!(one.reference, two.reference);
        assert_ne!(one.digest, two.digest);
    }

    #[test]
    fn every_digest_in_the_manifest_is_the_digest_of_its_blob() {
        let archive = pack("node", &content(b"program")).unwrap();

        let files = read(&archive.bytes);

        let index: Value = serde_json::from_slice(&files["index.json"].0).unwrap();
        assert_eq!(
            index["manifests"][0]["annotations"]["io.containerd.image.name"],
            archive.reference.to_string()
        );
        for (path, (bytes, ..)) in files.iter().filter(|(path, _)| path.starts_with("blobs/")) {
            assert_eq!(path, &blob(&sha256(bytes)));
        }
        let digest =
            index["manifests"][0]["digest"].as_str().unwrap().trim_start_matches("sha256:").to_owned();
        let manifest: Value = serde_json::from_slice(&files[&blob(&digest)].0).unwrap();
        let layer =
            manifest["layers"][0]["digest"].as_str().unwrap().trim_start_matches("sha256:").to_owned();
        assert_eq!(files[&blob(&layer)].0.len(), archive.layer_bytes);
    }

    #[test]
    fn an_index_leads_to_the_binary_of_each_architecture() {
        let reference = ImageRef { repository: "localhost/node".to_owned(), tag: "1".to_owned() };
        let contents = ["amd64", "arm64"].map(|name| (name, content(name.as_bytes())));
        let archive = pack_index(reference, &contents).unwrap();

        let files = read(&archive.bytes);

        let bytes = |descriptor: &Value| &files[&blob(&descriptor["digest"].as_str().unwrap()[7..])].0;
        let follow = |descriptor: &Value| serde_json::from_slice::<Value>(bytes(descriptor)).unwrap();
        let names: Value = serde_json::from_slice(&files["index.json"].0).unwrap();
        assert_eq!(names["manifests"][0]["digest"], archive.digest);
        let index = follow(&names["manifests"][0]);
        for (at, architecture) in ["amd64", "arm64"].into_iter().enumerate() {
            assert_eq!(index["manifests"][at]["platform"]["architecture"], architecture);
            let manifest = follow(&index["manifests"][at]);
            assert_eq!(follow(&manifest["config"])["architecture"], architecture);
            assert_eq!(read(bytes(&manifest["layers"][0]))["bin/program"].0, architecture.as_bytes());
        }
    }

    #[test]
    fn docker_and_containerd_find_the_same_image() {
        let archive = pack("node", &content(b"program")).unwrap();

        let files = read(&archive.bytes);

        let docker: Value = serde_json::from_slice(&files["manifest.json"].0).unwrap();
        assert_eq!(docker[0]["RepoTags"][0], archive.reference.to_string());
        let config: Value = serde_json::from_slice(&files[docker[0]["Config"].as_str().unwrap()].0).unwrap();
        assert_eq!(config["config"]["User"], "65532:65532");
        assert_eq!(config["config"]["Entrypoint"], json!(["/bin/program"]));
        assert!(files.contains_key(docker[0]["Layers"][0].as_str().unwrap()));
    }

    #[test]
    fn the_layer_has_parent_folders_and_modes_but_no_times() {
        let files = read(&layer(&content(b"program")).unwrap());

        assert_eq!(files["bin/"].1, 0o755);
        assert_eq!(files["bin/program"].0, b"program");
        assert_eq!(files["bin/program"].1, 0o755);
        assert_eq!(files["tmp/"].1, 0o1777);
        assert!(files.values().all(|(_, _, time)| *time == 0));
    }
}
