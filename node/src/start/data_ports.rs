//! Derives the data ports of the other members, because a membership has only their cluster ports.

use groupcache_ring::Member;

/// How the data ports of a cluster are numbered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataPorts {
    /// Each node has a host of its own, and all use the same port.
    Same,
    /// All nodes share one host, and the node `NAME-N` uses the port `first + N`.
    Consecutive {
        /// The port of the node `NAME-0`.
        first: u16,
    },
}

impl DataPorts {
    /// The host and the port of `member`, as seen from the node `me` with the data port `own_port`. The host is empty
    /// if it is the one at which a caller reaches `me`.
    pub(crate) fn of<'a>(self, member: &'a Member, me: &Member, own_port: u16) -> Option<(&'a str, u16)> {
        match self {
            Self::Same => {
                let shares_host = member.name != me.name && host(member) == host(me);
                host(member).filter(|_| !shares_host).map(|host| (host, own_port))
            }
            Self::Consecutive { first } => {
                let (_, ordinal) = member.name.rsplit_once('-')?;
                Some(("", first.checked_add(ordinal.parse().ok()?)?))
            }
        }
    }
}

fn host(member: &Member) -> Option<&str> {
    let (host, _) = member.address.rsplit_once(':')?;
    Some(host.trim_matches(['[', ']']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_has_the_same_port_unless_it_shares_the_host() {
        let me = Member::active("a", "10.0.0.1:8081");
        for (name, address, expected) in [
            ("a", "10.0.0.1:8081", Some(("10.0.0.1", 80))),
            ("b", "cache-b:8081", Some(("cache-b", 80))),
            ("b", "[fd00::2]:8081", Some(("fd00::2", 80))),
            ("b", "10.0.0.1:8082", None),
            ("b", "", None),
        ] {
            assert_eq!(DataPorts::Same.of(&Member::active(name, address), &me, 80), expected, "{address}");
        }
    }

    #[test]
    fn consecutive_ports_follow_the_ordinal_in_the_name() {
        let ports = DataPorts::Consecutive { first: 8080 };
        let me = Member::active("my-cache-1", "127.0.0.1:1");
        for (name, expected) in [("my-cache-2", Some(("", 8082))), ("my-cache-60000", None), ("other", None)]
        {
            assert_eq!(ports.of(&Member::active(name, "127.0.0.1:2"), &me, 8081), expected, "{name}");
        }
    }
}
