//! Validates loader addresses: gRPC targets, and the addresses that are forbidden for HTTP loaders.

use std::net::IpAddr;

use http::Uri;
use http::uri::Authority;

/// Extracts `host:port` from `host:port` or `dns:///host:port`. Returns `None` for anything else.
#[must_use]
pub fn host_and_port(target: &str) -> Option<&str> {
    let address = target.strip_prefix("dns:///").unwrap_or(target);
    let (host, port) = address.rsplit_once(':')?;
    let is_port = port.parse::<u16>().is_ok_and(|port| port > 0);
    let is_host = !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._:[]".contains(c));
    if is_host && is_port { Some(address) } else { None }
}

/// Whether `text` is a valid URI authority: a host with an optional port.
#[must_use]
pub fn is_authority(text: &str) -> bool {
    let parsed = format!("http://{text}/").parse::<Uri>();
    parsed.ok().as_ref().and_then(Uri::authority).is_some_and(|authority| {
        let has_valid_port =
            authority.port_u16().is_some_and(|port| port > 0) || authority.host().len() == text.len();
        authority.as_str() == text && !text.contains('@') && has_valid_port
    })
}

/// The IPv6 address of the EC2 instance metadata service, which is not link-local.
const AMAZON_METADATA: IpAddr = IpAddr::V6(std::net::Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254));

/// Whether HTTP loaders are forbidden to use `address`. Cloud providers serve instance credentials at link-local
/// addresses.
///
/// Anyone who can set a loader's URL could otherwise read those credentials through the cache (SSRF). Loopback and
/// private addresses are allowed, because that is where loaders run.
#[must_use]
pub fn is_forbidden(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(v4) => v4.is_link_local(),
        v6 @ IpAddr::V6(inner) => inner.is_unicast_link_local() || v6 == AMAZON_METADATA,
    }
}

/// Whether `authority` is a forbidden IP address, with an optional port. Host names are checked when they are resolved.
#[must_use]
pub fn is_forbidden_host(authority: &str) -> bool {
    let parsed = authority.parse::<Authority>().ok();
    let host = parsed.as_ref().map(|authority| authority.host().trim_matches(['[', ']']));
    host.and_then(|host| host.parse().ok()).is_some_and(is_forbidden)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_a_host_and_a_port() {
        for good in ["users:9000", "dns:///users.shop.svc:9000", "10.0.0.1:1", "[::1]:9000"] {
            assert!(host_and_port(good).is_some(), "{good}");
        }
        for bad in ["", "users", "users:0", ":9000", "http://users:9000", "us ers:1", "users:99999"] {
            assert_eq!(host_and_port(bad), None, "{bad}");
        }
    }

    #[test]
    fn an_authority_is_a_host_with_or_without_a_port() {
        for good in ["users.example", "users.example:443", "[fd00::1]:443"] {
            assert!(is_authority(good), "{good}");
        }
        for bad in ["", "users/x", "me@users", "users:", "users:0", "users:65536"] {
            assert!(!is_authority(bad), "{bad}");
        }
    }

    #[test]
    fn only_link_local_and_metadata_addresses_are_forbidden() {
        for address in
            ["169.254.169.254", "169.254.0.1", "fe80::1", "febf::1", "::ffff:169.254.1.1", "fd00:ec2::254"]
        {
            assert!(is_forbidden(address.parse().unwrap()), "{address}");
        }
        for address in ["127.0.0.1", "::1", "10.0.0.1", "192.168.1.1", "172.16.0.1", "fd00::1", "8.8.8.8"] {
            assert!(!is_forbidden(address.parse().unwrap()), "{address}");
        }
    }
}
