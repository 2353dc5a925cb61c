//! The server's kind and settings, and the queries for its binlog's end and its tables.

use std::collections::BTreeMap;
use std::fmt::Display;

use highwater_connect_api::{Error, Result};

use crate::connection::{Connection, Row, literal};
use crate::gtid::GtidSet;
use crate::offset::{Checkpoint, Position};
use crate::schema::{self, TableName};

const VARIABLES: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('version', 'log_bin', 'binlog_format', \
    'binlog_row_image', 'binlog_row_value_options', 'gtid_mode', 'server_id', 'server_uuid', 'log_slave_updates', \
    'log_replica_updates', 'lower_case_table_names', 'explicit_defaults_for_timestamp', \
    'innodb_native_foreign_keys')";
const SYSTEM_DATABASES: [&str; 4] = ["information_schema", "mysql", "performance_schema", "sys"];

/// What a task reads about the server when it starts.
pub struct Server {
    pub dialect: schema::Server,
    variables: BTreeMap<String, String>,
    /// The character set of each collation id.
    charsets: BTreeMap<u16, String>,
    /// It is empty until [`Server::check`] has read it.
    pub filter: BinlogFilter,
}

/// The options `binlog-do-db` and `binlog-ignore-db`, which change only with a restart.
#[derive(Default)]
pub struct BinlogFilter {
    logged: String,
    ignored: String,
}

impl Server {
    pub async fn read(connection: &mut Connection) -> Result<Self> {
        let rows = connection.query(VARIABLES).await?;
        let variables: BTreeMap<_, _> = rows.iter().map(|row| (row.text(0), row.text(1))).collect();
        let version = variables.get("version").map_or("", String::as_str);
        let numbers = version.split(['.', '-']).take(3).map(|part| part.parse::<u8>().unwrap_or(0));
        let dialect = schema::Server {
            is_mariadb: version.contains("MariaDB"),
            version: numbers.fold(0, |version, number| version * 100 + u32::from(number)),
            lower_case_table_names: variables.get("lower_case_table_names").is_some_and(|value| value != "0"),
        };

        let has_shared_collations = dialect.is_mariadb && dialect.version >= 10_10_00;
        let view = if has_shared_collations { "collation_character_set_applicability" } else { "collations" };
        let rows = connection.query(&format!("SELECT id, character_set_name FROM information_schema.{view}")).await?;
        let charsets = rows.iter().filter_map(|row| Some((row.number(0).ok()?, row.text(1)))).collect();
        Ok(Self { dialect, variables, charsets, filter: BinlogFilter::default() })
    }

    /// A global variable; empty if the server does not have it.
    pub fn variable(&self, name: &str) -> &str {
        self.variables.get(name).map_or("", String::as_str)
    }

    /// Distinguishes this server from its replicas.
    pub fn identity(&self) -> &str {
        self.variable(if self.dialect.is_mariadb { "server_id" } else { "server_uuid" })
    }

    pub fn charset(&self, collation: u16) -> &str {
        self.charsets.get(&collation).map_or("utf8mb4", String::as_str)
    }

    /// A table's name as the catalog has it.
    pub fn table_name(&self, database: &str, table: &str) -> TableName {
        if self.dialect.lower_case_table_names {
            return TableName::new(database.to_lowercase().as_str(), table.to_lowercase().as_str());
        }
        TableName::new(database, table)
    }

    /// Checks that the binlog has every column of every changed row.
    pub async fn check(&mut self, connection: &mut Connection) -> Result<()> {
        if self.variable("log_bin") != "ON" {
            return Err(Error::config("the server writes no binlog")
                .with_remedy("Restart it with --log-bin and --binlog-format=ROW."));
        }

        for (name, needed) in [("binlog_format", "ROW"), ("binlog_row_image", "FULL"), ("binlog_row_value_options", "")]
        {
            if let Some(value) = self.variables.get(name).filter(|value| *value != needed) {
                return Err(Error::config(format_args!("the server's {name} is {value}")).with_remedy(format_args!(
                    "Run SET GLOBAL {name} = '{needed}', set it in the server's configuration too, and reconnect the \
                     applications."
                )));
            }
        }

        // MariaDB has this off by default, and shows a replica's status only with a further privilege.
        if ["log_replica_updates", "log_slave_updates"].iter().any(|name| self.variable(name) == "OFF") {
            let sql = match self.dialect {
                dialect if dialect.is_mariadb => "SHOW STATUS WHERE Variable_name = 'Slaves_running' AND Value > 0",
                dialect if dialect.version >= 8_00_22 => "SHOW REPLICA STATUS",
                _ => "SHOW SLAVE STATUS",
            };
            if !connection.query(sql).await?.is_empty() {
                return Err(Error::config("the server is a replica whose binlog lacks the replicated changes")
                    .with_remedy("Restart it with --log-slave-updates, or connect to the primary."));
            }
        }

        let status = self.status(connection).await?;
        self.filter = BinlogFilter { logged: status.text(2), ignored: status.text(3) };
        Ok(())
    }

