//! A session with PostgreSQL.
//!
//! A pooler may run each transaction on another server connection, and give that to an application afterwards. So
//! nothing outlives a transaction: settings are local to it, and no statement is prepared under a name.

use std::borrow::Cow;
use std::pin::Pin;

use futures_util::TryStreamExt;
use highwater_connect_api::{Access, Error, Properties, Result};
use highwater_connect_net::postgres::{self, Server};
use tokio_postgres::types::Type;
use tokio_postgres::{Client, SimpleQueryMessage, SimpleQueryRow, SimpleQueryStream};

use super::{Attributes, Class, Column, Purpose, READER_NAME, Row};
use crate::dialect::{Dialect, TableName, excerpt};
use crate::url::{Tls, Url};

/// Well below the gigabyte at which the server closes the connection.
pub const STATEMENT_BYTES_MAX: usize = 512 << 20;

/// Starts every transaction, and returns no row. It makes the text of values independent of the server's settings.
const SETUP: &str = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL TimeZone = 'UTC'; \
    SET LOCAL DateStyle = 'ISO, YMD'; SET LOCAL IntervalStyle = 'postgres'; SET LOCAL bytea_output = 'hex'; \
    SET LOCAL extra_float_digits = 3; SET LOCAL lock_timeout = '60s'";
/// The group's offsets are committed after the target's, so these must be durable by then.
const WRITER_SETUP: &str = "SELECT WHERE CASE current_setting('synchronous_commit') \
    WHEN 'off' THEN set_config('synchronous_commit', 'on', true) IS NULL END";
/// The query of a large table runs for as long as its rows are being produced.
const READER_SETUP: &str = "SET TRANSACTION READ ONLY; SET LOCAL statement_timeout = 0";

/// The columns of all tables. `chain` resolves domains and arrays to the type of their values.
const COLUMNS: &str = "SELECT attname, base.oid, base.typname, modifier, is_array, format_type(atttypid, atttypmod), \
    attnotnull, attgenerated <> '', is_primary, unique_indexes, col_description(attrelid, attnum) FROM pg_attribute, \
    LATERAL (WITH RECURSIVE chain (id, modifier, is_array, depth) AS (SELECT atttypid, atttypmod, false, 0 UNION ALL \
        SELECT CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END, greatest(modifier, typtypmod), \
        is_array OR typtype <> 'd', depth + 1 FROM chain JOIN pg_type t ON t.oid = id \
        WHERE typtype = 'd' OR typinput = 'array_in'::regproc) SELECT * FROM chain ORDER BY depth DESC LIMIT 1) leaf, \
    LATERAL (SELECT bool_or(indisprimary) AS is_primary, string_agg(indexrelid::text, ',') AS unique_indexes \
        FROM pg_index WHERE indrelid = attrelid AND indisunique AND indpred IS NULL AND indexprs IS NULL \
        AND attnum = ANY (indkey[0:indnkeyatts - 1])) indexed, \
    pg_type base WHERE base.oid = leaf.id AND attnum > 0 AND NOT attisdropped";

pub struct Postgres {
    client: Client,
    setup: String,
    /// Outside a transaction block, the statements of one request are a transaction of their own.
    pub is_in_transaction: bool,
    pub has_violated_foreign_key: bool,
    /// By a unique index or an exclusion constraint.
    pub has_conflicted: bool,
}

pub type Rows = Pin<Box<SimpleQueryStream>>;

impl Postgres {
    pub async fn open(url: &Url, access: &Access, purpose: Purpose) -> Result<Self> {
        let server = Server {
            host: url.host.clone(),
            port: url.port,
            user: url.user.clone(),
            password: url.password.clone(),
            database: if url.database.is_empty() { &url.user } else { &url.database }.clone(),
            ssl_mode: url.tls.mode.to_owned(),
            ssl_keys: ssl_keys(&url.tls),
        };

        let (name, own_setup) = match purpose {
            Purpose::Read => (READER_NAME, READER_SETUP),
            Purpose::Write => ("highwater-connect-sql-sink", WRITER_SETUP),
        };
        let mut setup = format!("{SETUP}; {own_setup}");
        if let Some(path) = &url.search_path {
            setup +=
                &format!("; SELECT WHERE set_config('search_path', {}, true) IS NULL", Dialect::Postgres.text(path));
        }

        let client = server.connect(access, name, &url.options).await?;
        let mut session =
            Self { client, setup, is_in_transaction: false, has_violated_foreign_key: false, has_conflicted: false };

        // A pooler accepts a login before it has reached the server.
        tokio::time::timeout(postgres::LOGIN_TIMEOUT, session.execute("SELECT 1"))
            .await
            .unwrap_or_else(|_| Err(Error::unavailable("no response after the login")))
            .map_err(|error| error.about(&server))?;
        Ok(session)
    }

