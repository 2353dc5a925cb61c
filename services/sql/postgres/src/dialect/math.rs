//! The mathematical functions. Roots, powers and logarithms of a `numeric` are computed as `double precision`.

use std::sync::Arc;

use datafusion::arrow::array::{Array as _, ArrayRef, ArrowPrimitiveType, AsArray as _, PrimitiveArray};
use datafusion::arrow::datatypes::{DataType, Float64Type, i256};
use datafusion::common::ScalarValue;
use datafusion::functions::math::random;

use super::arithmetic::Arithmetic;
use super::casts::{cast, cast_all};
use super::numeric::{self, Digits, PRECISION_MAX};
use super::{Type, Typed, division_by_zero, out_of_range};
use crate::functions::scalar::Call;
use crate::{Result, SqlState};

type FloatFunction = fn(&[f64]) -> Result<f64>;

/// A call of a mathematical function; `None` if there is none of this name for these arguments.
pub(crate) fn plan(name: &str, arguments: &[Typed]) -> Result<Option<Typed>> {
    if !arguments.iter().all(|argument| argument.is_untyped() || argument.ty.is_number()) {
        return Ok(None);
    }
    let Some(ty) = Type::common(arguments) else { return Ok(None) };
    let is_numeric = ty.name() == "numeric";

    Ok(Some(match (name, arguments) {
        ("pi", []) => Typed::constant(std::f64::consts::PI.into()),
        ("random", []) => Typed::new(random().call(Vec::new()), DataType::Float64.into()),
        ("mod", [_, _]) => return Arithmetic::Remainder.plan(arguments),
        ("round" | "trunc", [number, places]) if !ty.data.is_floating() && places.ty.name() != "numeric" => {
            round(name, number, cast(places.clone(), &DataType::Int32.into())?)?
        }
        ("round" | "trunc" | "ceil" | "ceiling" | "floor", [number]) if is_numeric => {
            round(name, number, Typed::constant(0_i32.into()))?
        }
        ("sign", [_]) if is_numeric => {
            exact(name, arguments.to_vec(), Digits { whole: 1, scale: 0 }.ty(), |row| Ok(row[0].signum().into()))
        }
        ("abs", [_]) if ty.is_exact() => exact(name, arguments.to_vec(), ty, |row| Ok(row[0].checked_abs())),
        ("gcd", [_, _]) if ty.is_exact() => {
            exact(name, cast_all(arguments.to_vec(), &ty)?, ty, |row| Ok(Some(gcd(row[0], row[1]))))
        }
        ("lcm", [_, _]) if ty.is_integer() => exact(name, cast_all(arguments.to_vec(), &ty)?, ty, lcm),
        ("div", [_, _]) if ty.is_exact() => exact(name, cast_all(arguments.to_vec(), &ty)?, whole_numeric(), quotient),
        ("factorial", [_]) if ty.is_integer() => exact(name, arguments.to_vec(), whole_numeric(), factorial),
        ("width_bucket", [bounds @ .., count]) if bounds.len() == 3 && ty.is_exact() => {
            let mut arguments = cast_all(bounds.to_vec(), &ty)?;
            arguments.push(cast(count.clone(), &DataType::Int32.into())?);
            exact(name, arguments, DataType::Int32.into(), exact_bucket)
        }
        _ => return inexact(name, arguments, &ty),
    }))
}

/// A bitwise operator of two integers; `None` for other symbols and types.
pub(crate) fn bitwise(symbol: &str, operands: &[Typed]) -> Result<Option<Typed>> {
    let Some(common) = Type::common(operands).filter(Type::is_integer) else { return Ok(None) };
    let shifted = if operands[0].is_untyped() { &common } else { &operands[0].ty };
    let (ty, compute): (_, fn(i128, i128) -> i128) = match (symbol, shifted.name()) {
        ("&", _) => (&common, |left, right| left & right),
        ("|", _) => (&common, |left, right| left | right),
        ("#", _) => (&common, |left, right| left ^ right),
        ("<<", "int8") => (shifted, |bits, count| (bits as i64).wrapping_shl(count as u32).into()),
        (">>", "int8") => (shifted, |bits, count| (bits as i64).wrapping_shr(count as u32).into()),
        ("<<", _) => (shifted, |bits, count| (bits as i32).wrapping_shl(count as u32).into()),
        (">>", _) => (shifted, |bits, count| (bits as i32).wrapping_shr(count as u32).into()),
        _ => return Ok(None),
    };
    let operands = cast_all(operands.to_vec(), &common)?;
    Ok(Some(exact(symbol, operands, ty.clone(), move |row| Ok(Some(compute(row[0], row[1]))))))
}

