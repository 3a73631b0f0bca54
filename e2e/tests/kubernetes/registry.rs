//! Pushes the images to a real registry, and checks that the registry returns the same images.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use groupcache_e2e::registry::Registry;
use groupcache_e2e::settings;
use groupcache_local_kubernetes::images::{build, push};
use groupcache_tools::progress::Progress;
use groupcache_tools::{programs, run};

#[test]
fn a_registry_returns_the_images_that_were_pushed() -> Result<()> {
    let progress = &Progress::default();
    let mut binaries = BTreeMap::new();
    for image in build::IMAGES {
        binaries.insert(image.program, settings::program(image.program)?);
    }
    programs::ensure_registry(progress)?;
    programs::ensure_skopeo(progress)?;
    let folder = tempfile::tempdir()?;
    let registry = progress.step("starting a registry", || Registry::start(folder.path()))?;
    let archives = build::pack(&build::IMAGES, &binaries, progress)?;
    let images =
        push::to_registry(&archives, &format!("{}/team", registry.address), Some("tested"), progress)?;
    progress.step("comparing the images in the registry with the built ones", || {
        for image in [images.node, images.operator, images.unicode_loader, images.ctl] {
            let name = image.repository.rsplit('/').next().unwrap_or_default();
            let built = archives.get(name).with_context(|| format!("{name} was not built"))?;
            let from = format!("docker://{image}");
            let format = ["--format", "{{.Digest}}", "--tls-verify=false"];
            let digest = run::output(push::skopeo("inspect", &format).arg(&from))?;
            if digest.trim() != built.digest {
                bail!("{image} has the digest {} instead of {}", digest.trim(), built.digest);
            }
            // Copying the image proves that the registry has all of its layers.
            let to = format!("oci-archive:{}", folder.path().join(format!("{name}.tar")).display());
            run::output(push::skopeo("copy", &["--quiet", "--src-tls-verify=false"]).args([from, to]))?;
        }
        Ok(())
    })
}
