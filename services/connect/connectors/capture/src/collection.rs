//! The topic and the schemas of one table, which Debezium calls a data collection.

use std::sync::Arc;

use highwater_connect_api::model::{Field, Kind, Schema, SchemaBuilder, Type, Value};
use highwater_connect_api::{Data, Header, Record};

use crate::Common;
use crate::envelope::{block_field, now_ns, optional, string};
use crate::types::versioned;

/// Builds the change events of one table.
#[derive(Clone)]
pub struct Collection {
    /// `PREFIX.NAMESPACE.TABLE`.
    pub topic: Arc<str>,
    /// The schema of values.
    pub envelope: Arc<Schema>,
    /// A header for every event, from [`Columns`](crate::hints::Columns).
    pub columns_header: Option<Header>,
    /// The prefix of the names of the schemas.
    stem: String,
    key_schema: Option<Arc<Schema>>,
}

impl Collection {
    /// A table whose fields are still to be [defined](Self::define).
    pub fn new(common: &Common, namespace: &str, table: &str) -> Self {
        let topic = common.topic(&[&common.prefix, namespace, table]);
        Self {
            stem: common.schema_stem(&topic),
            topic: topic.into(),
            envelope: Arc::new(Schema::new(Kind::Any)),
            columns_header: None,
            key_schema: None,
        }
    }

    /// Replaces the schemas. A table without a key has no key fields.
    pub fn define(
        &mut self,
        key_fields: impl FnOnce(&mut SchemaBuilder) -> Vec<Field>,
        value_fields: impl FnOnce(&mut SchemaBuilder) -> Vec<Field>,
        source_type: impl FnOnce(&mut SchemaBuilder) -> Type,
    ) {
        let mut structs = SchemaBuilder::default();
        let fields = key_fields(&mut structs);
        let has_key = !fields.is_empty();
        let key = self.row(&mut structs, "Key", fields);
        self.key_schema = has_key.then(|| Arc::new(structs.finish(key)));

        let mut structs = SchemaBuilder::default();
        let fields = value_fields(&mut structs);
        let row = self.row(&mut structs, "Value", fields);

        let mut fields = vec![
            optional("before", row.clone()),
            optional("after", row),
            Field::new("source", source_type(&mut structs)),
            block_field(&mut structs),
            Field::new("op", Kind::String),
        ];
        fields.extend(["ts_ms", "ts_us", "ts_ns"].map(|name| optional(name, Kind::Int64)));
        let envelope = versioned(&mut structs, &format!("{}.Envelope", self.stem), fields);
        self.envelope = Arc::new(structs.finish(Type { version: Some(2), ..envelope }));
    }

    /// The key with these values; null if the table has none.
    pub fn key(&self, values: Vec<Value>) -> Data {
        self.key_schema.as_ref().map_or(Data::NULL, |schema| Data::new(schema, Value::Struct(values)))
    }

    /// A change event. `rows` are the row before and the row after, and `block` is the place in a transaction, or null.
    pub fn change(&self, op: &str, key: Data, rows: [Value; 2], source: Value, block: Value) -> Record {
        let [before, after] = rows;
        let now = now_ns();
        let [ms, us, ns] = [now / 1_000_000, now / 1000, now].map(Value::Int64);
        let value = Value::Struct(vec![before, after, source, block, string(op), ms, us, ns]);

        let record = Record::new(Arc::clone(&self.topic), key, Data::new(&self.envelope, value));
        Record { headers: self.columns_header.iter().cloned().collect(), ..record }
    }

    fn row(&self, structs: &mut SchemaBuilder, suffix: &str, fields: Vec<Field>) -> Kind {
        let id = structs.declare(format!("{}.{suffix}", self.stem));
        structs.define(id, fields);
        Kind::Struct(id)
    }
}
