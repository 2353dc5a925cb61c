//! Aligned text output.

use std::io::{self, Write};

use unicode_width::UnicodeWidthStr as _;

/// Rows of cells under a head, printed with columns as wide as their widest cell.
#[derive(Debug)]
pub struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    /// A table with these columns.
    pub fn new(head: &[&str]) -> Self {
        Self { rows: vec![head.iter().map(|name| (*name).to_owned()).collect()] }
    }

    /// Adds a row, with as many cells as the head has.
    pub fn row(&mut self, cells: Vec<String>) {
        assert_eq!(cells.len(), self.rows[0].len(), "a row has a cell for each column");
        // Names are untrusted: they must not inject terminal control sequences.
        self.rows.push(cells.iter().map(|cell| cell.replace(char::is_control, "\u{fffd}")).collect());
    }

    /// Prints the table, each line behind `indent`.
    pub fn print(&self, indent: &str) -> io::Result<()> {
        let mut out = io::stdout().lock();
        let widths: Vec<usize> = (0..self.rows[0].len()).map(|column| self.width(column)).collect();
        for row in &self.rows {
            let line: Vec<String> = row.iter().zip(&widths).map(|(cell, width)| padded(cell, *width)).collect();
            writeln!(out, "{indent}{}", line.join("  ").trim_end())?;
        }
        Ok(())
    }

    /// Prints the table for people, unless its rows were printed as JSON.
    pub fn print_unless(&self, is_json: bool) -> io::Result<()> {
        if is_json { Ok(()) } else { self.print("") }
    }

    fn width(&self, column: usize) -> usize {
        self.rows.iter().map(|row| row[column].width()).max().unwrap_or(0)
    }
}

/// A cell with spaces up to `width` columns of a terminal. `format!` would count characters.
fn padded(cell: &str, width: usize) -> String {
    format!("{cell}{}", " ".repeat(width - cell.width()))
}

/// Prints one line. Unlike `println!` it returns an error, so that a closed pipe is not a panic.
pub fn print_line(line: &str) -> io::Result<()> {
    writeln!(io::stdout().lock(), "{line}")
}

/// Numbers with commas between them.
pub fn list(numbers: &[i32]) -> String {
    numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// A number and what it counts.
pub fn counted(count: usize, noun: &str) -> String {
    if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wide_and_combining_characters_keep_the_columns_aligned() {
        let mut table = Table::new(&["A"]);
        table.row(vec!["東京".to_owned()]);
        assert_eq!(table.width(0), 4);
        assert_eq!([padded("東", 4), padded("e\u{301}", 4)], ["東  ", "e\u{301}   "]);
    }
}
