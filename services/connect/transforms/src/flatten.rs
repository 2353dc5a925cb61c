//! `Flatten`. Arrays and unions are kept as they are.

use std::sync::Arc;

use highwater_connect_api::model::{CodecError, Field, Kind, Schema, Type, Value};
use highwater_connect_api::{
    Description, Error, Key, KeyType, Plugin, Record, Result, SchemaCache, Setup, Side, Transform,
};
use highwater_formats::DEPTH_MAX;

use crate::fields::{Entries, Fields, Layout, Nulls, REPLACE_NULL, Row, part};

/// The most bytes of all names in a result. Each name repeats those of its parents, and a struct that a schema uses
/// twice is flattened twice, so the result can be vastly larger than the input.
const NAME_BYTES_MAX: usize = 4 * 1024 * 1024;

pub(crate) const FLATTEN: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: key_and_value!("Flatten"),
        summary: "Replaces nested structs or maps with their fields, under names such as `address.city`.",
        keys: &[
            Key::new("delimiter", KeyType::String, "What stands between the parts of a name.").default("."),
            REPLACE_NULL,
        ],
    },
    create: Flatten::create,
};

struct Flatten {
    side: Side,
    delimiter: String,
    nulls: Nulls,
    schemas: SchemaCache<Arc<Schema>>,
}

/// The fields that a walk has found, and its bounds.
struct Walk<'a, T> {
    delimiter: &'a str,
    found: Vec<T>,
    name_bytes: usize,
}

/// The struct or map whose fields a walk is visiting.
#[derive(Clone, Copy, Default)]
struct Parent<'a> {
    name: &'a str,
    depth: usize,
    is_optional: bool,
    default: Option<&'a Value>,
}

impl Flatten {
    fn create(Setup { config, side, .. }: &Setup) -> Result<Box<dyn Transform>> {
        let delimiter = config.string("delimiter").to_owned();
        Ok(Box::new(Self { side: *side, delimiter, nulls: Nulls::new(config), schemas: SchemaCache::default() }))
    }
}

impl Transform for Flatten {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        let data = part(&mut record, self.side);
        if data.is_null() {
            return Ok(Some(record));
        }

        match Fields::of(data)? {
            Fields::Map(mut entries) => {
                let mut walk = Walk { delimiter: &self.delimiter, found: Vec::new(), name_bytes: 0 };
                walk.visit_map(&mut entries, Parent::default())?;
                entries.fill(walk.found)?;
            }
            Fields::Struct(mut row) => {
                let layout = row.layout;
                let schema = self.schemas.get(layout.schema, || flat_schema(layout, &self.delimiter))?;
                let mut values = Vec::with_capacity(Layout::root(schema)?.fields().len());
                move_values(layout, Some(&mut row), self.nulls, &mut values)?;
                data.schema = Some(Arc::clone(schema));
                data.value = Value::Struct(values);
            }
        }
        Ok(Some(record))
    }
}

fn flat_schema(layout: Layout<'_>, delimiter: &str) -> Result<Arc<Schema>> {
    let mut walk = Walk { delimiter, found: Vec::new(), name_bytes: 0 };
    let root = Parent { is_optional: layout.ty.optional, default: layout.ty.default.as_ref(), ..Parent::default() };
    walk.visit_struct(layout, root)?;
    layout.with_fields(walk.found)
}

/// Appends the values of a struct, or nulls if it is null. [`flat_schema`] has bounded the depth.
fn move_values(layout: Layout<'_>, mut row: Option<&mut Row<'_>>, nulls: Nulls, out: &mut Vec<Value>) -> Result<()> {
    for (position, field) in layout.fields().iter().enumerate() {
        let nested = Layout::new(layout.schema, &field.ty);
        // The default of a struct has become the defaults of its fields.
        let own_nulls = if nested.is_some() { Nulls::Null } else { nulls };
        let mut value = row.as_mut().map_or(Value::Null, |row| row.take(position, own_nulls));
        match nested {
            None => out.push(value),
            Some(nested) if value == Value::Null => move_values(nested, None, nulls, out)?,
            Some(nested) => move_values(nested, Some(&mut nested.row(&mut value)?), nulls, out)?,
        }
    }
    Ok(())
}

impl<T> Walk<'_, T> {
    fn name(&mut self, parent: Parent<'_>, own: &str) -> Result<String> {
        let name = if parent.name.is_empty() { own.to_owned() } else { [parent.name, self.delimiter, own].concat() };
        self.name_bytes += name.len() + 1;
        if self.name_bytes > NAME_BYTES_MAX {
            return Err(Error::data(format_args!("the flat names have more than {NAME_BYTES_MAX} bytes")));
        }
        if parent.depth >= DEPTH_MAX { Err(CodecError::too_deep().into()) } else { Ok(name) }
    }
}

impl Walk<'_, (String, Value)> {
    fn visit_map(&mut self, entries: &mut Entries<'_>, parent: Parent<'_>) -> Result<()> {
        for entry in entries.drain() {
            let (own, value) = entry?;
            let name = self.name(parent, &own)?;
            match value {
                Value::Map(mut nested) => {
                    let parent = Parent { name: &name, depth: parent.depth + 1, ..parent };
                    self.visit_map(&mut Entries(&mut nested), parent)?;
                }
                value => self.found.push((name, value)),
            }
        }
        Ok(())
    }
}

impl Walk<'_, Field> {
    fn visit_struct(&mut self, layout: Layout<'_>, parent: Parent<'_>) -> Result<()> {
        for (position, Field { name, ty }) in layout.fields().iter().enumerate() {
            let name = self.name(parent, name)?;
            let inherited = if let Some(Value::Struct(values)) = parent.default { values.get(position) } else { None };
            let default = ty.default.as_ref().or(inherited).filter(|default| **default != Value::Null);
            let is_optional = parent.is_optional || ty.optional;

            if let Some(nested) = Layout::new(layout.schema, ty) {
                self.visit_struct(nested, Parent { name: &name, depth: parent.depth + 1, is_optional, default })?;
            } else if let Kind::Map(..) = ty.kind {
                let cause = format!("the field '{name}' is a map, whose keys the schema does not have");
                return Err(Error::data(cause).with_remedy("Remove it first with the transform ReplaceField."));
            } else {
                let flat = Type { optional: is_optional, default: default.cloned(), ..ty.clone() };
                self.found.push(Field::new(name, flat));
            }
        }
        Ok(())
    }
}
