//! Debezium's records: changes, logical messages, the ends of transactions, and heartbeats.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use highwater_connect_api::model::{Field, Kind, Schema, SchemaBuilder, Type, Value};
use highwater_connect_api::{Data, Record};

use crate::pgoutput::{Begin, Lsn};
use crate::settings::Settings;
use crate::table::Table;
use crate::types::{Form, Mapping, versioned};

/// `source.version`: the release of Debezium whose records these equal.
const FORMAT_VERSION: &str = "3.7.1.Final";
const SNAPSHOT_MARKS: &str = "true,first,first_in_data_collection,last_in_data_collection,last,false,incremental";

/// Builds the records of one connector.
pub struct Envelopes {
    prefix: String,
    database: String,
    form: Form,
    messages: Topic,
    transactions: Topic,
    heartbeats: Topic,
}

/// A topic whose keys have one string.
struct Topic {
    name: Arc<str>,
    key: Arc<Schema>,
    value: Arc<Schema>,
}

/// Where and when a change was made.
pub struct Provenance<'a> {
    pub lsn: Lsn,
    pub last_commit: Option<Lsn>,
    pub xid: Option<u32>,
    pub time_us: i64,
    /// For a row of the snapshot, one of [`SNAPSHOT_MARKS`].
    pub snapshot: Option<&'static str>,
    pub origin: Option<&'a (String, Lsn)>,
}

/// The events of one transaction so far.
#[derive(Default)]
pub struct Counts {
    pub total: i64,
    tables: BTreeMap<String, i64>,
}

impl Envelopes {
    pub fn new(settings: &Settings) -> Self {
        let config = &settings.config;
        let prefix = settings.prefix.as_str();
        let form = Form::new(config);
        let topic = |parts: [&str; 2], key_name: &str, key: Field, value| Topic {
            name: settings.topic(&parts).into(),
            key: record_schema(key_name, |_| vec![key]),
            value,
        };

        Self {
            prefix: prefix.to_owned(),
            database: settings.server.database.clone(),
            form,
            messages: topic(
                [prefix, "message"],
                "postgresql.MessageKey",
                optional("prefix", Kind::String),
                record_schema("postgresql.MessageValue", |structs| message_fields(structs, form)),
            ),
            transactions: topic(
                [prefix, config.string("topic.transaction")],
                "common.TransactionMetadataKey",
                Field::new("id", Kind::String),
                record_schema("common.TransactionMetadataValue", transaction_fields),
            ),
            heartbeats: topic(
                [config.string("topic.heartbeat.prefix"), prefix],
                "common.ServerNameKey",
                Field::new("serverName", Kind::String),
                record_schema("common.Heartbeat", |_| vec![Field::new("ts_ms", Kind::Int64)]),
            ),
        }
    }

    /// A change event. `rows` are the row before and the row after, and `block` is the place in a transaction, or null.
    pub fn change(
        &self,
        table: &Table,
        op: &str,
        key: Data,
        rows: [Value; 2],
        at: &Provenance,
        block: Value,
    ) -> Record {
        let [before, after] = rows;
        let now = now_ns();
        let source = self.source(&table.relation.schema, &table.relation.name, at);
        let [ms, us, ns] = [now / 1_000_000, now / 1000, now].map(Value::Int64);
        let value = Value::Struct(vec![before, after, source, block, string(op), ms, us, ns]);

        let record = Record::new(Arc::clone(&table.topic), key, Data::new(&table.envelope, value));
        Record { headers: table.columns_header.iter().cloned().collect(), ..record }
    }

    pub fn message(&self, prefix: &str, content: &[u8], at: &Provenance, block: Value) -> Record {
        let message = Value::Struct(vec![string(prefix), self.form.value(content.to_vec())]);
        let now = Value::Int64(now_ns() / 1_000_000);
        self.messages.record(prefix, vec![string("m"), now, self.source("", "", at), block, message])
    }

    /// The record of a transaction's BEGIN, or of its END if there are counts.
    pub fn transaction(&self, begin: &Begin, counts: Option<&Counts>) -> Record {
        let count = |(table, count): (&String, &i64)| Value::Struct(vec![string(table), Value::Int64(*count)]);
        let (status, total, tables) = counts.map_or(("BEGIN", Value::Null, Value::Null), |counts| {
            ("END", Value::Int64(counts.total), Value::Array(counts.tables.iter().map(count).collect()))
        });

        let id = transaction_id(begin);
        let time = Value::Int64(begin.time_us / 1000);
        self.transactions.record(&id, vec![string(status), string(&id), total, tables, time])
    }

    pub fn heartbeat(&self) -> Record {
        self.heartbeats.record(&self.prefix, vec![Value::Int64(now_ns() / 1_000_000)])
    }

