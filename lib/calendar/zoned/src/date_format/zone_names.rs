//! The English names of common time zones. The time zone database lacks full names, and its short ones are not Java's.

use super::part::Length;
use super::read::strip_name;

/// Names that are printed and read. A name in a text means the first of its zones.
static READABLE: [Names; 17] = [
    Names {
        standard: ["UTC", "Coordinated Universal Time"],
        daylight: ["UTC", "Coordinated Universal Time"],
        ids: &["UTC", "Etc/UTC"],
    },
    Names {
        standard: ["GMT", "Greenwich Mean Time"],
        daylight: ["GMT", "Greenwich Mean Time"],
        ids: &["Africa/Abidjan", "GMT", "Etc/GMT", "Atlantic/Reykjavik"],
    },
    Names {
        standard: ["PST", "Pacific Standard Time"],
        daylight: ["PDT", "Pacific Daylight Time"],
        ids: &["America/Los_Angeles", "America/Vancouver", "US/Pacific"],
    },
    Names {
        standard: ["MST", "Mountain Standard Time"],
        daylight: ["MDT", "Mountain Daylight Time"],
        ids: &["America/Denver", "America/Phoenix", "America/Edmonton", "US/Mountain"],
    },
    Names {
        standard: ["CST", "Central Standard Time"],
        daylight: ["CDT", "Central Daylight Time"],
        ids: &["America/Chicago", "America/Winnipeg", "America/Mexico_City", "US/Central"],
    },
    Names {
        standard: ["EST", "Eastern Standard Time"],
        daylight: ["EDT", "Eastern Daylight Time"],
        ids: &["America/New_York", "America/Toronto", "America/Detroit", "US/Eastern"],
    },
    Names {
        standard: ["AST", "Atlantic Standard Time"],
        daylight: ["ADT", "Atlantic Daylight Time"],
        ids: &["America/Halifax", "America/Puerto_Rico"],
    },
    Names {
        standard: ["AKST", "Alaska Standard Time"],
        daylight: ["AKDT", "Alaska Daylight Time"],
        ids: &["America/Juneau", "America/Anchorage"],
    },
    Names {
        standard: ["HST", "Hawaii-Aleutian Standard Time"],
        daylight: ["HDT", "Hawaii-Aleutian Daylight Time"],
        ids: &["Pacific/Honolulu"],
    },
    Names {
        standard: ["CET", "Central European Standard Time"],
        daylight: ["CEST", "Central European Summer Time"],
        ids: &[
            "Europe/Paris",
            "Europe/Amsterdam",
            "Europe/Berlin",
            "Europe/Brussels",
            "Europe/Copenhagen",
            "Europe/Madrid",
            "Europe/Oslo",
            "Europe/Prague",
            "Europe/Rome",
            "Europe/Stockholm",
            "Europe/Vienna",
            "Europe/Warsaw",
            "Europe/Zurich",
        ],
    },
    Names {
        standard: ["EET", "Eastern European Standard Time"],
        daylight: ["EEST", "Eastern European Summer Time"],
        ids: &["Europe/Bucharest", "Europe/Athens", "Europe/Helsinki", "Europe/Kyiv"],
    },
    Names {
        standard: ["SAST", "South Africa Standard Time"],
        daylight: ["SAST", "South Africa Summer Time"],
        ids: &["Africa/Johannesburg"],
    },
    Names {
        standard: ["HKT", "Hong Kong Standard Time"],
        daylight: ["HKST", "Hong Kong Summer Time"],
        ids: &["Asia/Hong_Kong"],
    },
    Names {
        standard: ["KST", "Korean Standard Time"],
        daylight: ["KDT", "Korean Daylight Time"],
        ids: &["Asia/Seoul"],
    },
    Names { standard: ["JST", "Japan Standard Time"], daylight: ["JDT", "Japan Daylight Time"], ids: &["Asia/Tokyo"] },
    Names {
        standard: ["AEST", "Australian Eastern Standard Time"],
        daylight: ["AEDT", "Australian Eastern Daylight Time"],
        ids: &["Australia/Sydney", "Australia/Melbourne", "Australia/Brisbane"],
    },
    Names {
        standard: ["NZST", "New Zealand Standard Time"],
        daylight: ["NZDT", "New Zealand Daylight Time"],
        ids: &["Pacific/Auckland"],
    },
];

/// Names that are read only by a pattern in their own zone. Java takes `IST` for Abidjan, and `CST` for Chicago.
static AMBIGUOUS: [Names; 3] = [
    Names {
        standard: ["GMT", "Greenwich Mean Time"],
        daylight: ["BST", "British Summer Time"],
        ids: &["Europe/London"],
    },
    Names {
        standard: ["IST", "India Standard Time"],
        daylight: ["IDT", "India Daylight Time"],
        ids: &["Asia/Kolkata", "Asia/Calcutta"],
    },
    Names {
        standard: ["CST", "China Standard Time"],
        daylight: ["CDT", "China Daylight Time"],
        ids: &["Asia/Shanghai"],
    },
];

/// The short and the full names that some zones share.
#[derive(Clone, Copy)]
pub(super) struct Names {
    standard: [&'static str; 2],
    daylight: [&'static str; 2],
    ids: &'static [&'static str],
}

impl Names {
    pub fn of(id: &str) -> Option<Self> {
        READABLE.iter().chain(&AMBIGUOUS).find(|names| names.ids.contains(&id)).copied()
    }

    /// The names that can be read, each with the id of the zone that it means.
    pub fn readable<'a>() -> impl Iterator<Item = (&'a str, Self)> {
        READABLE.iter().map(|names| (names.ids[0], *names))
    }

    pub fn get(self, is_daylight: bool, length: Length) -> &'static str {
        let [short, full] = if is_daylight { self.daylight } else { self.standard };
        if length == Length::Full { full } else { short }
    }

    /// Whether the name that a text starts with is that of daylight saving time, and the rest.
    pub fn read(self, text: &str, length: Length) -> Option<(bool, &str)> {
        let read = |is_daylight| Some((is_daylight, strip_name(text, self.get(is_daylight, length))?));
        read(false).or_else(|| read(true))
    }
}

#[cfg(test)]
mod tests {
    use jiff::tz::TimeZone;

    use super::*;

    #[test]
    fn every_id_is_spelled_as_in_the_database() {
        for id in READABLE.iter().chain(&AMBIGUOUS).flat_map(|names| names.ids) {
            assert_eq!(TimeZone::get(id).unwrap().iana_name(), Some(*id));
        }
    }
}
