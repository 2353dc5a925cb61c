//! `InsertField`.

use std::sync::Arc;

use highwater_connect_api::model::{Field, Kind, Schema, Type, Value};
use highwater_connect_api::{
    Description, Error, Key, KeyType, Plugin, Record, Result, SchemaCache, Setup, Side, Transform,
};

use crate::fields::{Fields, Nulls, REPLACE_NULL, part};
use crate::keys::possibly_empty;

pub(crate) const INSERT_FIELD: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: key_and_value!("InsertField"),
        summary: "Adds fields with the record's metadata or a fixed text. A field is optional unless its name ends in `!`.",
        keys: &[
            Key::new("topic.field", KeyType::String, "The field for the topic."),
            Key::new("partition.field", KeyType::String, "The field for the partition."),
            Key::new("offset.field", KeyType::String, "The field for the offset. Only a sink's records have one."),
            Key::new("timestamp.field", KeyType::String, "The field for the timestamp."),
            Key::new("static.field", KeyType::String, "The field for `static.value`."),
            Key::new("static.value", KeyType::String, "A fixed text."),
            REPLACE_NULL,
        ],
    },
    create: InsertField::create,
};

struct InsertField {
    side: Side,
    insertions: Vec<(Content, Field)>,
    nulls: Nulls,
    schemas: SchemaCache<Arc<Schema>>,
}

enum Content {
    Topic,
    Partition,
    Offset,
    Timestamp,
    Static(String),
}

impl InsertField {
    fn create(Setup { config, side, .. }: &Setup) -> Result<Box<dyn Transform>> {
        let text = if config.is_set("static.field") { possibly_empty(config, "static.value")? } else { "" };
        let candidates = [
            ("topic.field", Content::Topic, Kind::String),
            ("partition.field", Content::Partition, Kind::Int32),
            ("offset.field", Content::Offset, Kind::Int64),
            ("timestamp.field", Content::Timestamp, Kind::Timestamp),
            ("static.field", Content::Static(text.to_owned()), Kind::String),
        ];
        let insertion = |(key, content, kind): (_, _, Kind)| {
            let spec = config.optional(key)?;
            let ty = Type { optional: !spec.ends_with('!'), ..kind.into() };
            Some((content, Field::new(spec.strip_suffix(['!', '?']).unwrap_or(spec), ty)))
        };

        let insertions: Vec<_> = candidates.into_iter().filter_map(insertion).collect();
        if insertions.is_empty() {
            return Err(Error::config("there is no field to insert")
                .with_remedy("Set topic.field, partition.field, offset.field, timestamp.field or static.field."));
        }
        Ok(Box::new(Self { side: *side, insertions, nulls: Nulls::new(config), schemas: SchemaCache::default() }))
    }
}

impl Transform for InsertField {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        if part(&mut record, self.side).is_null() {
            return Ok(Some(record));
        }

        let values = self.insertions.iter().map(|(content, _)| content.value(&record)).collect::<Result<Vec<_>>>()?;
        let fields = self.insertions.iter().map(|(_, field)| field);
        let data = part(&mut record, self.side);
        match Fields::of(data)? {
            Fields::Map(mut entries) => {
                for (field, value) in fields.zip(values).filter(|(_, value)| *value != Value::Null) {
                    *entries.slot(&field.name) =
                        if let Value::Timestamp(ms) = value { Value::Int64(ms) } else { value };
                }
            }
            Fields::Struct(mut row) => {
                let unfilled =
                    fields.clone().zip(&values).find(|(field, value)| !field.ty.optional && **value == Value::Null);
                if let Some((field, _)) = unfilled {
                    let cause = format!("the record has nothing for the required field '{}'", field.name);
                    return Err(Error::data(cause).with_remedy("Remove the ! from its name."));
                }

                row.resolve_nulls(self.nulls);
                row.values.extend(values);
                let derive = || row.layout.with_fields(row.layout.fields().iter().chain(fields).cloned().collect());
                data.schema = Some(self.schemas.get(row.layout.schema, derive)?.clone());
            }
        }
        Ok(Some(record))
    }
}

impl Content {
    fn value(&self, record: &Record) -> Result<Value> {
        Ok(match (self, &record.origin) {
            (Self::Topic, _) => Value::String(record.topic.to_string()),
            (Self::Partition, _) => record.partition.map_or(Value::Null, Value::Int32),
            (Self::Offset, Some(origin)) => Value::Int64(origin.offset),
            (Self::Offset, None) => {
                return Err(Error::data("a source's record has no offset yet").with_remedy("Remove offset.field."));
            }
            (Self::Timestamp, _) => record.timestamp.map_or(Value::Null, Value::Timestamp),
            (Self::Static(text), _) => Value::String(text.clone()),
        })
    }
}
