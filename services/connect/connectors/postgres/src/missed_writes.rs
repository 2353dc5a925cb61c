//! Finds the updates and deletes of tables without a replica identity, which the stream lacks.
//!
//! The server's statistics count them, but a crash, a failover or a reset loses the counts, and `track_counts` turns them
//! off. The WAL has them too, and is searched in those cases, which costs a second decoding.
//!
//! * While such a table is captured, the slot keeps the WAL for which the statistics have not yet
//!   [vouched](crate::clearance).
//! * Counts are compared only within one *epoch*, which is a time without a loss of the statistics.
//!
//! Sources: PostgreSQL's "The Cumulative Statistics System" and "test_decoding".

use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{Context, Result};

use crate::catalog::{self, Listed};
use crate::connection::{Connection, malformed};
use crate::pgoutput::Lsn;
use crate::settings::Settings;
use crate::shape::Shape;

/// The epoch of a server that does not count.
const UNCOUNTED: &str = "off";
/// The server stores the result of each step of a search, which ends with the transaction that reaches this size.
const STEP_CHANGES: u32 = 100_000;
/// Holds the two quoted names and the operation with which `test_decoding` starts a change.
const HEAD_BYTES: u32 = 300;
/// The operations, each with its name in the statistics and in `test_decoding`.
const OPERATIONS: [(&str, &str, &str); 2] = [("u", "updated", "UPDATE"), ("d", "deleted", "DELETE")];

/// How many rows of each table were updated or deleted, apart from the operations that are skipped.
pub struct Statistics {
    pub epoch: String,
    /// They include transactions that were rolled back.
    counts: BTreeMap<u32, u64>,
}

impl Statistics {
    pub async fn read(connection: &mut Connection, settings: &Settings, tables: &[Listed]) -> Result<Self> {
        let mut count = "0".to_owned();
        for (_, statistic, _) in captured_operations(settings) {
            count += &format!(" + pg_stat_get_tuples_{statistic}(coalesce(relid, t))");
        }

        let oids = catalog::oids(tables.iter().map(|table| table.oid));
        let tree = catalog::partition_tree("t");
        let sql = format!("SELECT t, sum({count}) FROM unnest({oids}) t LEFT JOIN {tree} ON true GROUP BY t");
        let rows = connection.query(&sql).await?;
        let counts = rows.iter().map(|row| Ok((row.parse(0)?, row.parse(1)?))).collect::<Result<_>>()?;

        // A crash resets the archiver's statistics too. The reset of a single table shows in those of its database.
        let sql = format!(
            "SELECT CASE WHEN current_setting('track_counts')::bool AND NOT EXISTS ( \
                 SELECT FROM pg_db_role_setting, unnest(setconfig) setting \
                 WHERE setdatabase IN (0, d.oid) AND setting ~* '^track_counts=(of|f|n|0)') \
               THEN concat_ws(', ', stats_reset, pg_stat_get_db_stat_reset_time(d.oid)) ELSE '{UNCOUNTED}' END \
             FROM pg_stat_archiver, pg_database d WHERE datname = current_database()"
        );
        let epoch = connection.query_one(&sql).await?.text(0).to_owned();
        Ok(Self { epoch, counts })
    }

    pub fn count(&self, table: u32) -> u64 {
        self.counts.get(&table).copied().unwrap_or(0)
    }

    /// Whether the counts have everything since a reading in the `earlier` epoch.
    pub fn continues(&self, earlier: Option<&str>) -> bool {
        self.epoch != UNCOUNTED && earlier == Some(&self.epoch)
    }
}

/// Whether the stream lacks a table's updates and deletes, and the user has not accepted that.
pub fn are_possible(shape: &Shape, settings: &Settings) -> bool {
    if shape.has_identity {
        return false;
    }

    let name = shape.qualified_name();
    !settings.accepts_gaps(&name) && !settings.common.is_signal_table(&name)
}

/// Those of `tables` that were updated or deleted from between the slot's position and `end`.
pub async fn search(tables: &[u32], end: Lsn, settings: &Settings, context: &Context) -> Result<BTreeSet<u32>> {
    // A temporary slot ends with its session, which no pooler shares if it is one for replication.
    let mut session = Connection::open(&settings.server, context, true).await?;
    let copy = "('highwater_search_' || pg_backend_pid())::name";
    let sql = format!("SELECT pg_copy_logical_replication_slot('{}', {copy}, true, 'test_decoding')", settings.slot);
    session.query(&sql).await?;

    let operations: Vec<_> = captured_operations(settings).map(|(_, _, name)| name.to_owned()).collect();
    // The changes are read as bytes, since a logical message need not be text.
    let step = format!(
        r#"WITH heads AS (
             SELECT count(*) AS changes, substring(encode(substring(data FOR {HEAD_BYTES}), 'escape')
               FROM '^table (?:"[^"]*"|[^":])+: [A-Z]+:') AS head
             FROM pg_logical_slot_get_binary_changes({copy}, '{end}', {STEP_CHANGES}) GROUP BY 2),
           wanted AS (
             SELECT t, encode(convert_to(format('table %I.%I: %s:', nspname, relname, operation),
               current_setting('server_encoding')), 'escape') AS head
             FROM unnest({oids}) t LEFT JOIN {tree} ON true
               JOIN pg_class c ON c.oid = coalesce(relid, t) JOIN pg_namespace n ON n.oid = relnamespace,
               unnest(ARRAY[{operations}]::text[]) operation)
           SELECT (SELECT sum(changes) FROM heads) >= {STEP_CHANGES},
             (SELECT string_agg(DISTINCT t::text, ' ') FROM heads JOIN wanted USING (head))"#,
        oids = catalog::oids(tables.iter().copied()),
        operations = catalog::literals(&operations),
        tree = catalog::partition_tree("t"),
    );

    let mut found = BTreeSet::new();
    loop {
        let row = session.query_patiently(&step).await?.pop().ok_or_else(|| malformed("a result has no row"))?;
        for table in row.text(1).split_whitespace() {
            found.insert(table.parse().map_err(malformed)?);
        }

        let has_more = row.is_true(0);
        if !has_more {
            return Ok(found);
        }
    }
}

fn captured_operations(settings: &Settings) -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    OPERATIONS.into_iter().filter(|(code, _, _)| !settings.common.skips(code))
}
