//! A session with PostgreSQL or MySQL, and the description of its tables.
//!
//! A session is in UTC, at READ COMMITTED, and never reconnects: a task that loses it starts again from its offsets.

mod attributes;
mod mysql;
mod postgres;

use std::time::Duration;

use highwater_connect_api::{Context, Error, ErrorKind, Result, Warnings};
use highwater_connect_net::warn_while_stalled;

use self::attributes::Attributes;
use self::mysql::MySql;
use self::postgres::Postgres;
use crate::dialect::{Dialect, TableName};
use crate::url::Url;

/// How long a response may take, unless its rows are streamed.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);
/// The `application_name` of sessions that never write, for whose transactions no source has to wait.
pub const READER_NAME: &str = "highwater-connect-sql-source";

/// A session.
pub struct Connection {
    driver: Driver,
    server: Server,
}

/// The other end of a session, for errors and warnings.
#[derive(Clone)]
struct Server {
    name: String,
    warnings: Warnings,
}

enum Driver {
    Postgres(Postgres),
    MySql(MySql),
}

/// What a session is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Read,
    Write,
}

/// A column of a table or of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    pub name: String,
    pub class: Class,
    /// The type of a table's column, as the server writes it.
    pub type_name: String,
    pub is_nullable: bool,
    pub is_primary: bool,
    /// Identifies the unique indexes that it is part of.
    pub unique_indexes: Vec<String>,
    /// Whether the server computes it from other columns.
    pub is_generated: bool,
    pub comment: String,
    /// Empty until [`Connection::read_attributes`].
    pub attributes: Attributes,
}

/// The column types that are read and written alike.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Class {
    Boolean,
    /// With the bits of a signed integer that holds all its values.
    Integer(u8),
    Float32,
    Float64,
    /// With precision and scale, if it declares them.
    Decimal(Option<(u32, i32)>),
    Text,
    Bytes,
    Bits,
    Date,
    /// With the digits after the point.
    Time(u8),
    Timestamp {
        digits: u8,
        is_zoned: bool,
    },
    Json,
    Hstore,
    Array(Box<Class>),
    /// Any other type, in the server's notation.
    Other,
}

/// A row in the server's text format.
pub enum Row {
    Postgres(tokio_postgres::SimpleQueryRow),
    MySql(mysql_async::Row),
}

/// The rows of a query. The server sends them no faster than they are taken.
pub struct Rows<'a> {
    stream: RowStream<'a>,
    server: &'a Server,
    has_begun: bool,
}

enum RowStream<'a> {
    Postgres(postgres::Rows),
    MySql(mysql::Rows<'a>),
}

impl Connection {
    /// Logs in to the database of a connector's configuration.
    pub async fn open(context: &Context, purpose: Purpose) -> Result<Self> {
        let url = Url::of(&context.config, &context.access)?;
        let (product, driver) = match url.dialect {
            Dialect::Postgres => {
                ("PostgreSQL", Driver::Postgres(Postgres::open(&url, &context.access, purpose).await?))
            }
            Dialect::MySql => ("MySQL", Driver::MySql(MySql::open(&url, &context.access, purpose).await?)),
        };
        let name = format!("{product} at {}:{}", url.host, url.port);
        Ok(Self { driver, server: Server { name, warnings: context.warnings.clone() } })
    }

    pub fn dialect(&self) -> Dialect {
        match self.driver {
            Driver::Postgres(_) => Dialect::Postgres,
            Driver::MySql(_) => Dialect::MySql,
        }
    }

    /// The longest text that [`execute`](Self::execute) can send.
    pub fn statement_bytes_max(&self) -> usize {
        match &self.driver {
            Driver::Postgres(_) => postgres::STATEMENT_BYTES_MAX,
            Driver::MySql(mysql) => mysql.statement_bytes_max,
        }
    }

