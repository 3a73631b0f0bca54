//! The primary server of a PostgreSQL 17 crashes, and its standby takes over its address.
//!
//! No change is lost, and no row stays cached that the standby lacks.
//!
//! `GROUPCACHE_E2E_CHANGES` overrides the default of 200,000 changes.
//!
//! Guarantee: P11.

use anyhow::{Result, ensure};
use groupcache_e2e::scenario::{Scenario, format_count};
use groupcache_e2e::{ports, postgres, settings, wait};
use groupcache_postgres_server::client::Client;
use groupcache_postgres_server::server::{Options, STANDBY, Server};

use super::watch::Writers;
use super::{CHANGES, FeedCluster, LIMIT, NODES};

/// The first version with failover slots.
const VERSION: u32 = 17;

/// The settings that `docs/postgres.md` asks of a standby; the copy of the primary has the others.
const STANDBY_SETTINGS: &str = "sync_replication_slots = on\nhot_standby_feedback = on";

const CHANGE_ALL: &str = "update items set version = version + 1";

/// Starts the nodes with their database, and then its standby.
fn start(name: &str, client: Client, nodes: usize) -> Result<(FeedCluster, Server)> {
    let primary = Server::start(client, &postgres::options(&format!("{name}-primary"))?)?;
    let cluster = FeedCluster::start_with(name, primary, nodes)?;
    let options = Options { settings: STANDBY_SETTINGS, ..postgres::options(&format!("{name}-standby"))? };
    let standby = cluster.server.start_standby(ports::free(1)?[0], &options)?;
    Ok((cluster, standby))
}

/// Waits until a query returns this text.
fn wait_for(server: &Server, query: &str, expected: &str) -> Result<()> {
    wait::until(query, LIMIT, || {
        let rows = server.client.run(query)?;
        ensure!(rows == expected, "it returns {rows:?}");
        Ok(())
    })
}

/// Waits until the standby has a copy of the feed's slot with which a reader could continue.
fn wait_for_copy(cluster: &FeedCluster, standby: &Server) -> Result<()> {
    let query =
        "select synced and not temporary from pg_replication_slots where slot_name like 'groupcache%'";
    wait::until("a copy of the slot at the standby", LIMIT, || {
        // The copy is complete once the slot has passed the next record of running transactions.
        cluster.server.client.run("select pg_log_standby_snapshot()")?;
        ensure!(standby.client.run(query)? == "t", "it has none");
        Ok(())
    })
}

/// Sets, or with `default` resets, the settings that `docs/postgres.md` asks of the primary.
fn set_synchronous(primary: &Server, value: &str) -> Result<()> {
    for setting in ["synchronous_standby_names", "synchronized_standby_slots"] {
        primary.client.run(&format!("alter system set {setting} = {value}"))?;
    }
    primary.client.run("select pg_reload_conf()").map(drop)
}

fn promote(cluster: &mut FeedCluster, mut standby: Server) -> Result<()> {
    ensure!(standby.client.run("select pg_promote()")? == "t", "the standby was not promoted");
    standby.crash();
    standby.client.address = cluster.server.client.address;
    standby.launch()?;
    cluster.server = standby;
    Ok(())
}

/// Catches: a slot that standbys do not copy, and changes that were not removed yet when the primary crashed.
#[test]
fn with_a_synchronous_standby_no_change_is_lost_and_the_entries_stay() {
    let run = || -> Result<String> {
        let (_programs, client) = postgres::install(VERSION)?;
        let (mut cluster, standby) = start("failover-synchronous", client, NODES)?;
        set_synchronous(&cluster.server, STANDBY)?;
        let least = settings::number("CHANGES").unwrap_or(CHANGES);
        let writers = Writers::begin(&cluster.server.client);
        wait_for_copy(&cluster, &standby)?;
        writers.end(least / 2)?;
        cluster.wait_caught_up()?;
        let reader = cluster.reader()?;
        let flushes = cluster.flushes()?;
        cluster.wait_equal()?;

        // Only the standby can report this commit: the reader is frozen, and no later change hides its loss.
        cluster.nodes.nodes[reader].process()?.signal("STOP")?;
        cluster.server.client.run(CHANGE_ALL)?;
        cluster.server.crash();
        cluster.nodes.nodes[reader].process()?.signal("CONT")?;
        promote(&mut cluster, standby)?;
        cluster.wait_equal()?;
        ensure!(cluster.flushes()? == flushes, "the group was flushed");

        let changes = Writers::begin(&cluster.server.client).end(least)?;
        cluster.wait_equal()?;
        Ok(format!("{} changes: none lost, and no group flushed", format_count(changes)))
    };
    let scenario = Scenario::begin("postgres::feed::failover, synchronous");
    scenario.end(&run().unwrap());
}

/// Catches: a failover slot although commits do not wait for the standby, so that rows stay which it never had.
#[test]
fn without_a_synchronous_standby_rows_that_it_lacks_are_removed() {
    let run = || -> Result<()> {
        let (_programs, client) = postgres::install(VERSION)?;
        let (mut cluster, mut standby) = start("failover-asynchronous", client, 2)?;
        set_synchronous(&cluster.server, STANDBY)?;
        wait_for_copy(&cluster, &standby)?;
        set_synchronous(&cluster.server, "default")?;
        wait_for(&standby, "select count(*) from pg_replication_slots", "0")?;

        standby.crash();
        cluster.server.client.run(CHANGE_ALL)?;
        cluster.wait_caught_up()?;
        cluster.wait_equal()?;
        cluster.server.crash();
        standby.launch()?;
        promote(&mut cluster, standby)?;
        wait_for(&cluster.server, "select max(version) from items", "0")?;
        cluster.wait_equal()
    };
    let scenario = Scenario::begin("postgres::feed::failover, asynchronous");
    run().unwrap();
    scenario.end("1,000 cached rows of a commit that the standby lacks are gone from all nodes");
}
