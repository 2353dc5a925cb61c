//! The records of schema changes, in the topic that `topic.prefix` names.
//!
//! They have the statement and the tables that it concerns. Deliberately absent: Debezium's description of the columns
//! in `tableChanges.table`, which needs details of the DDL that decoding does not.

use std::sync::Arc;

use highwater_connect_api::Record;
use highwater_connect_api::model::{Field, Kind, Schema, Value};
use highwater_connect_capture::envelope::{Topic, optional, record_schema, string};
use highwater_connect_capture::types::versioned;
use highwater_connect_capture::{Common, now_ns};

use crate::envelope::{Provenance, Sources};
use crate::history::tables_of;
use crate::schema::Change;
use crate::shared::Shared;

pub struct TableChanges {
    topic: Topic,
}

impl TableChanges {
    pub fn new(common: &Common, sources: &Sources) -> Self {
        let key_name = format!("{}.SchemaChangeKey", sources.connector);
        let key = record_schema(&key_name, |_| vec![Field::new("databaseName", Kind::String)]);
        Self { topic: Topic::new(common.prefix.clone(), key, value_schema(sources)) }
    }

    /// The record of one effect of a statement, if it concerns something that is captured.
    pub fn record(
        &self,
        change: &Change,
        ddl: &str,
        is_creation: bool,
        at: &Provenance,
        shared: &Shared,
    ) -> Option<Record> {
        let (database, kind) = match change {
            Change::Defined(name) | Change::Unknown(name) if is_creation => (&name.database, Some("CREATE")),
            Change::Defined(name) | Change::Unknown(name) | Change::Renamed { to: name, .. } => {
                (&name.database, Some("ALTER"))
            }
            Change::Dropped(name) => (&name.database, Some("DROP")),
            Change::Truncated(name) => (&name.database, None),
            Change::Database(name) if shared.settings.captures_database(name) => (name, None),
            Change::Database(_)
            | Change::RowsChanged(_)
            | Change::ColumnRenamed(..)
            | Change::Rekeyed(_)
            | Change::RowsRemoved(_) => {
                return None;
            }
        };
        let tables = tables_of(change);
        if !tables.is_empty() && !tables.iter().any(|name| shared.settings.captures(name)) {
            return None;
        }

        let ids: Vec<_> = tables.iter().map(|name| format!(r#""{}"."{}""#, name.database, name.table)).collect();
        let entry = kind.map(|kind| Value::Struct(vec![string(kind), Value::String(ids.join(","))]));
        let fields = vec![
            shared.sources.value(database, tables.first().map(|name| name.table.as_str()), at),
            Value::Int64(now_ns() / 1_000_000),
            string(database),
            Value::Null,
            string(ddl),
            Value::Array(entry.into_iter().collect()),
        ];
        // One partition keeps the statements in order.
        Some(Record { partition: Some(0), ..self.topic.record(database, fields) })
    }
}

fn value_schema(sources: &Sources) -> Arc<Schema> {
    record_schema(&format!("{}.SchemaChangeValue", sources.connector), |structs| {
        let entry = vec![Field::new("type", Kind::String), Field::new("id", Kind::String)];
        let entry = versioned(structs, "io.debezium.connector.schema.Change", entry);
        vec![
            Field::new("source", sources.ty(structs)),
            Field::new("ts_ms", Kind::Int64),
            optional("databaseName", Kind::String),
            optional("schemaName", Kind::String),
            optional("ddl", Kind::String),
            Field::new("tableChanges", Kind::Array(Box::new(entry))),
        ]
    })
}