    /// What follows the columns in `CREATE TABLE`.
    pub fn table_options(&self) -> &'static str {
        match &self.driver {
            Driver::Postgres(_) => "",
            Driver::MySql(mysql) => mysql.table_options,
        }
    }

    /// Runs statements that are separated by semicolons, up to the first that fails.
    pub async fn execute(&mut self, statements: &str) -> Result<()> {
        match &mut self.driver {
            Driver::Postgres(postgres) => self.server.respond(postgres.execute(statements)).await,
            Driver::MySql(mysql) => self.server.respond(mysql.execute(statements)).await,
        }
    }

    /// Runs statements that begin a transaction.
    pub async fn begin(&mut self, statements: &str) -> Result<()> {
        self.execute(statements).await?;
        self.set_in_transaction(true);
        Ok(())
    }

    /// Runs statements that end the transaction. If they fail, it has yet to be rolled back.
    pub async fn end(&mut self, statements: &str) -> Result<()> {
        self.execute(statements).await?;
        self.set_in_transaction(false);
        Ok(())
    }

    fn set_in_transaction(&mut self, is_in_transaction: bool) {
        if let Driver::Postgres(postgres) = &mut self.driver {
            postgres.is_in_transaction = is_in_transaction;
        }
    }

    /// Whether another row of a table with so many unique keys may be why the latest [`execute`](Self::execute) has
    /// failed. An upsert on MySQL reports that with the code of an invalid value.
    pub fn may_have_conflicted(&self, unique_keys: usize) -> bool {
        match &self.driver {
            Driver::Postgres(postgres) => postgres.has_conflicted,
            Driver::MySql(_) => unique_keys > 1,
        }
    }

    /// Whether the latest [`execute`](Self::execute) has failed on a foreign key.
    pub fn has_violated_foreign_key(&self) -> bool {
        match &self.driver {
            Driver::Postgres(postgres) => postgres.has_violated_foreign_key,
            Driver::MySql(mysql) => mysql.has_violated_foreign_key,
        }
    }

    /// The offsets of the server's default time zone from UTC, in seconds: two hours ago, and in two hours.
    pub async fn default_zone_offsets(&mut self) -> Result<[i64; 2]> {
        let list = |offset: fn(&str) -> String| format!("SELECT {}, {}", offset("-"), offset("+"));
        let row = match &self.driver {
            Driver::Postgres(postgres) => {
                let query = list(|sign| format!("extract(timezone FROM now() {sign} interval '2 hours')::int"));
                Some(Row::Postgres(self.server.respond(postgres.query_without_setup(&query)).await?))
            }
            Driver::MySql(_) => {
                let query = list(|sign| {
                    let time = format!("NOW() {sign} INTERVAL 2 HOUR");
                    format!("TIMESTAMPDIFF(SECOND, {time}, CONVERT_TZ({time}, '+00:00', @@global.time_zone))")
                });
                self.query(&query).await?.pop()
            }
        };

        let offsets = row.and_then(|row| Some([row.text(0)?.parse::<i32>().ok()?, row.text(1)?.parse().ok()?]));
        Ok(offsets.ok_or_else(|| Error::failed("the server did not return its time zone"))?.map(i64::from))
    }

    /// Whether a query has any row.
    pub async fn exists(&mut self, query: &str) -> Result<bool> {
        Ok(!self.query(&format!("{query} LIMIT 1")).await?.is_empty())
    }

    /// All rows of a query that has few.
    pub async fn query(&mut self, query: &str) -> Result<Vec<Row>> {
        let server = self.server.clone();
        let collect = async {
            let mut rows = self.stream(query).await?;
            let mut all = Vec::new();
            while let Some(row) = rows.next().await? {
                all.push(row);
            }
            Ok(all)
        };
        server.wait_for(collect).await?
    }

    /// Starts a query.
    pub async fn stream(&mut self, query: &str) -> Result<Rows<'_>> {
        let stream = match &mut self.driver {
            Driver::Postgres(postgres) => self.server.watch(postgres.stream(query)).await.map(RowStream::Postgres),
            Driver::MySql(mysql) => self.server.watch(mysql.stream(query)).await.map(RowStream::MySql),
        };
        Ok(Rows {
            stream: stream.map_err(|error| locate(&self.server.name, error))?,
            server: &self.server,
            has_begun: false,
        })
    }

    /// The columns of a table or view, if it exists.
    pub async fn describe_table(&mut self, table: &TableName) -> Result<Option<Vec<Column>>> {
        match &mut self.driver {
            Driver::Postgres(postgres) => self.server.respond(postgres.describe_table(table)).await,
            Driver::MySql(mysql) => self.server.respond(mysql.describe_table(table)).await,
        }
    }

    /// Adds to a table's columns what MySQL needs to alter them.
    pub async fn read_attributes(&mut self, table: &TableName, columns: &mut [Column]) -> Result<()> {
        match &mut self.driver {
            Driver::Postgres(_) => Ok(()),
            Driver::MySql(mysql) => self.server.respond(mysql.read_attributes(table, columns)).await,
        }
    }

    /// The columns of what can follow `FROM`. All are nullable, since outer joins hide which are not.
    pub async fn describe(&mut self, relation: &str) -> Result<Vec<Column>> {
        match &mut self.driver {
            Driver::Postgres(postgres) => self.server.respond(postgres.describe(relation)).await,
            Driver::MySql(mysql) => self.server.respond(mysql.describe(relation)).await,
        }
    }

    /// Checks that a table's changes can be rolled back.
    pub async fn check_transactional(&mut self, table: &TableName) -> Result<()> {
        match &mut self.driver {
            Driver::Postgres(_) => Ok(()),
            Driver::MySql(mysql) => self.server.respond(mysql.check_transactional(table)).await,
        }
    }
}

