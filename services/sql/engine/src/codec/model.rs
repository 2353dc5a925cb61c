//! Between SQL's types and Connect's view of a schema. Fields are matched by name, in any case.

use highwater_formats::model::{Field, Kind, Schema, SchemaBuilder, Type as Model};
use highwater_serdes::SerdeError;
use highwater_sql_expr::value::{self, is_null};
use highwater_sql_expr::{Value, cast};
use highwater_sql_syntax::{DECIMAL_DIGITS_MAX, Type};

use super::Result;
use crate::Columns;

/// The levels and the parts of a schema that become columns. A struct may contain itself.
const DEPTH_MAX: usize = 16;
const PARTS_MAX: usize = 2000;

/// A schema in which everything is optional, and whose outermost struct has this name.
pub(super) fn schema_of(ty: &Type, name: &str) -> Schema {
    let mut builder = SchemaBuilder::default();
    let root = declare(ty, name, &mut builder);
    builder.finish(Model { optional: false, ..root })
}

fn declare(ty: &Type, name: &str, builder: &mut SchemaBuilder) -> Model {
    Model::optional(match ty {
        Type::Boolean => Kind::Boolean,
        Type::Int => Kind::Int32,
        Type::BigInt => Kind::Int64,
        Type::Double => Kind::Float64,
        Type::Decimal(precision, scale) => {
            Kind::Decimal { precision: Some((*precision).into()), scale: (*scale).into() }
        }
        Type::String | Type::Null | Type::Named(_) => Kind::String,
        Type::Bytes => Kind::Bytes,
        Type::Date => Kind::Date,
        Type::Time => Kind::Time,
        Type::Timestamp => Kind::Timestamp,
        Type::Array(element) => Kind::Array(declare(element, name, builder).into()),
        Type::Map(key, value) => {
            let key = Model { optional: false, ..declare(key, &format!("{name}_Key"), builder) };
            Kind::Map(key.into(), declare(value, name, builder).into())
        }
        Type::Struct(fields) => {
            let id = builder.declare(name);
            let fields = fields
                .iter()
                .map(|(field, ty)| Field::new(field, declare(ty, &format!("{name}_{field}"), builder)))
                .collect();
            builder.define(id, fields);
            Kind::Struct(id)
        }
    })
}

/// The columns of a schema, and whether they are the fields of a record. Names become capitals unless `keeps_case`.
pub(crate) fn columns_of(schema: &Schema, single_name: &str, keeps_case: bool) -> (Columns, bool) {
    match type_of(schema, schema.root(), keeps_case, 0, &mut 0) {
        Some(Type::Struct(fields)) => (fields, true),
        single => (single.map(|ty| (single_name.to_owned(), ty)).into_iter().collect(), false),
    }
}

fn type_of(schema: &Schema, model: &Model, keeps_case: bool, depth: usize, parts: &mut usize) -> Option<Type> {
    *parts += 1;
    let is_within_limits = depth < DEPTH_MAX && (*parts < PARTS_MAX || depth == 0);
    let mut part = |model| type_of(schema, model, keeps_case, depth + 1, parts).filter(|_| is_within_limits);
    Some(match &model.kind {
        Kind::Array(_) | Kind::Map(..) | Kind::Struct(_) if !is_within_limits => return None,
        Kind::Array(element) => Type::Array(part(element)?.into()),
        Kind::Map(key, value) => Type::Map(part(key)?.into(), part(value)?.into()),
        Kind::Struct(id) => {
            let name = |field: &Field| if keeps_case { field.name.clone() } else { field.name.to_uppercase() };
            Type::Struct(
                schema[*id].fields().iter().filter_map(|field| Some((name(field), part(&field.ty)?))).collect(),
            )
        }
        Kind::Any | Kind::Enum(_) | Kind::Union(_) => return None,
        scalar => scalar_type(scalar),
    })
}

fn scalar_type(kind: &Kind) -> Type {
    match kind {
        Kind::Boolean => Type::Boolean,
        Kind::Int8 | Kind::Int16 | Kind::Int32 => Type::Int,
        Kind::Int64 => Type::BigInt,
        Kind::Float32 | Kind::Float64 => Type::Double,
        Kind::Decimal { precision, scale } => {
            let (most, scale) = (DECIMAL_DIGITS_MAX.into(), (*scale).clamp(0, DECIMAL_DIGITS_MAX.into()) as u8);
            Type::Decimal((precision.unwrap_or(most).clamp(1, most) as u8).max(scale), scale)
        }
        Kind::Bytes => Type::Bytes,
        Kind::Date => Type::Date,
        Kind::Time => Type::Time,
        Kind::Timestamp => Type::Timestamp,
        _ => Type::String,
    }
}

