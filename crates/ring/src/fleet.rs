//! The Go processes that own keys alongside the nodes, and the URLs by which they list the nodes.

use crate::continuum::Library;
use crate::member::Member;

/// A ring that nodes share with Go processes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SharedRing {
    /// The library of the Go processes.
    pub library: Library,
    /// The URL under which the Go processes list a node: `{host}` stands for the host of its address, `{name}` for its
    /// name.
    pub node_url: String,
    /// The URLs that the Go processes list. They may include URLs of nodes.
    pub processes: Vec<String>,
}

impl SharedRing {
    /// The URL under which the Go processes list a member.
    #[must_use]
    pub fn url_of(&self, member: &Member) -> String {
        if member.is_go_process() {
            return member.address.clone();
        }
        let host = member.address.rsplit_once(':').map_or(&*member.address, |(host, _)| host);
        self.node_url.replace("{host}", host).replace("{name}", &member.name)
    }

    /// True if the Go processes can store a value that another member Sets.
    #[must_use]
    pub fn stores_values(&self) -> bool {
        matches!(self.library, Library::Mailgun | Library::GroupcacheGo)
    }

    /// The text that the library hashes to place a member on its ring.
    pub(crate) fn hashed_text(&self, member: &Member) -> String {
        let url = self.url_of(member);
        match self.library {
            Library::Golang | Library::Mailgun => url,
            Library::GroupcacheGo => url.split_once("://").map_or(url.clone(), |(_, rest)| rest.to_owned()),
            Library::Galaxycache => member.name.clone(),
        }
    }

    /// The Go processes, as members: the listed URLs that belong to no node. A URL can stay in the list when a node
    /// takes over the address of a Go process.
    #[must_use]
    pub fn go_processes(&self, nodes: &[Member]) -> Vec<Member> {
        let node_urls: Vec<String> = nodes.iter().map(|node| self.url_of(node)).collect();
        let others = self.processes.iter().filter(|url| !node_urls.contains(url));
        others.map(|url| Member::go_process(url)).collect()
    }

    /// An error message if two of these nodes have the same URL, because the Go processes would treat them as one peer.
    #[must_use]
    pub fn fault(&self, nodes: &[Member]) -> Option<String> {
        if self.library == Library::Galaxycache {
            return None;
        }
        let mut urls: Vec<(String, &str)> =
            nodes.iter().map(|node| (self.url_of(node), node.name.as_str())).collect();
        urls.sort();
        let duplicate = urls.windows(2).find(|pair| pair[0].0 == pair[1].0)?;
        let url = &duplicate[0].0;
        let one = duplicate[0].1;
        let other = duplicate[1].1;
        Some(format!(
            "goPeers.nodeUrl gives the nodes {one} and {other} the same URL, {url}, so Go processes would treat them as one node; use {{name}} in it where nodes share a host"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fleet(library: Library, node_url: &str) -> SharedRing {
        let processes = vec!["http://10.0.0.1:8080".to_owned(), "http://10.0.0.9:8080".to_owned()];
        SharedRing { library, node_url: node_url.to_owned(), processes }
    }

    #[test]
    fn the_hashed_text_of_a_node_depends_on_the_library() {
        let node = Member::active("cache-0", "10.0.0.1:8081");
        let hashed = |library, url| fleet(library, url).hashed_text(&node);
        assert_eq!(hashed(Library::Golang, "http://{host}:8080"), "http://10.0.0.1:8080");
        assert_eq!(hashed(Library::Mailgun, "http://{name}.caches:80"), "http://cache-0.caches:80");
        assert_eq!(hashed(Library::GroupcacheGo, "http://{host}:8080"), "10.0.0.1:8080");
        assert_eq!(hashed(Library::Galaxycache, "http://{host}:8080"), "cache-0");
        let ipv6 = Member::active("cache-0", "[fd00::1]:8081");
        assert_eq!(fleet(Library::Golang, "http://{host}:1").url_of(&ipv6), "http://[fd00::1]:1");
    }

    #[test]
    fn listed_urls_of_nodes_are_not_go_processes() {
        let nodes = [Member::active("cache-0", "10.0.0.1:8081")];
        let go_processes = fleet(Library::Golang, "http://{host}:8080").go_processes(&nodes);
        assert_eq!(go_processes, [Member::go_process("http://10.0.0.9:8080")]);
        assert!(go_processes[0].is_go_process() && !nodes[0].is_go_process());
    }

    #[test]
    fn two_nodes_with_the_same_url_are_reported() {
        let nodes = [Member::active("a", "127.0.0.1:1"), Member::active("b", "127.0.0.1:2")];
        let fault = fleet(Library::Golang, "http://{host}:8080").fault(&nodes).unwrap();
        assert!(fault.contains("the nodes a and b the same URL, http://127.0.0.1:8080"), "{fault}");
        assert_eq!(fleet(Library::Golang, "http://{name}:8080").fault(&nodes), None);
    }
}