    pub async fn execute(&mut self, statements: &str) -> Result<()> {
        let outcome = self.client.batch_execute(&self.with_setup(statements)).await;
        let state = outcome.as_ref().err().and_then(tokio_postgres::Error::code);
        self.has_violated_foreign_key = state.is_some_and(|state| matches!(state.code(), "23001" | "23503"));
        self.has_conflicted = state.is_some_and(|state| matches!(state.code(), "23505" | "23P01"));
        outcome.map_err(explain)
    }

    pub async fn stream(&self, query: &str) -> Result<Rows> {
        Ok(Box::pin(self.client.simple_query_raw(&self.with_setup(query)).await.map_err(explain)?))
    }

    pub async fn describe_table(&self, table: &TableName) -> Result<Option<Vec<Column>>> {
        let table = Dialect::Postgres.text(&Dialect::Postgres.table(table));
        let mut rows = self.stream(&format!("{COLUMNS} AND attrelid = to_regclass({table}) ORDER BY attnum")).await?;
        let mut columns = Vec::new();
        while let Some(row) = next(&mut rows).await? {
            columns.push(column_of(&row));
        }
        Ok(Some(columns).filter(|columns| !columns.is_empty()))
    }

    /// The columns of a relation. The driver must meet only built-in types: it looks others up with a named statement.
    pub async fn describe(&mut self, relation: &str) -> Result<Vec<Column>> {
        // The outer join yields one row of nulls without reading the relation.
        let nulls = format!("(SELECT) one LEFT JOIN (SELECT * FROM {relation} LIMIT 0) described");
        let named = self.single_row(&format!("SELECT * FROM {nulls} ON true")).await?;
        let aliases: Vec<_> = (0..named.len()).map(|index| format!("c{index}")).collect();
        let nulls = format!("{nulls} ({}) ON true", aliases.join(", "));

        // COALESCE reduces a domain to its base type.
        let list: Vec<_> = aliases.iter().map(|alias| format!("pg_typeof(COALESCE({alias}, NULL))::oid")).collect();
        let types = Row::Postgres(self.single_row(&format!("SELECT {} FROM {nulls}", list.join(", "))).await?);
        let mut list = Vec::new();
        for (index, alias) in aliases.iter().enumerate() {
            list.push(if built_in_type(&types, index).is_some() { alias } else { "NULL::text" });
        }

        // Only the extended protocol gives the driver type modifiers. The transaction keeps the setup in effect for it.
        self.execute("BEGIN").await?;
        let typed = self.client.query_typed(&format!("SELECT {} FROM {nulls}", list.join(", ")), &[]).await;
        self.client.batch_execute("ROLLBACK").await.map_err(explain)?;
        let typed = typed.map_err(explain)?;

        let pairs = named.columns().iter().zip(typed.iter().flat_map(tokio_postgres::Row::columns));
        Ok(pairs
            .map(|(named, typed)| Column::new(named.name(), class_of(typed.type_(), typed.type_modifier())))
            .collect())
    }

    /// The first row of a query that runs with the server's own settings.
    pub async fn query_without_setup(&self, query: &str) -> Result<SimpleQueryRow> {
        for message in self.client.simple_query(query).await.map_err(explain)? {
            if let SimpleQueryMessage::Row(row) = message {
                return Ok(row);
            }
        }
        Err(Error::failed("a query has returned no row"))
    }

    async fn single_row(&self, query: &str) -> Result<SimpleQueryRow> {
        self.query_without_setup(&self.with_setup(query)).await
    }

    fn with_setup<'a>(&self, statements: &'a str) -> Cow<'a, str> {
        if self.is_in_transaction { statements.into() } else { format!("{}; {statements}", self.setup).into() }
    }
}

