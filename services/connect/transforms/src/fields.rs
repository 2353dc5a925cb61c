//! Named fields: those of a struct, or of a map that has no schema.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use highwater_connect_api::model::{Field, Kind, Schema, SchemaBuilder, Struct, Type, Value};
use highwater_connect_api::{Config, Data, Error, Key, KeyType, Record, Result, Side};

/// The key of all transforms that read the fields of a struct.
pub(crate) const REPLACE_NULL: Key = Key::new(
    "replace.null.with.default",
    KeyType::Boolean,
    "Whether an optional field that is null gets the default of its schema.",
)
.default("false");

/// The fields of a key or a value.
pub(crate) enum Fields<'a> {
    Struct(Row<'a>),
    Map(Entries<'a>),
}

/// A struct with one value for each of its fields.
pub(crate) struct Row<'a> {
    pub layout: Layout<'a>,
    pub values: &'a mut Vec<Value>,
}

/// A struct's type within a schema.
#[derive(Clone, Copy)]
pub(crate) struct Layout<'a> {
    pub schema: &'a Arc<Schema>,
    pub ty: &'a Type,
    definition: &'a Struct,
}

/// The entries of a map.
pub(crate) struct Entries<'a>(pub &'a mut Vec<(Value, Value)>);

/// What a field that is null stands for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Nulls {
    /// The default of the field's schema, if there is one.
    Default,
    /// Null, unless the field is required and has a default.
    Null,
}

impl<'a> Fields<'a> {
    pub fn of(data: &'a mut Data) -> Result<Self> {
        match (declared(data.schema.as_ref()), &mut data.value) {
            (Some(schema), value) => Layout::root(schema)?.row(value).map(Self::Struct),
            (None, Value::Map(entries)) => Ok(Self::Map(Entries(entries))),
            (None, other) => Err(needs_fields(other)),
        }
    }
}

impl Row<'_> {
    /// A copy of the value at `position`.
    pub fn copy(&self, position: usize, nulls: Nulls) -> Value {
        nulls.resolve(&self.values[position], &self.layout.fields()[position].ty).clone()
    }

    /// Moves out the value at `position`.
    pub fn take(&mut self, position: usize, nulls: Nulls) -> Value {
        match take(&mut self.values[position]) {
            Value::Null => self.copy(position, nulls),
            value => value,
        }
    }

    /// Replaces each null with what it stands for.
    pub fn resolve_nulls(&mut self, nulls: Nulls) {
        for position in 0..self.values.len() {
            self.values[position] = self.take(position, nulls);
        }
    }

    /// Removes all values but those at `positions`.
    pub fn keep(&mut self, positions: &[usize], nulls: Nulls) {
        *self.values = positions.iter().map(|position| self.take(*position, nulls)).collect();
    }
}

impl<'a> Layout<'a> {
    pub fn root(schema: &'a Arc<Schema>) -> Result<Self> {
        Self::new(schema, schema.root()).ok_or_else(|| {
            Error::data("the data have a schema that is not a struct, so they have no fields")
                .with_remedy("Put them into a struct with the transform HoistField.")
        })
    }

    /// The layout of `ty`, if it is a struct.
    pub fn new(schema: &'a Arc<Schema>, ty: &'a Type) -> Option<Self> {
        if let Kind::Struct(id) = ty.kind { Some(Self { schema, ty, definition: &schema[id] }) } else { None }
    }

    pub fn name(self) -> &'a str {
        self.definition.name()
    }

    pub fn fields(self) -> &'a [Field] {
        self.definition.fields()
    }

    pub fn find(self, name: &str) -> Option<usize> {
        self.definition.position(name)
    }

    pub fn position(self, name: &str) -> Result<usize> {
        self.find(name).ok_or_else(|| {
            Error::data(format_args!("the schema has no field '{name}'"))
                .with_remedy("Correct the name, or apply the transform to other records by a predicate.")
        })
    }

    /// The layout of the field at `position`, which must be a struct.
    pub fn nested(self, position: usize) -> Result<Self> {
        let Field { name, ty } = &self.fields()[position];
        Self::new(self.schema, ty).ok_or_else(|| Error::data(format_args!("the field '{name}' is not a struct")))
    }

    /// The schema of the field at `position` alone.
    pub fn field_schema(self, position: usize) -> Arc<Schema> {
        Arc::new(self.schema.with_root(self.fields()[position].ty.clone()))
    }

    pub fn row(self, value: &'a mut Value) -> Result<Row<'a>> {
        let Value::Struct(values) = value else { return Err(needs_fields(value)) };
        if values.len() != self.fields().len() {
            return Err(Error::data("a struct does not have as many fields as its schema"));
        }
        Ok(Row { layout: self, values })
    }

    /// This struct with other fields. As in Java it is required, and has no default.
    pub fn with_fields(self, fields: Vec<Field>) -> Result<Arc<Schema>> {
        struct_schema(self.schema, self.name(), Type { optional: false, default: None, ..self.ty.clone() }, fields)
    }
}

