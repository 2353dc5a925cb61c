//! Dates, times and timestamps in ISO 8601, in the proleptic Gregorian calendar and UTC.

use crate::{Calendar, DAY_MS, Date};

/// Days since the Unix epoch as `2030-01-31`. A year outside 0 to 9999 has a sign.
pub fn print_date(days: i64) -> String {
    let Date { year, month, day } = Calendar::Gregorian.date(days);
    let year = if (0..=9999).contains(&year) { format!("{year:04}") } else { format!("{year:+05}") };
    format!("{year}-{month:02}-{day:02}")
}

/// Milliseconds since midnight as `12:00:00.000`.
pub fn print_time(ms: i64) -> String {
    format!("{:02}:{:02}:{:02}.{:03}", ms / 3_600_000, ms / 60_000 % 60, ms / 1000 % 60, ms % 1000)
}

/// Milliseconds since the Unix epoch as `2030-01-31T12:00:00.000Z`.
pub fn print_timestamp(ms: i64) -> String {
    format!("{}T{}Z", print_date(ms.div_euclid(DAY_MS)), print_time(ms.rem_euclid(DAY_MS)))
}

/// The days since the Unix epoch of a date in exactly the form of [`print_date`].
pub fn parse_date(text: &str) -> Option<i64> {
    let mut parts = text.rsplitn(3, '-');
    let day = two_digits(parts.next()?, 32)?;
    let month = two_digits(parts.next()?, 13)?;
    let year = i64::from(parts.next()?.parse::<i32>().ok()?);

    let days = Calendar::Gregorian.days(Date { year, month, day })?;
    (print_date(days) == text).then_some(days)
}

/// The milliseconds since midnight of `HH:MM:SS[.fraction]`. Digits beyond milliseconds must be zeros.
pub fn parse_time(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let (minutes, seconds) = whole.rsplit_once(':')?;

    let digits = format!("{:0<3}", fraction.trim_end_matches('0'));
    if fraction.is_empty() || digits.len() > 3 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some(parse_minutes(minutes)? + two_digits(seconds, 60)? * 1000 + digits.parse::<i64>().ok()?)
}

/// Milliseconds since the Unix epoch. A timestamp without an offset is in UTC.
pub fn parse_timestamp(text: &str) -> Option<i64> {
    let (date, rest) = text.split_once(['T', 't', ' '])?;
    let (time, zone) = rest.split_at(rest.find(['Z', 'z', '+', '-']).unwrap_or(rest.len()));
    let offset = match zone.split_at_checked(1) {
        None | Some(("Z" | "z", "")) => 0,
        Some(("+", offset)) => parse_offset(offset)?,
        Some(("-", offset)) => -parse_offset(offset)?,
        Some(_) => return None,
    };

    // The first day starts before the least 64-bit instant.
    let midnight_ms = i128::from(parse_date(date)?) * i128::from(DAY_MS);
    (midnight_ms + i128::from(parse_time(time)? - offset)).try_into().ok()
}

/// Like [`parse_timestamp`], but in nanoseconds. Digits beyond those are dropped.
pub fn parse_timestamp_ns(text: &str) -> Option<i128> {
    let (whole, rest) = text.split_once('.').unwrap_or((text, "0"));
    let zone = rest.trim_start_matches(|letter: char| letter.is_ascii_digit());
    let fraction = &rest[..rest.len() - zone.len()];
    let follows_seconds = whole.rsplit_once(['T', 't', ' ']).is_some_and(|(_, time)| parse_time(time).is_some());
    if fraction.is_empty() || zone.contains('.') || (text.contains('.') && !follows_seconds) {
        return None;
    }

    let whole_ms = parse_timestamp(&format!("{whole}{zone}"))?;
    let fraction_ns: i128 = format!("{fraction:0<9.9}").parse().ok()?;
    Some(i128::from(whole_ms) * 1_000_000 + fraction_ns)
}

/// Splits a time or a timestamp into its text in whole milliseconds, and the nanoseconds beyond those.
pub fn split_nanos(text: &str) -> Option<(String, i64)> {
    let Some((whole, rest)) = text.split_once('.') else { return Some((text.to_owned(), 0)) };
    let (fraction, zone) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    if !(1..=9).contains(&fraction.len()) {
        return None;
    }

    let digits = format!("{fraction:0<9}");
    Some((format!("{whole}.{}{zone}", &digits[..3]), digits[3..].parse().ok()?))
}

/// The inverse of [`split_nanos`], for a printed time or timestamp. It adds 0, 3 or 6 digits.
pub fn with_nanos(mut text: String, nanos: i64) -> String {
    text.insert_str(text.trim_end_matches('Z').len(), format!("{nanos:06}").trim_end_matches("000"));
    text
}

/// `HH:MM`, `HHMM` or `HH` in milliseconds.
fn parse_offset(text: &str) -> Option<i64> {
    let (hours, rest) = text.split_at_checked(2)?;
    let minutes = if rest.is_empty() { 0 } else { two_digits(rest.strip_prefix(':').unwrap_or(rest), 60)? };
    Some((two_digits(hours, 24)? * 60 + minutes) * 60_000)
}

/// `HH:MM` in milliseconds.
pub fn parse_minutes(text: &str) -> Option<i64> {
    let (hours, minutes) = text.split_once(':')?;
    Some((two_digits(hours, 24)? * 60 + two_digits(minutes, 60)?) * 60_000)
}

/// The value of a field of exactly two digits, if it is below `end`.
pub fn two_digits(text: &str, end: i64) -> Option<i64> {
    let &[tens @ b'0'..=b'9', ones @ b'0'..=b'9'] = text.as_bytes() else { return None };
    Some(i64::from((tens - b'0') * 10 + ones - b'0')).filter(|&number| number < end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_instant_survives_printing_and_parsing() {
        for (ms, text) in [
            (-1, "1969-12-31T23:59:59.999Z"),
            (i64::MAX, "+292278994-08-17T07:12:55.807Z"),
            (i64::MIN, "-292275055-05-16T16:47:04.192Z"),
        ] {
            assert_eq!(print_timestamp(ms), text);
            assert_eq!(parse_timestamp(text), Some(ms));
        }
    }

    #[test]
    fn digits_beyond_milliseconds_need_nanoseconds() {
        let text = "1970-01-01T01:00:00.0019+01";
        assert_eq!(parse_timestamp(text), None);
        assert_eq!(parse_timestamp_ns(text), Some(1_900_000));
        for misplaced in ["1970-01-01.5T00:00:00Z", "1970-01-01T00:00:00Z.5", "1970-01-01T00:00:00.1.2Z"] {
            assert_eq!(parse_timestamp_ns(misplaced), None, "{misplaced}");
        }
        assert_eq!(split_nanos(text), Some(("1970-01-01T01:00:00.001+01".to_owned(), 900_000)));
        assert_eq!(with_nanos(print_timestamp(1), 900_000), "1970-01-01T00:00:00.001900Z");
    }
}
