//! Times on the command line.

use highwater_calendar::iso::{self, two_digits};
use highwater_calendar::{Calendar, DAY_MS, Date};

/// Milliseconds since 1970, as a number or as an RFC 3339 date and time.
pub fn parse_timestamp(text: &str) -> Result<i64, String> {
    if let Ok(ms) = text.parse() {
        return if ms >= 0 { Ok(ms) } else { Err("times before 1970 are not supported".to_owned()) };
    }
    rfc3339(text).ok_or_else(|| {
        format!("{text:?} is not a time: expected milliseconds or YYYY-MM-DDTHH:MM:SS[.fraction](Z|+HH:MM)")
    })
}

/// A time in milliseconds since 1970 as an RFC 3339 date and time in UTC.
pub fn format_timestamp(ms: i64) -> String {
    let Date { year, month, day } = Calendar::Gregorian.date(ms.div_euclid(DAY_MS));
    format!("{year:04}-{month:02}-{day:02}T{}Z", iso::print_time(ms.rem_euclid(DAY_MS)))
}

/// Unlike [`iso::parse_timestamp`], this requires an offset, and accepts a leap second and any fraction.
fn rfc3339(text: &str) -> Option<i64> {
    let (date, rest) = text.split_at_checked("YYYY-MM-DD".len())?;
    let (time, rest) = rest.strip_prefix(['T', 't', ' '])?.split_at_checked("HH:MM:SS".len())?;
    let (fraction_ms, zone) = split_fraction(rest)?;

    let days = iso::parse_date(date).filter(|days| *days >= 0)?;
    let (minutes, seconds) = time.rsplit_once(':')?;
    // A leap second counts as the second after it.
    let time_ms = iso::parse_minutes(minutes)? + two_digits(seconds, 61)? * 1000 + fraction_ms;
    Some(days * DAY_MS + time_ms - offset_ms(zone)?)
}

/// The milliseconds of a fraction, if there is one, and what follows it.
fn split_fraction(text: &str) -> Option<(i64, &str)> {
    let Some(rest) = text.strip_prefix('.') else { return Some((0, text)) };
    let len = rest.bytes().take_while(u8::is_ascii_digit).count();
    let digits: String = rest[..len].chars().chain("000".chars()).take(3).collect();
    (len > 0).then_some((digits.parse().ok()?, &rest[len..]))
}

fn offset_ms(zone: &str) -> Option<i64> {
    match zone.split_at_checked(1)? {
        ("Z" | "z", "") => Some(0),
        ("+", offset) => iso::parse_minutes(offset),
        ("-", offset) => Some(-iso::parse_minutes(offset)?),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_milliseconds_or_dates() {
        let check = |text: &str, ms: i64| assert_eq!(parse_timestamp(text), Ok(ms), "{text}");
        check("0", 0);
        check("1700000000000", 1_700_000_000_000);
        check("1970-01-01T00:00:00Z", 0);
        check("2000-02-29T12:34:56.789Z", 951_827_696_789);
        check("2023-11-14T22:13:20Z", 1_700_000_000_000);
        check("2023-11-15 00:13:20.5+02:00", 1_700_000_000_500);
        check("2023-11-14T17:13:20-05:00", 1_700_000_000_000);
        check("2100-03-01T00:00:00Z", 4_107_542_400_000);
    }

    #[test]
    fn times_are_written_as_they_are_read() {
        assert_eq!(format_timestamp(951_827_696_789), "2000-02-29T12:34:56.789Z");
        for day in 0..60_000 {
            let ms = day * DAY_MS + day * 1439;
            assert_eq!(parse_timestamp(&format_timestamp(ms)), Ok(ms), "{}", format_timestamp(ms));
        }
    }

    #[test]
    fn what_is_no_time_is_refused() {
        let wrong = [
            "",
            "-5",
            "now",
            "2023-11-14",
            "2023-11-14T22:13:20",
            "2023-13-01T00:00:00Z",
            "2023-02-29T00:00:00Z",
            "2100-02-29T00:00:00Z",
            "1969-12-31T23:59:59Z",
            "2023-11-14T24:00:00Z",
            "2023-11-14T22:13:20.Z",
            "2023-11-14T22:13:20+2:00",
            "2023-11-14T22:13:20Zjunk",
            "ü023-11-14T22:13:20Z",
        ];
        for text in wrong {
            assert!(parse_timestamp(text).is_err(), "{text}");
        }
    }
}
