//! Responses name the owner of their key, so that a client can ask it directly next time.

use crate::support::{Cluster, Source, client, get, http, users};

/// Catches: a wrong name, and headers that send a client away from the owner.
#[tokio::test]
async fn an_answer_from_another_node_names_the_owner_and_the_node_that_answers() {
    let source = Source::start().await;
    let cluster = Cluster::start(3, users(source.address)).await;
    let names: Vec<String> = cluster.members().into_iter().map(|member| member.name).collect();
    for owner in 0..3 {
        let expected = [&names[owner], &names[0]].map(|name| (owner != 0).then_some(name.as_str()));
        let headers = ["groupcache-owner", "groupcache-node"];

        let path = format!("/v1/groups/users/keys/{}", cluster.key_of(owner, "http"));
        let response = http(cluster.nodes[0].data, "GET", &path, "").await;
        let header =
            |name: &str| response.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        assert_eq!(headers.map(header), expected, "{response}");

        let response = client(&cluster.nodes[0]).await.get(get(cluster.key_of(owner, "grpc"))).await.unwrap();
        let header = |name| response.metadata().get(name).map(|value| value.to_str().unwrap());
        assert_eq!(headers.map(header), expected);
    }
}
