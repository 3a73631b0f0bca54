//! The commands that run the examples in `examples/grpc`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use groupcache_tools::grpc_examples::{self, EXAMPLES, PYTHON_LIBRARIES};
use groupcache_tools::progress::Progress;

pub(crate) const OPENAPI_CHECK: &str = "e2e/openapi/check.py";

/// The built copy of the examples.
pub(crate) struct Examples {
    root: PathBuf,
}

impl Examples {
    pub(crate) fn find() -> Result<Self> {
        Ok(Self { root: grpc_examples::ensure_built(&Progress::default())? })
    }

    pub(crate) fn folder(&self, language: &str) -> PathBuf {
        self.root.join(EXAMPLES).join(language)
    }

    pub(crate) fn python(&self) -> Command {
        let mut python = Command::new("python3");
        python.env("PYTHONPATH", self.root.join(PYTHON_LIBRARIES)).current_dir(self.folder("python"));
        python
    }

    /// The command of the program `client`, `loader` or `calls` in a language.
    pub(crate) fn program(&self, language: &str, name: &str) -> Command {
        let folder = self.folder(language);
        let mut command = match language {
            "go" => Command::new(folder.join("dist").join(name)),
            "python" => Command::new("python3"),
            "java" => Command::new("java"),
            _ => Command::new("node"),
        };
        if language == "python" {
            let path = format!("generated:{}", self.root.join(PYTHON_LIBRARIES).display());
            command.env("PYTHONPATH", path).env("PYTHONUTF8", "1").arg(format!("{name}.py"));
        }
        if language == "java" {
            let class = format!("example.{}{}", name[..1].to_uppercase(), &name[1..]);
            command.args(["-XX:TieredStopAtLevel=1", "-cp", "target/classes:target/dependency/*", &class]);
            // Java decodes its arguments as the locale says.
            command.env("LC_ALL", "C.UTF-8");
        }
        command.args((language == "node").then(|| format!("dist/{name}.js")));
        command.current_dir(folder).env("no_grpc_proxy", "127.0.0.1");
        command
    }
}
