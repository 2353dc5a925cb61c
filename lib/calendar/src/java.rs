//! The fixed forms in which Java and Kafka Connect write a `java.util.Date`, in UTC and the hybrid calendar.
//!
//! No form has an era, so 1 BC is written like AD 1.

use crate::{Calendar, DAY_MS, Date, MONTHS, WEEKDAYS, iso, weekday, year_of_era};

/// The date of an instant, by the pattern `yyyy-MM-dd`.
pub fn print_date(epoch_ms: i64) -> String {
    let Date { year, month, day } = Calendar::Hybrid.date(epoch_ms.div_euclid(DAY_MS));
    format!("{:04}-{month:02}-{day:02}", year_of_era(year))
}

/// The time of day of an instant, by the pattern `HH:mm:ss.SSS'Z'`.
pub fn print_time(epoch_ms: i64) -> String {
    iso::print_time(epoch_ms.rem_euclid(DAY_MS)) + "Z"
}

/// An instant, by the pattern `yyyy-MM-dd'T'HH:mm:ss.SSS'Z'`.
pub fn print_timestamp(epoch_ms: i64) -> String {
    format!("{}T{}", print_date(epoch_ms), print_time(epoch_ms))
}

/// An instant as `Date.toString` writes it: `Thu Jan 01 00:00:00 UTC 1970`.
pub fn date_to_string(epoch_ms: i64) -> String {
    let days = epoch_ms.div_euclid(DAY_MS);
    let Date { year, month, day } = Calendar::Hybrid.date(days);

    let weekday = WEEKDAYS[weekday(days) as usize];
    let month = MONTHS[month as usize - 1];
    let time = print_time(epoch_ms);
    format!("{weekday:.3} {month:.3} {day:02} {time:.8} UTC {}", year_of_era(year))
}

/// Reads a numeric field as `SimpleDateFormat` does, and returns the text after it. It may be negative, and fits 32 bits.
pub fn read_number(text: &str) -> Option<(i64, &str)> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    let rest = unsigned.trim_start_matches(|character: char| character.is_ascii_digit());
    let number: i32 = text[..text.len() - rest.len()].parse().ok()?;
    Some((number.into(), rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::date::GREGORIAN_START;

    #[test]
    fn ten_days_are_missing_in_october_1582() {
        let days = |year, month, day| Calendar::Hybrid.lenient_days(Date { year, month, day });
        assert_eq!(print_date(GREGORIAN_START * DAY_MS), "1582-10-15");
        assert_eq!(date_to_string(GREGORIAN_START * DAY_MS - 1), "Thu Oct 04 23:59:59 UTC 1582");
        assert_eq!([days(1582, 10, 4), days(1970, 1, 1), days(1969, 13, 32)], [GREGORIAN_START - 1, 0, 31]);
        assert_eq!(date_to_string(i64::MAX), "Sun Aug 17 07:12:55 UTC 292278994");
        assert_eq!(date_to_string(i64::MIN), "Sun Dec 02 16:47:04 UTC 292269055");
    }
}
