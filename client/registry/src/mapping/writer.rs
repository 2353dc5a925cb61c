//! Fits a [`Datum`] to a schema.

use highwater_formats::json::{Shape, describe_kind, parse_scalar};
use highwater_formats::model::{CodecError, Decimal, Field, Kind, Schema, Struct, Type, Value};
use highwater_formats::{DEPTH_MAX, SchemaType};

use super::datum::{Datum, Origin};
use super::is_named_after;
use super::time::{self, DURATION_SECONDS_MAX, MILLISECOND_NS, SECOND_NS, Temporal};

/// The most branches that are tried for one record. Nested unions would take exponential time.
const ATTEMPTS_MAX: usize = 1 << 22;

type Result<T = Value> = std::result::Result<T, CodecError>;

pub(super) struct Writer<'a> {
    schema: &'a Schema,
    language: SchemaType,
    depth: usize,
    attempts: usize,
}

/// How well a kind suits a datum, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Suitability {
    Usual,
    Accepted,
    Other,
}

impl<'a> Writer<'a> {
    pub fn new(schema: &'a Schema, language: SchemaType) -> Self {
        Self { schema, language, depth: 0, attempts: 0 }
    }

    pub fn value(&mut self, ty: &Type, datum: &Datum) -> Result {
        let schema = self.schema;
        match (&ty.kind, datum) {
            (_, Datum::Null) if ty.optional => Ok(Value::Null),
            (Kind::Union(branches), _) if let Some(shape) = datum.shape() => self.union(branches, datum, shape),
            (Kind::Array(_) | Kind::Struct(_), Datum::Bytes(bytes)) => {
                self.value(ty, &Datum::Sequence(Datum::integers(bytes)))
            }
            (Kind::Array(element), Datum::Sequence(elements)) => {
                self.elements(std::iter::repeat(&**element), elements).map(Value::Array)
            }
            (Kind::Struct(id), Datum::Sequence(tuple)) if tuple.len() == schema[*id].fields().len() => {
                self.elements(schema[*id].fields().iter().map(|field| &field.ty), tuple).map(Value::Struct)
            }
            (Kind::Struct(id), _)
                if time::is_protobuf_duration(&schema[*id])
                    && let Some((time::DURATION_FIELDS, ns)) = time_struct(datum) =>
            {
                protobuf_duration(ns)
            }
            (Kind::Struct(id), Datum::Object(_, entries)) => self.fields(&schema[*id], entries),
            (Kind::Map(key, value), Datum::Object(_, entries)) => self.map(key, value, entries),
            _ if time::is_protobuf_timestamp(ty) => protobuf_timestamp(ty, datum),
            (_, Datum::Text(_) | Datum::Object(..))
                if let Some(temporal) = Temporal::of(ty)
                    && let Some(ns) = nanoseconds(temporal, datum) =>
            {
                scalar(&ty.kind, &Datum::Integer(ns.div_euclid(temporal.unit_ns)))
            }
            (kind, _) => scalar(kind, datum),
        }
    }

    fn part(&mut self, ty: &Type, datum: &Datum) -> Result {
        if self.depth == DEPTH_MAX {
            return Err(CodecError::too_deep());
        }
        self.depth += 1;
        let value = self.value(ty, datum);
        self.depth -= 1;
        value
    }

