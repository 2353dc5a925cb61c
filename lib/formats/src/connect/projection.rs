//! Converts values between two schemas that describe the same data with different types.

use std::collections::BTreeSet;
use std::mem::discriminant;

use highwater_calendar::{Calendar, DAY_MS, Date};

use super::scrub;
use crate::DEPTH_MAX;
use crate::model::{CodecError, Decimal, Field, Kind, Schema, Struct, Type, Value};

type Converted = Result<Value, CodecError>;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rules {
    /// Whether fields are matched by name. Otherwise one schema was derived from the other, and positions match.
    pub is_by_name: bool,
    pub replaces_null_with_default: bool,
    pub replaces_required_null: bool,
    /// Protobuf has no null for a repeated field.
    pub empties_null_collections: bool,
    pub rejects_nanos: bool,
}

#[derive(Debug)]
pub(super) struct Projection {
    from: Schema,
    to: Schema,
    rules: Rules,
    is_identity: bool,
}

impl Projection {
    pub(super) fn new(from: &Schema, to: &Schema, rules: Rules) -> Self {
        Self { from: from.clone(), to: to.clone(), rules, is_identity: is_identity(from, to, rules) }
    }

    /// Whether no value changes.
    pub(super) fn is_identity(&self) -> bool {
        self.is_identity
    }

    pub(super) fn apply(&self, value: &Value) -> Converted {
        self.convert(self.from.root(), self.to.root(), value, 0)
    }

    pub(super) fn convert(&self, from: &Type, to: &Type, value: &Value, depth: usize) -> Converted {
        match (&from.kind, &to.kind, value) {
            (_, _, Value::Null) => self.null(from, to, depth),
            _ if depth > 2 * DEPTH_MAX => Err(CodecError::too_deep()),
            (Kind::Union(branches), _, Value::Union(position, value)) if *position < branches.len() => {
                self.branch(branches, *position, to, value, depth + 1)
            }
            (_, Kind::Union(branches), _) => self.choose(from, branches, value, depth + 1),
            (_, Kind::Struct(id), _) => self.structure(from, &self.to[*id], value, depth + 1),
            (_, Kind::Array(_) | Kind::Any, Value::Array(items)) => {
                let convert = |(index, item)| {
                    self.convert(item_type(from), item_type(to), item, depth + 1)
                        .map_err(|error| error.in_element(index))
                };
                items.iter().enumerate().map(convert).collect::<Result<_, _>>().map(Value::Array)
            }
            (_, Kind::Array(entry), Value::Map(entries)) => self.entries(from, entry, entries, depth + 1),
            (_, Kind::Map(..) | Kind::Any, Value::Map(_) | Value::Array(_) | Value::Struct(_)) => {
                self.map(from, to, value, depth + 1)
            }
            (Kind::Struct(id), _, Value::Struct(values)) => self.unwrap(&self.from[*id], to, values, depth + 1),
            _ => scalar(&from.kind, &to.kind, value).unwrap_or_else(|| Err(mismatch(value))),
        }
    }

    fn null(&self, from: &Type, to: &Type, depth: usize) -> Converted {
        let replaces = self.rules.replaces_null_with_default || (self.rules.replaces_required_null && !from.optional);
        match (&from.default, &to.kind) {
            (Some(default), _) if replaces && *default != Value::Null => self.convert(from, to, default, depth),
            _ if to.optional || to.kind == Kind::Any => Ok(Value::Null),
            (_, Kind::Array(_)) if self.rules.empties_null_collections => Ok(Value::Array(Vec::new())),
            (_, Kind::Map(..)) if self.rules.empties_null_collections => Ok(Value::Map(Vec::new())),
            _ => Err(CodecError::new("the schema does not allow null")),
        }
    }

    /// The value of a union's branch, as the struct that stands for the union, or by itself.
    fn branch(&self, branches: &[Field], chosen: usize, to: &Type, value: &Value, depth: usize) -> Converted {
        let id = match &to.kind {
            Kind::Struct(id) if !self.rules.is_by_name => id,
            _ => return self.convert(&branches[chosen].ty, to, value, depth),
        };

        let field = |(position, field): (usize, &Field)| match position == chosen {
            true => self.convert(&branches[chosen].ty, &field.ty, value, depth),
            false => Ok(Value::Null),
        };
        self.to[*id].fields().iter().enumerate().map(field).collect::<Result<_, _>>().map(Value::Struct)
    }

