//! The rows of a table that a repair has written again, in a table of the sink.
//!
//! A record's key finds its row as a delete would, and the server notes a digest of that row's own key. So types and
//! collations need no comparison here. The digest also covers the repair's id and the key's definition, which makes
//! whatever an earlier run has left behind either true or irrelevant.

use std::rc::Rc;

use highwater_connect_api::{ErrorKind, Result};
use ring::digest::{SHA256, digest};

use super::script::SCRIPT_BYTES;
use super::settings::Settings;
use super::tables::{self, Table};
use crate::database::{Column, Connection};
use crate::dialect::{Dialect, TableName};

/// The table is named after the offsets table. The settings leave space for a suffix of this length.
const SUFFIX: &str = "_seen";
const DEFINITION: &str = "owner_id varchar(32), row_id varchar(64), PRIMARY KEY (owner_id, row_id)";
/// The most keys in one statement. Planners slow down with the number of alternatives.
const KEYS_MAX: usize = 250;

/// The rows that one repair has seen in one table.
pub struct SeenRows {
    pub table: Rc<Table>,
    dialect: Dialect,
    /// The sink's table, quoted.
    store: String,
    /// A literal for the connector and the topic.
    owner: String,
    repair_id: i64,
}

impl SeenRows {
    /// Creates the sink's table if necessary. `owner` is any text that names the connector and the topic.
    pub async fn open(
        connection: &mut Connection,
        settings: &Settings,
        table: Rc<Table>,
        owner: &str,
        repair_id: i64,
    ) -> Result<Self> {
        let dialect = settings.dialect;
        let TableName { schema, name } = &settings.offsets_table;
        let name = TableName { schema: schema.clone(), name: format!("{name}{SUFFIX}") };
        let store = dialect.table(&name);

        tables::ensure(connection, &name, DEFINITION).await.map_err(|error| match error.kind {
            ErrorKind::Config => error.with_remedy(format_args!(
                "A repair needs it. Run `CREATE TABLE IF NOT EXISTS {store} ({DEFINITION})`, and grant the sink \
                 SELECT, INSERT and DELETE on it."
            )),
            ErrorKind::Data | ErrorKind::Unavailable | ErrorKind::Failed => error,
        })?;
        Ok(Self { table, dialect, store, owner: short_digest(owner), repair_id })
    }

    /// Notes the rows that these conditions select.
    pub async fn add(&self, connection: &mut Connection, mut conditions: &[String]) -> Result<()> {
        while !conditions.is_empty() {
            let mut bytes = 0;
            let fits = |condition: &&String| {
                bytes += condition.len();
                bytes < SCRIPT_BYTES
            };
            let (part, rest) = conditions.split_at(conditions.iter().take(KEYS_MAX).take_while(fits).count().max(1));
            conditions = rest;

            // A key that the server rejects has no row, and must not hide the others.
            if !self.insert(connection, part).await? {
                for condition in part.chunks(1) {
                    self.insert(connection, condition).await?;
                }
            }
        }
        Ok(())
    }

    /// Whether the notes still apply to the table, which is now as `described`.
    pub fn fits(&self, described: &Table) -> bool {
        self.row_id(described) == self.row_id(&self.table)
    }

    /// `FROM` and `WHERE` for the table's other rows.
    pub fn others(&self) -> String {
        // The offset keeps PostgreSQL from planning a join, for which it has no statistics of the new notes.
        format!(
            "FROM {} WHERE NOT EXISTS (SELECT 1 FROM {} AS highwater_seen WHERE highwater_seen.owner_id = {} \
             AND highwater_seen.row_id = {} LIMIT 1{})",
            self.table.name,
            self.store,
            self.owner,
            self.row_id(&self.table),
            if self.dialect == Dialect::Postgres { " OFFSET 0" } else { "" }
        )
    }

    /// The statement that deletes the notes of all repairs of the topic.
    pub fn clear(&self) -> String {
        format!("DELETE FROM {} WHERE owner_id = {}", self.store, self.owner)
    }

    /// Returns false if the server rejects a value.
    async fn insert(&self, connection: &mut Connection, conditions: &[String]) -> Result<bool> {
        let rows = format!(
            "INTO {} (owner_id, row_id) SELECT {}, {} FROM {} WHERE ({})",
            self.store,
            self.owner,
            self.row_id(&self.table),
            self.table.name,
            conditions.join(") OR (")
        );
        let statement = match self.dialect {
            Dialect::Postgres => format!("INSERT {rows} ON CONFLICT DO NOTHING"),
            Dialect::MySql => format!("INSERT IGNORE {rows}"),
        };
        match connection.execute(&statement).await {
            Err(error) if error.kind == ErrorKind::Data => Ok(false),
            outcome => outcome.map(|()| true),
        }
    }

    /// An expression for the digest of a row's primary key, or of all its columns if there is none.
    fn row_id(&self, table: &Table) -> String {
        let has_key = table.columns.iter().any(|column| column.is_primary);
        let is_part = |(column, _): &(&Column, &String)| column.is_primary || !has_key;
        let (types, names): (Vec<_>, Vec<_>) = (table.columns.iter().zip(&table.quoted).filter(is_part))
            .map(|(column, quoted)| (column.type_name.as_str(), format!("{}.{quoted}", table.name)))
            .unzip();

        let salt = short_digest(&format!("{} {types:?} {names:?}", self.repair_id));
        match self.dialect {
            Dialect::Postgres => {
                format!("encode(sha256(convert_to(ROW({salt}, {})::text, 'UTF8')), 'hex')", names.join(", "))
            }
            Dialect::MySql => {
                let parts: Vec<_> = names.iter().map(|name| format!("HEX(CAST({name} AS BINARY))")).collect();
                format!("SHA2(CONCAT_WS(',', {salt}, {}), 256)", parts.join(", "))
            }
        }
    }
}

/// A literal of 32 characters.
fn short_digest(text: &str) -> String {
    format!("'{}'", hex::encode(&digest(&SHA256, text.as_bytes()).as_ref()[..16]))
}
