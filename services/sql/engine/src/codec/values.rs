//! Between SQL's values and those of Connect's view of a schema.
//!
//! The *view* is a schema in Kafka Connect's data model, and a `Model` is one type within it. As in Avro, the
//! *writer's* schema is the one that a record was written with, and the *reader's* supplies aliases and defaults.

use std::sync::Arc;

use highwater_formats::avro::FieldAliases;
use highwater_formats::model::{Field, Kind, Schema, Type as Model};
use highwater_serdes::SerdeError;
use highwater_sql_expr::logical::{self, TimeUnit};
use highwater_sql_expr::{Value, cast, cast_exactly, common_type, value};
use highwater_sql_syntax::Type;

use super::Result;
use super::model::{field_of, items_of, scalar_type};
use crate::source::position_of_name;

/// How the name of the struct for a Protobuf `oneof` starts in a view.
const ONEOF_PREFIX: &str = "io.confluent.connect.protobuf.Union.";

/// Reads the values of a writer's schema.
#[derive(Clone, Copy)]
pub(super) struct Conversion<'a> {
    pub writer: &'a Schema,
    pub reader: Option<&'a ReaderSchema>,
    /// The former names of the writer's fields.
    pub former_names: &'a FieldAliases,
    /// Whether a conversion to a narrower type is an error.
    pub is_exact: bool,
    /// The fields whose absence from the writer's schema is an error.
    pub dropped_fields: &'a [String],
}

/// Has the names that its fields have in a writer's schema, and the defaults of those that are missing there.
pub(super) struct ReaderSchema {
    pub view: Arc<Schema>,
    /// The names to look for instead of a field's own.
    pub aliases: FieldAliases,
    /// Whether the columns were declared by hand. Then it only says which branches of a `oneof` were renamed.
    pub is_only_for_oneofs: bool,
}

impl<'a> Conversion<'a> {
    pub fn read(self, value: Value, ty: &Type) -> Result<Value> {
        self.read_part(value, self.writer.root(), self.reader.map(|reader| reader.view.root()), ty)
    }

    /// `written` and `wanted` are the value's types in the writer's and the reader's schema.
    fn read_part(self, value: Value, written: &Model, wanted: Option<&Model>, ty: &Type) -> Result<Value> {
        let wanted_items = wanted.and_then(items_of);
        match (value, &written.kind, ty) {
            (Value::Null, ..) => Ok(Value::Null),
            (Value::Struct(parts), _, Type::Struct(fields)) => self.read_struct(parts, written, wanted, fields),
            (Value::Array(items), Kind::Array(written), Type::Array(ty)) => {
                let items = items.into_iter().map(|item| self.read_part(item, written, wanted_items, ty));
                items.collect::<Result<_>>().map(Value::Array)
            }
            (Value::Map(entries), Kind::Map(written_key, written), Type::Map(key_type, ty)) => {
                let mut read = Vec::new();
                for (key, value) in entries {
                    let key = self.read_part(key, written_key, None, key_type)?;
                    read.push((key, self.read_part(value, written, wanted_items, ty)?));
                }
                Ok(value::map(read))
            }
            (Value::Struct(ref parts), Kind::Struct(id), _)
                if self.writer[*id].name() == logical::VARIABLE_DECIMAL
                    && let [Value::Int32(scale), Value::Bytes(unscaled)] = &parts[..] =>
            {
                logical::read_decimal(unscaled, *scale, ty).map_err(SerdeError::new)
            }
            (value @ (Value::Struct(_) | Value::Array(_) | Value::Map(_)), ..) => {
                Err(SerdeError::new(format_args!("expected {ty}, and found {}", value.kind_name())))
            }
            (value, ..) => self.read_scalar(value, written, ty).map_err(SerdeError::new),
        }
    }

    fn read_struct(
        self,
        mut parts: Vec<Value>,
        written: &Model,
        wanted: Option<&Model>,
        fields: &[(String, Type)],
    ) -> Result<Value> {
        let has_aliases = !self.former_names.is_empty() || self.reader.is_some_and(|reader| !reader.aliases.is_empty());
        let mut values = Vec::with_capacity(fields.len());
        for (name, ty) in fields {
            if let Some(message) = wanted
                && let Some(oneof) = self.read_oneof(&parts, written, message, name, ty)?
            {
                values.push(oneof);
                continue;
            }

            let (wanted, aliases) =
                self.reader.zip(wanted).and_then(|(reader, record)| reader.field(record, name)).unzip();
            let names = self.names_to_find(written, name, aliases.flatten())?;

            values.push(match self.written_field(written, names) {
                // Another column may read the same field by an alias.
                Some((at, field)) if has_aliases => self.read_part(parts[at].clone(), &field.ty, wanted, ty)?,
                Some((at, field)) => {
                    self.read_part(std::mem::replace(&mut parts[at], Value::Null), &field.ty, wanted, ty)?
                }
                None if self.dropped_fields.contains(name) => {
                    let remedy = "give its new name an alias, declare that name, or do not read the column";
                    return Err(SerdeError::new(format_args!("its schema no longer has the field {name}: {remedy}")));
                }
                None => self.default_of(wanted, ty)?,
            });
        }
        Ok(Value::Struct(values))
    }

