//! Decimals of at most 38 digits, whose unscaled values fit 128 bits. Rounding is half away from zero.

pub(crate) use highwater_formats::model::Decimal;
use highwater_sql_syntax::{DECIMAL_DIGITS_MAX, Error, Result, Type};
use num_bigint::BigInt;

use crate::Value;

/// A quotient has this many digits after the point, unless its dividend has more.
const QUOTIENT_SCALE_MAX: u8 = 12;

/// All that fit 128 bits.
static POWERS_OF_TEN: [i128; 39] = {
    let mut powers = [1; 39];
    let mut exponent = 1;
    while exponent < powers.len() {
        powers[exponent] = 10 * powers[exponent - 1];
        exponent += 1;
    }
    powers
};

/// The precision and scale that hold every value of an exact type.
pub(crate) fn digits(ty: &Type) -> Option<(u8, u8)> {
    match ty {
        Type::Int => Some((10, 0)),
        Type::BigInt => Some((19, 0)),
        Type::Decimal(precision, scale) => Some((*precision, *scale)),
        _ => None,
    }
}

/// The type with these digits before and after the point, as far as they fit.
pub(crate) fn ty(whole: u8, scale: u8) -> Type {
    Type::Decimal((whole + scale).clamp(1, DECIMAL_DIGITS_MAX), scale.min(DECIMAL_DIGITS_MAX))
}

/// The type of an arithmetic operator's result.
pub(crate) fn result_type(
    operator: &str,
    (precision, scale): (u8, u8),
    (other_precision, other_scale): (u8, u8),
) -> Type {
    let whole = precision - scale;
    let other_whole = other_precision - other_scale;
    match operator {
        "*" => ty(whole + other_whole + 1, scale + other_scale),
        "/" => ty(whole + other_scale, (scale + other_precision + 1).clamp(6, QUOTIENT_SCALE_MAX.max(scale))),
        "%" => ty(whole.min(other_whole), scale.max(other_scale)),
        _ => ty(whole.max(other_whole) + 1, scale.max(other_scale)),
    }
}

/// The unscaled value and the scale of an exact number.
#[inline]
pub(crate) fn parts(value: &Value) -> Result<(i128, i32)> {
    match value {
        Value::Decimal(number) => number.unscaled().map(|unscaled| (unscaled, number.scale())),
        other => crate::value::integer(other).map(|number| (number.into(), 0)),
    }
    .ok_or_else(overflow)
}

/// The value of `ty` that is nearest to a number.
pub(crate) fn fit((unscaled, scale): (i128, i32), ty: &Type) -> Result<Value> {
    let (precision, wanted) = digits(ty).ok_or_else(overflow)?;
    let unscaled = shift(unscaled, i32::from(wanted) - scale)?;
    if unscaled.unsigned_abs() >= POWERS_OF_TEN[usize::from(precision)].unsigned_abs() {
        return Err(Error::new(format_args!("the number does not fit {ty}")));
    }
    Ok(new(unscaled, wanted.into()))
}

pub(crate) fn new(unscaled: i128, scale: i32) -> Value {
    Value::Decimal(Decimal::from_unscaled(unscaled, scale).expect("both are within its limits"))
}

/// Reads a number with any count of digits after the point.
pub(crate) fn parse(text: &str, ty: &Type) -> Result<Value> {
    let number: Decimal = text.parse().map_err(Error::new)?;
    let plain = number.to_string();
    let (whole, fraction) = plain.split_once('.').unwrap_or((&plain, ""));

    // The surplus digits are rounded as text, half away from zero, since all digits may not fit an `i128`.
    let scale = digits(ty).map_or(0, |(_, scale)| scale.into());
    let (kept, rest) = fraction.split_at(fraction.len().min(scale));
    let unscaled: i128 = [whole, kept].concat().parse().map_err(|_| overflow())?;
    let away = i128::from(rest >= "5") * if plain.starts_with('-') { -1 } else { 1 };
    fit((unscaled.saturating_add(away), kept.len() as i32), ty)
}

/// Applies an arithmetic operator to exact numbers. The divisor is not zero.
pub(crate) fn calculate(operator: char, one: &Value, other: &Value, ty: &Type) -> Result<Value> {
    let (a, a_scale) = parts(one)?;
    let (b, b_scale) = parts(other)?;
    let scale = digits(ty).map_or(0, |(_, scale)| scale.into());
    let common = a_scale.max(b_scale);

    let aligned = || Ok::<_, Error>((shift(a, common - a_scale)?, shift(b, common - b_scale)?));
    let (unscaled, scale) = match operator {
        '*' => (a.checked_mul(b), a_scale + b_scale),
        '/' => (Some(divide(shift(a, scale + b_scale - a_scale)?, b)), scale),
        '%' => (aligned().map(|(a, b)| a.checked_rem(b))?, common),
        '+' => (aligned().map(|(a, b)| a.checked_add(b))?, common),
        _ => (aligned().map(|(a, b)| a.checked_sub(b))?, common),
    };
    fit((unscaled.ok_or_else(overflow)?, scale), ty)
}

/// Adds or subtracts decimals of one scale. The result may be [too wide](is_too_wide) for any type.
pub(crate) fn add_wide(one: &Value, other: &Value, subtracts: bool) -> Option<Value> {
    let (Value::Decimal(one), Value::Decimal(other)) = (one, other) else { return None };
    let [a, b] = [one, other].map(|number| BigInt::from_signed_bytes_be(&number.to_be_bytes()));
    let total = if subtracts { a - b } else { a + b };
    Decimal::from_be_bytes(&total.to_signed_bytes_be(), one.scale()).ok().map(Value::Decimal)
}

pub(crate) fn is_too_wide(number: &Decimal) -> bool {
    let end = POWERS_OF_TEN[usize::from(DECIMAL_DIGITS_MAX)].unsigned_abs();
    number.unscaled().is_none_or(|unscaled| unscaled.unsigned_abs() >= end)
}

/// Multiplies by a power of ten, and rounds.
pub(crate) fn shift(number: i128, places: i32) -> Result<i128> {
    match POWERS_OF_TEN.get(places.unsigned_abs() as usize).copied() {
        _ if places == 0 => Ok(number),
        factor if places < 0 || number == 0 => Ok(factor.map_or(0, |factor| divide(number, factor))),
        factor => factor.and_then(|factor| number.checked_mul(factor)).ok_or_else(overflow),
    }
}

fn divide(number: i128, divisor: i128) -> i128 {
    let is_half = (number % divisor).unsigned_abs() * 2 >= divisor.unsigned_abs();
    number / divisor + i128::from(is_half) * number.signum() * divisor.signum()
}

pub(crate) fn overflow() -> Error {
    Error::new("the number is out of range")
}
