//! Inspects a server as a change feed does.

use groupcache_postgres::feed::observer::Observer;
use groupcache_postgres::feed::setup::Setup;
use groupcache_settings::change_feed::{ChangeFeed, Table};

use crate::support::{Postgres, server_at};

/// A role without privileges, and the setting that every server is advised to have.
pub(crate) fn start(statements: &str) -> Postgres {
    let server = Postgres::start(&format!("create role cache login; {statements}"));
    server.run("alter system set max_slot_wal_keep_size = '10GB'");
    server.run("select pg_reload_conf()");
    server
}

/// A feed of tables with these keys, each for a group of its name.
pub(crate) fn feed(publication: &str, tables: &[(&str, &str)]) -> ChangeFeed {
    let table = |(name, key): &(&str, &str)| Table {
        name: (*name).to_owned(),
        groups: vec![(*name).to_owned()],
        key: Some((*key).to_owned()),
        tag: None,
    };
    let database = "shop".to_owned();
    let publication = publication.to_owned();
    ChangeFeed { database, publication, tables: tables.iter().map(table).collect() }
}

/// Connects as the role without privileges.
pub(crate) async fn observer(server: &Postgres) -> Observer {
    Observer::open(&*server_at(server.process.client.address, "cache", 1)).await.unwrap()
}

pub(crate) async fn inspect(server: &Postgres, feed: &ChangeFeed) -> Setup {
    Setup::read(&observer(server).await, feed, "groupcache_own", &[]).await.unwrap()
}

/// The major version.
pub(crate) fn version(server: &Postgres) -> u32 {
    server.run("show server_version_num").parse::<u32>().unwrap() / 10_000
}
