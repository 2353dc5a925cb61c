//! `Cast`. Losing a fraction or precision is its purpose, but a number beyond the target's range is an error.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use highwater_calendar::{DAY_MS, java};
use highwater_connect_api::model::{Decimal, Kind, Schema, Type, Value};
use highwater_connect_api::{
    Data, Description, Error, Key, KeyType, Plugin, Problem, Record, Result, SchemaCache, Setup, Side, Transform,
};
use highwater_connect_converters::json::java_string;

use crate::fields::{Fields, Layout, Nulls, REPLACE_NULL, declared, in_field, part, struct_schema, take};

pub(crate) const CAST: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: key_and_value!("Cast"),
        summary: "Converts fields, or the whole key or value, to another primitive type.",
        keys: &[
            Key::new(
                "spec",
                KeyType::List,
                "Pairs `field:type`, or one type for the whole key or value. The types are `int8`, `int16`, `int32`, \
                 `int64`, `float32`, `float64`, `boolean` and `string`.",
            )
            .required(),
            REPLACE_NULL,
        ],
    },
    create: Cast::create,
};

struct Cast {
    side: Side,
    spec: Spec,
    nulls: Nulls,
    schemas: SchemaCache<Arc<Schema>>,
}

enum Spec {
    Whole(Target),
    Fields(BTreeMap<String, Target>),
}

/// A type that values can be cast to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Int8,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    Boolean,
    String,
}

const TARGETS: [(&str, Target, Kind); 8] = [
    ("int8", Target::Int8, Kind::Int8),
    ("int16", Target::Int16, Kind::Int16),
    ("int32", Target::Int32, Kind::Int32),
    ("int64", Target::Int64, Kind::Int64),
    ("float32", Target::Float32, Kind::Float32),
    ("float64", Target::Float64, Kind::Float64),
    ("boolean", Target::Boolean, Kind::Boolean),
    ("string", Target::String, Kind::String),
];

/// The texts of booleans, in any case.
const TRUE_TEXTS: [&str; 6] = ["true", "t", "yes", "y", "on", "1"];
const FALSE_TEXTS: [&str; 6] = ["false", "f", "no", "n", "off", "0"];

impl Cast {
    fn create(Setup { config, side, .. }: &Setup) -> Result<Box<dyn Transform>> {
        let pair = |item: &str| {
            let (field, target) =
                item.split_once(':').ok_or_else(|| Problem::new("spec", "must be pairs field:type, or one type"))?;
            Ok((field.trim().to_owned(), Target::named(target)?))
        };
        let spec = match config.list("spec").as_slice() {
            [target] if !target.contains(':') => Spec::Whole(Target::named(target)?),
            pairs => Spec::Fields(pairs.iter().copied().map(pair).collect::<Result<_>>()?),
        };
        Ok(Box::new(Self { side: *side, spec, nulls: Nulls::new(config), schemas: SchemaCache::default() }))
    }

    fn cast(&mut self, data: &mut Data) -> Result<()> {
        let targets = match &self.spec {
            Spec::Fields(targets) => targets,
            Spec::Whole(target) => {
                let schema = declared(data.schema.as_ref());
                data.value = target.cast(take(&mut data.value), schema.map(|schema| schema.root()))?;
                let derive = |schema| self.schemas.get(schema, || whole_schema(schema, *target)).cloned();
                data.schema = schema.map(derive).transpose()?;
                return Ok(());
            }
        };

        match Fields::of(data)? {
            Fields::Map(mut entries) => {
                for (name, target) in targets {
                    let value = entries.slot(name);
                    *value = target.cast(take(value), None).map_err(in_field(name))?;
                }
            }
            Fields::Struct(mut row) => {
                let layout = row.layout;
                row.resolve_nulls(self.nulls);
                for (name, target) in targets {
                    let Some(position) = layout.find(name) else { continue };
                    let value = &mut row.values[position];
                    let ty = &layout.fields()[position].ty;
                    *value = target.cast(take(value), Some(ty)).map_err(in_field(name))?;
                }
                data.schema = Some(self.schemas.get(layout.schema, || fields_schema(layout, targets))?.clone());
            }
        }
        Ok(())
    }
}

