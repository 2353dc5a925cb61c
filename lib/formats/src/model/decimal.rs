//! Exact decimal numbers.

use std::fmt;
use std::str::FromStr;

use num_bigint::{BigInt, Sign};

use super::CodecError;

/// The most digits of a decimal, and its largest scale of either sign: converting digits takes quadratic time.
pub const DECIMAL_DIGITS_MAX: u32 = 1000;

/// The number `unscaled / 10^scale`. As with Java's `BigDecimal`, 1.0 and 1.00 are not equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decimal {
    unscaled: BigInt,
    scale: i32,
}

impl Decimal {
    /// The decimal whose unscaled value is `bytes` in big-endian two's complement, as Connect and Avro store it.
    pub fn from_be_bytes(bytes: &[u8], scale: i32) -> Result<Self, CodecError> {
        Self::new(BigInt::from_signed_bytes_be(bytes), scale)
    }

    /// The unscaled value in big-endian two's complement, in as few bytes as possible and at least one.
    pub fn to_be_bytes(&self) -> Vec<u8> {
        self.unscaled.to_signed_bytes_be()
    }

    /// The unscaled value, if it fits.
    pub fn unscaled(&self) -> Option<i128> {
        i128::try_from(&self.unscaled).ok()
    }

    /// The digits after the point. A negative scale stands for zeros before it.
    pub fn scale(&self) -> i32 {
        self.scale
    }

    /// The digits of the unscaled value.
    pub fn precision(&self) -> u32 {
        match u128::try_from(self.unscaled.magnitude()) {
            Ok(small) => small.checked_ilog10().unwrap_or(0) + 1,
            Err(_) => self.unscaled.magnitude().to_string().len() as u32,
        }
    }

    /// The same number with `scale`. It is an error if that needs rounding, or more digits than `precision`.
    pub fn fit(&self, precision: Option<u32>, scale: i32) -> Result<Self, CodecError> {
        check_scale(scale)?;
        let factor = BigInt::from(10).pow(scale.abs_diff(self.scale));
        if scale < self.scale && (&self.unscaled % &factor).sign() != Sign::NoSign {
            return Err(CodecError::new(format!("{self} has more than {scale} digits after the point")));
        }
        let fitted =
            Self::new(if scale < self.scale { &self.unscaled / factor } else { &self.unscaled * factor }, scale)?;
        match precision {
            Some(most) if fitted.precision() > most => {
                Err(CodecError::new(format!("{fitted} has more than {most} digits")))
            }
            _ => Ok(fitted),
        }
    }

    fn new(unscaled: BigInt, scale: i32) -> Result<Self, CodecError> {
        check_scale(scale)?;
        let decimal = Self { unscaled, scale };
        // A digit takes less than four bits, so the first test spares the second a huge number.
        if decimal.unscaled.bits() > u64::from(4 * DECIMAL_DIGITS_MAX) || decimal.precision() > DECIMAL_DIGITS_MAX {
            return Err(too_long());
        }
        Ok(decimal)
    }
}

impl From<i128> for Decimal {
    fn from(integer: i128) -> Self {
        Self { unscaled: integer.into(), scale: 0 }
    }
}

/// Reads `-12.50` or `1.25e3`, and keeps the scale as written.
impl FromStr for Decimal {
    type Err = CodecError;

    fn from_str(text: &str) -> Result<Self, CodecError> {
        if text.len() > 3 * DECIMAL_DIGITS_MAX as usize {
            return Err(too_long());
        }
        let invalid = || CodecError::new(format!("{text:?} is not a decimal number"));
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits = [whole, fraction].concat();
        if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(invalid());
        }
        let magnitude: BigInt = digits.parse().map_err(|_| invalid())?;
        let scale = (fraction.len() as i32).saturating_sub(exponent.parse().map_err(|_| invalid())?);
        Self::new(if mantissa.starts_with('-') { -magnitude } else { magnitude }, scale)
    }
}

/// Writes all digits and no exponent.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places = self.scale.unsigned_abs() as usize;
        if self.scale <= 0 {
            return write!(f, "{}", &self.unscaled * BigInt::from(10).pow(places as u32));
        }
        let digits = format!("{:0>width$}", self.unscaled.magnitude().to_string(), width = places + 1);
        let (whole, fraction) = digits.split_at(digits.len() - places);
        write!(f, "{}{whole}.{fraction}", if self.unscaled.sign() == Sign::Minus { "-" } else { "" })
    }
}

fn check_scale(scale: i32) -> Result<(), CodecError> {
    if scale.unsigned_abs() > DECIMAL_DIGITS_MAX { Err(too_long()) } else { Ok(()) }
}

fn too_long() -> CodecError {
    CodecError::new(format!("a decimal has more than {DECIMAL_DIGITS_MAX} digits"))
}
