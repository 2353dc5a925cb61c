//! A session with MySQL or MariaDB.

use highwater_connect_api::{Access, Error, Result};
use highwater_connect_net::postgres::LOGIN_TIMEOUT;
use mysql_async::consts::{ColumnFlags, ColumnType};
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, DriverError, IoError, OptsBuilder, QueryResult, TextProtocol};

use super::{Attributes, Class, Column, Purpose, Row};
use crate::dialect::{Dialect, TableName, excerpt};
use crate::mysql_login::{Login, connect};
use crate::url::Url;

/// Starts every session. The long `net_write_timeout` makes the server wait for a reader whose brokers are slow.
const SETUP: &str = "SET NAMES utf8mb4; SET SESSION time_zone = '+00:00', autocommit = 1, lock_wait_timeout = 60, \
    net_write_timeout = 3600; SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
/// Strict mode turns truncation into an error, and a key of 0 must not draw a new `AUTO_INCREMENT` value.
const WRITER_SETUP: &str = "SET SESSION sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO,NO_ENGINE_SUBSTITUTION'";
const READER_SETUP: &str = "SET SESSION TRANSACTION READ ONLY";
const BINARY_CHARSET: u16 = 63;
const NO_SUCH_TABLE: u16 = 1146;
const FOREIGN_KEY_VIOLATIONS: [u16; 4] = [1216, 1217, 1451, 1452];

pub struct MySql {
    connection: Conn,
    pub statement_bytes_max: usize,
    /// With a collation under which keys that differ in case, accents or trailing spaces stay different.
    pub table_options: &'static str,
    pub has_violated_foreign_key: bool,
}

pub type Rows<'a> = QueryResult<'a, 'static, TextProtocol>;

impl MySql {
    pub async fn open(url: &Url, access: &Access, purpose: Purpose) -> Result<Self> {
        let login = Login { host: &url.host, port: url.port, user: &url.user, password: &url.password, tls: &url.tls };
        let options = login.options(access).await?.db_name(Some(&url.database).filter(|name| !name.is_empty()));

        let login = tokio::time::timeout(LOGIN_TIMEOUT, Self::log_in(options, url.tls.mode, purpose)).await;
        let login = match login {
            Ok(outcome) => outcome.map_err(explain),
            Err(_elapsed) => Err(Error::unavailable("the login timed out")),
        };
        login.map_err(|error| super::locate(&format!("MySQL at {}:{}", url.host, url.port), error))
    }

    async fn log_in(options: OptsBuilder, ssl_mode: &str, purpose: Purpose) -> mysql_async::Result<Self> {
        let mut connection = connect(options, ssl_mode).await?;

        let own_setup = if purpose == Purpose::Read { READER_SETUP } else { WRITER_SETUP };
        connection.query_drop(format!("{SETUP}; {own_setup}")).await?;

        let facts: Option<mysql_async::Row> = connection.query_first("SELECT @@max_allowed_packet, @@version").await?;
        let facts = facts.map(Row::MySql);
        let packet_bytes = facts.as_ref().and_then(|row| usize::try_from(row.integer(0)?).ok()).unwrap_or(4 << 20);
        let table_options = match facts.as_ref().and_then(|row| row.text(1)).unwrap_or_default() {
            version if version.contains("MariaDB") => " ENGINE = InnoDB COLLATE = utf8mb4_nopad_bin",
            version if version.starts_with("5.") => " ENGINE = InnoDB COLLATE = utf8mb4_bin",
            _ => " ENGINE = InnoDB COLLATE = utf8mb4_0900_bin",
        };

        Ok(Self {
            connection,
            statement_bytes_max: packet_bytes.saturating_sub(16),
            table_options,
            has_violated_foreign_key: false,
        })
    }

    pub async fn execute(&mut self, statements: &str) -> Result<()> {
        let outcome = self.connection.query_drop(statements).await;
        self.has_violated_foreign_key =
            matches!(&outcome, Err(mysql_async::Error::Server(error)) if FOREIGN_KEY_VIOLATIONS.contains(&error.code));
        outcome.map_err(explain)
    }

