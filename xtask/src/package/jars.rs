//! The Java libraries of a release: their jars, and a Maven repository that has them with their POMs.

use std::fs;

use anyhow::{Context, Result, ensure};
use groupcache_local_kubernetes::images::archive::append;
use groupcache_tools::java_modules::{self, CLIENT, STARTER, jar, maven};
use groupcache_tools::progress::Progress;
use groupcache_tools::run;
use tar::Builder;

use crate::package::output::{Output, VERSION};

/// Each artifact with its POM. That of the client leaves out the libraries that its jar contains.
const POMS: [(&str, &str); 3] = [
    ("parent", "pom.xml"),
    (CLIENT, "client/target/reduced-pom.xml"),
    (STARTER, "spring-boot-starter/pom.xml"),
];

const LIST_DEPENDENCIES: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:list";

/// The artifacts without code, which the client's POM leaves out of its jar.
const WITHOUT_CODE: &str = "annotations,animal-sniffer-annotations,error_prone_annotations,j2objc-annotations,\
                            jspecify,jsr305,listenablefuture";

/// By Maven group, as in the jar's NOTICE.
const LICENSES: [(&str, &str); 7] = [
    ("com.github.ben-manes.caffeine", "Apache-2.0"),
    ("com.google.code.gson", "Apache-2.0"),
    ("com.google.guava", "Apache-2.0"),
    ("com.google.protobuf", "BSD-3-Clause"),
    ("io.grpc", "Apache-2.0"),
    ("io.netty", "Apache-2.0"),
    ("io.perfmark", "Apache-2.0"),
];

/// A library of which the client's jar has a relocated copy.
pub(super) struct Library {
    pub(super) group: String,
    pub(super) artifact: String,
    pub(super) version: String,
    pub(super) license: &'static str,
}

/// The built files.
pub(super) struct Jars {
    /// By file name.
    files: Vec<(String, Vec<u8>)>,
    repository: Vec<u8>,
    pub(super) libraries: Vec<Library>,
}

pub(super) fn build(progress: &Progress) -> Result<Jars> {
    let mut package = maven(progress)?;
    package.args(["--quiet", "--projects", STARTER, "--also-make", "package", "-DskipTests"]);
    progress.step("building the Java libraries", || run::output(&mut package))?;
    let mut repository = Builder::new(Vec::new());
    for (module, pom) in POMS {
        let bytes = fs::read(java_modules::folder().join(pom))?;
        append(&mut repository, &path_in_repository(module, "pom"), &bytes, 0o644)?;
    }
    let mut files = Vec::new();
    for module in [CLIENT, STARTER] {
        let bytes = fs::read(jar(module, ""))?;
        append(&mut repository, &path_in_repository(module, "jar"), &bytes, 0o644)?;
        files.push((format!("groupcache-{module}-{VERSION}.jar"), bytes));
    }
    Ok(Jars { files, repository: repository.into_inner()?, libraries: list_libraries(progress)? })
}

fn list_libraries(progress: &Progress) -> Result<Vec<Library>> {
    let scratch = tempfile::tempdir()?;
    let file = scratch.path().join("libraries");
    let mut list = maven(progress)?;
    list.args(["--quiet", "--projects", CLIENT, LIST_DEPENDENCIES, "-DincludeScope=runtime"]);
    list.arg(format!("-DexcludeArtifactIds={WITHOUT_CODE}"));
    list.arg(format!("-DoutputFile={}", file.display()));
    run::output(&mut list)?;
    parse_libraries(&fs::read_to_string(file)?)
}

/// Reads the lines such as `io.grpc:grpc-api:jar:1.85.1:compile -- module io.grpc`.
fn parse_libraries(list: &str) -> Result<Vec<Library>> {
    let mut libraries = Vec::new();
    for line in list.lines().filter(|line| line.contains(":jar:")) {
        let fields: Vec<&str> = line.trim().split(':').collect();
        ensure!(fields.len() == 5, "Maven printed {line:?}");
        let group = fields[0];
        let (_, license) = LICENSES
            .into_iter()
            .find(|(known, _)| *known == group)
            .with_context(|| format!("add the license of {group} to xtask and to the jar's NOTICE"))?;
        libraries.push(Library {
            group: group.to_owned(),
            artifact: fields[1].to_owned(),
            version: fields[3].to_owned(),
            license,
        });
    }
    ensure!(!libraries.is_empty(), "Maven listed no library:\n{list}");
    Ok(libraries)
}

impl Jars {
    pub(super) fn add_to(&self, output: &mut Output) -> Result<()> {
        for (name, bytes) in &self.files {
            output.add(name, bytes)?;
        }
        output.add_compressed(&format!("groupcache-maven-{VERSION}.tar.gz"), &self.repository).map(drop)
    }
}

fn path_in_repository(module: &str, extension: &str) -> String {
    format!("dev/groupcache/groupcache-{module}/{VERSION}/groupcache-{module}-{VERSION}.{extension}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_is_listed_only_with_a_known_license() {
        let list =
            "The following files have been resolved:\n   io.grpc:grpc-api:jar:1.2:compile -- module a\n";
        let libraries = parse_libraries(list).unwrap();

        assert_eq!(libraries.len(), 1);
        assert_eq!([libraries[0].artifact.as_str(), libraries[0].version.as_str()], ["grpc-api", "1.2"]);
        assert!(parse_libraries(&list.replace("io.grpc", "org.other")).is_err());
    }
}
