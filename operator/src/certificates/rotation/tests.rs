//! Tests CA rotation: the order of steps, waiting for every node, and spec changes during a rotation.

use super::*;

const LEAF_LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);

/// A request for no change, with a CA of the operator.
fn request(now: SystemTime) -> Request<'static> {
    let cluster_uid = "uid-1";
    let lifetime = LEAF_LIFETIME;
    Request { cluster_uid, user_authority: None, keep: false, rotate: "", lifetime, now }
}

/// A rotation and the nodes that use its certificates.
struct World {
    rotation: Rotation,
    nodes: Vec<Node>,
    phase: Phase,
    now: SystemTime,
}

impl World {
    fn new(nodes: usize) -> Self {
        let now = SystemTime::now();
        let (rotation, phase) = next(None, None, &request(now), None).expect("a rotation");
        let nodes = (0..nodes).map(|n| Node { name: format!("c-{n}"), fingerprints: None }).collect();
        let mut world = World { rotation, nodes, phase, now };
        world.update_all_nodes();
        world
    }

    fn step(&mut self, user_authority: Option<&Authority>, keep: bool, rotate: &str) {
        let user_authority = user_authority.cloned();
        let request = Request { user_authority, keep, rotate, ..request(self.now) };
        let (rotation, phase) =
            next(Some(self.rotation.clone()), None, &request, Some(&self.nodes)).expect("a step");
        self.rotation = rotation;
        self.phase = phase;
    }

    /// This node reads the current files.
    fn update_node(&mut self, node: usize) {
        let leaf = fingerprint([&self.rotation.leaf_certificate().expect("a leaf")]);
        self.nodes[node].fingerprints = Some((leaf, self.rotation.trust().expect("a bundle")));
    }

    fn update_all_nodes(&mut self) {
        (0..self.nodes.len()).for_each(|node| self.update_node(node));
    }

    fn signer(&self) -> String {
        self.rotation.signer.fingerprint()
    }

    fn introduced(&self) -> Option<String> {
        self.rotation.next.as_ref().map(|next| next.authority.fingerprint())
    }

    fn trusted(&self) -> usize {
        self.rotation.bundle().matches("BEGIN CERTIFICATE").count()
    }
}

#[test]
fn valid_certificates_do_not_change() {
    let mut world = World::new(3);
    let signer = world.signer();
    let leaf = world.rotation.leaf.clone();
    for _ in 0..3 {
        world.step(None, false, "");
    }
    assert_eq!((world.signer(), &world.rotation.leaf, world.trusted()), (signer, &leaf, 1));
    assert_eq!(world.phase, Phase::Steady);
}

/// Catches: a step that does not wait for the nodes.
#[test]
fn each_step_waits_for_every_node() {
    let mut world = World::new(3);
    let old = world.signer();
    world.step(None, false, "please");
    assert_eq!((world.signer(), world.trusted()), (old.clone(), 2), "the new authority is trusted");
    assert_eq!(world.rotation.leaf.issuer, old);
    for node in 0..3 {
        assert!(matches!(&world.phase, Phase::Changing(behind) if behind.contains(&format!("c-{node}"))));
        world.step(None, false, "please");
        assert_eq!(world.signer(), old, "node {node} does not trust it yet");
        world.update_node(node);
    }
    world.step(None, false, "please");
    let new = world.signer();
    assert_ne!(new, old, "the new authority issues certificates");
    assert_eq!((&world.rotation.leaf.issuer, world.trusted()), (&new, 2));
    for node in 0..3 {
        world.step(None, false, "please");
        assert_eq!(world.trusted(), 2, "node {node} may still use the old certificate");
        world.update_node(node);
    }
    world.step(None, false, "please");
    assert_eq!((world.trusted(), &world.phase), (1, &Phase::Steady), "the old authority is not trusted");
    world.step(None, false, "please");
    assert_eq!(world.signer(), new, "one request causes one rotation");
    world.step(None, false, "again");
    assert_eq!(world.trusted(), 2);
}

#[test]
fn a_node_that_has_not_reported_delays_a_step() {
    let mut world = World::new(2);
    world.step(None, false, "please");
    world.update_all_nodes();
    world.nodes[1].fingerprints = None;
    world.step(None, false, "please");
    assert_eq!(world.phase, Phase::Changing(vec!["c-1".into()]));
}

#[test]
fn the_users_authority_replaces_the_operators_and_is_replaced_by_the_next_one() {
    let mut world = World::new(1);
    let authorities =
        ["one", "two"].map(|name| Authority::generate(name, world.now, 400 * DAY).expect("an authority"));
    for authority in &authorities {
        for _ in 0..4 {
            world.step(Some(authority), false, "");
            world.update_all_nodes();
        }
        assert_eq!((world.signer(), world.trusted()), (authority.fingerprint(), 1));
    }
    world.step(None, true, "");
    assert_eq!(
        (world.trusted(), &world.phase),
        (1, &Phase::Steady),
        "an error in the user's Secret changes nothing"
    );
}

#[test]
fn a_change_of_the_spec_during_a_rotation_is_followed() {
    let mut world = World::new(1);
    let [one, two] =
        ["one", "two"].map(|name| Authority::generate(name, world.now, 400 * DAY).expect("an authority"));
    world.step(Some(&one), false, "");
    world.step(Some(&two), false, "");
    assert_eq!(world.introduced(), Some(two.fingerprint()));
    for _ in 0..3 {
        world.update_all_nodes();
        world.step(Some(&two), false, "");
    }
    assert_eq!((world.signer(), world.trusted()), (two.fingerprint(), 1));
}