fn whole_numeric() -> Type {
    Digits { whole: PRECISION_MAX, scale: 0 }.ty()
}

fn round(name: &str, number: &Typed, places: Typed) -> Result<Typed> {
    let digits = Digits::of(number);
    let number = cast(number.clone(), &digits.ty())?;
    let scale = match places.expr.as_literal() {
        Some(ScalarValue::Int32(Some(places))) => (*places).clamp(0, PRECISION_MAX),
        _ => digits.scale,
    };
    let divide: fn(i128, i128) -> Option<i128> = match name {
        "round" => |number, unit| numeric::divide(i256::from_i128(number), i256::from_i128(unit)),
        "trunc" => i128::checked_div,
        "floor" => i128::checked_div_euclid,
        _ => |number, unit| (-number).checked_div_euclid(unit)?.checked_neg(),
    };

    Ok(exact(name, vec![number, places], Digits { whole: digits.whole + 1, scale }.ty(), move |row| {
        let dropped = (i128::from(digits.scale) - row[1]).clamp(0, PRECISION_MAX.into());
        let unit = 10_i128.pow(dropped as u32);
        let rounded = divide(row[0], unit).and_then(|units| units.checked_mul(unit));
        Ok(rounded.and_then(|rounded| numeric::shift(i256::from_i128(rounded), scale - digits.scale)))
    }))
}

/// A function of the digits of exact numbers. It returns `None` for an overflow.
fn exact(
    name: &str,
    arguments: Vec<Typed>,
    ty: Type,
    function: impl Fn(&[i128]) -> Result<Option<i128>> + Send + Sync + 'static,
) -> Typed {
    Typed::call(name, arguments, ty, move |call| evaluate_exact(call, &function))
}

fn evaluate_exact(call: &Call, function: &dyn Fn(&[i128]) -> Result<Option<i128>>) -> Result<ArrayRef> {
    let ty = Type::of(&call.result);
    let columns = call.arrays.iter().map(numeric::unscaled).collect::<Result<Vec<_>>>()?;
    let results = map_rows(&columns, call.rows, |values| function(values)?.ok_or_else(|| out_of_range(&ty)))?;
    numeric::narrow(results, &ty)
}

/// Applies a function to each row. A row with a NULL gives NULL.
fn map_rows<T: ArrowPrimitiveType>(
    columns: &[PrimitiveArray<T>],
    rows: usize,
    function: impl Fn(&[T::Native]) -> Result<T::Native>,
) -> Result<PrimitiveArray<T>> {
    let mut results = PrimitiveArray::<T>::builder(rows);
    let mut values = Vec::new();
    for row in 0..rows {
        if columns.iter().any(|column| column.is_null(row)) {
            results.append_null();
            continue;
        }
        values.clear();
        values.extend(columns.iter().map(|column| column.value(row)));
        results.append_value(function(&values)?);
    }
    Ok(results.finish())
}

fn gcd(mut left: i128, mut right: i128) -> i128 {
    while right != 0 {
        left %= right;
        std::mem::swap(&mut left, &mut right);
    }
    left.abs()
}

fn lcm(row: &[i128]) -> Result<Option<i128>> {
    Ok((row[0] / gcd(row[0], row[1]).max(1)).checked_mul(row[1]).map(i128::abs))
}

fn quotient(row: &[i128]) -> Result<Option<i128>> {
    row[0].checked_div(row[1]).map(Some).ok_or_else(division_by_zero)
}

fn factorial(row: &[i128]) -> Result<Option<i128>> {
    require(row[0] >= 0, SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "a negative number has no factorial")?;
    Ok((1..=row[0]).try_fold(1, i128::checked_mul))
}

fn exact_bucket(row: &[i128]) -> Result<Option<i128>> {
    let &[number, first, last, count] = row else { unreachable!("width_bucket has four arguments") };
    check_buckets(count > 0 && first != last)?;

    let Some((distance, width)) = number.checked_sub(first).zip(last.checked_sub(first)) else { return Ok(None) };
    let scaled = distance.checked_mul(count * width.signum());
    Ok(scaled.map(|scaled| scaled.div_euclid(width.abs()).clamp(-1, count) + 1))
}

fn float_bucket(row: &[f64]) -> Result<f64> {
    let &[number, first, last, count] = row else { unreachable!("width_bucket has four arguments") };
    let width = last - first;
    check_buckets(count > 0.0 && width != 0.0 && width.is_finite() && !number.is_nan())?;
    Ok((count * (number - first) / width).floor().clamp(-1.0, count) + 1.0)
}