    /// Whether the binlog has the rows that foreign keys change, as it has by default since MySQL 9.6.
    pub fn logs_cascades(&self) -> bool {
        self.variable("innodb_native_foreign_keys") == "OFF"
    }

    /// The end of the binlog.
    pub async fn end(&self, connection: &mut Connection) -> Result<Position> {
        let status = self.status(connection).await?;
        Ok(Position { file: status.text(0), pos: status.number(1)? })
    }

    /// The end of the binlog, with its GTIDs.
    pub async fn checkpoint(&self, connection: &mut Connection) -> Result<Checkpoint> {
        let status = self.status(connection).await?;
        let position = Position { file: status.text(0), pos: status.number(1)? };
        let gtids = if self.dialect.is_mariadb {
            mariadb_gtids(connection, &position).await?
        } else {
            (self.variable("gtid_mode") == "ON").then(|| status.text(4).try_into()).transpose()?
        };
        Ok(Checkpoint { position, gtids, binlog_server: Some(self.identity().to_owned()), file_created: None })
    }

    /// The transactions before `start`, which is the start of the oldest file.
    pub async fn purged_gtids(&self, connection: &mut Connection, start: &Position) -> Result<Option<GtidSet>> {
        if self.dialect.is_mariadb {
            return mariadb_gtids(connection, start).await;
        }
        connection.query_one("SELECT @@GLOBAL.gtid_purged").await?.text(0).try_into().map(Some)
    }

    /// The tables that the user can see, the smallest first.
    pub async fn tables(&self, connection: &mut Connection) -> Result<Vec<TableName>> {
        let sql = format!(
            "SELECT table_schema, table_name FROM information_schema.tables WHERE table_schema NOT IN ({}) \
             AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED', 'SEQUENCE') ORDER BY data_length >> 24, 1, 2",
            SYSTEM_DATABASES.map(literal).join(", ")
        );
        Ok(connection.query(&sql).await?.iter().map(|row| self.table_name(&row.text(0), &row.text(1))).collect())
    }

    async fn status(&self, connection: &mut Connection) -> Result<Row> {
        let has_new_name = !self.dialect.is_mariadb && self.dialect.version >= 8_02_00;
        connection.query_one(if has_new_name { "SHOW BINARY LOG STATUS" } else { "SHOW MASTER STATUS" }).await
    }
}

impl BinlogFilter {
    pub fn is_empty(&self) -> bool {
        self.logged.is_empty() && self.ignored.is_empty()
    }

    /// Whether the binlog lacks the changes of a database.
    pub fn omits(&self, database: &str) -> bool {
        let has = |list: &str| list.split(',').any(|listed| listed == database);
        if self.logged.is_empty() { has(&self.ignored) } else { !has(&self.logged) }
    }
}

/// The error for a captured table that can change without any event. `cause` is a clause.
pub fn unlogged(table: &TableName, cause: impl Display) -> Error {
    Error::config(format_args!("changes of {table} would be missed, since {cause}")).with_remedy(
        "Correct the server's binlog-do-db or binlog-ignore-db, and run `highwater connect snapshot --repair` for the \
         table if it was read before. Or exclude the table. If its copies may differ, add it to repair.exclude.list.",
    )
}

pub fn is_system_database(name: &str) -> bool {
    SYSTEM_DATABASES.contains(&name)
}

/// MariaDB's GTIDs at a position, if an event starts there.
pub async fn mariadb_gtids(connection: &mut Connection, position: &Position) -> Result<Option<GtidSet>> {
    let sql = format!("SELECT BINLOG_GTID_POS({}, {})", literal(&position.file), position.pos);
    let row = connection.query_one(&sql).await?;
    row.bytes(0).map(|_| row.text(0).try_into()).transpose()
}
