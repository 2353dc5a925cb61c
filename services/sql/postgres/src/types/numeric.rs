//! The text and binary formats of `numeric`.

use std::fmt::Display;

use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::common::ScalarValue;

use super::input::malformed;
use crate::{Error, Result, SqlState};

const NEGATIVE: u16 = 0x4000;

/// A number as it is written.
struct Digits {
    is_negative: bool,
    /// Without leading zeros.
    digits: String,
    /// How many places the point is to the left of the last digit's end.
    scale: i64,
}

impl Digits {
    fn parse(text: &str) -> Result<Self> {
        let invalid = || malformed("numeric", text);
        let signed = text.trim_ascii().to_ascii_lowercase();
        let unsigned = signed.strip_prefix(['+', '-']).unwrap_or(&signed);
        if matches!(unsigned, "nan" | "inf" | "infinity") {
            return Err(SqlState::FEATURE_NOT_SUPPORTED.error("a numeric must be finite: use double precision"));
        }

        let (mantissa, exponent) = unsigned.split_once('e').unwrap_or((unsigned, "0"));
        let exponent: i32 = exponent.parse().map_err(|_| invalid())?;
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = format!("{whole}{fraction}");
        if digits.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
            return Err(invalid());
        }

        Ok(Self {
            is_negative: signed.starts_with('-'),
            digits: digits.trim_start_matches('0').to_owned(),
            scale: fraction.len() as i64 - i64::from(exponent),
        })
    }

    /// The digits before the point.
    fn whole_count(&self) -> i64 {
        if self.digits.is_empty() { 0 } else { self.digits.len() as i64 - self.scale }
    }

    /// Rounds half away from zero. `None` on an overflow.
    fn unscaled(&self, scale: i8) -> Option<i128> {
        let Ok(kept) = usize::try_from(self.whole_count() + i64::from(scale)) else { return Some(0) };
        let digit = |position: usize| self.digits.as_bytes().get(position).map_or(0, |digit| digit - b'0');

        let mut number = 0_i128;
        for position in 0..kept {
            number = number.checked_mul(10)?.checked_add(digit(position).into())?;
        }
        let rounded = number.checked_add((digit(kept) >= 5).into())?;
        Some(if self.is_negative { -rounded } else { rounded })
    }
}

/// Reads a number, rounded to the scale of a decimal type.
pub(super) fn parse(text: &str, data_type: &DataType) -> Result<ScalarValue> {
    let (DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale)) = *data_type else {
        return parse(text, &exact_type(&[text])?);
    };
    let precision = precision.min(DECIMAL128_MAX_PRECISION);
    let fits = |number: &i128| number.abs() < 10_i128.pow(precision.into());
    let number = Digits::parse(text)?.unscaled(scale).filter(fits).ok_or_else(overflow)?;
    Ok(ScalarValue::Decimal128(Some(number), precision, scale))
}

/// The narrowest type that holds these numbers without rounding.
pub(super) fn exact_type(texts: &[&str]) -> Result<DataType> {
    let mut whole_count = 0;
    let mut scale = 0;
    for text in texts {
        let number = Digits::parse(text)?;
        whole_count = number.whole_count().max(whole_count);
        scale = number.scale.max(scale);
    }

    let precision = (whole_count + scale).max(1);
    if precision > DECIMAL128_MAX_PRECISION.into() {
        return Err(overflow());
    }
    Ok(DataType::Decimal128(precision as u8, scale as i8))
}

/// Unlike Arrow's formatting, this keeps the digits that exceed the type's precision.
pub(super) fn text(unscaled: &dyn Display, scale: i8) -> String {
    let signed = unscaled.to_string();
    let places = usize::from(scale.unsigned_abs());
    if scale <= 0 {
        return if signed == "0" { signed } else { signed + &"0".repeat(places) };
    }

    let (sign, digits) = signed.split_at(signed.starts_with('-').into());
    let digits = format!("{digits:0>0$}", places + 1);
    let (whole, fraction) = digits.split_at(digits.len() - places);
    format!("{sign}{whole}.{fraction}")
}

/// The binary format of a number in plain notation: the count of digits in base 10,000, the weight of the first, the
/// sign, the scale, and the digits.
pub(super) fn write_numeric(text: &str) -> Vec<u8> {
    let unsigned = text.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));

    // Four decimal digits make one digit, counted from the point in both directions.
    let padded =
        format!("{whole:0>0$}{fraction:0<1$}", whole.len().next_multiple_of(4), fraction.len().next_multiple_of(4));
    let digit_of = |decimals: &[u8]| decimals.iter().fold(0, |sum, decimal| sum * 10 + u16::from(decimal - b'0'));
    let digits: Vec<u16> = padded.as_bytes().chunks(4).map(digit_of).collect();

    // Zeros at either end are not sent.
    let first = digits.iter().position(|digit| *digit != 0).unwrap_or(0);
    let end = digits.iter().rposition(|digit| *digit != 0).map_or(0, |at| at + 1);

    let weight = (whole.len().div_ceil(4) as i16 - 1 - first as i16).cast_unsigned();
    let sign = if text.starts_with('-') { NEGATIVE } else { 0 };
    let head = [(end - first) as u16, weight, sign, fraction.len() as u16];
    head.iter().chain(&digits[first..end]).flat_map(|word| word.to_be_bytes()).collect()
}

/// The reverse of [`write_numeric`], for at most 40 decimal digits on each side of the point.
pub(super) fn read_numeric(bytes: &[u8]) -> Option<String> {
    let words: Vec<_> = bytes.as_chunks().0.iter().map(|pair| u16::from_be_bytes(*pair)).collect();
    let [count, weight, sign @ (0 | NEGATIVE), scale @ ..=40, digits @ ..] = &words[..] else { return None };
    if digits.len() != usize::from(*count) || digits.iter().any(|digit| *digit > 9999) {
        return None;
    }
    let weight = Some(i32::from(weight.cast_signed())).filter(|weight| *weight < 10)?;

    // `place` is the power of 10,000.
    let digit =
        |place: i32| format!("{:04}", usize::try_from(weight - place).ok().and_then(|at| digits.get(at)).unwrap_or(&0));
    let whole: String = (0..=weight.max(0)).rev().map(digit).collect();
    let fraction: String = (1..=10).map(|place| digit(-place)).collect();
    Some(format!("{}{whole}.{}", if *sign == 0 { "" } else { "-" }, &fraction[..usize::from(*scale)]))
}

fn overflow() -> Error {
    SqlState::NUMERIC_VALUE_OUT_OF_RANGE.error("numeric field overflow")
}
