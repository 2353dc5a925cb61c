//! Queries of PostgreSQL's system catalogs, for what the replication stream does not say about tables and types.
//!
//! The *filters* are the include and exclude lists for schemas and tables. A *view* is a transaction's MVCC snapshot.
//! OIDs below 16384 belong to built-in objects.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use highwater_connect_api::{Error, Pattern, Result};
use highwater_connect_capture::is_plain;
use highwater_connect_net::postgres::quote;
use postgres_protocol::escape::escape_literal;

use crate::connection::{Connection, Row};
use crate::pgoutput::{Attribute, Lsn};
use crate::settings::{Settings, SnapshotMode};
use crate::snapshot::Sorting;
use crate::types::SqlType;

/// A condition on `pg_class c` and `pg_namespace n`: a publication can have this table.
pub const USER_TABLE: &str = "c.relkind IN ('r', 'p') AND c.relpersistence = 'p' AND c.oid >= 16384 \
                              AND n.nspname <> 'information_schema'";
/// The qualified names of the tables that `pg_class c` is a partition of, as an array.
pub const ANCESTORS: &str = "ARRAY(SELECT an.nspname || '.' || a.relname FROM pg_partition_ancestors(c.oid) \
    JOIN pg_class a ON a.oid = relid JOIN pg_namespace an ON an.oid = a.relnamespace \
    WHERE c.relispartition AND a.oid <> c.oid ORDER BY 1)";
/// The trigger outlasts an upgrade of the server, so the version is tested in SQL.
const IS_BEFORE_18: &str = "current_setting('server_version_num')::int < 180000";
/// The most domains and arrays around a type.
const TYPE_DEPTH_MAX: usize = 32;

/// A table to capture.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    pub has_identity: bool,
    is_partitioned: bool,
    /// Whether the user may read all columns, without which LOCK is denied.
    is_lockable: bool,
}

/// Which tables the filters are applied to.
#[derive(Clone, Copy)]
pub enum Scope<'a> {
    /// Those of these publications.
    Published(&'a [String]),
    /// All but partitions.
    Roots,
    /// All but partitioned tables.
    Leaves,
}

/// A column as it is now.
#[derive(Clone)]
pub struct Definition {
    pub attribute: Attribute,
    pub number: i16,
    /// An SQL expression, or empty.
    pub default: String,
    /// Whether the user may select it.
    pub is_readable: bool,
    /// Its place in the unique index whose columns every change has.
    pub order_position: Option<u32>,
    /// How that index sorts it.
    pub sorting: Option<Sorting>,
    /// Its type, as a cast names it.
    pub cast: String,
    /// A COLLATE clause, or empty.
    pub collation: String,
    /// Whether `<` means the order of its index, whatever the search path.
    pub is_builtin: bool,
}

/// A condition on `pg_attribute {column}`: it is generated, and the stream lacks it. PostgreSQL 18 sends a stored one
/// if the publication asks for it, as the connector's own does.
pub fn is_unsent(column: &str, settings: &Settings) -> String {
    if settings.snapshot_mode == SnapshotMode::InitialOnly {
        return "false".to_owned();
    }

    format!(
        "({column}.attgenerated <> '' AND ({column}.attgenerated <> 's' OR {IS_BEFORE_18} OR EXISTS ( \
           SELECT FROM pg_publication gp \
             LEFT JOIN pg_publication_rel gr ON gr.prpubid = gp.oid AND gr.prrelid = {column}.attrelid \
           WHERE gp.pubname = {} AND NOT coalesce( \
             nullif(to_jsonb(gr) -> 'prattrs', 'null') @> to_jsonb({column}.attnum), \
             to_jsonb(gp) ->> 'pubgencols' = 's'))))",
        escape_literal(&settings.publication)
    )
}

/// A condition on `pg_class c`: the table and all its partitions have a replica identity with which their updates can
/// be published. PostgreSQL 18 rejects them if the identity has a generated column that is not sent.
pub fn has_identity(settings: &Settings) -> String {
    let is_unsent = is_unsent("g", settings);
    let of = |table: &str| {
        let is_sent = |in_identity: &str| {
            format!(
                "({IS_BEFORE_18} OR NOT EXISTS (SELECT FROM pg_attribute g \
                   WHERE g.attrelid = {table}.oid AND {in_identity} AND {is_unsent}))"
            )
        };
        format!(
            "({table}.relreplident = 'f' AND {} OR EXISTS (SELECT FROM pg_index WHERE indrelid = {table}.oid \
               AND indisvalid AND indimmediate AND {} \
               AND CASE {table}.relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END))",
            is_sent("true"),
            is_sent("g.attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])")
        )
    };
    format!(
        "CASE c.relkind WHEN 'p' THEN NOT EXISTS (SELECT FROM {} JOIN pg_class l \
           ON l.oid = relid WHERE isleaf AND NOT {}) ELSE {} END",
        partition_tree("c.oid"),
        of("l"),
        of("c")
    )
}

