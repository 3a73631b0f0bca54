//! Tells the names of this machine from those that a web page could point at it (DNS rebinding).

use std::fs;
use std::net::Ipv4Addr;

use axum::http::Request;
use axum::http::header::HOST;

/// Nobody can register a name in these domains.
const PRIVATE_DOMAINS: [&str; 3] = ["localhost", "local", "internal"];

/// The hosts that a request may name: IP addresses, names that cannot exist in the public DNS, and this machine's own.
#[derive(Clone, Debug, Default)]
pub struct HostNames {
    own: Vec<String>,
}

impl HostNames {
    /// Also accepts the machine's host name, and the host of the address that this process advertises.
    #[must_use]
    pub fn of_this_machine(advertised: Option<&str>) -> Self {
        // Other systems lack this file. The name of a Mac ends with `.local`.
        let host_name = fs::read_to_string("/proc/sys/kernel/hostname").ok();
        let names = host_name.as_deref().into_iter().chain(advertised);
        HostNames { own: names.map(|name| without_port(name.trim()).to_owned()).collect() }
    }

    /// Whether a request may have this `Host` or `:authority`. A browser always sends one.
    #[inline]
    #[must_use]
    pub fn accepts(&self, host: Option<&[u8]>) -> bool {
        let Some(host) = host else { return true };
        host.starts_with(b"127.0.0.1:") || host.starts_with(b"localhost:") || self.accepts_other(host)
    }

    fn accepts_other(&self, host: &[u8]) -> bool {
        // Also true for an IPv6 address.
        if !host.contains(&b'.') || host.starts_with(b"[") {
            return true;
        }
        let Ok(host) = str::from_utf8(host) else { return false };
        let name = without_port(host);
        let name = name.strip_suffix('.').unwrap_or(name);
        let domain = name.rsplit_once('.').map_or(name, |(_, domain)| domain);
        name.parse::<Ipv4Addr>().is_ok()
            || PRIVATE_DOMAINS.iter().any(|private| domain.eq_ignore_ascii_case(private))
            || self.own.iter().any(|own| name.eq_ignore_ascii_case(own))
    }
}

/// The `:authority` of a request, or else its `Host`.
pub fn host_of<B>(request: &Request<B>) -> Option<&[u8]> {
    match request.uri().authority() {
        Some(authority) => Some(authority.as_str().as_bytes()),
        None => request.headers().get(HOST).map(AsRef::as_ref),
    }
}

fn without_port(host: &str) -> &str {
    host.split_once(':').map_or(host, |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_no_stranger_can_register_are_accepted() {
        let names = HostNames::of_this_machine(Some("cache-1.example.com:8081"));
        for host in [
            "127.0.0.1:8080",
            "10.1.2.3",
            "[::1]:8080",
            "[::ffff:127.0.0.1]",
            "LOCALHOST",
            "localhost.:80",
            "app.localhost:8080",
            "cache:8080",
            "laptop.local",
            "host.docker.internal:8080",
            "Cache-1.example.com:8080",
        ] {
            assert!(names.accepts(Some(host.as_bytes())), "{host}");
        }
        for host in [
            "example.com",
            "cache-2.example.com:8080",
            "localhost.example.com:8080",
            "127.0.0.1.example.com",
            "cache-1.example.com.example.net",
            "example.notlocal",
            "com.",
        ] {
            assert!(!names.accepts(Some(host.as_bytes())), "{host}");
        }
    }
}
