//! Publications that do not break the application.
//!
//! PostgreSQL rejects an UPDATE or DELETE of a table that has no replica identity, if a publication would send it. So
//! the connector creates two: one lists the captured tables that have an identity, and the other publishes only inserts
//! and truncations. The event trigger keeps the lists current within the transaction that changes a table.
//!
//! PostgreSQL 18 rejects them too if the identity has a generated column that is not published. Both publications
//! therefore have the stored ones, and an identity with a virtual one counts as none.

use std::collections::BTreeMap;

use highwater_connect_api::{Error, Result};
use highwater_connect_net::postgres::quote;
use postgres_protocol::escape::escape_literal;

use crate::catalog::{self, Listed, Scope};
use crate::connection::{Connection, Row, malformed};
use crate::settings::Settings;
use crate::trigger;

/// The publications of a connector.
pub struct Publications {
    /// Those that exist: none, an administrator's, or the connector's pair.
    pub names: Vec<String>,
    pub is_via_root: bool,
    pub has_trigger: bool,
    /// For each name, whether it is FOR ALL TABLES.
    has_all_tables: Vec<bool>,
}

/// The part of a table that is published.
#[derive(Default)]
pub struct Restriction {
    pub columns: Option<Vec<String>>,
    /// An SQL condition.
    pub rows: Option<String>,
}

impl Publications {
    pub async fn find(connection: &mut Connection, settings: &Settings) -> Result<Self> {
        let sql = format!(
            "SELECT pubname, puballtables, to_jsonb(p) ->> 'pubviaroot' = 'true' FROM pg_publication p \
             WHERE pubname IN ({}) ORDER BY 1",
            catalog::literals(&settings.publications())
        );
        let mut rows = connection.query(&sql).await?;
        if rows.first().is_some_and(|row| row.text(0) != settings.publication) {
            rows.clear();
        }

        let is_via_root = settings.config.boolean("publish.via.partition.root");
        Ok(Self {
            names: rows.iter().map(|row| row.text(0).to_owned()).collect(),
            is_via_root: rows.first().map_or(is_via_root, |row| row.is_true(2)),
            has_trigger: false,
            has_all_tables: rows.iter().map(|row| row.is_true(1)).collect(),
        })
    }

    /// Creates what is missing. `is_first` says whether the connector has no position in the stream yet.
    pub async fn prepare(&mut self, connection: &mut Connection, settings: &Settings, is_first: bool) -> Result<()> {
        if self.names.is_empty() {
            create(connection, settings, is_first).await?;
            *self = Self::find(connection, settings).await?;
        }

        if self.names.len() == 2 && connection.version >= 18 {
            self.publish_generated_columns(connection).await?;
        }

        let is_superuser = connection.query_one("SELECT current_setting('is_superuser')::bool").await?.is_true(0);
        self.has_trigger = is_superuser && self.names.len() == 2 && self.is_maintained(settings);
        if self.has_trigger {
            let is_alone = trigger::install(connection, settings).await?;
            if is_alone && self.has_all_tables[1] {
                remove_uncaptured(connection, settings).await?;
            }
        }
        Ok(())
    }

    /// Changes both publications in one transaction, since the stream fails where they differ.
    async fn publish_generated_columns(&self, connection: &mut Connection) -> Result<()> {
        let sql = format!(
            "SELECT bool_or(pubgencols <> 's') AND bool_and(pg_has_role(pubowner, 'USAGE')) FROM pg_publication \
             WHERE pubname IN ({})",
            catalog::literals(&self.names)
        );
        if connection.query_one(&sql).await?.is_true(0) {
            let alter =
                |name: &String| format!("ALTER PUBLICATION {} SET (publish_generated_columns = stored);", quote(name));
            connection.query(&self.names.iter().map(alter).collect::<String>()).await?;
        }
        Ok(())
    }