/// A `FROM` item with the `relid` and `isleaf` of `pg_partition_tree({root})`. That function keeps each partition locked
/// until the transaction ends, so a migration could deadlock with a query that then waits for another table.
pub fn partition_tree(root: &str) -> String {
    format!(
        "LATERAL (WITH RECURSIVE tree (relid, isleaf) AS ( \
           SELECT top.oid, top.relkind <> 'p' FROM pg_class top \
             WHERE top.oid = {root} AND (top.relkind = 'p' OR top.relispartition) \
           UNION ALL SELECT inhrelid, (SELECT relkind <> 'p' FROM pg_class WHERE oid = inhrelid) \
             FROM tree JOIN pg_inherits link ON inhparent = relid \
             WHERE to_jsonb(link) -> 'inhdetachpending' IS DISTINCT FROM 'true') TABLE tree) tree"
    )
}

/// A list of string literals.
pub fn literals(texts: &[String]) -> String {
    texts.iter().map(|text| escape_literal(text)).collect::<Vec<_>>().join(", ")
}

/// An array of OIDs.
pub fn oids(oids: impl Iterator<Item = u32>) -> String {
    format!("'{{{}}}'::oid[]", oids.map(|oid| oid.to_string()).collect::<Vec<_>>().join(","))
}

/// The position at which the server writes its next record.
pub async fn end_of_wal(connection: &mut Connection) -> Result<Lsn> {
    connection.query_one("SELECT pg_current_wal_insert_lsn()").await?.parse(0)
}

/// The tables that the filters allow, by OID.
pub async fn tables(connection: &mut Connection, settings: &Settings, scope: Scope<'_>) -> Result<Vec<Listed>> {
    let scope = match scope {
        Scope::Published(names) => format!(
            "(n.nspname, c.relname) IN (SELECT schemaname, tablename FROM pg_publication_tables WHERE pubname IN ({}))",
            literals(names)
        ),
        Scope::Roots => "NOT c.relispartition".to_owned(),
        Scope::Leaves => "c.relkind = 'r'".to_owned(),
    };
    let sql = format!(
        "SELECT c.oid, n.nspname, c.relname, {}, c.relkind = 'p', has_table_privilege(c.oid, 'SELECT') FROM pg_class c \
         JOIN pg_namespace n ON n.oid = c.relnamespace WHERE {USER_TABLE} AND {scope} ORDER BY 1",
        has_identity(settings)
    );

    let listed = |row: &Row| {
        Ok(Listed {
            oid: row.parse(0)?,
            schema: row.text(1).to_owned(),
            name: row.text(2).to_owned(),
            has_identity: row.is_true(3),
            is_partitioned: row.is_true(4),
            is_lockable: row.is_true(5),
        })
    };

    let rows = connection.query(&sql).await?;
    let tables = rows.iter().filter(|row| settings.common.captures(row.text(1), row.text(2))).map(listed).collect();
    settings.common.check_filters()?;
    tables
}

/// The OIDs of those of `tables` that have more than `bytes`, with their partitions, in ascending order.
pub async fn larger_than(
    connection: &mut Connection,
    tables: impl IntoIterator<Item = &Listed>,
    bytes: u64,
) -> Result<Vec<u32>> {
    let oids = tables.into_iter().map(|table| table.oid.to_string()).collect::<Vec<_>>().join(",");
    let sql = format!(
        "SELECT t FROM unnest('{{{oids}}}'::oid[]) t WHERE {bytes} < \
           coalesce((SELECT sum(pg_relation_size(relid)) FROM {}), pg_relation_size(t)) ORDER BY 1",
        partition_tree("t")
    );
    connection.query_patiently(&sql).await?.iter().map(|row| row.parse(0)).collect()
}

