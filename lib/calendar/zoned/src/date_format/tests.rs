//! What the suite `date-patterns` cannot judge, and one case of each mechanism. The expected values are Java's.

use super::Dialect::{DateTimeFormatter, Joda, SimpleDateFormat};
use super::*;

/// Monday, 2024-12-30T23:04:05.067Z, in the first week of 2025.
const INSTANT: i64 = 1_735_599_845_067;
/// 2020-07-01T12:00:00Z.
const NOON: i64 = 1_593_604_800_000;
const HOUR_MS: i64 = 3_600_000;

fn print(dialect: Dialect, pattern: &str, zone: &str, epoch_ms: i64) -> String {
    DateFormat::new(pattern, dialect, Purpose::Print).unwrap().in_zone_named(zone).unwrap().format(epoch_ms).unwrap()
}

fn parse(dialect: Dialect, pattern: &str, zone: &str, text: &str) -> Option<i64> {
    DateFormat::new(pattern, dialect, Purpose::Parse).unwrap().in_zone_named(zone).unwrap().parse(text).ok()
}

#[test]
fn each_dialect_prints_its_own_meaning() {
    let cases = [
        (DateTimeFormatter, "YYYY-ww-e S QQQ", "UTC", "2025-01-2 0 Q4"),
        (SimpleDateFormat, "YYYY-MM-dd ww S", "UTC", "2025-12-30 01 67"),
        (Joda, "YYYY-MM-dd ww S", "UTC", "2024-12-30 01 0"),
        (
            DateTimeFormatter,
            "X x xxxx O VV zzzz",
            "Asia/Kolkata",
            "+0530 +0530 +0530 GMT+5:30 Asia/Kolkata India Standard Time",
        ),
        (DateTimeFormatter, "ppH[:mm] z", "GMT+2", " 1:04 GMT+02:00"),
        (DateTimeFormatter, "z", "Etc/GMT+5", "GMT-05:00"),
        (DateTimeFormatter, "VV XXX", "Europe/Dublin", "Europe/Dublin Z"),
        (SimpleDateFormat, "EEE, d MMMM yy h 'o''clock' a z X", "UTC", "Mon, 30 December 24 11 o'clock PM UTC Z"),
        (Joda, "'day'=dd/'hour'=HH ZZ", "Asia/Kolkata", "day=31/hour=04 +05:30"),
    ];
    for (dialect, pattern, zone, expected) in cases {
        assert_eq!(print(dialect, pattern, zone, INSTANT), expected, "{pattern}");
    }
}

#[test]
fn the_name_of_an_uncommon_zone_is_an_error() {
    let cases = [
        (DateTimeFormatter, "VV for its id, or XXX for its offset"),
        (SimpleDateFormat, "XXX for its offset"),
        (Joda, "ZZZ for its id, or ZZ for its offset"),
    ];
    for (dialect, alternatives) in cases {
        let format = DateFormat::new("HH z", dialect, Purpose::Print).unwrap().in_zone_named("Asia/Taipei").unwrap();
        assert_eq!(format.format(NOON), Err(UnnamedZone { id: "Asia/Taipei".into(), alternatives }));
    }
}

/// Java reads `CST` as the time of the pattern's own zone, if that has the name.
#[test]
fn a_name_that_the_own_zone_may_have_is_not_read_as_another() {
    let cases = [
        ("UTC", "2020-07-01 06 CST", Some(NOON)),
        ("Asia/Shanghai", "2020-07-01 20 CST", Some(NOON)),
        ("Asia/Taipei", "2020-07-01 20 CST", None),
        ("Asia/Taipei", "2020-07-01 12 UTC", Some(NOON)),
    ];
    for (zone, text, expected) in cases {
        assert_eq!(parse(SimpleDateFormat, "yyyy-MM-dd HH z", zone, text), expected, "{zone}: {text}");
    }
}

#[test]
fn every_instant_is_printed() {
    let cases = [
        (SimpleDateFormat, i64::MAX, "AD 292278994-08-17"),
        (SimpleDateFormat, i64::MIN, "BC 292269055-12-02"),
        (SimpleDateFormat, -12_219_292_800_001, "AD 1582-10-04"),
        (DateTimeFormatter, i64::MAX, "AD +292278994-08-17"),
        (DateTimeFormatter, -12_219_292_800_001, "AD 1582-10-14"),
    ];
    for (dialect, epoch_ms, expected) in cases {
        assert_eq!(print(dialect, "G yyyy-MM-dd", "UTC", epoch_ms), expected);
    }
}

