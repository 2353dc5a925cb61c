//! Casts among numbers and booleans, and from and to text. `functions` has those of times and JSON.

use std::sync::Arc;

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, ListArray, StringArray, new_empty_array};
use datafusion::arrow::compute::cast as arrow_cast;
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Float32Type, Float64Type, i256};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{cast as library_cast, lit};

use super::numeric::{self, Digits};
use super::{Type, Typed, Typing, check_batch_bytes, out_of_range};
use crate::types::{from_text, to_text};
use crate::{Result, SqlState};

/// The largest integer, and the largest power of ten, up to which a `float8` holds all exactly.
const EXACT_INTEGER_MAX: u128 = 1 << f64::MANTISSA_DIGITS;
const EXACT_EXPONENT_MAX: i32 = 22;

/// How the values of one type become those of another.
enum Conversion {
    /// Arrow's cast has PostgreSQL's result.
    Arrow,
    Exact,
    FloatToInteger,
    FloatToNumeric,
    NumericToFloat,
    NarrowFloat,
    Text,
    Elements(Box<Self>, Type),
}

/// Casts a value. A constant remains a constant, so that conditions on it can become seeks and lookups.
pub(crate) fn cast(value: Typed, to: &Type) -> Result<Typed> {
    if let Typing::Parameter(inferred) = &value.typing {
        inferred.get_or_init(|| to.clone());
    }
    if value.ty == *to {
        return Ok(Typed::new(value.expr, value.ty));
    }
    if value.ty.name() == "jsonb" && to.is_integer() {
        return cast(cast(value, &Digits::INEXACT.ty())?, to);
    }
    if value.is_untyped() && value.expr.as_literal().is_some_and(ScalarValue::is_null) {
        return Ok(Typed::new(lit(ScalarValue::try_new_null(&to.data)?), to.clone()));
    }
    let Some(conversion) = Conversion::between(&value.ty, to) else {
        return Err(SqlState::CANNOT_COERCE.error(format_args!("cannot cast type {} to {to}", value.ty)));
    };

    if let Some(constant) = value.expr.as_literal() {
        match conversion.apply(&constant.to_array()?, to) {
            Ok(array) => return Ok(Typed::new(lit(ScalarValue::try_from_array(&array, 0)?), to.clone())),
            Err(error) if value.is_untyped() => return Err(error),
            // It may be in a branch that is not taken.
            Err(_) => {}
        }
    }
    // The optimiser moves only its own casts from a column to the constant that it is compared with.
    if is_widening(&value.ty, to) {
        return Ok(Typed::new(library_cast(value.expr, to.data.clone()), to.clone()));
    }
    let name = if value.ty.is_string() && !to.is_string() { "parse" } else { "cast" };
    let target = to.clone();
    Ok(Typed::call(name, vec![value], to.clone(), move |call| conversion.apply(&call.arrays[0], &target)))
}

pub(crate) fn cast_all(values: Vec<Typed>, to: &Type) -> Result<Vec<Typed>> {
    values.into_iter().map(|value| cast(value, to)).collect()
}

/// Cuts strings to a number of characters.
pub(crate) fn truncate(value: Typed, length: usize) -> Typed {
    let ty = value.ty.clone();
    Typed::call(&format!("truncate_to_{length}"), vec![value], ty, move |call| {
        let start = |text: &str| text.chars().take(length).collect::<String>();
        Ok(Arc::new(call.arrays[0].as_string::<i32>().iter().map(|text| text.map(start)).collect::<StringArray>()))
    })
}

impl Conversion {
    fn between(from: &Type, to: &Type) -> Option<Self> {
        if let (Some(from), Some(to)) = (from.element(), to.element()) {
            return Some(Self::Elements(Box::new(Self::between(&from, &to)?), to));
        }
        Some(match (from.name(), to.name()) {
            _ if from == to || from.data.is_null() || from.data.is_unsigned_integer() => Self::Arrow,
            _ if matches!(to.pg.base.name, "json" | "jsonb") => return None,
            ("bool", "int4" | "text" | "varchar") | ("int4", "bool") | ("float4", "float8") => Self::Arrow,
            (_, "text" | "varchar") if from.data.is_string() => Self::Arrow,
            ("float8", "float4") => Self::NarrowFloat,
            ("float4" | "float8", "numeric") => Self::FloatToNumeric,
            ("float4" | "float8", _) if to.is_integer() => Self::FloatToInteger,
            ("numeric", "float8") => Self::NumericToFloat,
            ("numeric", "float4") => Self::Text,
            (_, "float4" | "float8") if from.is_integer() => Self::Arrow,
            _ if (from.is_exact() && to.is_exact()) || (from.data.is_integer() && to.data.is_integer()) => Self::Exact,
            ("jsonb", name) if name == "bool" || to.is_number() => Self::Text,
            _ if from.is_string() || to.is_string() => Self::Text,
            _ => return None,
        })
    }