    /// The branch with the value's name or kind, or else the first that takes it. Only one is tried for a value with
    /// parts, since trying all would take exponential time.
    fn choose(&self, from: &Type, branches: &[Field], value: &Value, depth: usize) -> Converted {
        let closeness = |branch: &Field| match (&from.kind, &branch.ty.kind, value) {
            (Kind::Struct(a), Kind::Struct(b), _) if self.from[*a].name() == self.to[*b].name() => 0,
            (from, to, _) if discriminant(from) == discriminant(to) => 1,
            (_, Kind::Array(_), Value::Array(_)) | (_, Kind::Map(..) | Kind::Struct(_), Value::Map(_)) => 2,
            _ => 3,
        };
        let mut positions: Vec<usize> = (0..branches.len()).collect();
        positions.sort_by_key(|&position| closeness(&branches[position]));

        let has_parts = matches!(value, Value::Array(_) | Value::Map(_) | Value::Struct(_));
        let mut attempts = positions.into_iter().take(if has_parts { 1 } else { usize::MAX }).map(|position| {
            Ok(Value::Union(position, self.convert(from, &branches[position].ty, value, depth)?.into()))
        });

        // If no branch takes the value, the error is that of the closest.
        let first = attempts.next().unwrap_or_else(|| Err(mismatch(value)));
        first.or_else(|error| attempts.find(Result::is_ok).unwrap_or(Err(error)))
    }

    fn structure(&self, from: &Type, to: &Struct, value: &Value, depth: usize) -> Converted {
        let field = |(position, field): (usize, &Field)| {
            let converted = match self.member(from, value, position, &field.name) {
                Some((ty, value)) => self.convert(ty, &field.ty, value, depth),
                None => self.missing(from, value, &field.ty, depth),
            };
            converted.map_err(|error| error.in_field(&field.name))
        };

        let fields = match (value, to.name(), to.fields()) {
            (Value::Struct(_) | Value::Map(_), ..) => to.fields().iter().enumerate().map(field).collect(),
            (Value::Date(days), DATE_MESSAGE, _) => {
                let Date { year, month, day } = Calendar::Gregorian.date((*days).into());
                [year, month, day].into_iter().map(int32).collect()
            }
            (Value::Time(ms), TIME_MESSAGE, _) => {
                Ok([ms / 3_600_000, ms / 60_000 % 60, ms / 1000 % 60, ms % 1000 * 1_000_000].map(Value::Int32).into())
            }
            (_, name, [only]) if is_wrapper(name) => {
                self.convert(from, &only.ty, value, depth).map(|inner| vec![inner])
            }
            _ => Err(mismatch(value)),
        };
        fields.map(Value::Struct)
    }

