//! Numbers and instants in a header's text.

use highwater_calendar::java::read_number;
use highwater_calendar::{Calendar, DAY_MS, Date};
use highwater_connect_api::model::{Decimal, Kind, Value};

pub(super) type Inferred = (Kind, Value);

/// The narrowest integer type that has the number; otherwise a float if it was written with a scale, or a decimal.
pub(super) fn number(token: &str) -> Option<Inferred> {
    if !token.starts_with(|first: char| first.is_ascii_digit() || first == '+' || first == '-') {
        return None;
    }
    if let Ok(small) = token.parse() {
        return Some(integer(small));
    }

    let decimal: Decimal = token.parse().ok()?;
    let whole = decimal.fit(None, 0).ok().and_then(|whole| i64::try_from(whole.unscaled()?).ok());
    if let Some(whole) = whole {
        return Some(integer(whole));
    }

    if decimal.scale() != 0 {
        if let Ok(single) = token.parse::<f32>()
            && single.is_finite()
        {
            return Some((Kind::Float32, Value::Float32(single)));
        }
        if let Ok(double) = token.parse::<f64>()
            && double.is_finite()
        {
            return Some((Kind::Float64, Value::Float64(double)));
        }
    }
    Some((Kind::Decimal { precision: None, scale: decimal.scale() }, Value::Decimal(decimal)))
}

fn integer(number: i64) -> Inferred {
    if let Ok(narrow) = number.try_into() {
        (Kind::Int8, Value::Int8(narrow))
    } else if let Ok(narrow) = number.try_into() {
        (Kind::Int16, Value::Int16(narrow))
    } else if let Ok(narrow) = number.try_into() {
        (Kind::Int32, Value::Int32(narrow))
    } else {
        (Kind::Int64, Value::Int64(number))
    }
}

/// A date, a time or a timestamp, chosen by the text's length and read as a lenient `SimpleDateFormat` does.
pub(super) fn instant(text: &str) -> Option<Inferred> {
    let text = text.replace("\\:", ":");
    let time = |[hours, minutes, seconds, ms]: [i64; 4]| ((hours * 60 + minutes) * 60 + seconds) * 1000 + ms;

    match text.encode_utf16().count() {
        10 => {
            let [year, month, day] = fields(&text, ["-", "-", ""])?;
            let days = Calendar::Hybrid.lenient_days(Date { year, month, day });
            Some((Kind::Date, Value::Date(days.try_into().ok()?)))
        }
        13 => {
            let ms = time(fields(&text, [":", ":", ".", "Z"])?);
            Some((Kind::Time, Value::Time(ms.try_into().ok()?)))
        }
        24 => {
            let [year, month, day, rest @ ..] = fields(&text, ["-", "-", "T", ":", ":", ".", "Z"])?;
            let days = Calendar::Hybrid.lenient_days(Date { year, month, day });
            let ms = days.checked_mul(DAY_MS)?.checked_add(time(rest))?;
            Some((Kind::Timestamp, Value::Timestamp(ms)))
        }
        _ => None,
    }
}

/// Numbers, each followed by its separator.
fn fields<const N: usize>(mut text: &str, separators: [&str; N]) -> Option<[i64; N]> {
    let mut numbers = [0; N];
    for (number, separator) in numbers.iter_mut().zip(separators) {
        let (value, rest) = read_number(text.trim_start_matches([' ', '\t']))?;
        *number = value;
        text = rest.strip_prefix(separator)?;
    }
    Some(numbers)
}

/// The kind that an array takes which has values of both kinds, if there is one.
pub(super) fn wider<'a>(earlier: &'a Kind, later: &'a Kind) -> Option<&'a Kind> {
    match (rank(earlier), rank(later)) {
        (Some(first), Some(second)) => Some(if first > second { earlier } else { later }),
        _ => (std::mem::discriminant(earlier) == std::mem::discriminant(later)).then_some(later),
    }
}

fn rank(kind: &Kind) -> Option<u8> {
    match kind {
        Kind::Int8 => Some(0),
        Kind::Int16 => Some(1),
        Kind::Int32 | Kind::Date | Kind::Time => Some(2),
        Kind::Int64 | Kind::Timestamp => Some(3),
        Kind::Float32 => Some(4),
        Kind::Float64 => Some(5),
        _ => None,
    }
}

/// The value as one of `wider`, which [`wider`] has chosen. Instants do not become numbers.
pub(super) fn widen((kind, value): Inferred, wider: &Kind) -> Option<Value> {
    let number: i64 = match (&value, wider) {
        _ if kind == *wider || rank(wider).is_none() => return Some(value),
        (Value::Float32(number), _) => return Some(Value::Float64((*number).into())),
        (Value::Date(days), Kind::Timestamp) => i64::from(*days) * DAY_MS,
        (Value::Time(number), Kind::Timestamp) | (Value::Int32(number), _) => (*number).into(),
        (Value::Int8(number), _) => (*number).into(),
        (Value::Int16(number), _) => (*number).into(),
        (Value::Int64(number), _) => *number,
        _ => return None,
    };

    match wider {
        Kind::Int16 => number.try_into().ok().map(Value::Int16),
        Kind::Int32 => number.try_into().ok().map(Value::Int32),
        Kind::Date => number.try_into().ok().map(Value::Date),
        Kind::Time => number.try_into().ok().filter(|_| (0..=DAY_MS).contains(&number)).map(Value::Time),
        Kind::Timestamp => Some(Value::Timestamp(number)),
        Kind::Float32 => Some(Value::Float32(number as f32)),
        Kind::Float64 => Some(Value::Float64(number as f64)),
        _ => Some(Value::Int64(number)),
    }
}
