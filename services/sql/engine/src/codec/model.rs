//! Between SQL's types and Connect's view of a schema. Fields are matched by name, in any case.
//!
//! The *view* is an Avro, Protobuf or JSON schema in Kafka Connect's data model. A `Model` is one type within it.

use highwater_formats::model::{Field, Kind, Schema, SchemaBuilder, Type as Model};
use highwater_sql_expr::logical::{self, ConnectSchema};
use highwater_sql_syntax::{DECIMAL_DIGITS_MAX, Type};

use crate::Columns;
use crate::source::position_of_name;

/// The levels and the parts of a schema that become columns. A struct may contain itself.
const DEPTH_MAX: usize = 16;
const PARTS_MAX: usize = 2000;

/// A schema in which everything is optional, and whose outermost struct has this name.
pub(super) fn schema_of(ty: &Type, name: &str) -> Schema {
    let mut builder = SchemaBuilder::default();
    let root = declare(ty, name, &mut builder);
    builder.finish(Model { optional: false, ..root })
}

/// Like [`schema_of`], and the whole value is optional too.
pub(super) fn nullable_schema_of(ty: &Type, name: &str) -> Schema {
    let mut builder = SchemaBuilder::default();
    let root = declare(ty, name, &mut builder);
    builder.finish(root)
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
            let fields = schema[*id].fields();
            let name = |field: &Field| {
                let has_twin = fields.iter().filter(|other| other.name.eq_ignore_ascii_case(&field.name)).count() > 1;
                if keeps_case || has_twin { field.name.clone() } else { field.name.to_uppercase() }
            };
            Type::Struct(fields.iter().filter_map(|field| Some((name(field), part(&field.ty)?))).collect())
        }
        Kind::Any | Kind::Enum(_) | Kind::Union(_) => return None,
        scalar => scalar_type(scalar),
    })
}

pub(super) fn scalar_type(kind: &Kind) -> Type {
    match kind {
        Kind::Boolean => Type::Boolean,
        Kind::Int8 | Kind::Int16 | Kind::Int32 => Type::Int,
        Kind::Int64 => Type::BigInt,
        Kind::Float32 | Kind::Float64 => Type::Double,
        Kind::Decimal { precision, scale } => {
            let most = DECIMAL_DIGITS_MAX.into();
            let scale = (*scale).clamp(0, DECIMAL_DIGITS_MAX.into()) as u8;
            Type::Decimal((precision.unwrap_or(most).clamp(1, most) as u8).max(scale), scale)
        }
        Kind::Bytes => Type::Bytes,
        Kind::Date => Type::Date,
        Kind::Time => Type::Time,
        Kind::Timestamp => Type::Timestamp,
        _ => Type::String,
    }
}

/// The position and the definition of a struct's field.
pub(super) fn field_of<'a>(schema: &'a Schema, model: &Model, name: &str) -> Option<(usize, &'a Field)> {
    let Kind::Struct(id) = model.kind else { return None };
    let fields = schema[id].fields();
    let at = position_of_name(fields.iter().map(|field| field.name.as_str()), name)?;
    Some((at, &fields[at]))
}

/// The names of the fields of a schema's root, if that is a struct.
pub(super) fn field_names(schema: &Schema) -> Option<Vec<String>> {
    let Kind::Struct(id) = schema.root().kind else { return None };
    Some(schema[id].fields().iter().map(|field| field.name.clone()).collect())
}

/// The type of an array's elements or a map's values.
pub(super) fn items_of(model: &Model) -> Option<&Model> {
    match &model.kind {
        Kind::Array(items) | Kind::Map(_, items) => Some(items),
        _ => None,
    }
}

/// Whether `ty` has a field, at any depth, that a schema does not have.
pub(super) fn lacks_field(schema: &Schema, model: &Model, ty: &Type) -> bool {
    match ty {
        Type::Struct(fields) => fields.iter().any(|(name, ty)| {
            field_of(schema, model, name).is_none_or(|(_, field)| lacks_field(schema, &field.ty, ty))
        }),
        Type::Array(ty) | Type::Map(_, ty) => items_of(model).is_some_and(|items| lacks_field(schema, items, ty)),
        _ => false,
    }
}

/// Adds the names of the fields of `ty`, at any depth, that a part of an earlier schema has and that of a later one lacks.
pub(super) fn find_dropped(earlier: (&Schema, &Model), later: (&Schema, &Model), ty: &Type, dropped: &mut Vec<String>) {
    match ty {
        Type::Struct(fields) => {
            for (name, ty) in fields {
                let Some((_, old)) = field_of(earlier.0, earlier.1, name) else { continue };
                match field_of(later.0, later.1, name) {
                    Some((_, new)) => find_dropped((earlier.0, &old.ty), (later.0, &new.ty), ty, dropped),
                    None if dropped.contains(name) => {}
                    None => dropped.push(name.clone()),
                }
            }
        }
        Type::Array(ty) | Type::Map(_, ty) => {
            if let Some((old, new)) = items_of(earlier.1).zip(items_of(later.1)) {
                find_dropped((earlier.0, old), (later.0, new), ty, dropped);
            }
        }
        _ => {}
    }
}

/// The logical types of those parts of a schema that `ty` has.
pub(super) fn logical_types(schema: &Schema, model: &Model, ty: &Type) -> ConnectSchema {
    let mut found = ConnectSchema { name: model.name.clone(), ..ConnectSchema::default() };
    match (ty, &model.kind) {
        (Type::Struct(fields), _) => {
            for (name, ty) in fields {
                if let Some((_, field)) = field_of(schema, model, name) {
                    found
                        .fields
                        .push(ConnectSchema { field: field.name.clone(), ..logical_types(schema, &field.ty, ty) });
                }
            }
        }
        (Type::Array(ty) | Type::Map(_, ty), _) => {
            found.items = items_of(model).map(|items| logical_types(schema, items, ty).into());
        }
        (_, Kind::Decimal { scale, .. }) => {
            found.name = Some(logical::DECIMAL.to_owned());
            found.parameters.insert("scale".to_owned(), scale.to_string());
        }
        (_, Kind::Struct(id)) => found.name = Some(schema[*id].name().to_owned()),
        _ => {}
    }
    found
}