impl Entries<'_> {
    /// The value of `name`; null if there is none.
    pub fn get(&self, name: &str) -> &Value {
        self.position(name).map_or(&Value::Null, |position| &self.0[position].1)
    }

    /// The value of `name`, which is added as null if there is none.
    pub fn slot(&mut self, name: &str) -> &mut Value {
        let position = self.position(name).unwrap_or_else(|| {
            self.0.push((Value::String(name.to_owned()), Value::Null));
            self.0.len() - 1
        });
        &mut self.0[position].1
    }

    pub fn remove(&mut self, name: &str) -> Value {
        self.position(name).map_or(Value::Null, |position| self.0.remove(position).1)
    }

    /// Moves out all entries.
    pub fn drain(&mut self) -> impl Iterator<Item = Result<(String, Value)>> + use<> {
        mem::take(self.0).into_iter().map(|entry| match entry {
            (Value::String(name), value) => Ok((name, value)),
            (key, _) => Err(Error::data(format_args!("a map has a key that is {}, not a string", key.kind_name()))),
        })
    }

    /// Replaces all entries. A repeated name keeps its first position, and must not have two values besides null.
    pub fn fill(&mut self, entries: Vec<(String, Value)>) -> Result<()> {
        let mut first = BTreeMap::new();
        let mut positions = Vec::with_capacity(entries.len());
        for (name, _) in &entries {
            let next = first.len();
            positions.push(*first.entry(name).or_insert(next));
        }

        self.0.clear();
        for (position, (name, value)) in positions.into_iter().zip(entries) {
            match self.0.get_mut(position) {
                None => self.0.push((Value::String(name), value)),
                Some((_, earlier @ Value::Null)) => *earlier = value,
                Some((_, earlier)) if value == Value::Null || value == *earlier => {}
                Some(_) => return Err(repeated_name(&name)),
            }
        }
        Ok(())
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.0.iter().position(|(key, _)| matches!(key, Value::String(key) if key == name))
    }
}

impl Nulls {
    pub fn new(config: &Config) -> Self {
        if config.boolean(REPLACE_NULL.name) { Self::Default } else { Self::Null }
    }

    fn resolve<'a>(self, value: &'a Value, ty: &'a Type) -> &'a Value {
        match (self, value, &ty.default) {
            (Self::Default, Value::Null, Some(default)) => default,
            (Self::Null, Value::Null, Some(default)) if !ty.optional => default,
            _ => value,
        }
    }
}

/// The key or the value.
pub(crate) fn part(record: &mut Record, side: Side) -> &mut Data {
    match side {
        Side::Key => &mut record.key,
        Side::Value => &mut record.value,
    }
}

/// The schema, unless it admits anything.
pub(crate) fn declared(schema: Option<&Arc<Schema>>) -> Option<&Arc<Schema>> {
    schema.filter(|schema| schema.root().kind != Kind::Any)
}

pub(crate) fn take(value: &mut Value) -> Value {
    mem::replace(value, Value::Null)
}

/// A type that is required and says nothing but its kind, for [`struct_type`] to replace.
pub(crate) fn plain() -> Type {
    Kind::Any.into()
}

/// Defines a struct, and returns `template` with that as its kind.
pub(crate) fn struct_type(builder: &mut SchemaBuilder, name: &str, template: Type, fields: Vec<Field>) -> Result<Type> {
    let mut seen = BTreeSet::new();
    if let Some(Field { name, .. }) = fields.iter().find(|field| !seen.insert(&field.name)) {
        return Err(repeated_name(name));
    }
    let id = builder.declare(name);
    builder.define(id, fields);
    Ok(Type { kind: Kind::Struct(id), ..template })
}

fn repeated_name(name: &str) -> Error {
    Error::data(format_args!("the result would have two fields called '{name}'"))
        .with_remedy("Choose another name, or remove one with the transform ReplaceField.")
}

/// The schema of a new struct whose fields have types of `source`.
pub(crate) fn struct_schema(source: &Schema, name: &str, template: Type, fields: Vec<Field>) -> Result<Arc<Schema>> {
    let mut builder = SchemaBuilder::extending(source);
    let root = struct_type(&mut builder, name, template, fields)?;
    Ok(Arc::new(builder.finish(root)))
}

/// Puts a field's name in front of an error.
pub(crate) fn in_field(name: &str) -> impl FnOnce(Error) -> Error {
    move |error| error.about(format_args!("field '{name}'"))
}

pub(crate) fn needs_fields(found: &Value) -> Error {
    let remedy = match found {
        Value::Null => "Skip such records with a predicate, such as RecordIsTombstone with negate=true.",
        _ => "Use a converter that reads fields, such as JsonConverter, or apply HoistField first.",
    };
    Error::data(format_args!("expected a struct, or a map without a schema, found {}", found.kind_name()))
        .with_remedy(remedy)
}
