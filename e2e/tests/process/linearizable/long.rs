//! The linearizability check for ten minutes, in which every kind of fault hits several nodes.

use groupcache_e2e::node::Discovery;

use crate::linearizable::run;

#[test]
fn histories_are_linearizable_for_five_minutes_with_a_static_member_list() {
    run("linearizable_long_static", Discovery::List, 300);
}

#[test]
fn histories_are_linearizable_for_five_minutes_with_gossip() {
    run("linearizable_long_gossip", Discovery::Gossip, 300);
}