    /// The statements that add the missing `tables`. Other connectors may share a publication, so a table is removed
    /// only if it has lost its identity.
    pub async fn updates<'a>(
        &self,
        connection: &mut Connection,
        settings: &Settings,
        tables: &'a [Listed],
    ) -> Result<Vec<(&'a Listed, Result<String>)>> {
        let mut updates = Vec::new();
        for (index, name) in self.names.iter().enumerate() {
            if self.has_all_tables[index] || !self.is_maintained(settings) {
                continue;
            }

            let listed = listed(connection, name).await?;
            for table in tables {
                let alter = |action| Ok(format!("ALTER PUBLICATION {} {action} TABLE {}", quote(name), table.sql()));
                // The second publication has no updates or deletes, so it needs no replica identity.
                let is_publishable = table.has_identity || index > 0;
                let update = match (listed.contains_key(&table.oid), is_publishable) {
                    (false, true) => alter("ADD"),
                    (true, false) if self.names.len() == 2 => alter("DROP"),
                    (false, false) if self.names.len() == 1 => {
                        let cause = format!("to add {table} to publication {name} would make its updates fail");
                        let remedy = "Give the table a primary key or REPLICA IDENTITY FULL, or leave it out.";
                        Err(Error::config(cause).with_remedy(remedy))
                    }
                    _ => continue,
                };
                updates.push((table, update));
            }
        }
        Ok(updates)
    }

    /// Makes sure that the stream has the inserts into the signalling table, which need not be captured.
    pub async fn publish_signals(&self, connection: &mut Connection, settings: &Settings, table: &str) -> Result<()> {
        let sql = format!(
            "SELECT c.oid::regclass, (nspname, relname) IN \
               (SELECT schemaname, tablename FROM pg_publication_tables WHERE pubname IN ({})) \
             FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
             WHERE {} AND lower(nspname || '.' || relname) = lower({})",
            catalog::literals(&self.names),
            catalog::USER_TABLE,
            escape_literal(table)
        );
        let Some(found) = connection.query(&sql).await?.pop() else {
            return Err(Error::config("it does not exist").with_remedy("Create it with the columns id, type and data."));
        };

        match self.names.get(1).filter(|_| self.is_maintained(settings)) {
            _ if found.is_true(1) => Ok(()),
            Some(inserts) => {
                let sql = format!("ALTER PUBLICATION {} ADD TABLE {}", quote(inserts), found.text(0));
                connection.query(&sql).await.map(drop)
            }
            None => Err(Error::config("it is not published")
                .with_remedy(format_args!("Add it to publication {}.", settings.publication))),
        }
    }

    /// The column list and the row filter of a table, which exist since PostgreSQL 15.
    pub async fn restriction(&self, connection: &mut Connection, schema: &str, table: &str) -> Result<Restriction> {
        if self.names.is_empty() || connection.version < 15 {
            return Ok(Restriction::default());
        }

        let sql = format!(
            "SELECT DISTINCT coalesce(to_jsonb(attnames), 'null'), rowfilter FROM pg_publication_tables \
             WHERE pubname IN ({names}) AND schemaname = {} AND tablename = {} \
               AND EXISTS (SELECT FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid \
                 WHERE p.pubname IN ({names}) AND (prqual IS NOT NULL OR prattrs IS NOT NULL))",
            escape_literal(schema),
            escape_literal(table),
            names = catalog::literals(&self.names),
        );

        match &connection.query(&sql).await?[..] {
            [] => Ok(Restriction::default()),
            [row] => Ok(Restriction {
                columns: serde_json::from_str(row.text(0)).map_err(malformed)?,
                rows: Some(row.text(1).to_owned()).filter(|filter| !filter.is_empty()),
            }),
            // The stream would have the rows that either of them publishes.
            _ => {
                let cause = format!("publications {} restrict {schema}.{table} differently", self.names.join(" and "));
                Err(Error::config(cause).with_remedy("Give the table the same column list and row filter in both."))
            }
        }
    }

    /// By table, the OIDs of the entries that an administrator has made for it in the publications. PostgreSQL replaces
    /// an entry when its row filter or column list changes, and when the table is removed and added again.
    pub async fn memberships(
        &self,
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<BTreeMap<u32, Vec<u32>>> {
        let sql = format!(
            "SELECT coalesce(relid, prrelid), r.oid FROM pg_publication_rel r \
               JOIN pg_publication p ON p.oid = prpubid LEFT JOIN {} ON true \
             WHERE pubname IN ({}) AND ({} OR jsonb_strip_nulls(to_jsonb(r)) ?| '{{prqual,prattrs}}') ORDER BY 2",
            catalog::partition_tree("prrelid"),
            catalog::literals(&self.names),
            self.names.len() == 1 || !self.is_maintained(settings),
        );

        let mut memberships = BTreeMap::<_, Vec<_>>::new();
        for row in connection.query(&sql).await? {
            memberships.entry(row.parse(0)?).or_default().push(row.parse(1)?);
        }
        Ok(memberships)
    }

    /// By table, what identifies each `TABLES IN SCHEMA` that publishes it: the OID of the schema's entry, and the
    /// transaction that has put the table into the schema.
    pub async fn schema_memberships(&self, connection: &mut Connection) -> Result<BTreeMap<u32, Vec<String>>> {
        let mut memberships = BTreeMap::<_, Vec<_>>::new();
        if connection.version < 15 {
            return Ok(memberships);
        }

        let sql = format!(
            "SELECT coalesce(relid, objid), s.oid || ':' || d.xmin FROM pg_publication_namespace s \
               JOIN pg_publication p ON p.oid = pnpubid JOIN pg_depend d ON refobjid = pnnspid \
                 AND refclassid = 'pg_namespace'::regclass AND classid = 'pg_class'::regclass \
               LEFT JOIN {} ON true \
             WHERE pubname IN ({}) ORDER BY 2",
            catalog::partition_tree("objid"),
            catalog::literals(&self.names)
        );
        for row in connection.query(&sql).await? {
            memberships.entry(row.parse(0)?).or_default().push(row.text(1).to_owned());
        }
        Ok(memberships)
    }

    /// The tables that could be published.
    pub fn candidates(&self) -> Scope<'static> {
        if self.is_via_root { Scope::Roots } else { Scope::Leaves }
    }

    /// Whether the connector decides which tables are listed.
    fn is_maintained(&self, settings: &Settings) -> bool {
        settings.config.string("publication.autocreate.mode") == "filtered" || self.has_all_tables == [false, true]
    }
}

