//! Generates the Rust of the .proto files without protoc, or checks that the committed files are up to date.
//!
//! `cargo xtask codegen` runs it. It is an example so that its dependencies are compiled only for tests.

use std::collections::BTreeMap;
use std::path::Path;
use std::{env, fs};

use anyhow::{Context, Result, bail};
use protox::prost::Message;

/// The .proto files, relative to `proto/proto`.
const FILES: &[&str] = &[
    "groupcache/v1/cache.proto",
    "groupcache/v1/lending.proto",
    "groupcache/v1/session.proto",
    "groupcache/v1/load_token.proto",
    "groupcache/cluster/v1/membership.proto",
    "groupcache/cluster/v1/cluster.proto",
    "groupcache/cluster/v1/handoff.proto",
    "groupcache/cluster/v1/members.proto",
    "groupcache/cluster/v1/relay.proto",
    "groupcache/inspect/v1/inspect.proto",
    "groupcache/inspect/v1/keys.proto",
    "groupcache/loader/v1/loader.proto",
    "groupcachepb/groupcache.proto",
    "galaxycachepb/galaxycache.proto",
];

/// Generates the files, or compares them with `--check`. Fails if the .proto files do not parse, or if there is a
/// difference.
fn main() -> Result<()> {
    let proto = Path::new(env!("CARGO_MANIFEST_DIR"));
    let check = match env::args().nth(1).as_deref() {
        Some("--check") => true,
        Some("--write") => false,
        _ => bail!("usage: protogen --write | --check"),
    };
    let generated = tempfile::tempdir().context("creating a temporary folder")?;
    generate(&proto.join("proto"), generated.path())?;
    let committed = proto.join("src/generated");
    if check {
        return compare(&read(generated.path())?, &read(&committed)?);
    }
    if committed.exists() {
        fs::remove_dir_all(&committed)?;
    }
    fs::create_dir_all(&committed)?;
    for (name, bytes) in read(generated.path())? {
        fs::write(committed.join(name), bytes)?;
    }
    Ok(())
}

fn generate(protos: &Path, out: &Path) -> Result<()> {
    let mut compiler = protox::Compiler::new([protos])?;
    compiler
        .include_imports(true)
        // The comments become the documentation of the generated types.
        .include_source_info(true)
        .open_files(FILES)
        .context("parsing the .proto files")?;
    let descriptors = compiler.file_descriptor_set();
    tonic_prost_build::configure()
        .out_dir(out)
        // `Bytes` for keys and values, which are not copied between a socket and the cache.
        .bytes(".")
        // Most messages between nodes lack these fields, and are moved several times.
        .boxed(".groupcache.cluster.v1.Entry.metadata")
        .boxed(".groupcache.cluster.v1.NotFound.metadata")
        .boxed(".groupcache.cluster.v1.PeekResponse.not_found")
        .boxed(".groupcache.cluster.v1.LoaderError.source_status")
        .boxed(".groupcache.cluster.v1.Overloaded.source_status")
        .emit_rerun_if_changed(false)
        .compile_fds(descriptors.clone())
        .context("generating Rust")?;
    // Reflection serves the descriptors, without their comments.
    let mut without_comments = descriptors;
    for file in &mut without_comments.file {
        file.source_code_info = None;
    }
    fs::write(out.join("descriptors.bin"), without_comments.encode_to_vec())?;
    Ok(())
}

fn read(folder: &Path) -> Result<BTreeMap<String, Vec<u8>>> {
    let entries = fs::read_dir(folder).with_context(|| format!("reading {}", folder.display()))?;
    entries
        .map(|entry| {
            let entry = entry?;
            Ok((entry.file_name().to_string_lossy().into_owned(), fs::read(entry.path())?))
        })
        .collect()
}

fn compare(generated: &BTreeMap<String, Vec<u8>>, committed: &BTreeMap<String, Vec<u8>>) -> Result<()> {
    if generated == committed {
        return Ok(());
    }
    let stale: Vec<_> = generated
        .keys()
        .chain(committed.keys())
        .filter(|name| generated.get(*name) != committed.get(*name))
        .map(String::as_str)
        .collect();
    bail!(
        "stale in proto/src/generated: {}; run `cargo xtask codegen` and commit the result",
        stale.join(", ")
    )
}
