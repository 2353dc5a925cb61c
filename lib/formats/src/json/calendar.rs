//! Dates, times and timestamps in ISO 8601, in the proleptic Gregorian calendar and UTC.

pub(crate) const DAY_MS: i64 = 86_400_000;
/// The days from 0000-03-01 to 1970-01-01. A year that starts in March has its leap day last.
const EPOCH_DAYS: i64 = 719_468;

/// The year, the month and the day.
pub(crate) fn civil(days: i64) -> [i64; 3] {
    let since_march = days + EPOCH_DAYS;
    let estimate = (since_march * 400).div_euclid(146_097) + 1;
    let year = (estimate - 2..=estimate).rfind(|&year| year_start(year) <= since_march).expect("the estimate is close");
    let day_of_year = since_march - year_start(year);
    let month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - month_start(month) + 1;
    if month < 10 { [year, month + 3, day] } else { [year + 1, month - 9, day] }
}

/// The inverse of [`civil`], for numbers of 32 bits.
pub(crate) fn days(date @ [year, month, day]: [i64; 3]) -> Option<i64> {
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let days = year_start(year) + month_start(month) + day - 1 - EPOCH_DAYS;
    // February 30 would be a day in March.
    (civil(days) == date).then_some(days)
}

pub(super) fn print_date(days: i64) -> String {
    let [year, month, day] = civil(days);
    let year = if (0..=9999).contains(&year) { format!("{year:04}") } else { format!("{year:+05}") };
    format!("{year}-{month:02}-{day:02}")
}

pub(super) fn print_time(ms: i64) -> String {
    format!("{:02}:{:02}:{:02}.{:03}", ms / 3_600_000, ms / 60_000 % 60, ms / 1000 % 60, ms % 1000)
}

/// Milliseconds since the Unix epoch as `2030-01-31T12:00:00.000Z`.
pub fn print_timestamp(ms: i64) -> String {
    format!("{}T{}Z", print_date(ms.div_euclid(DAY_MS)), print_time(ms.rem_euclid(DAY_MS)))
}

pub(super) fn parse_date(text: &str) -> Option<i64> {
    let mut parts = text.rsplitn(3, '-');
    let (day, month) = (two_digits(parts.next()?, 32)?, two_digits(parts.next()?, 13)?);
    let year = i64::from(parts.next()?.parse::<i32>().ok()?);
    days([year, month, day]).filter(|&days| print_date(days) == text)
}

/// Digits beyond milliseconds must be zeros.
pub(super) fn parse_time(text: &str) -> Option<i64> {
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
    (i128::from(parse_date(date)?) * i128::from(DAY_MS) + i128::from(parse_time(time)? - offset)).try_into().ok()
}

/// Splits a time or a timestamp into its text in whole milliseconds, and the nanoseconds beyond those.
pub(crate) fn split_nanos(text: &str) -> Option<(String, i64)> {
    let Some((whole, rest)) = text.split_once('.') else { return Some((text.to_owned(), 0)) };
    let (fraction, zone) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    if !(1..=9).contains(&fraction.len()) {
        return None;
    }
    let digits = format!("{fraction:0<9}");
    Some((format!("{whole}.{}{zone}", &digits[..3]), digits[3..].parse().ok()?))
}

/// The inverse of [`split_nanos`], for a printed time or timestamp. It adds 0, 3 or 6 digits.
pub(crate) fn with_nanos(mut text: String, nanos: i64) -> String {
    text.insert_str(text.trim_end_matches('Z').len(), format!("{nanos:06}").trim_end_matches("000"));
    text
}

/// The value of one of Avro's logical types of `long` for which the model has no kind.
pub(crate) fn parse_logical(logical_type: &str, text: &str) -> Option<i64> {
    let (text, nanos) = split_nanos(text)?;
    let (kind, unit) = logical_type.rsplit_once('-')?;
    let ms = match kind {
        "time" => parse_time(&text)?,
        "timestamp" => parse_timestamp(&text)?,
        // This rejects an offset, which a local timestamp would lose.
        "local-timestamp" => parse_timestamp(&format!("{text}Z"))?,
        _ => return None,
    };
    match unit {
        "millis" if nanos == 0 => Some(ms),
        "micros" if nanos % 1000 == 0 => (i128::from(ms) * 1000 + i128::from(nanos / 1000)).try_into().ok(),
        _ => None,
    }
}

/// The inverse of [`parse_logical`].
pub(crate) fn print_logical(logical_type: &str, number: i64) -> Option<String> {
    let (kind, unit) = logical_type.rsplit_once('-')?;
    let (ms, micros) = if unit == "micros" { (number.div_euclid(1000), number.rem_euclid(1000)) } else { (number, 0) };
    let text = match kind {
        "time" if (0..DAY_MS).contains(&ms) => print_time(ms),
        "timestamp" => print_timestamp(ms),
        "local-timestamp" => print_timestamp(ms).replace('Z', ""),
        _ => return None,
    };
    Some(with_nanos(text, micros * 1000))
}

/// `HH:MM`, `HHMM` or `HH` in milliseconds.
fn parse_offset(text: &str) -> Option<i64> {
    let (hours, rest) = text.split_at_checked(2)?;
    let minutes = if rest.is_empty() { 0 } else { two_digits(rest.strip_prefix(':').unwrap_or(rest), 60)? };
    Some((two_digits(hours, 24)? * 60 + minutes) * 60_000)
}

/// `HH:MM` in milliseconds.
fn parse_minutes(text: &str) -> Option<i64> {
    let (hours, minutes) = text.split_once(':')?;
    Some((two_digits(hours, 24)? * 60 + two_digits(minutes, 60)?) * 60_000)
}

fn two_digits(text: &str, end: i64) -> Option<i64> {
    let &[tens @ b'0'..=b'9', ones @ b'0'..=b'9'] = text.as_bytes() else { return None };
    Some(i64::from((tens - b'0') * 10 + ones - b'0')).filter(|&number| number < end)
}

/// The days from 0000-03-01 to March 1 of `year`.
fn year_start(year: i64) -> i64 {
    year * 365 + year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400)
}

/// The days from March 1 to the month that is `month` later.
fn month_start(month: i64) -> i64 {
    (153 * month + 2) / 5
}