    fn source(&self, schema: &str, table: &str, at: &Provenance) -> Value {
        let position = |lsn: Lsn| Value::Int64(lsn.0.cast_signed());
        let sequence = match at.last_commit {
            Some(commit) => format!(r#"["{}","{}"]"#, commit.0, at.lsn.0),
            None => format!(r#"[null,"{}"]"#, at.lsn.0),
        };

        Value::Struct(vec![
            string(FORMAT_VERSION),
            string("postgresql"),
            string(&self.prefix),
            Value::Int64(at.time_us / 1000),
            at.snapshot.map_or(Value::Null, string),
            string(&self.database),
            Value::String(sequence),
            Value::Int64(at.time_us),
            Value::Int64(at.time_us.saturating_mul(1000)),
            string(schema),
            string(table),
            at.xid.map_or(Value::Null, |xid| Value::Int64(xid.into())),
            position(at.lsn),
            Value::Null,
            at.origin.map_or(Value::Null, |(name, _)| string(name)),
            at.origin.map_or(Value::Null, |(_, lsn)| position(*lsn)),
        ])
    }
}

impl Topic {
    fn record(&self, key: &str, fields: Vec<Value>) -> Record {
        let key = Data::new(&self.key, Value::Struct(vec![string(key)]));
        Record::new(Arc::clone(&self.name), key, Data::new(&self.value, Value::Struct(fields)))
    }
}

impl Counts {
    /// Counts an event, and returns its `transaction` block.
    pub fn add(&mut self, begin: &Begin, table: String) -> Value {
        let of_table = self.tables.entry(table).or_default();
        *of_table += 1;
        self.total += 1;
        Value::Struct(vec![Value::String(transaction_id(begin)), Value::Int64(self.total), Value::Int64(*of_table)])
    }
}

/// The envelope around rows of the kind `row`, which is one of `structs`.
pub fn schema(mut structs: SchemaBuilder, row: Kind, stem: &str) -> Schema {
    let mut fields = vec![optional("before", row.clone()), optional("after", row)];
    fields.extend([source_field(&mut structs), block_field(&mut structs), Field::new("op", Kind::String)]);
    fields.extend(["ts_ms", "ts_us", "ts_ns"].map(|name| optional(name, Kind::Int64)));
    let envelope = versioned(&mut structs, &format!("{stem}.Envelope"), fields);
    structs.finish(Type { version: Some(2), ..envelope })
}

/// Nanoseconds since the Unix epoch.
pub fn now_ns() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as i64)
}

fn record_schema(name: &str, fields: impl FnOnce(&mut SchemaBuilder) -> Vec<Field>) -> Arc<Schema> {
    let mut structs = SchemaBuilder::default();
    let fields = fields(&mut structs);
    let root = versioned(&mut structs, &format!("io.debezium.connector.{name}"), fields);
    Arc::new(structs.finish(root))
}

fn source_field(structs: &mut SchemaBuilder) -> Field {
    let marks = Mapping::Enum(SNAPSHOT_MARKS.to_owned()).ty(structs);
    let fields = vec![
        Field::new("version", Kind::String),
        Field::new("connector", Kind::String),
        Field::new("name", Kind::String),
        Field::new("ts_ms", Kind::Int64),
        optional("snapshot", Type { default: Some(string("false")), ..marks }),
        Field::new("db", Kind::String),
        optional("sequence", Kind::String),
        optional("ts_us", Kind::Int64),
        optional("ts_ns", Kind::Int64),
        Field::new("schema", Kind::String),
        Field::new("table", Kind::String),
        optional("txId", Kind::Int64),
        optional("lsn", Kind::Int64),
        optional("xmin", Kind::Int64),
        optional("origin", Kind::String),
        optional("origin_lsn", Kind::Int64),
    ];
    Field::new("source", versioned(structs, "io.debezium.connector.postgresql.Source", fields))
}

fn block_field(structs: &mut SchemaBuilder) -> Field {
    let [total, of_table] = ["total_order", "data_collection_order"].map(|name| Field::new(name, Kind::Int64));
    optional("transaction", versioned(structs, "event.block", vec![Field::new("id", Kind::String), total, of_table]))
}

fn message_fields(structs: &mut SchemaBuilder, form: Form) -> Vec<Field> {
    let content = Mapping::Binary { is_bytea: false, form }.ty(structs);
    let message = vec![optional("prefix", Kind::String), optional("content", content)];
    vec![
        Field::new("op", Kind::String),
        optional("ts_ms", Kind::Int64),
        source_field(structs),
        block_field(structs),
        Field::new("message", versioned(structs, "io.debezium.connector.postgresql.Message", message)),
    ]
}

fn transaction_fields(structs: &mut SchemaBuilder) -> Vec<Field> {
    let count = vec![Field::new("data_collection", Kind::String), Field::new("event_count", Kind::Int64)];
    let count = Type { optional: true, ..versioned(structs, "event.collection", count) };
    vec![
        Field::new("status", Kind::String),
        Field::new("id", Kind::String),
        optional("event_count", Kind::Int64),
        optional("data_collections", Kind::Array(Box::new(count))),
        Field::new("ts_ms", Kind::Int64),
    ]
}

fn transaction_id(begin: &Begin) -> String {
    format!("{}:{}", begin.xid, begin.commit.0)
}

fn optional(name: &str, ty: impl Into<Type>) -> Field {
    Field::new(name, Type { optional: true, ..ty.into() })
}

fn string(text: &str) -> Value {
    Value::String(text.to_owned())
}
