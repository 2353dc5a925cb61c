//! The server's binary forms of numbers and times. Each function returns `None` for malformed input.

use highwater_calendar::Date;
use highwater_connect_api::model::Decimal;

use super::cell::clock;

/// A decimal is stored in groups of this many digits, counted from its point.
const GROUP_DIGITS: usize = 9;
/// The bytes of a group by its digits.
const GROUP_BYTES: [usize; 10] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];
/// The digits that always fit an `i128`.
const SMALL_DIGITS_MAX: usize = 38;

/// The digits of a decimal on either side of its point.
#[derive(Clone, Copy, Debug)]
pub struct DecimalLayout {
    whole: usize,
    scale: usize,
}

impl DecimalLayout {
    pub fn new(precision: u8, scale: u8) -> Option<Self> {
        Some(Self { whole: precision.checked_sub(scale)?.into(), scale: scale.into() })
    }

    pub fn bytes(self) -> usize {
        self.groups().map(|digits| GROUP_BYTES[digits]).sum()
    }

    /// The first bit is set unless the number is negative, in which case all other bits are inverted.
    pub fn read(self, mut bytes: &[u8]) -> Option<Decimal> {
        let is_negative = bytes.first()? & 0x80 == 0;
        let is_small = self.whole + self.scale <= SMALL_DIGITS_MAX;
        let mut unscaled = 0_i128;
        let mut text = String::new();

        for (index, digits) in self.groups().enumerate() {
            let width = GROUP_BYTES[digits];
            let sign_bit = if index == 0 { 1 << (8 * width - 1) } else { 0 };
            let inversion = if is_negative { (1 << (8 * width)) - 1 } else { 0 };
            let group = big_endian(bytes.split_off(..width)?) ^ sign_bit ^ inversion;
            let end = 10_u64.pow(digits as u32);
            if group >= end {
                return None;
            }
            if is_small {
                unscaled = unscaled * i128::from(end) + i128::from(group);
            } else {
                text += &format!("{group:0digits$}");
            }
        }

        if is_small {
            return Decimal::from_unscaled(if is_negative { -unscaled } else { unscaled }, self.scale as i32).ok();
        }
        format!("{}{text}e-{}", if is_negative { "-" } else { "" }, self.scale).parse().ok()
    }

    /// The digits of each group.
    fn groups(self) -> impl Iterator<Item = usize> {
        let full = std::iter::repeat_n(GROUP_DIGITS, self.whole / GROUP_DIGITS + self.scale / GROUP_DIGITS);
        let groups = [self.whole % GROUP_DIGITS].into_iter().chain(full).chain([self.scale % GROUP_DIGITS]);
        groups.filter(|digits| *digits > 0)
    }
}

pub fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |high, byte| high << 8 | u64::from(*byte))
}

pub fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |high, byte| high << 8 | u64::from(*byte))
}

/// A little-endian number in two's complement.
pub fn signed(bytes: &[u8]) -> i64 {
    let sign = if bytes.last().is_some_and(|byte| byte & 0x80 != 0) { -1 } else { 0 };
    bytes.iter().rfold(sign, |high, byte| high << 8 | i64::from(*byte))
}

/// Takes a little-endian length of `width` bytes.
pub fn take_length(bytes: &mut &[u8], width: usize) -> Option<usize> {
    little_endian(bytes.split_off(..width)?).try_into().ok()
}

/// A bit of a bitmap that starts with the lowest bit of its first byte.
pub fn has_bit(bitmap: &[u8], index: usize) -> bool {
    bitmap.get(index / 8).is_some_and(|byte| byte >> (index % 8) & 1 == 1)
}

/// The microseconds of a fraction of `width` bytes, each of which holds two digits.
pub fn fraction(number: u64, width: usize) -> Option<i64> {
    let micros = number.checked_mul(*[0, 10_000, 100, 1].get(width)?)?;
    (micros < 1_000_000).then_some(micros.cast_signed())
}

/// The microseconds of 10 bits of hours, 6 of minutes and 6 of seconds.
pub fn time(fields: u64) -> i64 {
    let fields = fields.cast_signed();
    clock(fields >> 12 & 0x3ff, fields >> 6 & 63, fields & 63)
}

/// The date and the time of 17 bits of `year * 13 + month`, 5 of the day, and 17 of the time.
pub fn date_time(fields: u64) -> (Date, i64) {
    let months = (fields >> 22 & 0x1_ffff).cast_signed();
    (Date { year: months / 13, month: months % 13, day: (fields >> 17 & 31).cast_signed() }, time(fields & 0x1_ffff))
}
