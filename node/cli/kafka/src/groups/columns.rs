//! Tables with the padding of `kafka-consumer-groups`, including that at the ends of lines.

use highwater_program::terminal::sanitize::one_line;
use highwater_program::terminal::table::print_line;

use crate::error::Result;

/// A table that is built column by column.
pub struct Columns<'a, Row> {
    rows: &'a [Row],
    /// The padded cells of the head and of each row.
    lines: Vec<Vec<String>>,
}

impl<'a, Row> Columns<'a, Row> {
    pub fn new(rows: &'a [Row]) -> Self {
        Self { rows, lines: vec![Vec::new(); rows.len() + 1] }
    }

    /// Adds a column from which longer cells protrude.
    pub fn fixed(&mut self, head: &str, width: usize, cell: impl Fn(&Row) -> String) {
        self.add(head, width, self.rows.iter().map(cell).collect());
    }

    /// Adds a column that grows with its longest cell.
    pub fn fitted(&mut self, head: &str, width_min: usize, cell: impl Fn(&Row) -> String) {
        let cells: Vec<String> = self.rows.iter().map(cell).collect();
        self.add(head, cells.iter().map(|cell| cell.chars().count()).fold(width_min, usize::max), cells);
    }

    pub fn print(&self) -> Result<()> {
        Ok(self.lines.iter().try_for_each(|cells| print_line(&cells.join(" ")))?)
    }

    pub fn print_after_blank_line(&self) -> Result<()> {
        print_line("")?;
        self.print()
    }

    fn add(&mut self, head: &str, width: usize, cells: Vec<String>) {
        for (line, cell) in self.lines.iter_mut().zip([head.to_owned()].into_iter().chain(cells)) {
            // `format!` panics at widths above 65535, which an assignment can reach.
            line.push(one_line(&cell) + &" ".repeat(width.saturating_sub(cell.chars().count())));
        }
    }
}

pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}