#[test]
fn date_time_formatter_reads_strictly() {
    let cases = [
        ("yyyy-MM-dd'T'HH:mm:ssxxxx", "2020-07-01T17:30:00+0530", Some(NOON)),
        ("EEE, dd MMM yyyy HH:mm:ss z", "Wed, 01 JUL 2020 12:00:00 GMT", Some(NOON)),
        ("EEE, dd MMM yyyy HH:mm:ss z", "Thu, 01 Jul 2020 12:00:00 GMT", None),
        ("yyyy-MM-dd HH z", "2020-07-01 05 PDT", Some(NOON)),
        ("yyyy-MM-dd HH z", "2020-07-01 05 IST", None),
        ("yyMMddHHmmssSSS", "200701120000001", Some(NOON + 1)),
        ("YYYY-'W'ww-e HH", "2020-W27-4 12", Some(NOON)),
        ("yyyy-MM-dd HH", "2020-06-30 24", Some(NOON - 12 * HOUR_MS)),
        ("yyyy-MM-dd", "2020-7-1", None),
        ("yyyy-MM-dd", "2020-07-01 ", None),
        ("HH:mm[:ss[.SSS]][XXX]", "00:01", Some(60_000)),
        ("HH:mm[:ss[.SSS]][XXX]", "01:00:02+01:00", Some(2000)),
        ("hh:mm[ a]", "01:00", None),
    ];
    for (pattern, text, expected) in cases {
        assert_eq!(parse(DateTimeFormatter, pattern, "UTC", text), expected, "{pattern}: {text}");
    }
}

/// Java takes the last day of the month, or the last week of the year.
#[test]
fn a_date_that_does_not_exist_is_an_error() {
    for text in ["2020-02-30", "2021-02-29", "2020-04-31"] {
        assert_eq!(parse(DateTimeFormatter, "yyyy-MM-dd", "UTC", text), None, "{text}");
    }
    assert_eq!(parse(DateTimeFormatter, "yyyy-MM-dd", "UTC", "2020-02-29"), Some(1_582_934_400_000));

    assert_eq!(parse(DateTimeFormatter, "YYYY-ww-e", "UTC", "2021-53-1"), None);
    assert_eq!(parse(DateTimeFormatter, "YYYY-ww-e", "UTC", "2022-53-1"), Some(1_671_926_400_000));
}

#[test]
fn simple_date_format_reads_leniently() {
    let cases = [
        ("yyyy-MM-dd'T'HH:mm:ss.SSSXXX", "2024-12-31T01:04:05.067+02:00", Some(INSTANT)),
        ("yyyyMMdd", "19691301 and more", Some(0)),
        ("yyyy-MM F EEE H z", "2020-07 1 Wed 21 JST", Some(NOON)),
        ("YYYY", "1583", Some(-12_213_072_000_000)),
        ("yyyy-MM", "1581-30", None),
        ("yyyy YYYY", "530002008 2008", None),
        ("yyyy-MM-dd", "1970/01/01", None),
        ("yyyyMM", "19", None),
        ("HH", "", None),
    ];
    for (pattern, text, expected) in cases {
        assert_eq!(parse(SimpleDateFormat, pattern, "UTC", text), expected, "{pattern}: {text}");
    }
}

#[test]
fn the_dialects_agree_on_a_gap_and_differ_on_an_overlap() {
    for (dialect, overlap) in [(DateTimeFormatter, "00:30"), (SimpleDateFormat, "01:30")] {
        for (text, expected) in [("2021-03-28 02:30", "01:30"), ("2021-10-31 02:30", overlap)] {
            let epoch_ms = parse(dialect, "yyyy-MM-dd HH:mm", "Europe/Berlin", text).unwrap();
            assert_eq!(print(dialect, "HH:mm", "UTC", epoch_ms), expected, "{dialect:?}: {text}");
        }
    }
}

#[test]
fn a_pattern_that_cannot_work_is_refused() {
    let cases = [
        ("yyyy-MM-ddTHH", Flaw::UnknownField("T".into())),
        ("ddd", Flaw::UnknownField("ddd".into())),
        ("h B", Flaw::UnstableField("B".into())),
        ("'open", Flaw::UnclosedQuote),
        ("HH]", Flaw::Reserved(']')),
        ("pd", Flaw::Padding),
        ("YYYY-MM-dd", Flaw::WeekYearInDate),
        ("yyyy-MM-dd hh:mm", Flaw::HalfDay),
        ("yyyy-ww", Flaw::PartialDate),
        ("MMMMM", Flaw::NarrowName),
        ("yyyyMd", Flaw::Unreadable),
        ("yyyyMd[ HH]", Flaw::Unreadable),
        ("'now'", Flaw::NoField),
        (&"[".repeat(2000), Flaw::TooLong),
    ];
    for (pattern, flaw) in cases {
        assert_eq!(DateFormat::new(pattern, DateTimeFormatter, Purpose::Parse).unwrap_err().flaw, flaw);
    }
}

/// Release 0.1.6 accepted these in SQL, so stored queries have them.
#[test]
fn a_stored_pattern_keeps_its_meaning() {
    let format = DateFormat::stored("YYYY-MM-ddd #HH] 'open").unwrap();
    assert_eq!(format.format(INSTANT).unwrap(), "2024-12-30 #23] open");

    let format = DateFormat::stored("YYYY-MM-dd hh:mm").unwrap();
    assert_eq!(format.parse("2020-07-01 12:00"), Ok(NOON));
}

#[test]
fn brackets_may_be_text() {
    let format = DateFormat::stored("[dd/MMM/yyyy:HH Z]").unwrap();
    assert_eq!(format.format_with_brackets(NOON).unwrap(), "[01/Jul/2020:12 +0000]");
    assert_eq!(format.parse("[01/Jul/2020:12 +0000]"), Ok(NOON));
}