pub async fn next(rows: &mut Rows) -> Result<Option<Row>> {
    while let Some(message) = rows.try_next().await.map_err(explain)? {
        if let SimpleQueryMessage::Row(row) = message {
            return Ok(Some(Row::Postgres(row)));
        }
    }
    Ok(None)
}

fn ssl_keys(tls: &Tls) -> Properties {
    let is_keystore = tls.key.as_ref().is_some_and(|file| file.ends_with(".p12") || file.ends_with(".pfx"));
    let (key, password) = match is_keystore {
        true => ("ssl.keystore.location", "ssl.keystore.password"),
        false => ("ssl.key.location", "ssl.key.password"),
    };
    let keys = [
        ("ssl.ca.location", &tls.ca),
        ("ssl.certificate.location", &tls.certificate),
        (key, &tls.key),
        (password, &tls.key_password),
    ];
    keys.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value.clone()?))).collect()
}

/// Reads a row of [`COLUMNS`].
fn column_of(row: &Row) -> Column {
    let text = |index| row.text(index).unwrap_or_default();
    let element = match built_in_type(row, 1) {
        Some(ty) => class_of(&ty, text(3).parse().unwrap_or(-1)),
        None if text(2) == "hstore" => Class::Hstore,
        None => Class::Other,
    };
    Column {
        name: text(0).to_owned(),
        class: if text(4) == "t" { Class::Array(Box::new(element)) } else { element },
        type_name: text(5).to_owned(),
        is_nullable: text(6) != "t",
        is_generated: text(7) == "t",
        is_primary: text(8) == "t",
        unique_indexes: text(9).split_terminator(',').map(str::to_owned).collect(),
        comment: text(10).to_owned(),
        attributes: Attributes::default(),
    }
}

fn built_in_type(row: &Row, index: usize) -> Option<Type> {
    Type::from_oid(row.text(index)?.parse().ok()?)
}

fn class_of(ty: &Type, modifier: i32) -> Class {
    let digits = u8::try_from(modifier).unwrap_or(6);
    match *ty {
        Type::BOOL => Class::Boolean,
        Type::INT2 => Class::Integer(16),
        Type::INT4 => Class::Integer(32),
        Type::INT8 | Type::OID => Class::Integer(64),
        Type::FLOAT4 => Class::Float32,
        Type::FLOAT8 => Class::Float64,
        Type::NUMERIC => Class::Decimal(precision_and_scale(modifier)),
        Type::TEXT | Type::VARCHAR | Type::BPCHAR | Type::XML => Class::Text,
        Type::BYTEA => Class::Bytes,
        Type::BIT | Type::VARBIT => Class::Bits,
        Type::DATE => Class::Date,
        Type::TIME => Class::Time(digits),
        Type::TIMESTAMP | Type::TIMESTAMPTZ => Class::Timestamp { digits, is_zoned: *ty == Type::TIMESTAMPTZ },
        Type::JSON | Type::JSONB => Class::Json,
        _ => Class::Other,
    }
}

/// Decodes the modifier of a `numeric`, if it has one.
fn precision_and_scale(modifier: i32) -> Option<(u32, i32)> {
    if modifier < 4 {
        return None;
    }

    // After a header of 4, the precision is in the upper half, and the scale is a signed number of 11 bits.
    let packed = modifier - 4;
    let precision = packed as u32 >> 16;
    let scale = ((packed & 0x7ff) ^ 0x400) - 0x400;
    Some((precision, scale))
}

/// Gives a driver's error its kind and its remedy.
fn explain(error: tokio_postgres::Error) -> Error {
    let Some(server) = error.as_db_error() else { return postgres::explain(&error) };
    let state = server.code().code();
    let error = postgres::explain_state(state, excerpt(server.message()));
    match state {
        // One key twice in a statement, a view's check option, a row or an index entry that is too large, too many
        // columns, and an exception that a trigger raises.
        "21000" | "44000" | "54000" | "54011" | "P0001" => Error::data(error.cause),
        "42P10" => Error::config(error.cause).with_remedy("Create a unique index on exactly the key's columns."),
        "3F000" => Error::config(error.cause).with_remedy("Create the schema, or correct its name."),
        "42601" | "42703" => Error::config(error.cause).with_remedy("Check the query and the names of the columns."),
        "25006" => Error::config(error.cause).with_remedy("Write only with a sink, and only to the primary."),
        "25P03" => Error::unavailable(error.cause),
        _ => error,
    }
}