/// The plain names of `table.include.list` that are not among `tables`, or all its entries if nothing matches.
pub fn missing(settings: &Settings, tables: &[Listed]) -> Result<Vec<(String, Error)>> {
    let mut missing = Vec::new();
    for entry in settings.config.list("table.include.list") {
        let pattern = Pattern::ignoring_case(entry)?;
        if (is_plain(entry) || tables.is_empty()) && !pattern.matches_any(tables.iter().map(ToString::to_string))? {
            let remedy = "Add the table, or correct table.include.list, whose entries are SCHEMA.TABLE. A partitioned \
                          table needs publish.via.partition.root.";
            let problem = Error::config(format_args!("the database has no table {entry} to capture"));
            missing.push((entry.to_owned(), problem.with_remedy(remedy)));
        }
    }
    Ok(missing)
}

/// The unlogged tables that the filters allow.
pub async fn unlogged(connection: &mut Connection, settings: &Settings) -> Result<Vec<(String, Error)>> {
    let sql = "SELECT nspname, relname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace \
               WHERE relkind = 'r' AND relpersistence = 'u'";
    let problem = |row: &Row| {
        let name = format!("{}.{}", row.text(0), row.text(1));
        let problem = Error::config(format_args!("table {name} is unlogged, so it cannot be captured"));
        (name, problem.with_remedy("Use ALTER TABLE ... SET LOGGED, or leave it out."))
    };
    let rows = connection.query(sql).await?;
    Ok(rows.iter().filter(|row| settings.common.captures(row.text(0), row.text(1))).map(problem).collect())
}

/// Whether one of `tables` was truncated or rewritten after the transaction's view was taken, and so looks empty in it.
pub async fn is_rewritten(connection: &mut Connection, tables: impl IntoIterator<Item = &Listed>) -> Result<bool> {
    let oids = tables.into_iter().map(|table| table.oid.to_string()).collect::<Vec<_>>().join(",");
    let sql = format!(
        "SELECT FROM unnest('{{{oids}}}'::oid[]) t LEFT JOIN {} ON true \
         JOIN pg_class c ON c.oid = coalesce(relid, t) WHERE relfilenode <> pg_relation_filenode(c.oid)",
        partition_tree("t")
    );
    Ok(!connection.query(&sql).await?.is_empty())
}

/// The transactions that may have written to a table or its partitions. Each keeps its locks until it is visible.
pub async fn writers(connection: &mut Connection, table: u32) -> Result<Vec<u32>> {
    let sql = format!(
        "WITH l AS (SELECT * FROM pg_locks WHERE granted) \
         SELECT x.transactionid FROM l x JOIN l t USING (virtualtransaction) \
         WHERE x.locktype = 'transactionid' AND t.mode IN ('RowExclusiveLock', 'AccessExclusiveLock') \
           AND t.database = (SELECT oid FROM pg_database WHERE datname = current_database()) \
           AND t.relation IN (SELECT {table}::oid UNION SELECT relid FROM {})",
        partition_tree(&table.to_string())
    );
    connection.query(&sql).await?.iter().map(|row| row.parse(0)).collect()
}

/// The columns that the stream has, in order; none if the table was dropped.
pub async fn columns(connection: &mut Connection, settings: &Settings, table: u32) -> Result<Vec<Definition>> {
    let sql = format!(
        "SELECT a.attname, a.atttypid, a.atttypmod, a.attnum, pg_get_expr(d.adbin, d.adrelid), \
           has_column_privilege(a.attrelid, a.attnum, 'SELECT'), \
           array_position((i.indkey::int2[])[0:i.indnkeyatts - 1], a.attnum), \
           format_type(a.atttypid, a.atttypmod), \
           (SELECT format(' COLLATE %s.%I', collnamespace::regnamespace, collname) FROM pg_collation \
             WHERE oid = a.attcollation), \
           a.atttypid < 16384 OR (SELECT typtype = 'e' FROM pg_type WHERE oid = a.atttypid), {} \
         FROM pg_attribute a LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum \
           LEFT JOIN (SELECT * FROM pg_index \
             WHERE indrelid = {table} AND (indisprimary OR indisreplident) AND indimmediate \
               AND NOT EXISTS (SELECT FROM pg_attribute g \
                 WHERE g.attrelid = indrelid AND g.attnum = ANY (indkey) AND {}) \
             ORDER BY indisreplident DESC LIMIT 1) i ON true \
         WHERE a.attrelid = {table} AND a.attnum > 0 AND NOT a.attisdropped AND NOT {} ORDER BY a.attnum",
        Sorting::SQL,
        is_unsent("g", settings),
        is_unsent("a", settings)
    );

    let definition = |row: &Row| {
        let name = row.text(0).to_owned();
        Ok(Definition {
            attribute: Attribute { name, type_oid: row.parse(1)?, modifier: row.parse(2)?, is_identity: false },
            number: row.parse(3)?,
            default: row.text(4).to_owned(),
            is_readable: row.is_true(5),
            order_position: row.text(6).parse().ok(),
            sorting: serde_json::from_str(row.text(10)).ok(),
            cast: row.text(7).to_owned(),
            collation: row.text(8).to_owned(),
            is_builtin: row.is_true(9),
        })
    };
    connection.query(&sql).await?.iter().map(definition).collect()
}

