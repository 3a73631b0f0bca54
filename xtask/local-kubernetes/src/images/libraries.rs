//! Finds the shared libraries of binaries that are not static, and adds them to their image.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use groupcache_tools::run;

use crate::images::archive::Content;

/// Adds the shared libraries of binaries and modules, with the paths that they have on this machine.
///
/// # Errors
/// When a file cannot be read.
pub(crate) fn add(content: &mut Content, files: &[PathBuf]) -> Result<()> {
    for library in shared_libraries(files)? {
        let path =
            library.to_str().with_context(|| format!("the path {} is not valid UTF-8", library.display()))?;
        content.add_file(path, &library, 0o755)?;
    }
    Ok(())
}

/// The files that the dynamic linker loads for binaries and modules, including the linker itself.
fn shared_libraries(files: &[PathBuf]) -> Result<BTreeSet<PathBuf>> {
    let binaries = files.iter().filter(|file| {
        file.extension().is_none_or(|extension| extension == "so") || !file.starts_with("/usr/lib")
    });
    let mut found = BTreeSet::new();
    for binary in binaries.filter(|file| is_elf(file)) {
        found.extend(parse_ldd(&run::output(Command::new("ldd").arg(binary))?));
    }
    Ok(found)
}

fn is_elf(file: &Path) -> bool {
    fs::read(file).is_ok_and(|bytes| bytes.starts_with(b"\x7fELF"))
}

/// Reads lines such as `libz.so.1 => /lib/libz.so.1 (0x0)` and `/lib64/ld-linux.so.2 (0x0)`. Lines without a path are
/// for libraries without a file.
fn parse_ldd(text: &str) -> Vec<PathBuf> {
    let words = text.lines().map(|line| line.split_once("=>").map_or(line, |(_, after)| after));
    words
        .filter_map(|words| words.split_whitespace().next())
        .filter(|word| word.starts_with('/'))
        .map(PathBuf::from)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_and_the_linker_are_read_from_ldd() {
        let text = "\tlinux-vdso.so.1 (0x00)\n\tlibz.so.1 => /lib/x/libz.so.1 (0x00)\n\t/lib64/ld-linux.so.2 (0x00)\n";

        assert_eq!(
            parse_ldd(text),
            [PathBuf::from("/lib/x/libz.so.1"), PathBuf::from("/lib64/ld-linux.so.2")]
        );
        assert!(parse_ldd("\tstatically linked\n").is_empty());
    }
}
