//! `SetSchemaMetadata`.

use std::sync::Arc;

use highwater_connect_api::model::{Schema, Type};
use highwater_connect_api::{
    Description, Error, Key, KeyType, Plugin, Record, Result, SchemaCache, Setup, Side, Transform,
};

use crate::fields::{Layout, Nulls, REPLACE_NULL, part, struct_schema};

pub(crate) const SET_SCHEMA_METADATA: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: key_and_value!("SetSchemaMetadata"),
        summary: "Sets the name or the version of a struct's schema.",
        keys: &[
            Key::new("schema.name", KeyType::String, "The new name."),
            Key::new("schema.version", KeyType::Integer(i32::MIN as i64, i32::MAX as i64), "The new version."),
            REPLACE_NULL,
        ],
    },
    create: SetSchemaMetadata::create,
};

struct SetSchemaMetadata {
    side: Side,
    name: Option<String>,
    version: Option<i32>,
    nulls: Nulls,
    schemas: SchemaCache<Arc<Schema>>,
}

impl SetSchemaMetadata {
    fn create(Setup { config, side, .. }: &Setup) -> Result<Box<dyn Transform>> {
        let name = config.optional("schema.name").map(str::to_owned);
        let version = config.optional_integer("schema.version");
        if name.is_none() && version.is_none() {
            return Err(Error::config("there is nothing to set").with_remedy("Set schema.name or schema.version."));
        }
        Ok(Box::new(Self { side: *side, name, version, nulls: Nulls::new(config), schemas: SchemaCache::default() }))
    }
}

impl Transform for SetSchemaMetadata {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        let data = part(&mut record, self.side);
        let is_null = data.is_null();
        let Some(schema) = &data.schema else {
            let error = || Error::data("the data have no schema").with_remedy("Use a converter that reads schemas.");
            return if is_null { Ok(Some(record)) } else { Err(error()) };
        };

        let layout = Layout::root(schema)?;
        if !is_null {
            layout.row(&mut data.value)?.resolve_nulls(self.nulls);
        }

        let derive = || {
            let root = Type { version: self.version.or(layout.ty.version), ..layout.ty.clone() };
            struct_schema(schema, self.name.as_deref().unwrap_or(layout.name()), root, layout.fields().to_vec())
        };
        data.schema = Some(self.schemas.get(schema, derive)?.clone());
        Ok(Some(record))
    }
}
