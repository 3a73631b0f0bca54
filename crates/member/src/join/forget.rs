//! Tells the members of a ring that others are gone for good, and waits until it continues without them.

use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use futures::future::{join_all, try_join_all};
use groupcache_cluster::peer::PeerError;
use groupcache_ports::dialing::Dialer;
use groupcache_ports::secured;
use groupcache_proto::cluster::cluster_service_client::ClusterServiceClient;
use groupcache_proto::cluster::members_service_client::MembersServiceClient;
use groupcache_proto::cluster::{DeclareGoneRequest, DescribeRequest, FetchSnapshotRequest};
use groupcache_proto::convert;
use groupcache_ring::{Member, Snapshot};
use groupcache_tls::reloader::Reloader;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Response, Status};

use crate::join::Join;
use crate::peers::links::connect;
use crate::wire::peer_error;

const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A ring that has lost most of its members keeps them for a minute, and the change must then settle.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);

/// Declares these members or former members gone. Returns the membership with which the ring continues.
///
/// # Errors
/// If one of them responds, another member does not, or the ring does not recover.
pub async fn forget(join: &Join, names: &[String]) -> anyhow::Result<Snapshot> {
    let credentials = join.key.node_credentials()?;
    let dialer = secured::dialer(Some(&Reloader::new(credentials)));
    let ring = find_ring(&join.addresses, &dialer).await?;
    let (names, former_members): (Vec<String>, Vec<String>) =
        names.iter().cloned().partition(|name| is_in_effect(&ring, name));
    let (gone, others): (Vec<&Member>, Vec<&Member>) =
        ring.members().iter().partition(|member| names.contains(&member.name));
    // This host may reach both sides of a partition.
    try_join_all(gone.iter().map(|member| ensure_silent(member, &dialer))).await?;
    let survivor = others.first().context("no member would be left")?;
    let mut request = DeclareGoneRequest { names, former_members, dry_run: true };
    let departed = declare_to_all(&others, &request, &dialer).await?;
    for name in &request.former_members {
        ensure!(
            departed.contains(name),
            "{name:?} is not a member: it is misspelled, or the ring no longer waits for it"
        );
    }
    request.dry_run = false;
    declare_to_all(&others, &request, &dialer).await?;
    if request.names.is_empty() {
        return Ok(ring);
    }

    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    while Instant::now() < deadline {
        let latest = membership_at(&survivor.address, &dialer).await?;
        let lists_one =
            latest.members().iter().any(|member| gone.iter().any(|it| it.pod_uid == member.pod_uid));
        if !lists_one && latest.settled() > ring.settled() {
            return Ok(latest);
        }
        sleep(CHECK_INTERVAL).await;
    }
    bail!(
        "the members were declared gone, but the ring has not recovered yet: see /readyz of {}",
        survivor.name
    )
}

/// True if a membership in effect lists the name.
fn is_in_effect(ring: &Snapshot, name: &str) -> bool {
    let mut earlier = ring.previous_memberships().iter().flat_map(|previous| &previous.members);
    ring.member(name).is_some() || earlier.any(|member| member.name == name)
}

/// The newest membership at these addresses.
async fn find_ring(addresses: &[String], dialer: &Dialer) -> anyhow::Result<Snapshot> {
    let mut rings = Vec::new();
    let mut errors = Vec::new();
    for result in join_all(addresses.iter().map(|address| membership_at(address, dialer))).await {
        match result {
            Ok(ring) => rings.push(ring),
            Err(error) => errors.push(format!("{error:#}")),
        }
    }
    rings.into_iter().max_by_key(Snapshot::version).with_context(|| {
        format!(
            "found no member ({}): pass the cluster port of a running member, and its key",
            errors.join("; ")
        )
    })
}

async fn membership_at(address: &str, dialer: &Dialer) -> anyhow::Result<Snapshot> {
    let mut client = ClusterServiceClient::new(connect(address, dialer));
    let response = call(client.fetch_snapshot(FetchSnapshotRequest::default())).await;
    let signed =
        response.context(address.to_owned())?.snapshot.with_context(|| format!("{address} is in no ring"))?;
    convert::membership(&convert::open(&signed)?).map_err(|_| anyhow!("{address} has an invalid membership"))
}

async fn ensure_silent(member: &Member, dialer: &Dialer) -> anyhow::Result<()> {
    let mut client = ClusterServiceClient::new(connect(&member.address, dialer));
    let process = call(client.describe(DescribeRequest {})).await;
    let is_running = process.is_ok_and(|process| process.pod_uid == member.pod_uid);
    ensure!(!is_running, "{} still responds at {}; nothing was changed", member.name, member.address);
    Ok(())
}

/// Returns the former members that any of these members has waited for.
async fn declare_to_all(
    members: &[&Member],
    request: &DeclareGoneRequest,
    dialer: &Dialer,
) -> anyhow::Result<Vec<String>> {
    let calls = members.iter().map(|member| declare(member, request.clone(), dialer));
    Ok(try_join_all(calls).await?.concat())
}

async fn declare(
    member: &Member,
    request: DeclareGoneRequest,
    dialer: &Dialer,
) -> anyhow::Result<Vec<String>> {
    let mut client = MembersServiceClient::new(connect(&member.address, dialer));
    let name = &member.name;
    match call(client.declare_gone(request)).await {
        Ok(response) => Ok(response.departed),
        Err(PeerError::Refused(reason)) => bail!("{name} does not agree: {reason}"),
        Err(error) => bail!("{name} does not respond ({error}): restore the network to it, or name it too"),
    }
}

async fn call<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, PeerError> {
    match timeout(CALL_TIMEOUT, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(peer_error(&status)),
        Err(_) => Err(PeerError::DeadlineExceeded),
    }
}
