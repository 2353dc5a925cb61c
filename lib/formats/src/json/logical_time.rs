//! ISO 8601 for those of Avro's logical types of `long` for which the model has no kind, such as `timestamp-micros`.

use highwater_calendar::{DAY_MS, iso};

/// The number that stands for `text` in a logical type. `None` if the type would lose a part of the text.
pub(crate) fn parse(logical_type: &str, text: &str) -> Option<i64> {
    let (text, nanos) = iso::split_nanos(text)?;
    let (kind, unit) = logical_type.rsplit_once('-')?;

    let ms = match kind {
        "time" => iso::parse_time(&text)?,
        "timestamp" => iso::parse_timestamp(&text)?,
        // This rejects an offset, which a local timestamp would lose.
        "local-timestamp" => iso::parse_timestamp(&format!("{text}Z"))?,
        _ => return None,
    };

    match unit {
        "millis" if nanos == 0 => Some(ms),
        "micros" if nanos % 1000 == 0 => (i128::from(ms) * 1000 + i128::from(nanos / 1000)).try_into().ok(),
        _ => None,
    }
}

/// The inverse of [`parse`].
pub(crate) fn print(logical_type: &str, number: i64) -> Option<String> {
    let (kind, unit) = logical_type.rsplit_once('-')?;
    let (ms, micros) = if unit == "micros" { (number.div_euclid(1000), number.rem_euclid(1000)) } else { (number, 0) };

    let text = match kind {
        "time" if (0..DAY_MS).contains(&ms) => iso::print_time(ms),
        "timestamp" => iso::print_timestamp(ms),
        "local-timestamp" => iso::print_timestamp(ms).replace('Z', ""),
        _ => return None,
    };
    Some(iso::with_nanos(text, micros * 1000))
}
