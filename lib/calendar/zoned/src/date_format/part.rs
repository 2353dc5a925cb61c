//! What a compiled pattern consists of, in any dialect.

use super::field::Field;
use super::offset::OffsetStyle;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Literal(String),
    Number(Number),
    /// The last two digits of a year.
    ShortYear(Field),
    /// So many digits of the fraction of a second.
    Fraction(usize),
    Name(Field, Length),
    Offset(OffsetStyle),
    /// Such as `Europe/Paris`.
    ZoneId,
    /// Such as `CET`.
    ZoneName(Length),
    /// Spaces before the next part give it this width.
    Pad(usize),
    /// The start of an optional section. One that is not closed ends with the pattern.
    Open,
    Close,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Number {
    pub field: Field,
    pub digits_min: usize,
    /// Only `DateTimeFormatter` has a limit.
    pub digits_max: usize,
    pub sign: Sign,
}

/// When a number has a sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sign {
    Never,
    IfNegative,
    /// Also if it has more than the fewest digits, as in the year `+10000`.
    IfWide,
}

/// Of a name: `J`, `Jul` or `July`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Length {
    Narrow,
    Short,
    Full,
}

/// What square brackets stand for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Brackets {
    Sections,
    Text,
}

impl Part {
    /// The field of a date or a time that it shows.
    pub fn field(&self) -> Option<Field> {
        match *self {
            Self::Number(Number { field, .. }) | Self::ShortYear(field) | Self::Name(field, _) => Some(field),
            Self::Fraction(_) => Some(Field::Nanosecond),
            Self::Literal(_) | Self::Offset(_) | Self::ZoneId | Self::ZoneName(_) => None,
            Self::Pad(_) | Self::Open | Self::Close => None,
        }
    }

    pub fn is_numeric(&self) -> bool {
        matches!(self, Self::Number(_) | Self::ShortYear(_) | Self::Fraction(_))
    }

    /// Its digits, if it always has as many.
    pub fn fixed_digits(&self) -> Option<usize> {
        match *self {
            Self::Number(Number { digits_min, digits_max, sign: Sign::Never, .. }) if digits_min == digits_max => {
                Some(digits_min)
            }
            Self::ShortYear(_) => Some(2),
            Self::Fraction(digits) => Some(digits),
            _ => None,
        }
    }

    /// Whether several values have the same name.
    pub fn is_ambiguous(&self) -> bool {
        matches!(self, Self::Name(Field::Month | Field::Weekday, Length::Narrow))
    }
}
