//! The English names of time zones, which the time zone database lacks.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::part::Length;
use super::read::strip_name;

/// The zones whose names can be read. Many names belong to several zones, and for others than these Java's choice
/// differs between its versions, or is wrong: it reads `IST` as the time of Abidjan.
const READABLE: [&str; 17] = [
    "UTC",
    "Africa/Abidjan",
    "America/Los_Angeles",
    "America/Denver",
    "America/Chicago",
    "America/New_York",
    "America/Halifax",
    "America/Juneau",
    "Pacific/Honolulu",
    "Europe/Paris",
    "Europe/Bucharest",
    "Africa/Johannesburg",
    "Asia/Hong_Kong",
    "Asia/Seoul",
    "Asia/Tokyo",
    "Australia/Sydney",
    "Pacific/Auckland",
];

/// A line of the file has four names and the ids of their zones. The suite `date-patterns` checks it.
static BY_ID: LazyLock<BTreeMap<&str, Names>> = LazyLock::new(|| {
    let mut by_id = BTreeMap::new();
    for line in include_str!("zone_names.txt").lines() {
        let mut columns = line.split('|');
        let names = Names(std::array::from_fn(|_| columns.next().expect("a line has four names")));
        by_id.extend(columns.flat_map(str::split_whitespace).map(|id| (id, names)));
    }
    by_id
});

/// The short and the full name of a zone's standard time, and then of its daylight saving time.
#[derive(Clone, Copy)]
pub(super) struct Names([&'static str; 4]);

impl Names {
    pub fn of(id: &str) -> Option<Self> {
        BY_ID.get(id).copied()
    }

    /// The ids and the names of the zones whose names can be read.
    pub fn readable<'a>() -> impl Iterator<Item = (&'a str, Self)> {
        READABLE.into_iter().filter_map(|id| Some((id, Self::of(id)?)))
    }

    pub fn get(self, is_daylight: bool, length: Length) -> &'static str {
        self.0[2 * usize::from(is_daylight) + usize::from(length == Length::Full)]
    }

    /// Whether the name that a text starts with is that of daylight saving time, and the rest.
    pub fn read(self, text: &str, length: Length) -> Option<(bool, &str)> {
        let read = |is_daylight| Some((is_daylight, strip_name(text, self.get(is_daylight, length))?));
        read(false).or_else(|| read(true))
    }
}
