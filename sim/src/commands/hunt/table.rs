//! The table in `docs/contributing/planted-bugs.md`, between two marks. What stands beside it is left alone.

use std::fmt::{self, Display, Write};
use std::io;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use highwater_sim::case::FaultClass;
use highwater_sim::plant::Bug;

use crate::commands::planted::properties;
use crate::commands::sources::in_project;

const BEGIN: &str = "<!-- written by `sim hunt` from here -->\n";
const END: &str = "<!-- to here -->\n";

const HEAD: &str = "\
| planted bug | what notices | faults that it needs | seeds: median | worst | searches | a world that finds it | last run | seconds |
|---|---|---|---|---|---|---|---|---|
";

/// One bug, and what came of the searches for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The bug.
    pub plant: Bug,
    /// The properties that were violated.
    pub properties: String,
    /// The classes of faults without which it is not found.
    pub needs: String,
    /// How many seeds the search in the middle took.
    pub median: String,
    /// How many the longest took.
    pub worst: String,
    /// How many searches there were.
    pub searches: u64,
    /// A seed that finds it, and the options of all searches.
    pub simulation: String,
    /// The day of the last search.
    pub last_run: String,
    /// How long their worlds took one after another.
    pub seconds: u64,
}

/// The page, and the table in it.
#[derive(Debug)]
pub struct Table {
    before: String,
    rows: Vec<Row>,
    after: String,
}

/// Where the page is.
pub fn path() -> PathBuf {
    in_project("../docs/contributing/planted-bugs.md")
}

impl Table {
    /// Reads the page.
    ///
    /// # Errors
    /// It is not there, or has no place for the table.
    pub fn read() -> io::Result<Self> {
        Self::parse(&std::fs::read_to_string(path())?)
            .ok_or_else(|| io::Error::other(format!("the marks {} and {} are missing", BEGIN.trim(), END.trim())))
    }

    fn parse(page: &str) -> Option<Self> {
        let (before, rest) = page.split_once(BEGIN)?;
        let (table, after) = rest.split_once(END)?;
        let rows = table.lines().filter_map(Row::parse).collect();
        Some(Self { before: before.to_owned(), rows, after: after.to_owned() })
    }

    /// Writes the page: all of it or nothing, whenever somebody interrupts that.
    ///
    /// # Errors
    /// Why it cannot be written.
    pub fn write(&self) -> io::Result<()> {
        let new = path().with_extension("md.new");
        std::fs::write(&new, self.to_string())?;
        std::fs::rename(new, path())
    }

    /// Puts a row in its place.
    pub fn set(&mut self, row: Row) {
        self.rows.retain(|known| known.plant != row.plant);
        self.rows.push(row);
        let place = |row: &Row| Bug::ALL.iter().copied().position(|plant| plant == row.plant);
        self.rows.sort_by_key(place);
    }

    /// The day on which a bug was searched for last.
    pub fn last_run(&self, plant: Bug) -> Option<String> {
        self.rows.iter().find(|row| row.plant == plant).map(|row| row.last_run.clone())
    }

    /// The names that no row has in a column.
    fn unnamed(&self, mut names: Vec<String>, column: fn(&Row) -> &str) -> String {
        names.retain(|name| !self.rows.iter().any(|row| column(row).split(", ").any(|named| named == name)));
        names.join(", ")
    }
}

impl Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows = String::new();
        self.rows.iter().try_for_each(|row| writeln!(rows, "{row}"))?;
        let (bugs, seconds) = (self.rows.len(), self.rows.iter().map(|row| row.seconds).sum::<u64>());
        let missed = self.rows.iter().filter(|row| row.median.starts_with('>')).count();
        let sum = format!(
            "\n{bugs} bugs, {missed} of them not found by most searches; all searches together took {} minutes on one core.\n",
            seconds.div_ceil(60)
        );
        let idle = format!(
            "\nClasses of faults that none of these bugs needs: {}.\n\nProperties that none trips first: {}.\n",
            self.unnamed(FaultClass::ALL.map(|class| class.to_string()).into(), |row| &row.needs),
            self.unnamed(properties(), |row| &row.properties)
        );
        write!(f, "{}{BEGIN}{HEAD}{rows}{sum}{idle}{END}{}", self.before, self.after)
    }
}

impl Row {
    /// Reads a row. Others than those of known bugs are none.
    fn parse(line: &str) -> Option<Self> {
        let cells: Vec<&str> = line.strip_prefix('|')?.strip_suffix('|')?.split('|').map(str::trim).collect();
        let [bug, properties, needs, median, worst, searches, simulation, last_run, seconds] = cells[..] else {
            return None;
        };
        Some(Self {
            plant: bug.rsplit('`').nth(1)?.parse().ok()?,
            properties: properties.to_owned(),
            needs: needs.to_owned(),
            median: median.to_owned(),
            worst: worst.to_owned(),
            searches: searches.parse().ok()?,
            simulation: simulation.to_owned(),
            last_run: last_run.to_owned(),
            seconds: seconds.parse().ok()?,
        })
    }
}

impl Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { plant, properties, needs, median, worst, searches, simulation, last_run, seconds } = self;
        let what = plant.description().trim_end_matches('.');
        write!(
            f,
            "| {what} (`{plant}`) | {properties} | {needs} | {median} | {worst} | {searches} | {simulation} | {last_run} | {seconds} |"
        )
    }
}

/// The day, as in 2026-12-21.
pub fn today() -> String {
    let days = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() / 86_400);
    date(days)
}

/// The date of a day since 1970, after Howard Hinnant's `civil_from_days`: years begin in March, so that a leap day is the last.
fn date(days: u64) -> String {
    const DAYS_OF_ERA: u64 = 146_097;
    let days = days + 719_468;
    let (era, day_of_era) = (days / DAYS_OF_ERA, days % DAYS_OF_ERA);
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    let (month, years) = if month_from_march < 10 { (month_from_march + 3, 0) } else { (month_from_march - 9, 1) };
    format!("{}-{month:02}-{day:02}", era * 400 + year_of_era + years)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(name: &str, median: &str) -> Row {
        Row {
            plant: name.parse().unwrap(),
            properties: "StrongIsr".to_owned(),
            needs: String::new(),
            simulation: "`7 --brokers 3`".to_owned(),
            median: median.to_owned(),
            worst: "9".to_owned(),
            searches: 5,
            last_run: date(0),
            seconds: 61,
        }
    }

    #[test]
    fn a_row_takes_its_place_and_nothing_else_changes() {
        let mut table = Table::parse(&format!("before\n{BEGIN}{END}after\n")).unwrap();
        table.set(row("two-owners", "7"));
        table.set(row("ack-before-sync", "3"));
        let page = table.to_string();
        let mut read = Table::parse(&page).unwrap();
        assert_eq!(read.to_string(), page, "what is written reads back");
        read.set(row("two-owners", "> 20"));
        assert_eq!(read.rows, [row("ack-before-sync", "3"), row("two-owners", "> 20")]);
        assert!(read.to_string().starts_with("before\n") && read.to_string().ends_with("after\n"));
    }

    #[test]
    fn days_have_their_dates() {
        assert_eq!([0, 19_782, 19_783, 20_808].map(date), ["1970-01-01", "2024-02-29", "2024-03-01", "2026-12-21"]);
    }
}