    /// The field of a struct, or the entry of a map, that supplies the field at `position` with this name.
    fn member<'a>(&'a self, from: &'a Type, value: &'a Value, position: usize, name: &str) -> Option<Member<'a>> {
        match (&from.kind, value) {
            (Kind::Struct(id), Value::Struct(values)) => {
                let source = &self.from[*id];
                let scrubbed = || source.fields().iter().position(|field| scrub(&field.name) == name);
                let position = if self.rules.is_by_name { source.position(name).or_else(scrubbed)? } else { position };
                Some((&source.fields().get(position)?.ty, values.get(position)?))
            }
            (_, Value::Map(entries)) => {
                let entry = entries.iter().find(|(key, _)| matches!(key, Value::String(key) if key == name));
                entry.map(|(_, value)| (item_type(from), value))
            }
            _ => None,
        }
    }

    /// The value of a field that `parent` lacks. A oneof takes the field that has the name of one of its branches.
    fn missing(&self, from: &Type, parent: &Value, to: &Type, depth: usize) -> Converted {
        let branches = if let Kind::Union(branches) = &to.kind { branches.as_slice() } else { &[] };
        for (position, branch) in branches.iter().enumerate() {
            let member = self.member(from, parent, usize::MAX, &branch.name);
            if let Some((ty, value)) = member.filter(|(_, value)| **value != Value::Null) {
                return Ok(Value::Union(position, self.convert(ty, &branch.ty, value, depth)?.into()));
            }
        }

        let null = || self.null(&Kind::Any.into(), to, depth);
        to.default.clone().map_or_else(null, Ok).map_err(|_| CodecError::new("a required field is missing"))
    }

    /// A Protobuf message that stands for a scalar.
    fn unwrap(&self, from: &Struct, to: &Type, values: &[Value], depth: usize) -> Converted {
        let invalid = || CodecError::new(format!("the {} is incomplete or out of range", from.name()));
        match (from.name(), &to.kind, values) {
            (DATE_MESSAGE, Kind::Date, &[Value::Int32(year), Value::Int32(month), Value::Int32(day)]) => {
                let date = Date { year: year.into(), month: month.into(), day: day.into() };
                let days = Calendar::Gregorian.days(date);
                days.and_then(|days| days.try_into().ok()).map(Value::Date).ok_or_else(invalid)
            }
            (TIME_MESSAGE, Kind::Time, &[Value::Int32(h), Value::Int32(m), Value::Int32(s), Value::Int32(nanos)]) => {
                if self.rules.rejects_nanos && nanos % 1_000_000 != 0 {
                    return Err(CodecError::new(super::BELOW_MILLISECOND));
                }
                let ms = ((i64::from(h) * 60 + i64::from(m)) * 60 + i64::from(s)) * 1000 + i64::from(nanos / 1_000_000);
                (0..=DAY_MS).contains(&ms).then_some(Value::Time(ms as i32)).ok_or_else(invalid)
            }
            (name, _, [only]) if is_wrapper(name) => self.convert(&from.fields()[0].ty, to, only, depth),
            _ => Err(CodecError::new("a struct does not fit the schema")),
        }
    }

    /// A map as an array of structs, each with a key and a value.
    fn entries(&self, from: &Type, entry: &Type, entries: &[(Value, Value)], depth: usize) -> Converted {
        let fields = if let Kind::Struct(id) = entry.kind { self.to[id].fields() } else { &[] };
        let [to_key, to_value] = fields else { return Err(CodecError::new("a map does not fit the schema")) };
        let pair = |(key, value): &(Value, Value)| {
            let key = self.convert(key_type(from), &to_key.ty, key, depth)?;
            Ok(Value::Struct(vec![key, self.convert(item_type(from), &to_value.ty, value, depth)?]))
        };
        entries.iter().map(pair).collect::<Result<_, _>>().map(Value::Array)
    }

    /// A map, from a map, from an array of entries, or from a struct.
    fn map(&self, from: &Type, to: &Type, value: &Value, depth: usize) -> Converted {
        let entry = |(keys, key): Member<'_>, (values, value): Member<'_>| {
            Ok((self.convert(keys, key_type(to), key, depth)?, self.convert(values, item_type(to), value, depth)?))
        };
        let pair = |item| {
            let member =
                |position, name| self.member(item_type(from), item, position, name).ok_or_else(|| mismatch(value));
            entry(member(0, "key")?, member(1, "value")?)
        };
        let named = |(field, value): (&Field, &Value)| {
            let name = Value::String(field.name.clone());
            entry((&Kind::String.into(), &name), (&field.ty, value))
        };

        let entries: Result<_, CodecError> = match (&from.kind, value) {
            (_, Value::Map(entries)) => {
                entries.iter().map(|(key, value)| entry((key_type(from), key), (item_type(from), value))).collect()
            }
            (_, Value::Array(items)) => items.iter().map(pair).collect(),
            (Kind::Struct(id), Value::Struct(values)) => {
                self.from[*id].fields().iter().zip(values).map(named).collect()
            }
            _ => Err(mismatch(value)),
        };
        entries.map(Value::Map)
    }
}

type Member<'a> = (&'a Type, &'a Value);

pub(crate) const DATE_MESSAGE: &str = "google.type.Date";
pub(crate) const TIME_MESSAGE: &str = "google.type.TimeOfDay";

/// Whether a Protobuf message with one field stands for that field.
pub(crate) fn is_wrapper(name: &str) -> bool {
    name.starts_with("google.protobuf.")
        && name.ends_with("Value")
        && !name.ends_with(".Value")
        && !name.ends_with("ListValue")
}

/// The type of a map's keys. The parts of data without a schema have none either.
fn key_type(ty: &Type) -> &Type {
    if let Kind::Map(key, _) = &ty.kind { key } else { item_type(ty) }
}

/// The type of an array's items, or of a map's values.
fn item_type(ty: &Type) -> &Type {
    match &ty.kind {
        Kind::Array(item) | Kind::Map(_, item) => item,
        _ => ty,
    }
}

fn int32(number: i64) -> Converted {
    number.try_into().map(Value::Int32).map_err(|_| CodecError::new(format!("{number} is out of range")))
}

fn mismatch(value: &Value) -> CodecError {
    CodecError::new(format!("a value of type {} does not fit the schema", value.kind_name()))
}

