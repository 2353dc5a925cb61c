//! `HoistField`.

use std::sync::Arc;

use highwater_connect_api::model::{Field, Schema, Value};
use highwater_connect_api::{
    Data, Description, Key, KeyType, Plugin, Record, Result, SchemaCache, Setup, Side, Transform,
};

use crate::fields::{part, plain, struct_schema, take};

pub(crate) const HOIST_FIELD: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: key_and_value!("HoistField"),
        summary: "Makes the key or value the only field of a new struct, or of a map if it has no schema.",
        keys: &[Key::new("field", KeyType::String, "The name of the field.").required()],
    },
    create: HoistField::create,
};

struct HoistField {
    side: Side,
    field: String,
    schemas: SchemaCache<Arc<Schema>>,
}

impl HoistField {
    fn create(Setup { config, side, .. }: &Setup) -> Result<Box<dyn Transform>> {
        Ok(Box::new(Self { side: *side, field: config.string("field").to_owned(), schemas: SchemaCache::default() }))
    }
}

impl Transform for HoistField {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        let data = part(&mut record, self.side);
        let value = take(&mut data.value);
        *data = match &data.schema {
            None => Data::schemaless(Value::Map(vec![(Value::String(self.field.clone()), value)])),
            Some(schema) => {
                let derive =
                    || struct_schema(schema, "", plain(), vec![Field::new(&self.field, schema.root().clone())]);
                Data::new(self.schemas.get(schema, derive)?, Value::Struct(vec![value]))
            }
        };
        Ok(Some(record))
    }
}