    /// Reads a column that is a `oneof` of the reader's `message`. Only its branches have numbers, so it is found by
    /// them. `None` for any other column, and if the writer has none of them.
    fn read_oneof(
        self,
        parts: &[Value],
        written: &Model,
        message: &Model,
        name: &str,
        ty: &Type,
    ) -> Result<Option<Value>> {
        let Type::Struct(fields) = ty else { return Ok(None) };
        let Kind::Struct(id) = written.kind else { return Ok(None) };
        let Some(reader) = self.reader else { return Ok(None) };
        let Some((wanted, _)) = reader.field(message, name) else { return Ok(None) };
        // Columns with the names of an earlier version are matched by those.
        if branches_of(&reader.view, wanted).is_empty()
            || fields.iter().any(|(field, _)| reader.field(wanted, field).is_none())
        {
            return Ok(None);
        }

        let field_for = |branch: &Field| {
            let (oneof, field) = reader.branch(message, &branch.name)?;
            oneof.eq_ignore_ascii_case(name).then_some(field)
        };
        let mut column = None;
        for (oneof, part) in self.writer[id].fields().iter().zip(parts) {
            let branches = branches_of(self.writer, &oneof.ty);
            if !branches.iter().any(|branch| field_for(branch).is_some()) {
                continue;
            }
            let Value::Struct(set) = part else {
                column = column.or(Some(Value::Null));
                continue;
            };

            let mut values = vec![Value::Null; fields.len()];
            for (branch, value) in branches.iter().zip(set).filter(|(_, value)| !matches!(value, Value::Null)) {
                if let Some(field) = field_for(branch)
                    && let Some(at) = position_of_name(fields.iter().map(|(name, _)| name.as_str()), field)
                {
                    let wanted = reader.field(wanted, field).map(|(wanted, _)| wanted);
                    values[at] = self.read_part(value.clone(), &branch.ty, wanted, &fields[at].1)?;
                }
            }
            column = Some(Value::Struct(values));
        }
        Ok(column)
    }

    /// A column's aliases, or else its own name.
    fn names_to_find<'n>(
        self,
        record: &Model,
        name: &'n String,
        aliases: Option<&'n [String]>,
    ) -> Result<&'n [String]> {
        let Some(aliases) = aliases else { return Ok(std::slice::from_ref(name)) };
        if aliases.iter().any(|alias| alias.eq_ignore_ascii_case(name)) || field_of(self.writer, record, name).is_none()
        {
            return Ok(aliases);
        }

        // A name that is used again cannot be told from a column that a converter has moved.
        let remedy = "declare the columns, to match them by name";
        Err(SerdeError::new(format_args!("its schema has the name {name} for another field: {remedy}")))
    }

    /// The writer's field that has one of these names, or else has had one.
    fn written_field(self, record: &Model, names: &[String]) -> Option<(usize, &'a Field)> {
        if let Some(found) = names.iter().find_map(|name| field_of(self.writer, record, name)) {
            return Some(found);
        }

        let Kind::Struct(id) = record.kind else { return None };
        let is_wanted = |former: &String| names.iter().any(|name| name.eq_ignore_ascii_case(former));
        let mut renamed = self.former_names.get(self.writer[id].name())?.iter();
        let (name, _) = renamed.find(|(_, former_names)| former_names.iter().any(is_wanted))?;
        field_of(self.writer, record, name)
    }

    fn default_of(self, wanted: Option<&Model>, ty: &Type) -> Result<Value> {
        let Some((reader, wanted)) = self.reader.filter(|reader| !reader.is_only_for_oneofs).zip(wanted) else {
            return Ok(Value::Null);
        };
        let default = wanted.default.clone().unwrap_or(Value::Null);
        Self { writer: &reader.view, reader: None, ..self }.read_part(default, wanted, None, ty)
    }

    fn read_scalar(self, value: Value, written: &Model, ty: &Type) -> crate::Result<Value> {
        if let Some((unit, count)) = time_unit(written, ty).zip(value::integer(&value)) {
            return unit.read(count, ty);
        }

        let from = scalar_type(&written.kind);
        if self.is_exact && *ty != Type::String && common_type(&from, ty).as_ref() != Some(ty) {
            highwater_sql_syntax::fail!("expected {ty}, and found {from}");
        }
        match value {
            Value::Int8(number) => cast(Value::Int32(number.into()), &from, ty),
            Value::Int16(number) => cast(Value::Int32(number.into()), &from, ty),
            // By way of its text, 0.1 stays 0.1 and does not become 0.10000000149.
            Value::Float32(number) => {
                cast_exactly(Value::Float64(number.to_string().parse().unwrap_or(f64::NAN)), &from, ty)
            }
            other => cast_exactly(other, &from, ty),
        }
    }
}