fn position<'a>(names: impl Iterator<Item = &'a String> + Clone, wanted: &str) -> Option<usize> {
    names.clone().position(|it| it == wanted).or_else(|| names.clone().position(|it| it.eq_ignore_ascii_case(wanted)))
}

/// A value of a schema as one of `ty`.
pub(super) fn read(value: Value, schema: &Schema, ty: &Type) -> Result<Value> {
    read_part(value, schema, schema.root(), ty)
}

fn read_part(value: Value, schema: &Schema, model: &Model, ty: &Type) -> Result<Value> {
    let widened = match (value, &model.kind, ty) {
        (Value::Null, ..) => return Ok(Value::Null),
        (Value::Struct(mut parts), Kind::Struct(id), Type::Struct(fields)) => {
            let own = schema[*id].fields();
            let field = |(name, ty): &(String, Type)| match position(own.iter().map(|it| &it.name), name) {
                Some(at) => read_part(std::mem::replace(&mut parts[at], Value::Null), schema, &own[at].ty, ty),
                None => Ok(Value::Null),
            };
            return fields.iter().map(field).collect::<Result<_>>().map(Value::Struct);
        }
        (Value::Array(parts), Kind::Array(model), Type::Array(ty)) => {
            return parts
                .into_iter()
                .map(|it| read_part(it, schema, model, ty))
                .collect::<Result<_>>()
                .map(Value::Array);
        }
        (Value::Map(entries), Kind::Map(key_model, model), Type::Map(key_type, ty)) => {
            let entry =
                |(key, it)| Ok((read_part(key, schema, key_model, key_type)?, read_part(it, schema, model, ty)?));
            return entries.into_iter().map(entry).collect::<Result<_>>().map(value::map);
        }
        (value @ (Value::Struct(_) | Value::Array(_) | Value::Map(_)), ..) => {
            return Err(SerdeError::new(format_args!("expected {ty}, and found {}", value.kind_name())));
        }
        (Value::Int8(number), ..) => Value::Int32(number.into()),
        (Value::Int16(number), ..) => Value::Int32(number.into()),
        (Value::Float32(number), ..) => Value::Float64(number.to_string().parse().unwrap_or(f64::NAN)),
        // Its own scale and digits may be others than those of the schema's type.
        (Value::Decimal(number), ..) => {
            return cast(Value::String(number.to_string()), &Type::String, ty).map_err(SerdeError::new);
        }
        (value, ..) => value,
    };
    cast(widened, &scalar_type(&model.kind), ty).map_err(SerdeError::new)
}

/// A value of `ty` as one of a schema.
pub(super) fn write(value: Value, ty: &Type, schema: &Schema) -> Result<Value> {
    write_part(value, ty, schema, schema.root())
}

fn write_part(value: Value, ty: &Type, schema: &Schema, model: &Model) -> Result<Value> {
    match (value, ty, &model.kind) {
        (value, ..) if is_null(&value) => Ok(model.default.clone().filter(|_| !model.optional).unwrap_or(Value::Null)),
        (Value::Struct(mut parts), Type::Struct(own), Kind::Struct(id)) => {
            let field = |field: &Field| match position(own.iter().map(|it| &it.0), &field.name) {
                Some(at) => write_part(std::mem::replace(&mut parts[at], Value::Null), &own[at].1, schema, &field.ty),
                None => write_part(Value::Null, ty, schema, &field.ty),
            };
            schema[*id].fields().iter().map(field).collect::<Result<_>>().map(Value::Struct)
        }
        (Value::Array(parts), Type::Array(ty), Kind::Array(model)) => {
            parts.into_iter().map(|it| write_part(it, ty, schema, model)).collect::<Result<_>>().map(Value::Array)
        }
        (Value::Map(entries), Type::Map(key_type, ty), Kind::Map(key_model, model)) => {
            let entry =
                |(key, it)| Ok((write_part(key, key_type, schema, key_model)?, write_part(it, ty, schema, model)?));
            entries.into_iter().map(entry).collect::<Result<_>>().map(Value::Map)
        }
        (value, _, kind) => Ok(match (cast(value, ty, &scalar_type(kind)).map_err(SerdeError::new)?, kind) {
            (Value::Int32(number), Kind::Int8) => Value::Int8(number.try_into().map_err(SerdeError::new)?),
            (Value::Int32(number), Kind::Int16) => Value::Int16(number.try_into().map_err(SerdeError::new)?),
            (Value::Float64(number), Kind::Float32) => Value::Float32(number as f32),
            (value, _) => value,
        }),
    }
}