/// Whether the publication names the columns of a table.
pub async fn has_column_list(connection: &mut Connection, settings: &Settings, table: u32) -> Result<bool> {
    let sql = format!(
        "SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = prpubid \
         WHERE pubname = {} AND prrelid = {table} AND to_jsonb(r) ->> 'prattrs' IS NOT NULL",
        escape_literal(&settings.publication)
    );
    Ok(!connection.query(&sql).await?.is_empty())
}

/// The type of each column, with domains resolved.
pub async fn types(connection: &mut Connection, columns: &[Attribute]) -> Result<Vec<SqlType>> {
    let oids: BTreeSet<_> = columns.iter().map(|column| column.type_oid).collect();
    let oids: String = oids.iter().map(|oid| format!("{oid},")).collect();
    let sql = format!(
        "WITH RECURSIVE used AS (SELECT unnest(ARRAY[{oids}0]::oid[]) AS oid \
           UNION SELECT unnest(ARRAY[typbasetype, typelem]) FROM pg_type JOIN used USING (oid)) \
         SELECT oid, typname, typtype, typcategory, typbasetype, typelem, typtypmod, \
           (SELECT string_agg(enumlabel, ',' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = t.oid) \
         FROM pg_type t JOIN used USING (oid)"
    );

    let rows = connection.query(&sql).await?;
    let rows: BTreeMap<_, _> = rows.iter().map(|row| (row.text(0), row)).collect();
    columns.iter().map(|column| resolve_type(column, &rows)).collect()
}

/// Follows a column's domains and arrays to the type of its values. `rows` are those that [`types`] selects, by OID.
fn resolve_type(column: &Attribute, rows: &BTreeMap<&str, &Row>) -> Result<SqlType> {
    let mut ty = SqlType { modifier: column.modifier, ..SqlType::default() };
    let mut next = rows.get(column.type_oid.to_string().as_str());
    for _ in 0..TYPE_DEPTH_MAX {
        let Some(row) = next.take() else { break };
        let name = row.text(1);
        let kind = row.text(2);
        let category = row.text(3);

        match (kind, category) {
            // A domain leads to its base type.
            ("d", _) => {
                ty.modifier = ty.modifier.max(row.parse(6)?);
                next = rows.get(row.text(4));
            }
            // An array leads to the type of its elements.
            (_, "A") if name.starts_with('_') => {
                ty.is_array = true;
                next = rows.get(row.text(5));
            }
            ("e", _) => {
                ty.name = "enum".to_owned();
                ty.labels = row.text(7).to_owned();
            }
            ("r" | "m", _) => ty.name = "range".to_owned(),
            ("b", _) => ty.name = name.to_owned(),
            _ => ty.name = "record".to_owned(),
        }
    }
    Ok(ty)
}

impl Listed {
    /// Statements that keep `tables` from being altered. LOCK comes first, since it takes no view.
    pub fn locks<'a>(tables: impl Iterator<Item = &'a Self>) -> String {
        let (lockable, others): (Vec<_>, Vec<_>) = tables.partition(|table| table.is_lockable);
        let locks = lockable.iter().map(|table| format!("LOCK {} IN ACCESS SHARE MODE; ", table.sql()));
        locks.chain(others.iter().map(|table| format!("SELECT FROM {} LIMIT 0; ", table.sql()))).collect()
    }

    /// The table in a statement, without the tables that inherit from it.
    pub fn sql(&self) -> String {
        format!("{}{}.{}", if self.is_partitioned { "" } else { "ONLY " }, quote(&self.schema), quote(&self.name))
    }
}

impl fmt::Display for Listed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.schema, self.name)
    }
}
