//! `ValueToKey`.

use std::sync::Arc;

use highwater_connect_api::model::{Schema, Value};
use highwater_connect_api::{Data, Description, Key, KeyType, Plugin, Record, Result, SchemaCache, Setup, Transform};

use crate::fields::{Fields, Layout, Nulls, REPLACE_NULL, plain, struct_schema};
use crate::keys::distinct_names;

pub(crate) const VALUE_TO_KEY: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: &["org.apache.kafka.connect.transforms.ValueToKey"],
        summary: "Replaces the key with a struct or map of some fields of the value.",
        keys: &[Key::new("fields", KeyType::List, "The fields of the new key.").required(), REPLACE_NULL],
    },
    create: ValueToKey::create,
};

struct ValueToKey {
    fields: Vec<String>,
    nulls: Nulls,
    /// The positions of the fields, and the key's schema.
    plans: SchemaCache<(Vec<usize>, Arc<Schema>)>,
}

impl ValueToKey {
    fn create(Setup { config, .. }: &Setup) -> Result<Box<dyn Transform>> {
        let fields = distinct_names(config, "fields");
        Ok(Box::new(Self { fields, nulls: Nulls::new(config), plans: SchemaCache::default() }))
    }
}

impl Transform for ValueToKey {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        record.key = match Fields::of(&mut record.value)? {
            Fields::Map(entries) => {
                let entry = |name: &String| (Value::String(name.clone()), entries.get(name).clone());
                Data::schemaless(Value::Map(self.fields.iter().map(entry).collect()))
            }
            Fields::Struct(row) => {
                let (positions, schema) = self.plans.get(row.layout.schema, || plan(row.layout, &self.fields))?;
                Data::new(
                    schema,
                    Value::Struct(positions.iter().map(|position| row.copy(*position, self.nulls)).collect()),
                )
            }
        };
        Ok(Some(record))
    }
}

fn plan(layout: Layout<'_>, names: &[String]) -> Result<(Vec<usize>, Arc<Schema>)> {
    let positions = names.iter().map(|name| layout.position(name)).collect::<Result<Vec<_>>>()?;
    let fields = positions.iter().map(|position| layout.fields()[*position].clone()).collect();
    Ok((positions, struct_schema(layout.schema, "", plain(), fields)?))
}
