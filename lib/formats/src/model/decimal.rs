//! Exact decimal numbers.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use num_bigint::{BigInt, Sign};

use super::CodecError;

/// The most digits of a decimal, and its largest scale of either sign: converting digits takes quadratic time.
pub const DECIMAL_DIGITS_MAX: u32 = 1000;

/// The number `unscaled / 10^scale`. As with Java's `BigDecimal`, 1.0 and 1.00 are not equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decimal {
    unscaled: Unscaled,
    scale: i32,
}

/// Most numbers need no allocation. Each has one form, so the derived equality is right.
#[derive(Clone, PartialEq, Eq)]
enum Unscaled {
    Small(i64),
    /// Outside the range of `Small`.
    Big(Box<BigInt>),
}

impl Decimal {
    /// The number `unscaled / 10^scale`.
    #[inline]
    pub fn from_unscaled(unscaled: i128, scale: i32) -> Result<Self, CodecError> {
        check_scale(scale)?;
        Ok(Self { scale, ..unscaled.into() })
    }

    /// The decimal whose unscaled value is `bytes` in big-endian two's complement, as Connect and Avro store it.
    pub fn from_be_bytes(bytes: &[u8], scale: i32) -> Result<Self, CodecError> {
        if let [first, rest @ ..] = bytes
            && bytes.len() <= size_of::<i128>()
        {
            let unscaled =
                rest.iter().fold(i128::from(first.cast_signed()), |high, byte| high << 8 | i128::from(*byte));
            return Self::from_unscaled(unscaled, scale);
        }
        Self::new(BigInt::from_signed_bytes_be(bytes), scale)
    }

    /// The unscaled value in big-endian two's complement, in as few bytes as possible and at least one.
    pub fn to_be_bytes(&self) -> Vec<u8> {
        match &self.unscaled {
            Unscaled::Small(small) => {
                let sign_bits = small.leading_zeros().max(small.leading_ones()) as usize;
                small.to_be_bytes()[(sign_bits - 1) / 8..].to_vec()
            }
            Unscaled::Big(big) => big.to_signed_bytes_be(),
        }
    }

    /// The unscaled value, if it fits.
    #[inline]
    pub fn unscaled(&self) -> Option<i128> {
        match &self.unscaled {
            Unscaled::Small(small) => Some((*small).into()),
            Unscaled::Big(big) => i128::try_from(&**big).ok(),
        }
    }

    /// The digits after the point. A negative scale stands for zeros before it.
    pub fn scale(&self) -> i32 {
        self.scale
    }

    /// The digits of the unscaled value.
    pub fn precision(&self) -> u32 {
        match self.unscaled() {
            Some(unscaled) => unscaled.unsigned_abs().checked_ilog10().unwrap_or(0) + 1,
            None => self.unscaled.to_big().magnitude().to_string().len() as u32,
        }
    }

    /// The same number with `scale`. It is an error if that needs rounding, or more digits than `precision`.
    pub fn fit(&self, precision: Option<u32>, scale: i32) -> Result<Self, CodecError> {
        let fitted = if scale == self.scale { self.clone() } else { self.rescale(scale)? };
        match precision {
            Some(most) if fitted.precision() > most => {
                Err(CodecError::new(format!("{fitted} has more than {most} digits")))
            }
            _ => Ok(fitted),
        }
    }

    fn rescale(&self, scale: i32) -> Result<Self, CodecError> {
        check_scale(scale)?;
        let unscaled = &*self.unscaled.to_big();
        let factor = BigInt::from(10).pow(scale.abs_diff(self.scale));
        if scale < self.scale && (unscaled % &factor).sign() != Sign::NoSign {
            return Err(CodecError::new(format!("{self} has more than {scale} digits after the point")));
        }
        Self::new(if scale < self.scale { unscaled / factor } else { unscaled * factor }, scale)
    }

    fn new(unscaled: BigInt, scale: i32) -> Result<Self, CodecError> {
        check_scale(scale)?;
        let bits = unscaled.bits();
        let unscaled = i64::try_from(&unscaled).map_or_else(|_| Unscaled::Big(unscaled.into()), Unscaled::Small);
        let decimal = Self { unscaled, scale };
        // A digit takes less than four bits, so the first test spares the second a huge number.
        if bits > u64::from(4 * DECIMAL_DIGITS_MAX) || decimal.precision() > DECIMAL_DIGITS_MAX {
            return Err(too_long());
        }
        Ok(decimal)
    }
}

impl Unscaled {
    fn to_big(&self) -> Cow<'_, BigInt> {
        match self {
            Self::Small(small) => Cow::Owned((*small).into()),
            Self::Big(big) => Cow::Borrowed(big),
        }
    }
}

impl fmt::Debug for Unscaled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.to_big(), f)
    }
}

impl From<i128> for Decimal {
    #[inline]
    fn from(integer: i128) -> Self {
        let unscaled = i64::try_from(integer).map_or_else(|_| Unscaled::Big(Box::new(integer.into())), Unscaled::Small);
        Self { unscaled, scale: 0 }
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
        let scale = (fraction.len() as i32).saturating_sub(exponent.parse().map_err(|_| invalid())?);
        if let Ok(magnitude) = digits.parse::<i128>() {
            return Self::from_unscaled(if mantissa.starts_with('-') { -magnitude } else { magnitude }, scale);
        }
        let magnitude: BigInt = digits.parse().map_err(|_| invalid())?;
        Self::new(if mantissa.starts_with('-') { -magnitude } else { magnitude }, scale)
    }
}

/// Writes all digits and no exponent.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places = self.scale.unsigned_abs() as usize;
        if let Unscaled::Small(small) = self.unscaled
            && let Some(unit) = u32::try_from(self.scale).ok().and_then(|scale| 10_u64.checked_pow(scale))
        {
            let sign = if small < 0 { "-" } else { "" };
            let magnitude = small.unsigned_abs();
            return match places {
                0 => write!(f, "{small}"),
                _ => write!(f, "{sign}{}.{:0places$}", magnitude / unit, magnitude % unit),
            };
        }

        let unscaled = &*self.unscaled.to_big();
        if self.scale <= 0 {
            return write!(f, "{}", unscaled * BigInt::from(10).pow(places as u32));
        }
        let digits = format!("{:0>width$}", unscaled.magnitude().to_string(), width = places + 1);
        let (whole, fraction) = digits.split_at(digits.len() - places);
        write!(f, "{}{whole}.{fraction}", if unscaled.sign() == Sign::Minus { "-" } else { "" })
    }
}

#[inline]
fn check_scale(scale: i32) -> Result<(), CodecError> {
    if scale.unsigned_abs() > DECIMAL_DIGITS_MAX { Err(too_long()) } else { Ok(()) }
}

fn too_long() -> CodecError {
    CodecError::new(format!("a decimal has more than {DECIMAL_DIGITS_MAX} digits"))
}