/// The problem of a publication that leaves out a kind of change which the connector does not skip.
pub async fn unpublished_operation(connection: &mut Connection, settings: &Settings) -> Result<Option<Error>> {
    let name = &settings.publication;
    let flags = "SELECT pubinsert, pubupdate, pubdelete, pubtruncate FROM pg_publication";
    let rows = connection.query(&format!("{flags} WHERE pubname = {}", escape_literal(name))).await?;

    let operations = [("c", "inserts"), ("u", "updates"), ("d", "deletes"), ("t", "truncations")];
    for (column, (code, changes)) in operations.into_iter().enumerate() {
        if !settings.common.skips(code) && rows.iter().any(|row| !row.is_true(column)) {
            let problem = Error::config(format_args!("publication {name} does not publish {changes}"));
            return Ok(Some(problem.with_remedy("Add them to its option publish, or to skipped.operations.")));
        }
    }
    Ok(None)
}

async fn create(connection: &mut Connection, settings: &Settings, is_first: bool) -> Result<()> {
    let mode = settings.config.string("publication.autocreate.mode");
    let missing = Error::config(format_args!("publication {} does not exist", settings.publication));
    if mode == "disabled" {
        return Err(missing.with_remedy("Create it."));
    }

    let [main, inserts] = settings.publications().map(|name| quote(&name));
    let via_root = settings.config.boolean("publish.via.partition.root");
    let root = if via_root { ", publish_via_partition_root = true" } else { "" };
    let scope = if mode == "all_tables" { "FOR ALL TABLES" } else { "" };
    let sql = format!(
        "CREATE PUBLICATION {main} WITH (publish = 'insert, update, delete, truncate'{root}); \
         CREATE PUBLICATION {inserts} {scope} WITH (publish = 'insert, truncate'{root});"
    );

    // The migration or the restore that has dropped it would fail if it could not create it again.
    if !is_first {
        let remedy = format!("Create it as it was, or run: DROP PUBLICATION IF EXISTS {inserts}; {sql}");
        return Err(missing.with_remedy(remedy));
    }

    connection.query(&sql).await.map(drop).map_err(|error| {
        let remedy = "Only a superuser can publish all tables: set publication.autocreate.mode=filtered, or create \
                      the publication. The user needs CREATE on the database and must own the tables.";
        error.about("cannot create the publication").with_remedy(remedy)
    })
}

/// Unlists the tables that are not captured. PostgreSQL rejects some statements on a listed one, such as SET UNLOGGED.
async fn remove_uncaptured(connection: &mut Connection, settings: &Settings) -> Result<()> {
    for (schema, table) in listed(connection, &settings.publication).await?.values() {
        if !settings.common.captures(schema, table) {
            settings.common.check_filters()?;
            let [publication, schema, table] = [&settings.publication, schema, table].map(|name| quote(name));
            connection.query(&format!("ALTER PUBLICATION {publication} DROP TABLE ONLY {schema}.{table}")).await?;
        }
    }
    Ok(())
}

/// The schema and the name of each table that a publication lists, by OID.
async fn listed(connection: &mut Connection, publication: &str) -> Result<BTreeMap<u32, (String, String)>> {
    let sql = format!(
        "SELECT c.oid, nspname, relname FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid \
         JOIN pg_class c ON c.oid = prrelid JOIN pg_namespace n ON n.oid = relnamespace WHERE pubname = {}",
        escape_literal(publication)
    );
    let entry = |row: &Row| Ok((row.parse(0)?, (row.text(1).to_owned(), row.text(2).to_owned())));
    connection.query(&sql).await?.iter().map(entry).collect()
}