/// `None` if the kinds do not match.
fn scalar(from: &Kind, to: &Kind, value: &Value) -> Option<Converted> {
    Some(Ok(match (from, to, value) {
        (Kind::Enum(symbols), _, Value::Enum(position)) => {
            return scalar(&Kind::String, to, &Value::String(symbols.symbols().get(*position)?.clone()));
        }
        (Kind::Enum(_), Kind::String, Value::Int32(number)) => Value::String(number.to_string()),
        (_, Kind::Enum(symbols), Value::String(symbol)) => {
            let unknown = || CodecError::new(format!("the text is not a symbol of {}", symbols.name()));
            return Some(symbols.position(symbol).map(Value::Enum).ok_or_else(unknown));
        }
        (_, Kind::Any, _)
        | (_, Kind::Boolean, Value::Boolean(_))
        | (_, Kind::Float32, Value::Float32(_))
        | (_, Kind::Float64, Value::Float64(_))
        | (_, Kind::String, Value::String(_))
        | (_, Kind::Bytes, Value::Bytes(_))
        | (_, Kind::Decimal { .. }, Value::Decimal(_)) => value.clone(),
        (_, Kind::Float64, Value::Float32(number)) => Value::Float64((*number).into()),
        (Kind::Any, Kind::Float32, Value::Float64(number)) => Value::Float32(*number as f32),
        (Kind::Decimal { scale, .. }, Kind::Bytes, Value::Decimal(number)) => {
            return Some(number.fit(None, *scale).map(|number| Value::Bytes(number.to_be_bytes().into())));
        }
        (_, Kind::Decimal { scale, .. }, Value::Bytes(bytes)) => {
            return Some(Decimal::from_be_bytes(bytes, *scale).map(Value::Decimal));
        }
        _ => return integer(to, value),
    }))
}

fn integer(to: &Kind, value: &Value) -> Option<Converted> {
    let number: i64 = match (value, to) {
        (Value::Int8(number), _) => (*number).into(),
        (Value::Int16(number), _) => (*number).into(),
        (Value::Int32(number), _)
        | (Value::Date(number), Kind::Date | Kind::Int32 | Kind::Int64)
        | (Value::Time(number), Kind::Time | Kind::Int32 | Kind::Int64) => (*number).into(),
        (Value::Int64(number), _) | (Value::Timestamp(number), Kind::Timestamp | Kind::Int64) => *number,
        _ => return None,
    };
    let converted = match to {
        Kind::Int8 => number.try_into().map(Value::Int8),
        Kind::Int16 => number.try_into().map(Value::Int16),
        Kind::Int32 => number.try_into().map(Value::Int32),
        Kind::Date => number.try_into().map(Value::Date),
        Kind::Time => number.try_into().map(Value::Time),
        Kind::Int64 => Ok(Value::Int64(number)),
        Kind::Timestamp => Ok(Value::Timestamp(number)),
        Kind::Float32 => Ok(Value::Float32(number as f32)),
        Kind::Float64 => Ok(Value::Float64(number as f64)),
        Kind::Decimal { .. } => Ok(Value::Decimal(i128::from(number).into())),
        _ => return None,
    };
    Some(converted.map_err(|_| CodecError::new(format!("{number} is out of range"))))
}

fn is_identity(from: &Schema, to: &Schema, rules: Rules) -> bool {
    let mut pending = vec![(from.root(), to.root())];
    let mut seen = BTreeSet::new();
    while let Some((a, b)) = pending.pop() {
        let has_default =
            rules.replaces_null_with_default && a.default.as_ref().is_some_and(|default| *default != Value::Null);
        if a.optional && (has_default || !b.optional) {
            return false;
        }

        match (&a.kind, &b.kind) {
            (Kind::Array(a), Kind::Array(b)) => pending.push((a, b)),
            (Kind::Map(a, x), Kind::Map(b, y)) => pending.extend([(&**a, &**b), (x, y)]),
            (Kind::Struct(a), Kind::Struct(b)) if !seen.insert((*a, *b)) => {}
            (Kind::Struct(a), Kind::Struct(b))
                if !rules.is_by_name && from[*a].fields().len() == to[*b].fields().len() =>
            {
                pending.extend(from[*a].fields().iter().zip(to[*b].fields()).map(|(a, b)| (&a.ty, &b.ty)));
            }
            (Kind::Struct(_) | Kind::Union(_), _) => return false,
            (Kind::Decimal { .. }, Kind::Decimal { .. }) => {}
            (a, b) if a != b => return false,
            _ => {}
        }
    }
    true
}
