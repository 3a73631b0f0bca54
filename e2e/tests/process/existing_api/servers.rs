//! The same small API in nginx and in Express. Neither knows about the cache.
//!
//! * `/api/shops/s1/orders/7` is the JSON in the file `order`, and `/api/search` returns its own URL.
//! * `/api/documents/STATUS` is a text until the file `withdrawn` exists, and then has that status.
//! * `/api/busy` answers 429 with Retry-After.
//!
//! Both log the status, the URL and the Content-Encoding of each response.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use anyhow::{Result, ensure};
use groupcache_e2e::child_process::ChildProcess;
use groupcache_e2e::{ports, settings, wait};
use tempfile::TempDir;

use super::LIMIT;

/// It also reports whether a URL is below `/public/`, and forwards `/proxied/` there with a decoded path.
const NGINX: &str = r#"
daemon off; master_process off; pid pid; error_log stderr;
events {}
http {
    client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi;
    uwsgi_temp_path uwsgi; scgi_temp_path scgi;
    log_format short '$status $request_uri $sent_http_content_encoding'; access_log requests short;
    gzip on; gzip_types application/json; default_type application/json;
    map $uri $withdrawn { ~^/api/documents/(\d+)$ $1; }
    server {
        listen ADDRESS;
        location = /api/shops/s1/orders/7 { alias FOLDER/order; }
        location = /api/search { return 200 $request_uri; }
        location /api/documents/ {
            if (!-f FOLDER/withdrawn) { return 200 "the document"; }
            if ($withdrawn = 204) { return 204; }
            if ($withdrawn = 301) { return 301 /elsewhere; }
            if ($withdrawn = 403) { return 403; }
            if ($withdrawn = 410) { return 410; }
            return 500;
        }
        location = /api/busy { add_header Retry-After 60 always; return 429; }
        location /public/ { return 200 "inside own=$arg_own"; }
        location ~ ^/proxied/(.*)$ { proxy_pass http://ADDRESS/public/$1?$args; }
        location / { return 200 "outside"; }
    }
}
"#;

const EXPRESS: &str = r#"
const fs = require("fs");
const app = require("express")().use(require("compression")());
app.use((req, res, next) => {
  const line = () => `${res.statusCode} ${req.originalUrl} ${res.get("content-encoding")}\n`;
  res.on("finish", () => fs.appendFileSync("requests", line()));
  next();
});
app.get("/api/shops/:shop/orders/:id", (req, res) => res.json(JSON.parse(fs.readFileSync("order"))));
app.get("/api/search", (req, res) => res.send(req.originalUrl));
app.get("/api/documents/:status", (req, res) =>
  fs.existsSync("withdrawn") ? res.location("/elsewhere").sendStatus(+req.params.status) : res.send("the document"));
app.get("/api/busy", (req, res) => res.set("Retry-After", "60").sendStatus(429));
app.listen(+process.env.PORT, "127.0.0.1");
"#;

/// A running server; killed when dropped.
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    _process: ChildProcess,
    folder: TempDir,
}

impl Server {
    pub(super) fn nginx(name: &str) -> Result<Self> {
        Self::nginx_with(name, NGINX)
    }

    /// nginx with another configuration, in which `ADDRESS` and `FOLDER` are replaced.
    pub(crate) fn nginx_with(name: &str, configuration: &str) -> Result<Self> {
        let address = ports::free(1)?[0];
        let folder = tempfile::tempdir()?;
        let text = configuration
            .replace("ADDRESS", &address.to_string())
            .replace("FOLDER", &folder.path().to_string_lossy());
        fs::write(folder.path().join("nginx.conf"), text)?;
        // Debian installs it in a directory that is not in every PATH.
        let mut nginx =
            Command::new(if fs::exists("/usr/sbin/nginx")? { "/usr/sbin/nginx" } else { "nginx" });
        Self::start(name, nginx.args(["-c", "nginx.conf", "-p"]).arg(folder.path()), address, folder)
    }

    pub(super) fn express(name: &str) -> Result<Self> {
        let address = ports::free(1)?[0];
        let mut node = Command::new("node");
        node.args(["--eval", EXPRESS]).env("PORT", address.port().to_string());
        node.env("NODE_PATH", settings::path("FRAMEWORKS")?.join("node/node_modules"));
        Self::start(name, &mut node, address, tempfile::tempdir()?)
    }

    fn start(name: &str, command: &mut Command, address: SocketAddr, folder: TempDir) -> Result<Self> {
        let process = ChildProcess::start(name, command.current_dir(&folder))?;
        wait::until(&format!("{name} to listen"), LIMIT, || Ok(TcpStream::connect(address)?))?;
        Ok(Server { address, _process: process, folder })
    }

    /// Replaces a file in one step.
    pub(super) fn write(&self, name: &str, text: &str) -> Result<()> {
        let new = self.folder.path().join("new");
        fs::write(&new, text)?;
        Ok(fs::rename(new, self.folder.path().join(name))?)
    }

    /// The number of logged responses that begin with this text.
    pub(crate) fn count(&self, text: &str) -> usize {
        let log = fs::read_to_string(self.folder.path().join("requests")).unwrap_or_default();
        log.lines().filter(|line| line.starts_with(text)).count()
    }

    /// The same once there is one: a response is logged after it is sent.
    pub(super) fn wait_for(&self, text: &str) -> Result<usize> {
        wait::until(&format!("the response {text}"), LIMIT, || {
            ensure!(self.count(text) > 0, "it is not in the log");
            Ok(self.count(text))
        })
    }
}
