//! PostgreSQL's part of Debezium's records: its `source` block, and logical messages.

use highwater_connect_api::model::{Field, Kind, SchemaBuilder, Type, Value};
use highwater_connect_api::{Data, Record};
use highwater_connect_capture::envelope::{self, Counts, Topic, block_field, now_ns, optional, record_schema, string};
use highwater_connect_capture::types::{Form, versioned};

use crate::pgoutput::{Begin, Lsn};
use crate::settings::Settings;
use crate::table::Table;

const CONNECTOR: &str = "postgresql";

/// Builds the records of one connector.
pub struct Envelopes {
    pub common: envelope::Envelopes,
    database: String,
    form: Form,
    messages: Topic,
}

/// Where and when a change was made.
pub struct Provenance<'a> {
    pub lsn: Lsn,
    pub last_commit: Option<Lsn>,
    pub xid: Option<u32>,
    pub time_us: i64,
    /// For a row of the snapshot, its `source.snapshot`.
    pub snapshot: Option<&'static str>,
    pub origin: Option<&'a (String, Lsn)>,
}

impl Envelopes {
    pub fn new(settings: &Settings) -> Self {
        let common = &settings.common;
        let form = Form::new(&settings.config);
        Self {
            common: envelope::Envelopes::new(common, CONNECTOR),
            database: settings.server.database.clone(),
            form,
            messages: Topic::new(
                common.topic(&[&common.prefix, "message"]),
                record_schema("postgresql.MessageKey", |_| vec![optional("prefix", Kind::String)]),
                record_schema("postgresql.MessageValue", |structs| message_fields(structs, form)),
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
        let source = self.source(&table.relation.schema, &table.relation.name, at);
        table.collection.change(op, key, rows, source, block)
    }

    pub fn message(&self, prefix: &str, content: &[u8], at: &Provenance, block: Value) -> Record {
        let message = Value::Struct(vec![string(prefix), self.form.value(content.to_vec())]);
        let now = Value::Int64(now_ns() / 1_000_000);
        self.messages.record(prefix, vec![string("m"), now, self.source("", "", at), block, message])
    }

    /// The record of a transaction's BEGIN, or of its END if there are counts.
    pub fn transaction(&self, begin: &Begin, counts: Option<&Counts>) -> Record {
        self.common.transaction(&transaction_id(begin), begin.time_us, counts)
    }

    fn source(&self, schema: &str, table: &str, at: &Provenance) -> Value {
        let position = |lsn: Lsn| Value::Int64(lsn.0.cast_signed());
        let sequence = match at.last_commit {
            Some(commit) => format!(r#"["{}","{}"]"#, commit.0, at.lsn.0),
            None => format!(r#"[null,"{}"]"#, at.lsn.0),
        };

        let own = [
            string(schema),
            string(table),
            at.xid.map_or(Value::Null, |xid| Value::Int64(xid.into())),
            position(at.lsn),
            Value::Null,
            at.origin.map_or(Value::Null, |(name, _)| string(name)),
            at.origin.map_or(Value::Null, |(_, lsn)| position(*lsn)),
        ];
        self.common.source(&self.database, at.time_us, at.snapshot, Value::String(sequence), own)
    }
}

pub fn source_type(structs: &mut SchemaBuilder) -> Type {
    let own = vec![
        Field::new("schema", Kind::String),
        Field::new("table", Kind::String),
        optional("txId", Kind::Int64),
        optional("lsn", Kind::Int64),
        optional("xmin", Kind::Int64),
        optional("origin", Kind::String),
        optional("origin_lsn", Kind::Int64),
    ];
    envelope::source_type(structs, CONNECTOR, own)
}

fn message_fields(structs: &mut SchemaBuilder, form: Form) -> Vec<Field> {
    let content = form.ty();
    let message = vec![optional("prefix", Kind::String), optional("content", content)];
    vec![
        Field::new("op", Kind::String),
        optional("ts_ms", Kind::Int64),
        Field::new("source", source_type(structs)),
        block_field(structs),
        Field::new("message", versioned(structs, "io.debezium.connector.postgresql.Message", message)),
    ]
}

pub fn transaction_id(begin: &Begin) -> String {
    format!("{}:{}", begin.xid, begin.commit.0)
}
