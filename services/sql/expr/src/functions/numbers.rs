//! Arithmetic and mathematics.
//!
//! In a signature, `N` is the common numeric type of its arguments. An *exact* number is an integer or a decimal.

use highwater_sql_syntax::{Result, Type, fail};

use super::{Function, strict, string};
use crate::compile::Args;
use crate::decimal::{self, overflow};
use crate::value::{self, Text, compare};
use crate::{Value, cast};

const BINARY: &str = "N, N -> N";
const REAL: &str = "DOUBLE -> DOUBLE";

#[derive(Clone, Copy)]
enum Rounding {
    Nearest,
    Up,
    Down,
    TowardZero,
}

pub(super) const TABLE: &[Function] = &[
    strict("+", "N, N -> N | STRING, STRING -> STRING", "The sum, or both strings joined.", |a| match a.get(0) {
        Value::String(text) => string([text, a.text(1)].concat()),
        _ => binary('+', a),
    }),
    strict("-", BINARY, "The difference.", |a| binary('-', a)),
    strict("*", BINARY, "The product.", |a| binary('*', a)),
    strict("/", BINARY, "The quotient. That of integers is truncated.", |a| binary('/', a)),
    strict("%", BINARY, "The remainder, with the sign of the dividend.", |a| binary('%', a)),
    strict("NEGATE", "N -> N", "`-a`.", negate),
    strict("ABS", "N -> N", "The absolute value.", |a| if sign(a)? < 0 { negate(a) } else { Ok(a.get(0).clone()) }),
    strict("SIGN", "N -> INT", "-1, 0 or 1.", |a| sign(a).map(Value::Int32)),
    strict(
        "ROUND",
        "N -> BIGINT | N, INT -> N",
        "Rounds to an integer or to some places; a half away from zero.",
        |a| round(a, Rounding::Nearest),
    ),
    strict("TRUNC", "N -> BIGINT | N, INT -> N", "Rounds toward zero.", |a| round(a, Rounding::TowardZero)),
    strict("CEIL", "N -> N", "Rounds up to an integer.", |a| round(a, Rounding::Up)),
    strict("FLOOR", "N -> N", "Rounds down to an integer.", |a| round(a, Rounding::Down)),
    strict("EXP", REAL, "e to this power.", |a| real(a, f64::exp)),
    strict("LN", REAL, "The natural logarithm.", |a| real(a, f64::ln)),
    strict(
        "LOG",
        "DOUBLE, DOUBLE? -> DOUBLE",
        "The natural logarithm, or that of the second to the first as its base.",
        |a| Ok(Value::Float64(if a.has(1) { a.double(1).log(a.double(0)) } else { a.double(0).ln() })),
    ),
    strict("POWER", "DOUBLE, DOUBLE -> DOUBLE", "The first to the power of the second.", |a| {
        real(a, |base| base.powf(a.double(1)))
    }),
    strict("SQRT", REAL, "The square root.", |a| real(a, f64::sqrt)),
    strict("CBRT", REAL, "The cube root.", |a| real(a, f64::cbrt)),
    strict("PI", "-> DOUBLE", "π.", |_| Ok(Value::Float64(std::f64::consts::PI))),
    strict("RANDOM", "-> DOUBLE", "A random number from 0 to below 1.", |a| {
        Ok(Value::Float64((a.about.environment.random() >> 11) as f64 / (1_u64 << 53) as f64))
    }),
    strict("SIN", REAL, "The sine of radians.", |a| real(a, f64::sin)),
    strict("COS", REAL, "The cosine.", |a| real(a, f64::cos)),
    strict("TAN", REAL, "The tangent.", |a| real(a, f64::tan)),
    strict("COT", REAL, "The cotangent.", |a| real(a, |angle| angle.tan().recip())),
    strict("ASIN", REAL, "The inverse sine.", |a| real(a, f64::asin)),
    strict("ACOS", REAL, "The inverse cosine.", |a| real(a, f64::acos)),
    strict("ATAN", REAL, "The inverse tangent.", |a| real(a, f64::atan)),
    strict("ATAN2", "DOUBLE, DOUBLE -> DOUBLE", "The angle of a point, given y and x.", |a| {
        real(a, |y| y.atan2(a.double(1)))
    }),
    strict("SINH", REAL, "The hyperbolic sine.", |a| real(a, f64::sinh)),
    strict("COSH", REAL, "The hyperbolic cosine.", |a| real(a, f64::cosh)),
    strict("TANH", REAL, "The hyperbolic tangent.", |a| real(a, f64::tanh)),
    strict("DEGREES", REAL, "Radians as degrees.", |a| real(a, f64::to_degrees)),
    strict("RADIANS", REAL, "Degrees as radians.", |a| real(a, f64::to_radians)),
    strict(
        "GEO_DISTANCE",
        "DOUBLE, DOUBLE, DOUBLE, DOUBLE, STRING? -> DOUBLE",
        "The great-circle distance of two latitudes and longitudes, in `'KM'` (the default) or `'MILES'`.",
        geo_distance,
    ),
];