fn check_buckets(is_valid: bool) -> Result<()> {
    let message = "width_bucket needs a number, two different finite bounds and a positive count";
    require(is_valid, SqlState::INVALID_ARGUMENT_FOR_WIDTH_BUCKET_FUNCTION, message)
}

fn inexact(name: &str, arguments: &[Typed], given: &Type) -> Result<Option<Typed>> {
    let Some(function) = float_function(name, arguments.len()) else { return Ok(None) };
    let float = Type::from(DataType::Float64);
    let ty = match name {
        "sqrt" | "exp" | "ln" | "log" | "log10" | "power" | "pow" if given.name() == "numeric" => Digits::INEXACT.ty(),
        "log" if arguments.len() == 2 => Digits::INEXACT.ty(),
        "abs" if given.is_number() => given.clone(),
        "width_bucket" => DataType::Int32.into(),
        _ => float.clone(),
    };
    let arguments = cast_all(arguments.to_vec(), &float)?;
    cast(Typed::call(name, arguments, float, move |call| evaluate_floats(call, function)), &ty).map(Some)
}

fn float_function(name: &str, argument_count: usize) -> Option<FloatFunction> {
    Some(match (name, argument_count) {
        ("abs", 1) => |row| Ok(row[0].abs()),
        ("sign", 1) => |row| Ok(if row[0] == 0.0 || row[0].is_nan() { 0.0 } else { row[0].signum() }),
        ("round", 1) => |row| Ok(row[0].round_ties_even()),
        ("trunc", 1) => |row| Ok(row[0].trunc()),
        ("floor", 1) => |row| Ok(row[0].floor()),
        ("ceil" | "ceiling", 1) => |row| Ok(row[0].ceil()),
        ("sqrt", 1) => |row| check_power(row[0], 0.5).map(|()| row[0].sqrt()),
        ("cbrt", 1) => |row| Ok(row[0].cbrt()),
        ("power" | "pow", 2) => |row| check_power(row[0], row[1]).map(|()| row[0].powf(row[1])),
        ("exp", 1) => |row| Ok(row[0].exp()),
        ("ln", 1) => |row| Ok(positive(row[0])?.ln()),
        ("log" | "log10", 1) => |row| Ok(positive(row[0])?.log10()),
        ("log", 2) => |row| Ok(positive(row[1])?.log(positive(row[0])?)),
        ("degrees", 1) => |row| Ok(row[0] / 1_f64.to_radians()),
        ("radians", 1) => |row| Ok(row[0].to_radians()),
        ("sin", 1) => |row| Ok(row[0].sin()),
        ("cos", 1) => |row| Ok(row[0].cos()),
        ("tan", 1) => |row| Ok(row[0].tan()),
        ("cot", 1) => |row| Ok(row[0].tan().recip()),
        ("asin", 1) => |row| Ok(row[0].asin()),
        ("acos", 1) => |row| Ok(row[0].acos()),
        ("atan", 1) => |row| Ok(row[0].atan()),
        ("atan2", 2) => |row| Ok(row[0].atan2(row[1])),
        ("sinh", 1) => |row| Ok(row[0].sinh()),
        ("cosh", 1) => |row| Ok(row[0].cosh()),
        ("tanh", 1) => |row| Ok(row[0].tanh()),
        ("width_bucket", 4) => float_bucket,
        _ => return None,
    })
}

fn evaluate_floats(call: &Call, function: FloatFunction) -> Result<ArrayRef> {
    let columns: Vec<_> = call.arrays.iter().map(|array| array.as_primitive::<Float64Type>().clone()).collect();
    let results = map_rows(&columns, call.rows, |values| {
        let result = function(values)?;
        if !result.is_finite() && values.iter().all(|value| value.is_finite()) {
            return Err(out_of_range(&Type::of(&call.result)));
        }
        Ok(result)
    })?;
    Ok(Arc::new(results))
}

fn check_power(base: f64, exponent: f64) -> Result<()> {
    let is_undefined = (base == 0.0 && exponent < 0.0) || (base < 0.0 && exponent.fract().abs() > 0.0);
    require(!is_undefined, SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION, "the power or root is not a real number")
}

fn positive(number: f64) -> Result<f64> {
    let message = "only a positive number has a logarithm";
    require(number > 0.0 || number.is_nan(), SqlState::INVALID_ARGUMENT_FOR_LOGARITHM, message)?;
    Ok(number)
}

fn require(condition: bool, state: SqlState, message: &str) -> Result<()> {
    if condition { Ok(()) } else { Err(state.error(message)) }
}