    fn elements<'t>(&mut self, types: impl Iterator<Item = &'t Type>, elements: &[Datum]) -> Result<Vec<Value>> {
        let mut values = Vec::with_capacity(elements.len());
        for (index, (ty, element)) in types.zip(elements).enumerate() {
            values.push(self.part(ty, element).map_err(|error| error.in_element(index))?);
        }
        Ok(values)
    }

    /// Keys go by their text, so that Avro, which has only strings, takes integers too.
    fn map(&mut self, key_type: &Type, value_type: &Type, entries: &[(Datum, Datum)]) -> Result {
        let mut values = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            let name = key.text().ok_or_else(|| mismatch(&key_type.kind, key))?;
            let value = self.part(value_type, value).map_err(|error| error.in_field(&name))?;
            values.push((parse_scalar(&key_type.kind, &name)?, value));
        }
        Ok(Value::Map(values))
    }

    fn fields(&mut self, declared: &Struct, entries: &[(Datum, Datum)]) -> Result {
        let mut given = vec![None; declared.fields().len()];
        for (index, (key, datum)) in entries.iter().enumerate() {
            let name = key.text().ok_or_else(|| mismatch(&Kind::String, key))?;
            let is_in_order = declared.fields().get(index).is_some_and(|field| field.name == name);
            let position = if is_in_order { Some(index) } else { declared.position(&name) };
            let position = position.ok_or_else(|| CodecError::new("unknown field").in_field(&name))?;
            given[position] = Some(datum);
        }

        let mut values = Vec::with_capacity(given.len());
        for (Field { name, ty }, datum) in declared.fields().iter().zip(given) {
            let value = match datum {
                Some(datum) => self.part(ty, datum),
                None => self.missing(ty),
            };
            values.push(value.map_err(|error| error.in_field(name))?);
        }
        Ok(Value::Struct(values))
    }

    fn missing(&self, ty: &Type) -> Result {
        match (&ty.default, &ty.kind, self.language) {
            (Some(default), ..) => Ok(default.clone()),
            _ if ty.optional => Ok(Value::Null),
            (None, Kind::Array(_), SchemaType::Protobuf) => Ok(Value::Array(Vec::new())),
            (None, Kind::Map(..), SchemaType::Protobuf) => Ok(Value::Map(Vec::new())),
            _ => Err(CodecError::new("a field without a default is missing")),
        }
    }

    fn union(&mut self, branches: &[Field], datum: &Datum, shape: Shape) -> Result {
        let Some((position, content)) = named_branch(branches, datum) else { return self.bare(branches, datum, shape) };

        // A map or struct whose one key is the name of a branch may be a value itself.
        let is_variant = matches!(datum, Datum::Object(Origin::Variant, _));
        if !is_variant
            && !Shape::Object.is_wrapped_in(branches)
            && let Ok(value) = self.bare(branches, datum, shape)
        {
            return Ok(value);
        }

        // So may a variant, for a record with one field of its name.
        match self.branch(branches, position, content) {
            Err(error) if is_variant => self.bare(branches, datum, shape).map_err(|_| error),
            result => result,
        }
    }

    /// The branch for a value that names none: that of a struct's own name, or else the most suitable that fits.
    fn bare(&mut self, branches: &[Field], datum: &Datum, shape: Shape) -> Result {
        if let Datum::Object(Origin::Struct(name), _) = datum
            && let Some(position) = position_of(branches, name)
            && let Ok(value) = self.branch(branches, position, datum)
        {
            return Ok(value);
        }

        let suitability = |position: &usize| Suitability::of(&branches[*position].ty.kind, shape);
        let mut candidates: Vec<usize> = (0..branches.len()).collect();
        candidates.sort_by_key(|position| (suitability(position), rounding(&branches[*position].ty.kind, datum)));

        let mut first_error = None;
        for (rank, position) in candidates.iter().enumerate() {
            match self.branch(branches, *position, datum) {
                Ok(value) if matches!(shape, Shape::Array | Shape::Object) => {
                    let rivals =
                        candidates[rank + 1..].iter().filter(|rival| suitability(rival) == suitability(position));
                    self.check_unambiguous(branches, rivals.copied(), datum)?;
                    return Ok(value);
                }
                Ok(value) => return Ok(value),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        self.check_attempts()?;
        Err(first_error.unwrap_or_else(|| CodecError::new("expected null")))
    }

    fn check_unambiguous(
        &mut self,
        branches: &[Field],
        rivals: impl Iterator<Item = usize>,
        datum: &Datum,
    ) -> Result<()> {
        for rival in rivals {
            if self.branch(branches, rival, datum).is_ok() {
                let name = &branches[rival].name;
                return Err(CodecError::new(format!(
                    "several branches of the union fit: name the variant or struct after one, such as {name}"
                )));
            }
        }
        self.check_attempts()
    }

    fn branch(&mut self, branches: &[Field], position: usize, datum: &Datum) -> Result {
        self.attempts += 1;
        self.check_attempts()?;
        Ok(Value::Union(position, Box::new(self.value(&branches[position].ty, datum)?)))
    }

    fn check_attempts(&self) -> Result<()> {
        if self.attempts > ATTEMPTS_MAX {
            return Err(CodecError::new(
                "too many branches of unions were tried: name the variants after their branches",
            ));
        }
        Ok(())
    }
}

impl Suitability {
    fn of(kind: &Kind, shape: Shape) -> Self {
        if shape.is_usual_for(kind) {
            Self::Usual
        } else if shape.is_accepted_for(kind) || (shape == Shape::Array && *kind == Kind::Bytes) {
            Self::Accepted
        } else {
            Self::Other
        }
    }
}

/// Ranks a branch by how much it may round a number, from 0 for not at all.
fn rounding(kind: &Kind, datum: &Datum) -> u8 {
    match (kind, datum) {
        (Kind::Float32, Datum::Float32 { .. }) => 0,
        (Kind::Float32, _) => 2,
        (Kind::Float64, &Datum::Integer(number)) if number as f64 as i128 != number => 1,
        _ => 0,
    }
}

/// The branch and its content, for a variant or `{"branch": value}`.
fn named_branch<'d>(branches: &[Field], datum: &'d Datum) -> Option<(usize, &'d Datum)> {
    let Datum::Object(origin, entries) = datum else { return None };
    let [(Datum::Text(name), content)] = &entries[..] else { return None };
    let position = match origin {
        Origin::Variant => position_of(branches, name),
        Origin::Map | Origin::Struct(_) => branches.iter().position(|branch| branch.name == *name),
    };
    Some((position?, content))
}

