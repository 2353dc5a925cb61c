//! The parts of Debezium's records that no table determines: the `source` block, the ends of transactions, and heartbeats.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use highwater_connect_api::model::{Field, Kind, Schema, SchemaBuilder, Type, Value};
use highwater_connect_api::{Data, Header, Record};

use crate::Common;
use crate::types::{enumeration, versioned};

/// `source.version`: the release of Debezium whose records these equal.
const FORMAT_VERSION: &str = "3.7.1.Final";
const SNAPSHOT_MARKS: &str = "true,first,first_in_data_collection,last_in_data_collection,last,false,incremental";

/// Builds the records of one connector.
pub struct Envelopes {
    prefix: String,
    connector: &'static str,
    transactions: Topic,
    heartbeats: Topic,
}

/// A topic whose keys have one string.
pub struct Topic {
    name: Arc<str>,
    key: Arc<Schema>,
    value: Arc<Schema>,
}

/// The events of one transaction so far.
#[derive(Default)]
pub struct Counts {
    /// The events of all tables.
    pub total: i64,
    tables: BTreeMap<String, i64>,
}

impl Envelopes {
    /// `connector` is the value of `source.connector`.
    pub fn new(common: &Common, connector: &'static str) -> Self {
        let Common { config, prefix, .. } = common;
        Self {
            prefix: prefix.clone(),
            connector,
            transactions: Topic::new(
                common.topic(&[prefix, config.string("topic.transaction")]),
                record_schema("common.TransactionMetadataKey", |_| vec![Field::new("id", Kind::String)]),
                record_schema("common.TransactionMetadataValue", transaction_fields),
            ),
            heartbeats: Topic::new(
                common.topic(&[config.string("topic.heartbeat.prefix"), prefix]),
                record_schema("common.ServerNameKey", |_| vec![Field::new("serverName", Kind::String)]),
                record_schema("common.Heartbeat", |_| vec![Field::new("ts_ms", Kind::Int64)]),
            ),
        }
    }

    /// The record of a transaction's BEGIN, or of its END if there are counts.
    pub fn transaction(&self, id: &str, time_us: i64, counts: Option<&Counts>) -> Record {
        let count = |(table, count): (&String, &i64)| Value::Struct(vec![string(table), Value::Int64(*count)]);
        let (status, total, tables) = counts.map_or(("BEGIN", Value::Null, Value::Null), |counts| {
            ("END", Value::Int64(counts.total), Value::Array(counts.tables.iter().map(count).collect()))
        });

        let time = Value::Int64(time_us / 1000);
        self.transactions.record(id, vec![string(status), string(id), total, tables, time])
    }

    /// A heartbeat with the current time.
    pub fn heartbeat(&self) -> Record {
        self.heartbeats.record(&self.prefix, vec![Value::Int64(now_ns() / 1_000_000)])
    }

    /// A value of [`source_type`]. `snapshot` is the mark of a snapshot's row, and `own` has the connector's fields.
    pub fn source(
        &self,
        database: &str,
        time_us: i64,
        snapshot: Option<&str>,
        sequence: Value,
        own: impl IntoIterator<Item = Value>,
    ) -> Value {
        let common = [
            string(FORMAT_VERSION),
            string(self.connector),
            string(&self.prefix),
            Value::Int64(time_us / 1000),
            snapshot.map_or(Value::Null, string),
            string(database),
            sequence,
            Value::Int64(time_us),
            Value::Int64(time_us.saturating_mul(1000)),
        ];
        Value::Struct(common.into_iter().chain(own).collect())
    }
}

impl Topic {
    /// A topic with these schemas.
    pub fn new(name: String, key: Arc<Schema>, value: Arc<Schema>) -> Self {
        Self { name: name.into(), key, value }
    }

    /// A record whose value has these fields.
    pub fn record(&self, key: &str, fields: Vec<Value>) -> Record {
        let key = Data::new(&self.key, Value::Struct(vec![string(key)]));
        Record::new(Arc::clone(&self.name), key, Data::new(&self.value, Value::Struct(fields)))
    }
}

impl Counts {
    /// Counts an event, and returns its `transaction` block.
    pub fn add(&mut self, id: &str, table: String) -> Value {
        let of_table = self.tables.entry(table).or_default();
        *of_table += 1;
        self.total += 1;
        Value::Struct(vec![string(id), Value::Int64(self.total), Value::Int64(*of_table)])
    }
}

/// The tombstone that follows a delete. It has the same headers.
pub fn tombstone(deleted: &Record) -> Record {
    let record = Record::new(Arc::clone(&deleted.topic), deleted.key.clone(), Data::NULL);
    Record { headers: deleted.headers.clone(), ..record }
}

/// The header of the delete with which a change of a key begins.
pub fn new_key_header(key: Data) -> Header {
    Header { key: "__debezium.newkey".to_owned(), data: key }
}

/// The header of the insert with which a change of a key ends.
pub fn old_key_header(key: Data) -> Header {
    Header { key: "__debezium.oldkey".to_owned(), data: key }
}

/// Nanoseconds since the Unix epoch.
pub fn now_ns() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as i64)
}

/// The schema of a struct with a name below `io.debezium.connector`.
pub fn record_schema(name: &str, fields: impl FnOnce(&mut SchemaBuilder) -> Vec<Field>) -> Arc<Schema> {
    let mut structs = SchemaBuilder::default();
    let fields = fields(&mut structs);
    let root = versioned(&mut structs, &format!("io.debezium.connector.{name}"), fields);
    Arc::new(structs.finish(root))
}

/// The type of the `source` block: the fields from `version` to `ts_ns`, and then the connector's own.
pub fn source_type(structs: &mut SchemaBuilder, connector: &str, own: Vec<Field>) -> Type {
    let marks = enumeration(SNAPSHOT_MARKS);
    let mut fields = vec![
        Field::new("version", Kind::String),
        Field::new("connector", Kind::String),
        Field::new("name", Kind::String),
        Field::new("ts_ms", Kind::Int64),
        optional("snapshot", Type { default: Some(string("false")), ..marks }),
        Field::new("db", Kind::String),
        optional("sequence", Kind::String),
        optional("ts_us", Kind::Int64),
        optional("ts_ns", Kind::Int64),
    ];
    fields.extend(own);
    versioned(structs, &format!("io.debezium.connector.{connector}.Source"), fields)
}

/// The field with an event's place in its transaction.
pub fn block_field(structs: &mut SchemaBuilder) -> Field {
    let [total, of_table] = ["total_order", "data_collection_order"].map(|name| Field::new(name, Kind::Int64));
    optional("transaction", versioned(structs, "event.block", vec![Field::new("id", Kind::String), total, of_table]))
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

/// An optional field.
pub fn optional(name: &str, ty: impl Into<Type>) -> Field {
    Field::new(name, Type { optional: true, ..ty.into() })
}

/// A string value.
pub fn string(text: &str) -> Value {
    Value::String(text.to_owned())
}
