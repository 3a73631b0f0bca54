//! Inspects a server for a feed: whether it publishes all changes, what to run if not, and what the groups depend on.

use groupcache_settings::change_feed::ChangeFeed;
use tokio_postgres::Row;

use crate::error::Error;
use crate::feed::fingerprint::{Fingerprint, GroupQuery};
use crate::feed::observer::Observer;
use crate::feed::relations::{Kind, Relations, WITH_SCHEMAS};
use crate::feed::repair::Publication;
use crate::feed::session::may_be_standby;
use crate::feed::sources::Sources;
pub use crate::feed::table_setup::Findings;
use crate::feed::table_setup::TableSetup;
use crate::feed::templates::Templates;

/// The prefix of all slot names.
pub const SLOT_PREFIX: &str = "groupcache_";

/// A new slot is the copy of a temporary one, so both exist for a moment.
const SLOTS_TO_START: i32 = 2;

/// Queries the server and publication settings, and the inactive slots that retain at least 64 MiB of WAL.
const SERVER: &str = "select current_setting('server_version_num')::int as version,
    current_setting('wal_level') as level, current_setting('synchronous_standby_names') as standbys,
    current_setting('max_slot_wal_keep_size') as keep_size,
    current_setting('max_replication_slots')::int as max_slots,
    (select count(*)::int from pg_replication_slots where not starts_with(slot_name, ($1)[3])) as other_slots,
    exists(select from pg_replication_slots where starts_with(slot_name, ($1)[3]) and wal_status <> 'lost') as has_slot,
    array(select slot_name::text from pg_replication_slots where not active and starts_with(slot_name, ($1)[2])
        and not starts_with(slot_name, ($1)[3]) and pg_current_wal_lsn() - restart_lsn > 67108864) as abandoned,
    quote_ident(($1)[1]) as quoted, p.pubinsert and p.pubupdate and p.pubdelete and p.pubtruncate as has_all_kinds,
    coalesce(to_jsonb(p)->>'pubgencols' = 's', false) as has_generated, concat(p.oid, ' ', p.xmin) as stamp
    from (select) here left join pg_publication p on p.pubname = ($1)[1]::name";

/// Queries whether a publication includes tables other than those with these OIDs.
const HAS_OTHER_TABLES: &str = "select puballtables or exists(select from pg_publication_rel
    where prpubid = p.oid and prrelid <> all(($1)[2:]::oid[])) {schemas} from pg_publication p where pubname = ($1)[1]::name";
const HAS_SCHEMAS: &str = "or exists(select from pg_publication_namespace where pnpubid = p.oid)";

/// The result of an inspection.
#[derive(Debug)]
pub struct Setup {
    /// What is wrong.
    pub findings: Findings,
    /// What the groups depend on.
    pub fingerprint: Fingerprint,
    /// Where the rows of the tables come from.
    pub sources: Sources,
    /// Which keys their rows can have.
    pub templates: Templates,
}

impl Setup {
    /// Inspects a server without locking any of its tables. `own_slots` is the prefix of this cluster's slot names.
    ///
    /// # Errors
    /// Fails if the server does not respond.
    pub async fn read(
        observer: &Observer,
        feed: &ChangeFeed,
        own_slots: &str,
        queries: &[GroupQuery],
    ) -> Result<Self, Error> {
        let server = observer.row(SERVER, &[&feed.publication, SLOT_PREFIX, own_slots]).await?;
        let has_all_kinds: Option<bool> = server.try_get("has_all_kinds")?;
        let publication = Publication {
            quoted: server.try_get("quoted")?,
            exists: has_all_kinds.is_some(),
            has_generated: server.try_get("has_generated")?,
            server_version: server.try_get("version")?,
        };
        let relations = Relations::read(observer, feed, publication.server_version).await?;
        let tables = TableSetup { feed, publication: &publication, relations: &relations };
        let mut findings = check_server(&server)?;
        if has_all_kinds == Some(false) {
            findings.faults.push(missing_kinds(observer, &tables).await?);
        } else {
            tables.check(&mut findings);
        }
        for texts in [&mut findings.faults, &mut findings.advice] {
            let mut seen = std::collections::HashSet::new();
            texts.retain(|text| seen.insert(text.clone()));
        }
        let fingerprint =
            Fingerprint::read(observer, feed, server.try_get("stamp")?, &relations, queries).await?;
        let templates = Templates::new(feed, &relations);
        Ok(Setup { findings, fingerprint, sources: Sources::new(feed, &relations), templates })
    }
}

fn check_server(row: &Row) -> Result<Findings, Error> {
    let level: &str = row.try_get("level")?;
    let standbys: &str = row.try_get("standbys")?;
    let mut faults = Vec::new();
    let mut advice = Vec::new();
    if level != "logical" {
        faults.push(format!(
            "wal_level is {level}, and changing it takes a restart: run: alter system set wal_level = logical"
        ));
    }
    if may_be_standby(standbys) {
        faults.push(format!(
            "synchronous_standby_names is {standbys:?}, which makes the reader of the feed a standby: list only the names of the standbys"
        ));
    }
    let max: i32 = row.try_get("max_slots")?;
    let used: i32 = row.try_get("other_slots")?;
    if max - used < SLOTS_TO_START && !row.try_get::<_, bool>("has_slot")? {
        faults.push(format!(
            "a new feed needs {SLOTS_TO_START} free replication slots, but {used} of {max} are in use, and raising the limit takes a restart: run: alter system set max_replication_slots = {}",
            used + SLOTS_TO_START
        ));
    }
    if row.try_get::<_, &str>("keep_size")? == "-1" {
        advice.push(
            "WAL that no node reads can fill the disk: run: alter system set max_slot_wal_keep_size = '10GB'; select pg_reload_conf()"
                .to_owned(),
        );
    }
    let abandoned: Vec<&str> = row.try_get("abandoned")?;
    advice.extend(abandoned.iter().map(|slot| {
        format!("the slot {slot} has no reader and keeps the log: if its cluster was deleted, run: select pg_drop_replication_slot('{slot}')")
    }));
    Ok(Findings { faults, advice })
}

/// The finding for a publication without all kinds of changes. Adding updates affects each of its tables.
async fn missing_kinds(observer: &Observer, tables: &TableSetup<'_>) -> Result<String, Error> {
    let TableSetup { feed, publication, relations } = tables;
    let listed = feed.tables.iter().filter_map(|table| relations.find(table));
    let known = listed.flat_map(|table| relations.descendants(table));
    // Future partitions without a primary key count as other tables.
    let known = known.filter(|table| table.kind != Kind::Partitioned || !table.identity.is_empty());
    let known: Vec<String> = known.map(|table| table.oid.to_string()).collect();
    let texts: Vec<&str> = [&feed.publication].into_iter().chain(&known).map(String::as_str).collect();
    let schemas = if publication.server_version >= WITH_SCHEMAS { HAS_SCHEMAS } else { "" };
    let advice = if observer.row(&HAS_OTHER_TABLES.replace("{schemas}", schemas), &texts).await?.try_get(0)? {
        "adding them could make updates of its other tables fail, so name a new publication in changeFeeds"
            .to_owned()
    } else {
        let all = format!(
            "alter publication {} set (publish = 'insert, update, delete, truncate')",
            publication.quoted
        );
        tables.identify_all().advice(Some(all))
    };
    Ok(format!("the publication leaves out some kinds of changes: {advice}"))
}