    pub async fn stream(&mut self, query: &str) -> Result<Rows<'_>> {
        self.connection.query_iter(query.to_owned()).await.map_err(explain)
    }

    pub async fn describe_table(&mut self, table: &TableName) -> Result<Option<Vec<Column>>> {
        let quoted = Dialect::MySql.table(table);
        let attributes = match self.query(format!("SHOW FULL COLUMNS FROM {quoted}")).await {
            Err(mysql_async::Error::Server(error)) if error.code == NO_SUCH_TABLE => return Ok(None),
            other => other.map_err(explain)?,
        };
        let indexes = self.query(format!("SHOW INDEX FROM {quoted} WHERE Non_unique = 0")).await.map_err(explain)?;

        let mut columns = self.describe(&quoted).await?;
        for column in &mut columns {
            let name = Some(column.name.as_str());
            let Some(row) = attributes.iter().find(|row| row.text(0) == name) else { continue };
            let text = |index| row.text(index).unwrap_or_default();
            // SHOW FULL COLUMNS has Type at 1, Null at 3, Key at 4, Extra at 6 and Comment at 8.
            column.type_name = text(1).to_owned();
            column.is_nullable = text(3) != "NO";
            column.is_primary = text(4) == "PRI";
            column.is_generated = text(6).contains(" GENERATED");
            column.comment = text(8).to_owned();

            // SHOW INDEX has Key_name at 2 and Column_name at 4.
            let own_indexes = indexes.iter().filter(|index| index.text(4) == name);
            column.unique_indexes = own_indexes.filter_map(|index| index.text(2)).map(str::to_owned).collect();
        }
        Ok(Some(columns))
    }

    pub async fn read_attributes(&mut self, table: &TableName, columns: &mut [Column]) -> Result<()> {
        let table = Dialect::MySql.table(table);
        self.execute("SET SESSION sql_quote_show_create = 1").await?;
        let rows = self.query(format!("SHOW CREATE TABLE {table}")).await.map_err(explain)?;
        let statement = String::from_utf8_lossy(rows.first().and_then(|row| row.bytes(1)).unwrap_or_default());

        for column in columns {
            // In a view, or after another task's rename, no statement can alter the column either.
            column.attributes = Attributes::parse(&statement, column).unwrap_or_default();

            // The statement has substitutes for binary data and for characters of four bytes.
            if let Some(default) = &mut column.attributes.default
                && default.starts_with('\'')
                && default.contains(['?', char::REPLACEMENT_CHARACTER])
                && let Some(exact) = self.exact_default(&table, &column.name).await?
            {
                *default = exact;
            }
        }
        Ok(())
    }

    /// A column's constant default as a hexadecimal literal. `table` is quoted.
    async fn exact_default(&mut self, table: &str, column: &str) -> Result<Option<String>> {
        let column = Dialect::MySql.name(column);
        // Without the derived table, an empty table would yield null for a NOT NULL column.
        let derived = format!("(SELECT {column} FROM {table} LIMIT 1)");
        let query = format!("SELECT HEX(DEFAULT(t.{column})) FROM (SELECT 1) one LEFT JOIN {derived} t ON true");
        let rows = self.query(query).await.map_err(explain)?;
        Ok(rows.first().and_then(|row| row.text(0)).map(|digits| format!("X'{digits}'")))
    }

    pub async fn describe(&mut self, relation: &str) -> Result<Vec<Column>> {
        let rows = self.stream(&format!("SELECT * FROM {relation} LIMIT 0")).await?;
        let columns =
            rows.columns_ref().iter().map(|column| Column::new(&column.name_str(), class_of(column))).collect();
        rows.drop_result().await.map_err(explain)?;
        Ok(columns)
    }

    pub async fn check_transactional(&mut self, table: &TableName) -> Result<()> {
        let text = |name: &str| Dialect::MySql.text(name);
        let query = format!(
            "SELECT engine FROM information_schema.tables JOIN information_schema.engines USING (engine) \
             WHERE table_schema = {} AND table_name = {} AND transactions <> 'YES'",
            table.schema.as_deref().map_or("DATABASE()".to_owned(), text),
            text(&table.name)
        );

        let rows = self.query(query).await.map_err(explain)?;
        let Some(engine) = rows.first().and_then(|row| row.text(0)) else { return Ok(()) };
        let table = Dialect::MySql.table(table);
        Err(Error::config(format_args!("the table {table} uses {engine}, which has no transactions"))
            .with_remedy(format_args!("Run ALTER TABLE {table} ENGINE = InnoDB.")))
    }

    async fn query(&mut self, query: String) -> mysql_async::Result<Vec<Row>> {
        self.connection.query_map(query, Row::MySql).await
    }
}