/// Applies an arithmetic operator to numbers, for a result of `ty`.
pub(crate) fn calculate(operator: char, one: &Value, other: &Value, ty: &Type) -> Result<Value> {
    if let (Value::Float64(a), Value::Float64(b)) = (one, other) {
        return Ok(Value::Float64(match operator {
            '+' => a + b,
            '-' => a - b,
            '*' => a * b,
            '/' => a / b,
            _ => a % b,
        }));
    }
    if matches!(operator, '/' | '%') && decimal::parts(other)?.0 == 0 {
        fail!("division by zero");
    }
    let Some((a, b)) = value::integer(one).zip(value::integer(other)) else {
        return decimal::calculate(operator, one, other, ty);
    };
    let result = match operator {
        '+' => a.checked_add(b),
        '-' => a.checked_sub(b),
        '*' => a.checked_mul(b),
        '/' => a.checked_div(b),
        _ => Some(a.wrapping_rem(b)),
    };
    let fitted = if *ty == Type::Int {
        result.and_then(|number| number.try_into().ok()).map(Value::Int32)
    } else {
        result.map(Value::Int64)
    };
    fitted.ok_or_else(overflow)
}

fn binary(operator: char, args: &Args<'_>) -> Result<Value> {
    calculate(operator, args.get(0), args.get(1), &args.about.ty)
}

fn zero(args: &Args<'_>) -> Result<Value> {
    cast(Value::Int32(0), &Type::Int, &args.about.arg_types[0])
}

fn negate(args: &Args<'_>) -> Result<Value> {
    match args.get(0) {
        Value::Float64(number) => Ok(Value::Float64(-number)),
        exact => calculate('-', &zero(args)?, exact, &args.about.ty),
    }
}

fn sign(args: &Args<'_>) -> Result<i32> {
    Ok(compare(args.get(0), &zero(args)?) as i32)
}

fn real(args: &Args<'_>, function: impl Fn(f64) -> f64) -> Result<Value> {
    Ok(Value::Float64(function(args.double(0))))
}

/// A double is rounded as the digits that it prints, so 2.675 becomes 2.68.
fn round(args: &Args<'_>, rounding: Rounding) -> Result<Value> {
    let value = args.get(0);
    let from = &args.about.arg_types[0];
    let to = &args.about.ty;
    let exact = match value {
        Value::Float64(number) if number.is_finite() => {
            Value::Decimal(format!("{number:e}").parse().map_err(|_| overflow())?)
        }
        Value::Float64(_) => return cast(value.clone(), from, to),
        exact => exact.clone(),
    };

    let (unscaled, scale) = decimal::parts(&exact)?;
    let dropped = (i64::from(scale) - args.long(1).clamp(-400, 400)) as i32;
    if dropped <= 0 {
        return cast(value.clone(), from, to);
    }

    let factor = 10_i128.checked_pow(dropped.unsigned_abs()).unwrap_or(i128::MAX);
    let kept = match rounding {
        Rounding::Nearest => decimal::shift(unscaled, -dropped)?,
        Rounding::Up => -(-unscaled).div_euclid(factor),
        Rounding::Down => unscaled.div_euclid(factor),
        Rounding::TowardZero => unscaled / factor,
    };
    cast::parse(&Text(&decimal::new(kept, scale - dropped), to).to_string(), to)
}

/// By the haversine formula, on a sphere with the earth's mean radius.
fn geo_distance(args: &Args<'_>) -> Result<Value> {
    let radius = match args.text(4).to_ascii_uppercase().as_str() {
        "" | "KM" | "KILOMETER" | "KILOMETERS" | "KILOMETRE" | "KILOMETRES" => 6371.0,
        "MI" | "MILE" | "MILES" => 3959.0,
        _ => fail!("the unit must be KM or MILES"),
    };
    let [latitude, longitude, other_latitude, other_longitude] = [0, 1, 2, 3].map(|index| args.double(index));
    if latitude.abs().max(other_latitude.abs()) > 90.0 || longitude.abs().max(other_longitude.abs()) > 180.0 {
        fail!("a latitude is from -90 to 90, and a longitude from -180 to 180");
    }
    let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
    let cosine = latitude.to_radians().cos();
    let other_cosine = other_latitude.to_radians().cos();
    let sum = haversine(other_latitude - latitude) + haversine(other_longitude - longitude) * cosine * other_cosine;
    Ok(Value::Float64(2.0 * sum.sqrt().asin() * radius))
}