impl ReaderSchema {
    /// The type and the aliases of a record's field.
    fn field(&self, record: &Model, name: &str) -> Option<(&Model, Option<&[String]>)> {
        let Kind::Struct(id) = record.kind else { return None };
        let (_, field) = field_of(&self.view, record, name)?;
        let aliases = self.aliases.get(self.view[id].name()).and_then(|fields| fields.get(&field.name));
        Some((&field.ty, aliases.filter(|_| !self.is_only_for_oneofs).map(Vec::as_slice)))
    }

    /// The names of the `oneof` and the branch that correspond to a field of the writer's message.
    fn branch(&self, message: &Model, written_name: &str) -> Option<(&str, &str)> {
        let Kind::Struct(id) = message.kind else { return None };
        let aliases = self.aliases.get(self.view[id].name());

        for oneof in self.view[id].fields() {
            for branch in branches_of(&self.view, &oneof.ty) {
                let own = std::slice::from_ref(&branch.name);
                let names = aliases.and_then(|fields| fields.get(&branch.name)).map_or(own, Vec::as_slice);
                if names.iter().any(|name| name == written_name) {
                    return Some((oneof.name.as_str(), branch.name.as_str()));
                }
            }
        }
        None
    }
}

/// The branches of a Protobuf `oneof`. Any other type has none.
fn branches_of<'a>(view: &'a Schema, model: &Model) -> &'a [Field] {
    let Kind::Struct(id) = model.kind else { return &[] };
    if view[id].name().starts_with(ONEOF_PREFIX) { view[id].fields() } else { &[] }
}

/// A value of `ty` as one of the part `model` of a schema.
pub(super) fn write(value: Value, ty: &Type, schema: &Schema, model: &Model) -> Result<Value> {
    match (value, ty, &model.kind) {
        (Value::Null, ..) => Ok(model.default.clone().filter(|_| !model.optional).unwrap_or(Value::Null)),
        (Value::Struct(mut parts), Type::Struct(columns), Kind::Struct(id)) => {
            let mut written = Vec::with_capacity(parts.len());
            for field in schema[*id].fields() {
                let (part, ty) = match position_of_name(columns.iter().map(|(name, _)| name.as_str()), &field.name) {
                    Some(at) => (std::mem::replace(&mut parts[at], Value::Null), &columns[at].1),
                    None => (Value::Null, &Type::Null),
                };
                written.push(write(part, ty, schema, &field.ty)?);
            }
            Ok(Value::Struct(written))
        }
        (Value::Array(items), Type::Array(ty), Kind::Array(model)) => {
            items.into_iter().map(|item| write(item, ty, schema, model)).collect::<Result<_>>().map(Value::Array)
        }
        (Value::Map(entries), Type::Map(key_type, ty), Kind::Map(key_model, model)) => {
            let entry = |(key, value)| Ok((write(key, key_type, schema, key_model)?, write(value, ty, schema, model)?));
            entries.into_iter().map(entry).collect::<Result<_>>().map(Value::Map)
        }
        (value, ..) => write_scalar(value, ty, model),
    }
}

fn write_scalar(value: Value, ty: &Type, model: &Model) -> Result<Value> {
    let to = scalar_type(&model.kind);
    let converted = match time_unit(model, ty) {
        Some(unit) => {
            let count = unit.count(&value).ok_or_else(|| SerdeError::new("the time is out of range"))?;
            cast(Value::Int64(count), &Type::BigInt, &to)
        }
        None => cast(value, ty, &to),
    };

    Ok(match (converted.map_err(SerdeError::new)?, &model.kind) {
        (Value::Int32(number), Kind::Int8) => Value::Int8(number.try_into().map_err(SerdeError::new)?),
        (Value::Int32(number), Kind::Int16) => Value::Int16(number.try_into().map_err(SerdeError::new)?),
        (Value::Float64(number), Kind::Float32) => Value::Float32(number as f32),
        (value, _) => value,
    })
}

fn time_unit(model: &Model, ty: &Type) -> Option<TimeUnit> {
    TimeUnit::of(model.name.as_deref()?, ty)
}