impl Transform for Cast {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        let data = part(&mut record, self.side);
        if !data.is_null() {
            self.cast(data)?;
        }
        Ok(Some(record))
    }
}

fn whole_schema(schema: &Schema, target: Target) -> Result<Arc<Schema>> {
    let Type { name, version, doc, parameters, .. } = schema.root().clone();
    Ok(Arc::new(Schema::new(Type { name, version, doc, parameters, ..target.cast_type(schema.root())? })))
}

fn fields_schema(layout: Layout<'_>, targets: &BTreeMap<String, Target>) -> Result<Arc<Schema>> {
    if layout.ty.default.is_some() {
        return Err(Error::data("the fields of a struct that has a default cannot be cast"));
    }

    let mut fields = layout.fields().to_vec();
    for field in &mut fields {
        if let Some(target) = targets.get(&field.name) {
            field.ty = target.cast_type(&field.ty).map_err(in_field(&field.name))?;
        }
    }
    struct_schema(layout.schema, layout.name(), layout.ty.clone(), fields)
}

impl Target {
    fn named(name: &str) -> Result<Self> {
        let found = TARGETS.into_iter().find(|(own, ..)| own.eq_ignore_ascii_case(name.trim()));
        let Some((_, target, _)) = found else {
            let names = TARGETS.map(|(name, ..)| name).join(", ");
            return Err(Problem::new("spec", format_args!("a type must be one of: {names}")).into());
        };
        Ok(target)
    }

    fn describe(self) -> (&'static str, Kind) {
        let (name, _, kind) =
            TARGETS.into_iter().find(|(_, target, _)| *target == self).expect("the table has every target");
        (name, kind)
    }

    fn cast_type(self, ty: &Type) -> Result<Type> {
        let default = ty.default.clone().map(|default| self.cast(default, Some(ty))).transpose()?;
        Ok(Type { optional: ty.optional, default, ..self.describe().1.into() })
    }

    /// Converts a value, which has the type `ty` if it has a schema.
    pub fn cast(self, value: Value, ty: Option<&Type>) -> Result<Value> {
        let from = value.kind_name();
        let cast = match (value, ty.map(|ty| &ty.kind)) {
            (Value::Null, _) => Some(Value::Null),
            (Value::Enum(position), Some(Kind::Enum(symbols))) => {
                symbols.symbols().get(position).and_then(|symbol| self.parse(symbol.clone()))
            }
            (Value::String(text), _) => self.parse(text),
            (value, _) if self == Self::String => text(value).map(Value::String),
            (value, _) => match Number::new(&value) {
                Some(number) => return self.convert(&number).ok_or_else(|| self.out_of_range(from)),
                None => None,
            },
        };
        cast.ok_or_else(|| Error::data(format_args!("this {from} cannot be cast to {}", self.describe().0)))
    }

    fn parse(self, text: String) -> Option<Value> {
        Some(match self {
            Self::Int8 => Value::Int8(text.parse().ok()?),
            Self::Int16 => Value::Int16(text.parse().ok()?),
            Self::Int32 => Value::Int32(text.parse().ok()?),
            Self::Int64 => Value::Int64(text.parse().ok()?),
            Self::Float32 => Value::Float32(parse_float(&text)?),
            Self::Float64 => Value::Float64(parse_float(&text)?),
            Self::Boolean => Value::Boolean(parse_boolean(&text)?),
            Self::String => Value::String(text),
        })
    }