impl Column {
    /// A nullable column that belongs to no index.
    pub fn new(name: &str, class: Class) -> Self {
        Self {
            name: name.to_owned(),
            class,
            type_name: String::new(),
            is_nullable: true,
            is_primary: false,
            unique_indexes: Vec::new(),
            is_generated: false,
            comment: String::new(),
            attributes: Attributes::default(),
        }
    }
}

/// The position of the column called `name`, or else of the first whose name differs only in case.
pub fn find_column(columns: &[Column], name: &str) -> Option<usize> {
    let exact = columns.iter().position(|column| column.name == name);
    exact.or_else(|| columns.iter().position(|column| column.name.to_lowercase() == name.to_lowercase()))
}

impl Rows<'_> {
    pub async fn next(&mut self) -> Result<Option<Row>> {
        let next = async {
            match &mut self.stream {
                RowStream::Postgres(rows) => postgres::next(rows).await,
                RowStream::MySql(rows) => mysql::next(rows).await,
            }
        };
        // A query waits for its locks before its first row.
        let next = if self.has_begun { next.await } else { self.server.watch(next).await };
        self.has_begun = true;
        next.map_err(|error| locate(&self.server.name, error))
    }
}

impl Row {
    /// A value, unless it is null.
    pub fn bytes(&self, index: usize) -> Option<&[u8]> {
        match self {
            Self::Postgres(row) => row.try_get(index).ok()?.map(str::as_bytes),
            Self::MySql(row) => match row.as_ref(index)? {
                mysql_async::Value::Bytes(bytes) => Some(bytes),
                _ => None,
            },
        }
    }

    /// A value that is text, unless it is null.
    pub fn text(&self, index: usize) -> Option<&str> {
        std::str::from_utf8(self.bytes(index)?).ok()
    }

    /// A value that is an integer, unless it is null.
    pub fn integer(&self, index: usize) -> Option<i64> {
        self.text(index)?.parse().ok()
    }
}

impl Server {
    /// Awaits a response with a timeout, and names the server in its error.
    async fn respond<T>(&self, response: impl Future<Output = Result<T>>) -> Result<T> {
        self.wait_for(response).await?.map_err(|error| locate(&self.name, error))
    }

    async fn wait_for<T>(&self, response: impl Future<Output = T>) -> Result<T> {
        let bounded = tokio::time::timeout(RESPONSE_TIMEOUT, response);
        let timed_out =
            |_| locate(&self.name, Error::unavailable(format_args!("no response within {RESPONSE_TIMEOUT:?}")));
        self.watch(bounded).await.map_err(timed_out)
    }

    /// Awaits a response without a timeout, and raises a warning while it is overdue.
    async fn watch<T>(&self, response: impl Future<Output = T>) -> T {
        let message = "a statement has no response yet. Look for a session that holds a lock on its table.";
        warn_while_stalled(&self.warnings, &self.name, message, response).await
    }
}

/// Names the server, and gives an outage its remedy.
fn locate(server: &str, error: Error) -> Error {
    let error = error.about(server);
    if error.kind != ErrorKind::Unavailable || error.remedy.is_some() {
        return error;
    }
    error.with_remedy("Check that the server runs and is not overloaded; the task resumes by itself.")
}
