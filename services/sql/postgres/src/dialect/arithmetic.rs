//! The operators of numbers.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, Decimal128Array, Float64Array};
use datafusion::arrow::compute::kernels::numeric as kernels;
use datafusion::arrow::compute::try_binary;
use datafusion::arrow::datatypes::{DataType, Float64Type, i256};
use datafusion::arrow::error::ArrowError;
use datafusion::common::ScalarValue;

use super::casts::{cast, cast_all};
use super::numeric::{self, Digits, INEXACT_SCALE, PRECISION_MAX};
use super::{Type, Typed, division_by_zero, out_of_range};
use crate::{Error, Result};

/// A product that may not fit is rounded to this scale, unless a factor has a larger one.
const PRODUCT_SCALE_MAX: i32 = 18;
/// The whole digits of a divisor that leave the scale of the quotient unchanged.
const SMALL_DIVISOR_DIGITS: i32 = 4;

/// An operation on two numbers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

impl Arithmetic {
    pub fn of_symbol(symbol: &str) -> Option<Self> {
        Some(match symbol {
            "+" => Self::Add,
            "-" => Self::Subtract,
            "*" => Self::Multiply,
            "/" => Self::Divide,
            "%" => Self::Remainder,
            _ => return None,
        })
    }

    /// Applies it to two operands. `None` if it is not defined for their types.
    pub fn plan(self, operands: &[Typed]) -> Result<Option<Typed>> {
        let Some(ty) = operand_type(operands).filter(Type::is_number) else { return Ok(None) };
        let name = format!("{self:?}").to_lowercase();

        if ty.is_integer() {
            let operands = cast_all(operands.to_vec(), &ty)?;
            return Ok(Some(Typed::call(&name, operands, ty, move |call| self.of_integers(&call.arrays))));
        }
        if ty.is_exact() {
            let own_digits = |operand: &Typed| cast(operand.clone(), &Digits::of(operand).ty());
            let operands = operands.iter().map(own_digits).collect::<Result<Vec<_>>>()?;
            let ty = self.digits(&operands).ty();
            return Ok(Some(Typed::call(&name, operands, ty.clone(), move |call| self.of_decimals(&call.arrays, &ty))));
        }
        if self == Self::Remainder {
            return Ok(None);
        }
        let wide = Type::from(DataType::Float64);
        let operands = cast_all(cast_all(operands.to_vec(), &ty)?, &wide)?;
        cast(Typed::call(&name, operands, wide, move |call| self.of_floats(&call.arrays)), &ty).map(Some)
    }

    fn digits(self, operands: &[Typed]) -> Digits {
        let left = Digits::of(&operands[0]);
        let right = Digits::of(&operands[1]);
        let wider = left.max(right);
        match self {
            Self::Add | Self::Subtract => Digits { whole: wider.whole + 1, ..wider },
            Self::Remainder => wider,
            Self::Divide => {
                // A large constant divisor moves the significant digits to the right.
                let moved = match operands[1].expr.as_literal() {
                    Some(ScalarValue::Decimal128(Some(digits), ..)) => {
                        Digits::of_text(&digits.to_string()).whole - right.scale - SMALL_DIVISOR_DIGITS
                    }
                    _ => 0,
                };
                Digits { whole: left.whole + right.scale, scale: wider.scale.max(INEXACT_SCALE + moved.max(0)) }
            }
            Self::Multiply => {
                let whole = left.whole + right.whole;
                let scale_max = (PRECISION_MAX - whole).max(PRODUCT_SCALE_MAX).max(wider.scale);
                Digits { whole, scale: (left.scale + right.scale).min(scale_max) }
            }
        }
    }

    fn of_integers(self, arrays: &[ArrayRef]) -> Result<ArrayRef> {
        let kernel = match self {
            Self::Add => kernels::add,
            Self::Subtract => kernels::sub,
            Self::Multiply => kernels::mul,
            Self::Divide => kernels::div,
            Self::Remainder => kernels::rem,
        };
        kernel(&arrays[0], &arrays[1]).map_err(|error| explain(&error, &arrays[0].data_type().clone().into()))
    }

    fn of_floats(self, arrays: &[ArrayRef]) -> Result<ArrayRef> {
        let compute = |left: f64, right: f64| {
            let result = match self {
                Self::Add => left + right,
                Self::Subtract => left - right,
                Self::Multiply => left * right,
                Self::Divide if right == 0.0 && !left.is_nan() => return Err(ArrowError::DivideByZero),
                Self::Divide => left / right,
                Self::Remainder => left % right,
            };
            if result.is_infinite() && left.is_finite() && right.is_finite() {
                return Err(overflow());
            }
            // Arrow sorts a NaN by its sign.
            Ok(if result.is_nan() { f64::NAN } else { result })
        };
        let results: Float64Array =
            try_binary(arrays[0].as_primitive::<Float64Type>(), arrays[1].as_primitive::<Float64Type>(), compute)
                .map_err(|error| explain(&error, &DataType::Float64.into()))?;
        Ok(Arc::new(results))
    }

    fn of_decimals(self, arrays: &[ArrayRef], ty: &Type) -> Result<ArrayRef> {
        let lefts = numeric::unscaled(&arrays[0])?;
        let rights = numeric::unscaled(&arrays[1])?;
        let scale = Digits::of_type(&ty.data).scale;
        let left_shift = scale - i32::from(lefts.scale());
        let right_scale = i32::from(rights.scale());

        let compute = |left: i256, right: i256| {
            let aligned = || numeric::shift(left, left_shift).zip(numeric::shift(right, scale - right_scale));
            match self {
                Self::Add => aligned().and_then(|(left, right)| left.checked_add(right)),
                Self::Subtract => aligned().and_then(|(left, right)| left.checked_sub(right)),
                Self::Remainder => aligned().and_then(|(left, right)| left.checked_rem(right)),
                Self::Multiply => numeric::shift(left.checked_mul(right)?, left_shift - right_scale),
                Self::Divide => {
                    numeric::divide(left.checked_mul(numeric::power_of_ten(left_shift + right_scale)?)?, right)
                }
            }
        };
        let checked = |left, right| {
            if right == 0 && matches!(self, Self::Divide | Self::Remainder) {
                return Err(ArrowError::DivideByZero);
            }
            compute(i256::from_i128(left), i256::from_i128(right)).ok_or_else(overflow)
        };
        let results: Decimal128Array = try_binary(&lefts, &rights, checked).map_err(|error| explain(&error, ty))?;
        numeric::narrow(results, ty)
    }
}

/// The type that an operator works in. A `real` and another kind of number meet in `double precision`.
pub(crate) fn operand_type(operands: &[Typed]) -> Option<Type> {
    let ty = Type::common(operands)?;
    let is_mixed = ty.name() == "float4" && operands.iter().any(|operand| operand.ty.is_exact());
    Some(if is_mixed { DataType::Float64.into() } else { ty })
}

pub(crate) fn negate(number: Typed) -> Typed {
    let ty = number.ty.clone();
    Typed::call("negate", vec![number], ty.clone(), move |call| {
        kernels::neg(&call.arrays[0]).map_err(|error| explain(&error, &ty))
    })
}

fn overflow() -> ArrowError {
    ArrowError::ArithmeticOverflow(String::new())
}

fn explain(error: &ArrowError, ty: &Type) -> Error {
    if matches!(error, ArrowError::DivideByZero) { division_by_zero() } else { out_of_range(ty) }
}
