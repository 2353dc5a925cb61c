//! The precision, scale and rounding of `numeric`.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, Decimal128Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Int64Type, i256};
use datafusion::common::ScalarValue;

use super::{Type, Typed, out_of_range};
use crate::Result;

pub(crate) const PRECISION_MAX: i32 = 38;
/// The scale of results whose digits do not end, and of values whose scale is unknown until they are read.
pub(crate) const INEXACT_SCALE: i32 = 16;

/// The most digits that an expression has before and after the point.
#[derive(Clone, Copy, Default)]
pub(crate) struct Digits {
    pub whole: i32,
    pub scale: i32,
}

impl Digits {
    pub const INEXACT: Self = Self { whole: PRECISION_MAX, scale: INEXACT_SCALE };

    /// The digits that a value, or each of its elements, needs as a `numeric`.
    pub fn of(value: &Typed) -> Self {
        match value.expr.as_literal() {
            Some(constant) if constant.is_null() => Self::default(),
            Some(ScalarValue::Utf8(Some(text))) => {
                text.split([',', '{', '}', '"']).map(Self::of_text).fold(Self::default(), Self::max)
            }
            Some(ScalarValue::Float64(Some(number))) => Self::of_text(&significant(*number, f64::DIGITS)),
            Some(ScalarValue::Float32(Some(number))) => Self::of_text(&significant((*number).into(), f32::DIGITS)),
            Some(constant) if value.ty.is_integer() => Self::of_text(&constant.to_string()),
            _ => Self::of_type(&value.ty.data),
        }
    }

    pub fn of_type(data: &DataType) -> Self {
        match data {
            DataType::Int16 => Self { whole: 5, scale: 0 },
            DataType::Int32 => Self { whole: 10, scale: 0 },
            DataType::Int64 => Self { whole: 19, scale: 0 },
            DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale) => {
                Self { whole: i32::from(*precision) - i32::from(*scale), scale: (*scale).into() }
            }
            DataType::List(element) => Self::of_type(element.data_type()),
            _ => Self::INEXACT,
        }
    }

    pub fn of_text(text: &str) -> Self {
        let text = text.trim().trim_start_matches(['+', '-', '0']);
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let exponent = i32::from(exponent.parse::<i16>().unwrap_or(i16::MAX));
        let count = |digits: &str| i32::from(i16::try_from(digits.len()).unwrap_or(i16::MAX));
        Self { whole: (count(whole) + exponent).max(0), scale: (count(fraction) - exponent).max(0) }
    }

    pub fn max(self, other: Self) -> Self {
        Self { whole: self.whole.max(other.whole), scale: self.scale.max(other.scale) }
    }

    pub fn precision(self) -> i32 {
        self.whole + self.scale
    }

    /// The type with this scale, and as many of the whole digits as fit.
    pub fn ty(self) -> Type {
        let scale = self.scale.clamp(0, PRECISION_MAX);
        DataType::Decimal128((self.whole + scale).clamp(1, PRECISION_MAX) as u8, scale as i8).into()
    }
}

/// The same type, where a `numeric` has the digits that these values need.
pub(crate) fn fitted(ty: &Type, values: &[Typed]) -> Type {
    match ty.element() {
        _ if ty.pg.base.name != "numeric" => ty.clone(),
        Some(element) => fitted(&element, values).array(),
        None => values.iter().map(Digits::of).fold(Digits::default(), Digits::max).ty(),
    }
}

/// The same type, where a `numeric` has as many whole digits as fit.
pub(crate) fn widest(ty: Type) -> Type {
    if ty.name() == "numeric" { Digits { whole: PRECISION_MAX, ..Digits::of_type(&ty.data) }.ty() } else { ty }
}

/// The text of a float with at most this many significant digits.
pub(super) fn significant(number: f64, digits: u32) -> String {
    let rounded = format!("{number:.*e}", digits as usize - 1);
    format!("{:e}", rounded.parse().unwrap_or(number))
}

pub(super) fn power_of_ten(exponent: i32) -> Option<i256> {
    i256::from_i128(10).checked_pow(exponent.try_into().ok()?)
}

/// Multiplies by a power of ten, and rounds half away from zero.
pub(super) fn shift(number: i256, exponent: i32) -> Option<i128> {
    match exponent {
        0 => number.to_i128(),
        1.. => number.to_i128()?.checked_mul(10_i128.checked_pow(exponent.unsigned_abs())?),
        _ => divide(number, power_of_ten(-exponent)?),
    }
}

/// Divides, and rounds half away from zero.
pub(super) fn divide(dividend: i256, divisor: i256) -> Option<i128> {
    let half = divisor.checked_abs()? >> 1_u8;
    let biased = if dividend.is_negative() { dividend.checked_sub(half) } else { dividend.checked_add(half) };
    biased?.checked_div(divisor)?.to_i128()
}

/// The digits of integers or decimals, without their point.
pub(super) fn unscaled(array: &ArrayRef) -> Result<Decimal128Array> {
    match array.as_primitive_opt::<Decimal128Type>() {
        Some(decimals) => Ok(decimals.clone()),
        None => Ok(cast(array, &DataType::Int64)?.as_primitive::<Int64Type>().unary(i128::from)),
    }
}

/// The opposite of [`unscaled`]. It checks the range of the type.
pub(super) fn narrow(digits: Decimal128Array, ty: &Type) -> Result<ArrayRef> {
    if let DataType::Decimal128(precision, scale) = ty.data {
        let decimals = digits.with_precision_and_scale(precision, scale)?;
        decimals.validate_decimal_precision(precision).map_err(|_| out_of_range(ty))?;
        return Ok(Arc::new(decimals));
    }

    let range = match ty.name() {
        "int2" => i16::MIN.into()..=i16::MAX.into(),
        "int4" => i32::MIN.into()..=i32::MAX.into(),
        "int8" => i64::MIN..=i64::MAX,
        _ => 0..=u32::MAX.into(),
    };
    let checked = |number| i64::try_from(number).ok().filter(|number| range.contains(number));
    let integers = digits.try_unary::<_, Int64Type, _>(|number| checked(number).ok_or_else(|| out_of_range(ty)))?;
    Ok(cast(&integers, &ty.data)?)
}