    fn apply(&self, array: &ArrayRef, to: &Type) -> Result<ArrayRef> {
        match self {
            Self::Arrow => Ok(arrow_cast(array, &to.data)?),
            Self::Exact => rescale(array, to),
            Self::FloatToInteger => float_to_integer(array, to),
            Self::FloatToNumeric => float_to_numeric(array, to),
            Self::NumericToFloat => Ok(numeric_to_float(array)),
            Self::NarrowFloat => narrow_float(array, to),
            Self::Text => parse_each(array.len(), to, &|row| to_text(array, row)),
            Self::Elements(conversion, element) => {
                let DataType::List(field) = &to.data else { unreachable!("a type with elements is a list") };
                let (_, offsets, values, nulls) = array.as_list::<i32>().clone().into_parts();
                let values = conversion.apply(&values, element)?;
                Ok(Arc::new(ListArray::try_new(Arc::clone(field), offsets, values, nulls)?))
            }
        }
    }
}

fn is_widening(from: &Type, to: &Type) -> bool {
    let given = Digits::of_type(&from.data);
    let wanted = Digits::of_type(&to.data);
    from.is_integer() && to.is_exact() && given.whole <= wanted.whole
}

fn rescale(array: &ArrayRef, to: &Type) -> Result<ArrayRef> {
    let exponent = Digits::of_type(&to.data).scale - Digits::of_type(array.data_type()).scale;
    let shift = |number| numeric::shift(number, exponent).ok_or_else(|| out_of_range(to));
    let digits = match array.as_primitive_opt::<Decimal256Type>() {
        Some(wide) => wide.try_unary(shift)?,
        None => numeric::unscaled(array)?.try_unary(|number| shift(i256::from_i128(number)))?,
    };
    numeric::narrow(digits, to)
}

fn float_to_integer(array: &ArrayRef, to: &Type) -> Result<ArrayRef> {
    let round =
        |number: f64| if number.is_nan() { Err(out_of_range(to)) } else { Ok(number.round_ties_even() as i128) };
    numeric::narrow(arrow_cast(array, &DataType::Float64)?.as_primitive::<Float64Type>().try_unary(round)?, to)
}

fn float_to_numeric(array: &ArrayRef, to: &Type) -> Result<ArrayRef> {
    let digits = if *array.data_type() == DataType::Float32 { f32::DIGITS } else { f64::DIGITS };
    let floats = arrow_cast(array, &DataType::Float64)?;
    let floats = floats.as_primitive::<Float64Type>();
    parse_each(floats.len(), to, &|row| {
        Ok(floats.is_valid(row).then(|| numeric::significant(floats.value(row), digits)))
    })
}

fn numeric_to_float(array: &ArrayRef) -> ArrayRef {
    let decimals = array.as_primitive::<Decimal128Type>();
    let scale = i32::from(decimals.scale());
    Arc::new(decimals.unary::<_, Float64Type>(|digits| {
        // A division gives the nearest float only if both of its operands are exact.
        if digits.unsigned_abs() <= EXACT_INTEGER_MAX && scale <= EXACT_EXPONENT_MAX {
            return digits as f64 / 10_f64.powi(scale);
        }
        format!("{digits}e{}", -scale).parse().expect("digits with an exponent are a float")
    }))
}

fn narrow_float(array: &ArrayRef, to: &Type) -> Result<ArrayRef> {
    let narrowed = array.as_primitive::<Float64Type>().try_unary::<_, Float32Type, _>(|wide| {
        let narrow = wide as f32;
        let is_lost = narrow.is_finite() != wide.is_finite() || (narrow == 0.0 && wide != 0.0);
        if is_lost { Err(out_of_range(to)) } else { Ok(narrow) }
    })?;
    Ok(Arc::new(narrowed))
}

fn parse_each(rows: usize, to: &Type, text_of: &dyn Fn(usize) -> Result<Option<String>>) -> Result<ArrayRef> {
    if rows == 0 {
        return Ok(new_empty_array(&to.data));
    }
    let field = to.field("");
    let mut values = Vec::with_capacity(rows);
    let mut bytes = 0;
    for row in 0..rows {
        let text = text_of(row)?;
        bytes += text.as_ref().map_or(0, String::len);
        check_batch_bytes(bytes)?;
        values.push(match text {
            Some(text) => from_text(&text, &field)?,
            None => ScalarValue::try_new_null(&to.data)?,
        });
    }
    Ok(ScalarValue::iter_to_array(values)?)
}
