//! The Java libraries of a release: their jars, and a Maven repository that has them with their POMs.

use std::fs;

use anyhow::Result;
use groupcache_local_kubernetes::images::archive::append;
use groupcache_local_kubernetes::progress::Progress;
use groupcache_local_kubernetes::tools::run;
use tar::Builder;

use crate::java_modules::{self, CLIENT, STARTER, jar, maven};
use crate::package::output::{Output, VERSION};

/// Each artifact with its POM. That of the client leaves out the libraries that its jar contains.
const POMS: [(&str, &str); 3] = [
    ("parent", "pom.xml"),
    (CLIENT, "client/target/reduced-pom.xml"),
    (STARTER, "spring-boot-starter/pom.xml"),
];

/// The built files.
pub(super) struct Jars {
    /// By file name.
    files: Vec<(String, Vec<u8>)>,
    repository: Vec<u8>,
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
    Ok(Jars { files, repository: repository.into_inner()? })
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
