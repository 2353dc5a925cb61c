//! JSON numbers that compare exactly, whatever their size and notation.

use std::cmp::Ordering;

/// The value `sign` × 0.`digits` × 10 ^ `exponent`.
pub(super) struct Number {
    sign: i8,
    exponent: i64,
    /// Without leading and trailing zeros.
    digits: String,
}

impl Number {
    /// `None` unless the text is a number in JSON's syntax, in which `007` is none.
    pub fn parse(text: &str) -> Option<Self> {
        let (sign, unsigned) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
        let exponent: i32 = exponent.parse().ok()?;

        let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        if !is_digits(whole) || !is_digits(fraction) || whole.len() > 1 && whole.starts_with('0') {
            return None;
        }

        let digits = [whole, fraction].concat();
        let significant = digits.trim_start_matches('0');
        if significant.is_empty() {
            return Some(Self { sign: 0, exponent: 0, digits: String::new() });
        }
        Some(Self {
            sign,
            exponent: i64::from(exponent) + significant.len() as i64 - fraction.len() as i64,
            digits: significant.trim_end_matches('0').to_owned(),
        })
    }

    pub fn compare(&self, other: &Self) -> Ordering {
        let magnitude = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { magnitude.reverse() } else { magnitude })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_ordered_by_their_exact_values() {
        let ascending =
            ["-1e400", "-10 -1E+1", "-9.5", "0 -0.0 0e9", "0.05 5e-2", "0.5", "9007199254740992", "9007199254740993.0"];
        let ranked = || (0..).zip(ascending).flat_map(|(rank, equal)| equal.split(' ').map(move |text| (rank, text)));
        for (left_rank, left) in ranked() {
            for (right_rank, right) in ranked() {
                let order = Number::parse(left).unwrap().compare(&Number::parse(right).unwrap());
                assert_eq!(order, i32::cmp(&left_rank, &right_rank), "{left} and {right}");
            }
        }
    }
}