/// The branch of exactly this name, or else the only one with a similar name.
fn position_of(branches: &[Field], name: &str) -> Option<usize> {
    if let Some(exact) = branches.iter().position(|branch| branch.name == name) {
        return Some(exact);
    }
    let mut similar = (0..branches.len()).filter(|position| is_named_after(name, &branches[*position].name));
    let first = similar.next()?;
    similar.next().is_none().then_some(first)
}

fn scalar(kind: &Kind, datum: &Datum) -> Result {
    let value = match (kind, datum) {
        (Kind::Boolean, &Datum::Boolean(truth)) => Some(Value::Boolean(truth)),
        (Kind::Int32, &Datum::Integer(number)) => number.try_into().ok().map(Value::Int32),
        (Kind::Int64, &Datum::Integer(number)) => number.try_into().ok().map(Value::Int64),
        (Kind::Date, &Datum::Integer(days)) => days.try_into().ok().map(Value::Date),
        (Kind::Timestamp, &Datum::Integer(ms)) => ms.try_into().ok().map(Value::Timestamp),
        (Kind::Float32, &Datum::Float32 { bits }) => Some(Value::Float32(f32::from_bits(bits))),
        (Kind::Float64, &Datum::Float64 { bits }) => Some(Value::Float64(f64::from_bits(bits))),
        (Kind::String, Datum::Text(text)) => Some(Value::String(text.as_ref().to_owned())),
        (Kind::Bytes, Datum::Bytes(bytes)) => Some(Value::Bytes(bytes.clone().into())),
        (Kind::Bytes, Datum::Text(text)) if let Ok(uuid) = text.parse::<uuid::fmt::Hyphenated>() => {
            Some(Value::Bytes(uuid.as_uuid().as_bytes().to_vec().into()))
        }
        (Kind::Decimal { scale, .. }, Datum::Bytes(unscaled)) => {
            Some(Value::Decimal(Decimal::from_be_bytes(unscaled, *scale)?))
        }
        (Kind::Enum(symbols), &Datum::Integer(number)) if !symbols.is_open() => {
            usize::try_from(number).ok().filter(|position| *position < symbols.symbols().len()).map(Value::Enum)
        }
        _ => return convert(kind, datum),
    };
    value.ok_or_else(|| mismatch(kind, datum))
}

/// A scalar of another kind converts by its digits, so that `0.1_f32` is 0.1 as a double and as a decimal.
fn convert(kind: &Kind, datum: &Datum) -> Result {
    let is_accepted = datum.shape().is_some_and(|shape| shape.is_accepted_for(kind));
    let text = datum.text().filter(|_| is_accepted).ok_or_else(|| mismatch(kind, datum))?;
    match parse_scalar(kind, &text) {
        // A Protobuf decimal that declares no scale has one in each value.
        Err(_) if *kind == (Kind::Decimal { precision: None, scale: 0 }) => text.parse().map(Value::Decimal),
        parsed => parsed,
    }
}

fn protobuf_duration(ns: i128) -> Result {
    let seconds = ns / SECOND_NS;
    if seconds.abs() > DURATION_SECONDS_MAX {
        return Err(CodecError::new(format!("a Protobuf duration has at most {DURATION_SECONDS_MAX} seconds")));
    }
    Ok(Value::Struct(vec![Value::Int64(seconds as i64), Value::Int32((ns % SECOND_NS) as i32)]))
}

fn protobuf_timestamp(ty: &Type, datum: &Datum) -> Result {
    let ns = match Temporal::of(ty).and_then(|temporal| nanoseconds(temporal, datum)) {
        Some(ns) => ns,
        None if let Value::Timestamp(ms) = scalar(&Kind::Timestamp, datum)? => i128::from(ms) * MILLISECOND_NS,
        None => return Err(mismatch(&Kind::Timestamp, datum)),
    };
    time::print_instant(ns).map(Value::String).ok_or_else(|| CodecError::new("the timestamp is out of range"))
}

fn nanoseconds(temporal: Temporal, datum: &Datum) -> Option<i128> {
    time_struct(datum).map(|(_, ns)| ns).or_else(|| temporal.parse_ns(&datum.text()?))
}

/// The field names and the nanoseconds of one of [`time::STRUCTS`].
fn time_struct(datum: &Datum) -> Option<([&'static str; 2], i128)> {
    use Datum::{Integer, Text};

    let Datum::Object(_, fields) = datum else { return None };
    let [(Text(first), Integer(seconds)), (Text(second), Integer(nanos))] = &fields[..] else { return None };
    let names = time::STRUCTS.into_iter().find(|names| *names == [&**first, &**second])?;
    Some((names, seconds.checked_mul(SECOND_NS)?.checked_add(*nanos)?))
}

fn mismatch(kind: &Kind, datum: &Datum) -> CodecError {
    let found = match datum.shape() {
        None => "null".to_owned(),
        Some(Shape::Array) => "a sequence".to_owned(),
        Some(Shape::Object) => "a struct or map".to_owned(),
        Some(Shape::Boolean | Shape::Number | Shape::String) => format!("`{:.200}`", datum.text().unwrap_or_default()),
    };
    CodecError::new(format!("expected {}, found {found}", describe_kind(kind)))
}
