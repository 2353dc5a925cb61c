//! Infers a struct from the JSON in an outbox table. All its fields are optional.

use highwater_connect_api::Result;
use highwater_connect_api::model::{Field, Kind, SchemaBuilder, Type, Value};
use highwater_formats::json::Json;

use crate::fields::struct_type;

/// Whether nulls and empty arrays, from which no type can be inferred, become fields or are left out.
#[derive(Clone, Copy)]
pub(super) struct Expansion {
    pub keeps_nulls: bool,
    pub keeps_empty_arrays: bool,
}

/// The type of a JSON value. Unlike a schema it is ordered, so it can be the key of a cache.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shape {
    Null,
    Boolean,
    Int32,
    Int64,
    Float64,
    String,
    Array(Box<Shape>),
    Object(Vec<(String, Shape)>),
}

/// The most fields of one object, or of the objects in one array. Merging them takes quadratic time.
const FIELDS_MAX: usize = 1024;
/// The most values of a result for each byte of its JSON. Objects in an array get nulls for each other's fields.
const VALUES_PER_BYTE_MAX: usize = 8;

impl Expansion {
    /// The struct in a payload, if that is a JSON object in which the elements of each array have one type.
    pub fn expand(self, payload: &Value) -> Option<(Shape, Value)> {
        let Value::String(text) = payload else { return None };
        let json = Json::parse(text).ok().filter(|_| text.starts_with('{'))?;
        let shape = self.infer(&json)?;

        let mut budget = VALUES_PER_BYTE_MAX * text.len();
        let value = shape.value(&json, &mut budget)?;
        Some((shape, value))
    }

    fn infer(self, json: &Json) -> Option<Shape> {
        Some(match json {
            Json::Null => Shape::Null,
            Json::Bool(_) => Shape::Boolean,
            Json::Number(_) => match json.as_i64().map(i32::try_from) {
                Some(Ok(_)) => Shape::Int32,
                Some(Err(_)) => Shape::Int64,
                None => Shape::Float64,
            },
            Json::String(_) => Shape::String,
            Json::Array(items) if items.is_empty() => Shape::Array(Box::new(Shape::String)),
            Json::Array(items) => {
                let element = items.iter().try_fold(Shape::Null, |all, item| all.merge(self.infer(item)?))?;
                if element == Shape::Null && !self.keeps_nulls {
                    return None;
                }
                Shape::Array(Box::new(element))
            }
            Json::Object(object) => {
                let mut fields = Vec::new();
                for (name, value) in object.iter().filter(|(_, value)| self.keeps(value)) {
                    fields.push((name.to_owned(), self.infer(value)?));
                }
                if fields.len() > FIELDS_MAX {
                    return None;
                }
                Shape::Object(fields)
            }
        })
    }

    fn keeps(self, json: &Json) -> bool {
        (self.keeps_nulls || *json != Json::Null) && (self.keeps_empty_arrays || json.as_array() != Some(&[]))
    }
}

impl Shape {
    /// The type whose structs are named by their paths, starting with `name`.
    pub fn ty(&self, builder: &mut SchemaBuilder, name: &str) -> Result<Type> {
        Ok(Type::optional(match self {
            Self::Null => Kind::Bytes,
            Self::Boolean => Kind::Boolean,
            Self::Int32 => Kind::Int32,
            Self::Int64 => Kind::Int64,
            Self::Float64 => Kind::Float64,
            Self::String => Kind::String,
            Self::Array(element) => Kind::Array(Box::new(element.ty(builder, name)?)),
            Self::Object(members) => {
                let mut fields = Vec::new();
                for (member, shape) in members {
                    let ty = shape.ty(builder, &format!("{name}.{member}"))?;
                    fields.push(Field::new(member, ty));
                }
                return struct_type(builder, name, Type::optional(Kind::Any), fields);
            }
        }))
    }

    /// The shape that has the values of both.
    fn merge(self, other: Self) -> Option<Self> {
        match (self, other) {
            (Self::Null, only) | (only, Self::Null) => Some(only),
            (Self::Array(left), Self::Array(right)) => Some(Self::Array(Box::new(left.merge(*right)?))),
            (Self::Object(mut fields), Self::Object(others)) => {
                for (name, other) in others {
                    match fields.iter_mut().find(|(own, _)| *own == name) {
                        Some((_, shape)) => *shape = std::mem::replace(shape, Self::Null).merge(other)?,
                        None => fields.push((name, other)),
                    }
                }
                (fields.len() <= FIELDS_MAX).then_some(Self::Object(fields))
            }
            (left, right) => (left == right).then_some(left),
        }
    }

    /// `json` as a value of this shape. `budget` counts down the values that may still be created.
    fn value(&self, json: &Json, budget: &mut usize) -> Option<Value> {
        *budget = budget.checked_sub(1)?;
        Some(match (self, json) {
            (_, Json::Null) => Value::Null,
            (Self::Null, _) => return None,
            (Self::Boolean, _) => Value::Boolean(json.as_bool()?),
            (Self::Int32, _) => Value::Int32(json.as_i64()?.try_into().ok()?),
            (Self::Int64, _) => Value::Int64(json.as_i64()?),
            (Self::Float64, _) => Value::Float64(json.as_f64()?),
            (Self::String, _) => Value::String(json.as_str()?.to_owned()),
            (Self::Array(element), _) => {
                Value::Array(json.as_array()?.iter().map(|item| element.value(item, budget)).collect::<Option<_>>()?)
            }
            (Self::Object(fields), _) => {
                let field = |(name, shape): &(String, Self)| shape.value(json.get(name).unwrap_or(&Json::Null), budget);
                Value::Struct(fields.iter().map(field).collect::<Option<_>>()?)
            }
        })
    }
}