    /// `None` if the number is out of range.
    fn convert(self, number: &Number) -> Option<Value> {
        Some(match self {
            Self::Int8 => Value::Int8(number.whole?.try_into().ok()?),
            Self::Int16 => Value::Int16(number.whole?.try_into().ok()?),
            Self::Int32 => Value::Int32(number.whole?.try_into().ok()?),
            Self::Int64 => Value::Int64(number.whole?.try_into().ok()?),
            Self::Float32 if number.float.is_finite() == number.is_finite => Value::Float32(number.float),
            Self::Float64 if number.double.is_finite() == number.is_finite => Value::Float64(number.double),
            Self::Boolean if !number.double.is_nan() => Value::Boolean(number.double != 0.0),
            Self::Float32 | Self::Float64 | Self::Boolean | Self::String => return None,
        })
    }

    fn out_of_range(self, from: &str) -> Error {
        Error::data(format_args!("this {from} is outside the range of {}", self.describe().0))
            .with_remedy("Choose a wider type, or skip such records with errors.tolerance=all.")
    }
}

/// A number as each kind of target. None follows from another, since rounding twice is inexact.
struct Number {
    /// Without its fraction. `None` or saturated beyond 128 bits.
    whole: Option<i128>,
    float: f32,
    double: f64,
    is_finite: bool,
}

impl Number {
    fn new(value: &Value) -> Option<Self> {
        Some(match *value {
            Value::Boolean(value) => Self::integer(value.into()),
            Value::Int8(value) => Self::integer(value.into()),
            Value::Int16(value) => Self::integer(value.into()),
            Value::Int32(value) | Value::Date(value) | Value::Time(value) => Self::integer(value.into()),
            Value::Int64(value) | Value::Timestamp(value) => Self::integer(value),
            Value::Float32(value) => Self::real(value.into()),
            Value::Float64(value) => Self::real(value),
            Value::Decimal(ref decimal) => Self::decimal(decimal)?,
            _ => return None,
        })
    }

    fn integer(long: i64) -> Self {
        Self { whole: Some(long.into()), float: long as f32, double: long as f64, is_finite: true }
    }

    fn real(double: f64) -> Self {
        let is_finite = double.is_finite();
        Self { whole: is_finite.then_some(double as i128), float: double as f32, double, is_finite }
    }

    fn decimal(decimal: &Decimal) -> Option<Self> {
        let text = decimal.to_string();
        let whole = text.split('.').next()?.parse().ok();
        Some(Self { whole, float: text.parse().ok()?, double: text.parse().ok()?, is_finite: true })
    }
}

/// Java reads every text but `true` as false.
fn parse_boolean(text: &str) -> Option<bool> {
    let is_one_of = |texts: &[&str]| texts.iter().any(|known| known.eq_ignore_ascii_case(text.trim()));
    let is_true = is_one_of(&TRUE_TEXTS);
    (is_true || is_one_of(&FALSE_TEXTS)).then_some(is_true)
}

/// Java's `parseDouble`, without hexadecimal numbers and those that overflow.
fn parse_float<T: FromStr + Into<f64> + Copy>(text: &str) -> Option<T> {
    let text = text.trim_matches(|character| character <= ' ');
    if matches!(text.trim_start_matches(['+', '-']), "NaN" | "Infinity") {
        return text.parse().ok();
    }
    let digits = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text);
    digits.parse::<T>().ok().filter(|&number| number.into().is_finite())
}

fn text(value: Value) -> Option<String> {
    Some(match value {
        Value::Time(time_ms) => java::print_time(time_ms.into()),
        Value::Date(days) => java::print_date(i64::from(days) * DAY_MS),
        Value::Timestamp(epoch_ms) if epoch_ms % DAY_MS == 0 => java::print_date(epoch_ms),
        Value::Timestamp(epoch_ms) => java::print_timestamp(epoch_ms),
        Value::Array(_) | Value::Map(_) | Value::Struct(_) | Value::Enum(_) | Value::Union(..) => return None,
        _ => java_string(&Data::schemaless(value)).into_owned(),
    })
}
