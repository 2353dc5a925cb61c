//! The table in `docs/contributing/planted-bugs.md`, between two markers. The rest of the page is left alone.

use std::fmt::{self, Display, Write};
use std::io;
use std::path::PathBuf;

use highwater_sim::case::FaultClass;
use highwater_sim::plant::Bug;

use crate::commands::planted::properties;
use crate::commands::sources::in_project;

const BEGIN: &str = "<!-- written by `sim hunt` from here -->\n";
const END: &str = "<!-- to here -->\n";

const HEAD: &str = "\
| planted bug | violated properties | required faults | median seeds | worst | searches | a run that finds it |
|---|---|---|---|---|---|---|
";

/// One bug, and the results of its searches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The bug.
    pub plant: Bug,
    /// The properties that were violated.
    pub properties: String,
    /// The classes of faults without which it is not found.
    pub needs: String,
    /// The median number of seeds per search.
    pub median: String,
    /// The largest number of seeds.
    pub worst: String,
    /// The number of searches.
    pub searches: u64,
    /// A seed that finds it, and the options of all searches.
    pub example: String,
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
    /// It is missing, or lacks the markers.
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

    /// Writes the page atomically.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn write(&self) -> io::Result<()> {
        let new = path().with_extension("md.new");
        std::fs::write(&new, self.to_string())?;
        std::fs::rename(new, path())
    }

    /// Inserts or replaces a row, in the order of [`Bug::ALL`].
    pub fn set(&mut self, row: Row) {
        self.rows.retain(|known| known.plant != row.plant);
        self.rows.push(row);
        let place = |row: &Row| Bug::ALL.iter().copied().position(|plant| plant == row.plant);
        self.rows.sort_by_key(place);
    }

    /// The row of a bug, if it has one.
    pub fn row(&self, plant: Bug) -> Option<&Row> {
        self.rows.iter().find(|row| row.plant == plant)
    }

    /// Whether the page lists a test or a case for a bug that random seeds are not known to find.
    pub fn is_left_to_tests(&self, plant: Bug) -> bool {
        let is_found = self.row(plant).is_some_and(|row| row.median.parse::<u64>().is_ok());
        !is_found && self.after.contains(&format!("\n| `{plant}` |"))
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
        let idle = format!(
            "\nFault classes that none of these bugs is known to require: {}.\n\n\
             Properties that none of them violates first: {}.\n",
            self.unnamed(FaultClass::ALL.map(|class| class.to_string()).into(), |row| &row.needs),
            self.unnamed(properties(), |row| &row.properties)
        );
        write!(f, "{}{BEGIN}{HEAD}{rows}{idle}{END}{}", self.before, self.after)
    }
}

impl Row {
    /// Parses a row; `None` for any line that is not the row of a known bug.
    fn parse(line: &str) -> Option<Self> {
        let cells: Vec<&str> = line.strip_prefix('|')?.strip_suffix('|')?.split('|').map(str::trim).collect();
        let [bug, properties, needs, median, worst, searches, example] = cells[..] else {
            return None;
        };
        Some(Self {
            plant: bug.rsplit('`').nth(1)?.parse().ok()?,
            properties: properties.to_owned(),
            needs: needs.to_owned(),
            median: median.to_owned(),
            worst: worst.to_owned(),
            searches: searches.parse().ok()?,
            example: example.to_owned(),
        })
    }
}

impl Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { plant, properties, needs, median, worst, searches, example } = self;
        write!(f, "| `{plant}` | {properties} | {needs} | {median} | {worst} | {searches} | {example} |")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(name: &str, median: &str) -> Row {
        Row {
            plant: name.parse().unwrap(),
            properties: "StrongIsr".to_owned(),
            needs: String::new(),
            example: "`7 --brokers 3`".to_owned(),
            median: median.to_owned(),
            worst: "9".to_owned(),
            searches: 5,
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
}