/// Catches: a check of the CA's age alone. An account with the user's key could continue pushing memberships.
#[test]
fn a_new_authority_replaces_the_users_when_the_mode_changes() {
    let mut world = World::new(1);
    let long = Authority::generate("theirs", world.now, AUTHORITY_LIFETIME).expect("an authority");
    let rounds = |world: &mut World, user_authority: Option<&Authority>| {
        for _ in 0..4 {
            world.step(user_authority, false, "");
            world.update_all_nodes();
        }
        assert_eq!((world.trusted(), &world.phase), (1, &Phase::Steady));
    };
    rounds(&mut world, Some(&long));
    assert_eq!(world.signer(), long.fingerprint());
    rounds(&mut world, None);
    let ours = world.signer();
    assert_ne!(ours, long.fingerprint());
    rounds(&mut world, None);
    assert_eq!(world.signer(), ours, "it is replaced once");

    let copied = world.rotation.signer.clone();
    rounds(&mut world, Some(&copied));
    assert_eq!(world.signer(), ours, "the user's Secret has the present authority");
    rounds(&mut world, None);
    assert_ne!(world.signer(), ours, "the user has the key of the former one");
}

#[test]
fn a_mode_that_is_changed_back_during_a_rotation_stops_it() {
    let mut world = World::new(1);
    let ours = world.signer();
    let theirs = Authority::generate("theirs", world.now, AUTHORITY_LIFETIME).expect("an authority");
    world.step(Some(&theirs), false, "");
    assert_eq!(world.introduced(), Some(theirs.fingerprint()));
    world.step(None, true, "");
    assert_eq!(
        world.introduced(),
        Some(theirs.fingerprint()),
        "an error in the user's Secret does not change the mode"
    );
    world.step(None, false, "");
    assert_eq!((world.introduced(), world.signer(), world.trusted()), (None, ours, 1));
}

#[test]
fn certificates_are_renewed_after_a_third_and_authorities_while_a_third_is_left() {
    let mut world = World::new(1);
    let signer = world.signer();
    let leaf = world.rotation.leaf.clone();
    world.now += LEAF_LIFETIME / 3 - DAY;
    world.step(None, false, "");
    assert_eq!(world.rotation.leaf, leaf);
    world.now += 2 * DAY;
    world.step(None, false, "");
    assert_ne!(world.rotation.leaf, leaf);
    assert_eq!((world.signer(), world.trusted(), &world.phase), (signer, 1, &Phase::Steady));
    world.now += AUTHORITY_LIFETIME * 2 / 3;
    world.step(None, false, "");
    assert_eq!(world.trusted(), 2, "the next authority is introduced");
}

#[test]
fn a_certificate_of_an_authority_that_expires_soon_is_not_renewed_at_every_step() {
    let mut world = World::new(1);
    let short = Authority::generate("short", world.now, 10 * DAY).expect("an authority");
    for _ in 0..4 {
        world.step(Some(&short), false, "");
        world.update_all_nodes();
    }
    let leaf = world.rotation.leaf.clone();
    world.now += 2 * DAY;
    world.step(Some(&short), false, "");
    assert_eq!(world.rotation.leaf, leaf);
}

#[test]
fn nodes_whose_authority_was_lost_are_trusted_until_they_have_new_certificates() {
    let mut world = World::new(1);
    let lost = world.rotation.bundle();
    let (rotation, _) = next(None, Some(&lost), &request(world.now), None).expect("a rotation");
    world.rotation = rotation;
    assert_eq!(world.trusted(), 2);
    world.step(None, false, "");
    assert_eq!(world.trusted(), 2);
    world.update_all_nodes();
    world.step(None, false, "");
    assert_eq!((world.trusted(), &world.phase), (1, &Phase::Steady));
}

/// Catches: a renewal that checks only age and issuer. Nodes of the new object could not connect to any other with it.
#[test]
fn a_certificate_of_a_deleted_cluster_with_the_same_name_is_replaced_once() {
    let world = World::new(1);
    let request = Request { cluster_uid: "uid-2", ..request(world.now) };
    let (taken_over, _) = next(Some(world.rotation.clone()), None, &request, None).expect("a step");
    let identity = Identity::of(&taken_over.leaf_certificate().expect("a leaf")).expect("a name");
    assert_eq!(identity, Identity::new("uid-2", Role::Node));
    assert_eq!(taken_over.signer.fingerprint(), world.signer(), "the authority is trusted already");
    let (again, _) = next(Some(taken_over.clone()), None, &request, None).expect("a step");
    assert_eq!(again.leaf, taken_over.leaf);
}

/// Catches: a new lifetime that has an effect only at the next renewal, weeks later.
#[test]
fn a_certificate_is_replaced_immediately_if_the_lifetime_becomes_shorter() {
    let world = World::new(1);
    let week = Duration::from_secs(7 * 24 * 3600);
    let step = |rotation: Rotation, lifetime| {
        let request = Request { lifetime, ..request(world.now) };
        next(Some(rotation), None, &request, None).expect("a step").0
    };
    let shorter = step(world.rotation.clone(), week);
    assert_ne!(shorter.leaf, world.rotation.leaf);
    assert!(shorter.leaf_until().expect("an end") <= world.now + week);
    assert_eq!(step(shorter.clone(), week).leaf, shorter.leaf, "it is replaced once");
    assert_eq!(shorter.signer.fingerprint(), world.signer());
}