pub async fn next(rows: &mut Rows<'_>) -> Result<Option<Row>> {
    Ok(rows.next().await.map_err(explain)?.map(Row::MySql))
}

fn class_of(column: &mysql_async::Column) -> Class {
    use ColumnType::*;
    let is_unsigned = column.flags().contains(ColumnFlags::UNSIGNED_FLAG);
    let integer = |bits: u8| Class::Integer(if is_unsigned { 2 * bits } else { bits });
    let digits = column.decimals();
    match column.column_type() {
        MYSQL_TYPE_TINY => integer(8),
        MYSQL_TYPE_SHORT => integer(16),
        MYSQL_TYPE_YEAR => Class::Integer(16),
        MYSQL_TYPE_INT24 => Class::Integer(32),
        MYSQL_TYPE_LONG => integer(32),
        MYSQL_TYPE_LONGLONG => integer(64),
        MYSQL_TYPE_FLOAT => Class::Float32,
        MYSQL_TYPE_DOUBLE => Class::Float64,
        MYSQL_TYPE_DECIMAL | MYSQL_TYPE_NEWDECIMAL => {
            // The length counts the point and the sign.
            let precision = column.column_length().saturating_sub(u32::from(digits > 0) + u32::from(!is_unsigned));
            Class::Decimal(Some((precision, digits.into())))
        }
        MYSQL_TYPE_BIT => Class::Bits,
        MYSQL_TYPE_DATE | MYSQL_TYPE_NEWDATE => Class::Date,
        MYSQL_TYPE_TIME => Class::Time(digits),
        MYSQL_TYPE_DATETIME => Class::Timestamp { digits, is_zoned: false },
        MYSQL_TYPE_TIMESTAMP => Class::Timestamp { digits, is_zoned: true },
        MYSQL_TYPE_JSON => Class::Json,
        _ if column.character_set() == BINARY_CHARSET => Class::Bytes,
        _ => Class::Text,
    }
}

/// Gives a driver's error its kind and its remedy.
fn explain(error: mysql_async::Error) -> Error {
    let error = match error {
        mysql_async::Error::Server(error) => error,
        mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer) => {
            return Error::config("the server does not offer TLS")
                .with_remedy("Enable TLS on the server, or use sslMode=PREFERRED.");
        }
        mysql_async::Error::Io(IoError::Io(error)) if error.kind() == std::io::ErrorKind::InvalidData => {
            return Error::unavailable(error)
                .with_remedy("Check the port, and that the CA in serverSslCert has signed the server's certificate.");
        }
        mysql_async::Error::Io(IoError::Io(error)) => return Error::unavailable(error),
        other => return Error::unavailable(other),
    };

    let cause = format!("{} (error {})", excerpt(&error.message), error.code);
    match (error.code, error.state.get(..2).unwrap_or_default()) {
        (1045 | 1698, _) => Error::config(cause).with_remedy("Check the user and the password."),
        (1046 | 1049, _) => Error::config(cause).with_remedy("Check the name of the database in the URL."),
        (NO_SUCH_TABLE, _) => Error::config(cause).with_remedy("Create the table, or correct its name."),
        (1044 | 1142 | 1143 | 1227, _) => Error::config(cause).with_remedy("Grant this to the connector's user."),
        (1054 | 1064, _) => Error::config(cause).with_remedy("Check the query and the names of the columns."),
        (1290 | 1792, _) => Error::config(cause).with_remedy("Write only with a sink, and only to the primary."),
        // Names and rows that the server cannot take, and the violations that have no SQLSTATE of their own.
        (1059 | 1103 | 1117 | 1118 | 1166 | 1300, _) | (1265 | 1364 | 1366 | 1369 | 1526 | 3819 | 3988, _) => {
            Error::data(cause)
        }
        (_, "22" | "23" | "45") => Error::data(cause),
        (1040 | 1205 | 1317 | 1927 | 4031, _) | (_, "08" | "40") => Error::unavailable(cause),
        _ => Error::failed(cause),
    }
}
