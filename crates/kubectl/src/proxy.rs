//! Chooses the proxy for the API server by kubectl's rules.
//!
//! kube's own choice is not used, because it compares `NO_PROXY` with the proxy's address instead of the server's.

use std::net::IpAddr;

use anyhow::Context;
use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;

/// The proxy that the environment names for `server`. Loopback is never proxied.
pub(crate) fn from_environment(server: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let either_case = |name: &str| {
        let names = [name.to_owned(), name.to_lowercase()];
        names.iter().filter_map(|name| variable(name)).find(|value| !value.is_empty())
    };
    let is_plaintext = server.scheme_str() == Some("http");
    let proxy = either_case(if is_plaintext { "HTTP_PROXY" } else { "HTTPS_PROXY" })?;
    let port = server.port_u16().unwrap_or(if is_plaintext { 80 } else { 443 });
    let exceptions = either_case("NO_PROXY").unwrap_or_default();
    let is_exempt =
        is_loopback(server) || exceptions.split(',').any(|entry| exempts(entry.trim(), server, port));
    (!is_exempt).then_some(proxy)
}

fn is_loopback(server: &Uri) -> bool {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Whether an entry of `NO_PROXY` covers the server.
fn exempts(entry: &str, server: &Uri, port: u16) -> bool {
    // The matcher knows domains, addresses and networks, but neither ports nor wildcards.
    let host = entry.strip_suffix(&format!(":{port}")).unwrap_or(entry).trim_matches(['*', '[', ']']);
    entry == "*" || Matcher::builder().all("http://proxy").no(host).build().intercept(server).is_none()
}

/// Parses the URL of a proxy. The default scheme is `http`.
pub(crate) fn parse(proxy: &str) -> anyhow::Result<Uri> {
    let url = if proxy.contains("://") { proxy.to_owned() } else { format!("http://{proxy}") };
    // The URL may have a password, so the error does not quote it.
    url.parse().context("the proxy's URL is invalid: check proxy-url in the kubeconfig, and HTTPS_PROXY")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(server: &str, variables: &[(&str, &str)]) -> Option<String> {
        let variable =
            |name: &str| variables.iter().find(|pair| pair.0 == name).map(|pair| pair.1.to_owned());
        from_environment(&server.parse().unwrap(), variable)
    }

    #[test]
    fn no_proxy_is_compared_with_the_server() {
        for (server, exceptions, is_proxied) in [
            ("https://api.corp.example", "", true),
            ("https://api.corp.example", "proxy.example,rp.example", true),
            ("https://api.corp.example", "other, corp.example", false),
            ("https://api.corp.example:6443", "*.corp.example", false),
            ("https://api.corp.example:6443", "api.corp.example:6443", false),
            ("https://api.corp.example:6443", "api.corp.example:443", true),
            ("https://10.1.2.3:6443", "10.0.0.0/8", false),
            ("https://10.1.2.3:6443", "*", false),
            ("https://[fd00::1]:6443", "[fd00::1]:6443", false),
            ("https://127.0.0.1:6443", "", false),
            ("https://localhost:6443", "", false),
        ] {
            let proxy = chosen(server, &[("HTTPS_PROXY", "proxy.example:3128"), ("no_proxy", exceptions)]);
            assert_eq!(proxy.is_some(), is_proxied, "{server} with {exceptions}");
        }
    }

    #[test]
    fn the_servers_scheme_selects_the_variable() {
        let variables = [("HTTPS_PROXY", ""), ("https_proxy", "secure"), ("HTTP_PROXY", "plain")];
        assert_eq!(chosen("https://api.example", &variables).as_deref(), Some("secure"));
        assert_eq!(chosen("http://api.example", &variables).as_deref(), Some("plain"));
    }
}
