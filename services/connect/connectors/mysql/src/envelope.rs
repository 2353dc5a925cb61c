//! The `source` block of records.

use highwater_connect_api::model::{Field, Kind, SchemaBuilder, Type, Value};
use highwater_connect_capture::envelope::{optional, source_type, string};
use highwater_connect_capture::{Common, Envelopes, now_ns};

use crate::binlog::Stamp;
use crate::offset::Position;

/// Builds the `source` blocks of one connector.
pub struct Sources {
    pub envelopes: Envelopes,
    pub connector: &'static str,
}

/// Where and when a change was made.
#[derive(Clone, Copy, Default)]
pub struct Provenance<'a> {
    pub file: &'a str,
    pub stamp: Stamp,
    /// The row's index in its event.
    pub row: i32,
    pub gtid: Option<&'a str>,
    pub query: Option<&'a str>,
    /// The mark of a snapshot's row.
    pub snapshot: Option<&'static str>,
}

impl Sources {
    pub fn new(common: &Common, connector: &'static str) -> Self {
        Self { envelopes: Envelopes::new(common, connector), connector }
    }

    pub fn ty(&self, structs: &mut SchemaBuilder) -> Type {
        let own = vec![
            optional("table", Kind::String),
            Field::new("server_id", Kind::Int64),
            optional("gtid", Kind::String),
            Field::new("file", Kind::String),
            Field::new("pos", Kind::Int64),
            Field::new("row", Kind::Int32),
            optional("thread", Kind::Int64),
            optional("query", Kind::String),
        ];
        source_type(structs, self.connector, own)
    }

    pub fn value(&self, database: &str, table: Option<&str>, at: &Provenance) -> Value {
        let own = [
            table.map_or(Value::Null, string),
            Value::Int64(at.stamp.server_id.into()),
            at.gtid.map_or(Value::Null, string),
            string(at.file),
            Value::Int64(at.stamp.pos.cast_signed()),
            Value::Int32(at.row),
            at.stamp.thread.map_or(Value::Null, |thread| Value::Int64(thread.into())),
            at.query.map_or(Value::Null, string),
        ];
        self.envelopes.source(database, at.stamp.time_us, at.snapshot, Value::Null, own)
    }
}

impl<'a> Provenance<'a> {
    pub fn of_snapshot(position: &'a Position, mark: &'static str) -> Self {
        let stamp = Stamp { pos: position.pos, time_us: now_ns() / 1000, ..Stamp::default() };
        Self { file: &position.file, stamp, snapshot: Some(mark), ..Self::default() }
    }
}
