//! Prints a result as a table that fits the terminal, as CSV, or as JSON lines.

use std::io::{self, BufWriter, IsTerminal as _, Stdout, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use highwater_formats::csv;
use highwater_program::terminal::sanitize::printable;
use highwater_sql_engine::{Columns, Error, Outcome, Output, Result, Type, Value};
use highwater_sql_expr::json::{self, Times};
use highwater_sql_expr::value::Text;
use highwater_sql_syntax::fail;
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

/// The rows that the widths of a table are taken from, unless they take longer than the delay.
const SAMPLE_ROWS: usize = 1000;
const DELAY: Duration = Duration::from_millis(500);
/// The least width of a column whose later rows are unknown.
const OPEN_WIDTH: usize = 12;
/// The width below which no column is narrowed to fit the terminal.
const WRAPPED_WIDTH_MIN: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Format {
    Table,
    Csv,
    Json,
}

pub(super) struct Printer {
    format: Format,
    is_interrupted: Arc<AtomicBool>,
    out: BufWriter<Stdout>,
    columns: Columns,
    /// The first rows of a table, held back until the column widths are computed from them.
    sample: Vec<Vec<String>>,
    widths: Option<Vec<usize>>,
    rows: u64,
    began_at: Instant,
    shows_progress: bool,
}

impl Printer {
    pub fn new(format: Format, is_interrupted: Arc<AtomicBool>) -> Self {
        Self {
            format,
            is_interrupted,
            out: BufWriter::new(io::stdout()),
            columns: Vec::new(),
            sample: Vec::new(),
            widths: None,
            rows: 0,
            began_at: Instant::now(),
            shows_progress: false,
        }
    }

    /// Prints what is left. A query that the user has ended is no error.
    pub fn finish(mut self, outcome: Result<Outcome>) -> Result<()> {
        self.clear_progress();
        if let Ok(Outcome::Entity(entity)) = &outcome {
            match (printable(&entity.text()), self.format) {
                (text, _) if text.is_empty() => {}
                (text, Format::Table) => writeln!(self.out, "{text}").map_err(failed)?,
                (text, Format::Csv | Format::Json) => eprintln!("{text}"),
            }
            if let Some((names, rows)) = entity.table() {
                let columns: Vec<_> = names.into_iter().map(|name| (name.to_owned(), Type::String)).collect();
                self.begin(&columns, false)?;
                for row in rows {
                    let values: Vec<_> = row.into_iter().map(Value::String).collect();
                    self.row(&values, false)?;
                }
            }
        }

        if self.format == Format::Table && !self.columns.is_empty() && (outcome.is_ok() || self.rows > 0) {
            self.print_sample(0)?;
            writeln!(self.out, "({} row{})", self.rows, if self.rows == 1 { "" } else { "s" }).map_err(failed)?;
        }
        self.out.flush().map_err(failed)?;

        if let Ok(Outcome::Entity(entity)) = &outcome {
            for warning in entity.warnings() {
                self.warn(warning);
            }
        }
        if self.is_interrupted.load(Ordering::Relaxed) { Ok(()) } else { outcome.map(drop) }
    }

    /// Fixes the widths, if that is not done yet. The widest columns give way to the terminal's width, and wrap.
    fn print_sample(&mut self, width_min: usize) -> Result<()> {
        if self.widths.is_some() {
            return Ok(());
        }

        let names: Vec<_> = self.columns.iter().map(|(name, _)| cell(name)).collect();
        let sample = std::mem::take(&mut self.sample);
        let mut widths = vec![width_min.max(1); names.len()];
        for row in sample.iter().chain([&names]) {
            for (width, text) in widths.iter_mut().zip(row) {
                *width = text.width().max(*width);
            }
        }
        if let Ok(terminal) = rustix::termios::tcgetwinsize(io::stdout())
            && terminal.ws_col > 0
        {
            shrink_to_fit(&mut widths, terminal.ws_col.into());
        }

        let rule: Vec<_> = widths.iter().map(|width| "-".repeat(width + 2)).collect();
        self.widths = Some(widths);
        self.print_line(&names)?;
        writeln!(self.out, "{}", rule.join("+")).map_err(failed)?;
        for row in &sample {
            self.print_line(row)?;
        }
        Ok(())
    }

    /// Prints a row of the table. On a terminal, a cell that is too wide continues on further lines.
    fn print_line(&mut self, row: &[String]) -> Result<()> {
        let wraps = self.out.get_ref().is_terminal();
        let widths = self.widths.as_deref().unwrap_or_default();
        let mut rests: Vec<_> = row.iter().map(String::as_str).collect();

        loop {
            let mut cells = Vec::new();
            for ((rest, width), (_, ty)) in rests.iter_mut().zip(widths).zip(&self.columns) {
                let (part, after) = if wraps { split_at_width(rest, *width) } else { (*rest, "") };
                let padding = " ".repeat(width.saturating_sub(part.width()));
                cells.push(if ty.is_number() { format!(" {padding}{part} ") } else { format!(" {part}{padding} ") });
                *rest = after;
            }

            writeln!(self.out, "{}", cells.join("|").trim_end()).map_err(failed)?;
            if rests.iter().all(|rest| rest.is_empty()) {
                return Ok(());
            }
        }
    }

    fn print_csv(&mut self, fields: impl Iterator<Item = String>) -> Result<()> {
        writeln!(self.out, "{}", fields.collect::<Vec<_>>().join(",")).map_err(failed)
    }

    fn clear_progress(&mut self) {
        if std::mem::take(&mut self.shows_progress) {
            eprint!("\r\x1b[K");
        }
    }
}

impl Output for Printer {
    fn begin(&mut self, columns: &[(String, Type)], _: bool) -> Result<()> {
        self.columns = columns.to_vec();
        if self.format == Format::Csv { self.print_csv(columns.iter().map(|(name, _)| csv_text(name))) } else { Ok(()) }
    }

    fn row(&mut self, row: &[Value], is_deletion: bool) -> Result<()> {
        self.clear_progress();
        self.rows += 1;

        let text = |value: &Value, ty: &Type| {
            if ty.is_nested() { json::to_string(value, ty, Times::Text) } else { Text(value, ty).to_string() }
        };
        let cells = row.iter().zip(&self.columns).map(|(value, (_, ty))| match (value, self.format) {
            (Value::Null, Format::Csv) => String::new(),
            (Value::Null, _) if is_deletion => "<deleted>".to_owned(),
            (_, Format::Csv) if !ty.is_number() => csv_text(&text(value, ty)),
            _ => cell(&text(value, ty)),
        });

        match self.format {
            Format::Json => {
                let mut line = Vec::new();
                json::write_object(&self.columns, row, Times::Text, &mut line);
                self.out.write_all(&line).and_then(|()| writeln!(self.out)).map_err(failed)
            }
            Format::Csv => self.print_csv(cells.collect::<Vec<_>>().into_iter()),
            Format::Table if self.widths.is_some() => self.print_line(&cells.collect::<Vec<_>>()),
            Format::Table => {
                self.sample.push(cells.collect());
                if self.sample.len() == SAMPLE_ROWS { self.print_sample(0) } else { Ok(()) }
            }
        }
    }

    fn progress(&mut self, done: u64, total: u64) -> Result<()> {
        if self.is_interrupted.load(Ordering::Relaxed) {
            fail!("the query was interrupted");
        }

        let is_slow = self.began_at.elapsed() >= DELAY;
        // A push query has no total. Its head shows that it runs, also while it has no row.
        let has_head = !self.sample.is_empty() || total == 0 && !self.columns.is_empty();
        if is_slow && self.format == Format::Table && has_head {
            self.print_sample(OPEN_WIDTH)?;
        }
        self.out.flush().map_err(failed)?;

        if is_slow && total > 0 && io::stderr().is_terminal() {
            eprint!("\r\x1b[Kread {done} of {total} records ({} %)", u128::from(done) * 100 / u128::from(total));
            self.shows_progress = true;
        }
        Ok(())
    }

    fn warn(&mut self, message: &str) {
        self.clear_progress();
        eprintln!("warning: {}", printable(message));
    }
}

/// Narrows the widest columns until the table, with its separators, fits the terminal.
fn shrink_to_fit(widths: &mut [usize], terminal_width: usize) {
    let available = terminal_width.saturating_sub(3 * widths.len() - 1);
    let fits = |limit: &usize| widths.iter().map(|width| width.min(limit)).sum::<usize>() <= available;
    let limit = (WRAPPED_WIDTH_MIN..=terminal_width).rfind(fits).unwrap_or(WRAPPED_WIDTH_MIN);

    for width in widths {
        *width = limit.min(*width);
    }
}

/// Splits off as much of `text` as fits `width` on a terminal, but at least one character.
fn split_at_width(text: &str, width: usize) -> (&str, &str) {
    let mut used = 0;
    for (position, character) in text.char_indices() {
        used += character.width().unwrap_or(0);
        if used > width && position > 0 {
            return text.split_at(position);
        }
    }
    (text, "")
}

fn cell(text: &str) -> String {
    printable(&text.replace(['\n', '\r', '\t'], " "))
}

/// A spreadsheet would run a text that starts like a formula, so that gets an apostrophe. The empty string is quoted,
/// unlike NULL.
fn csv_text(text: &str) -> String {
    let guard = if text.trim_start_matches(' ').starts_with(['=', '+', '-', '@', '\t', '\r', '\n']) { "'" } else { "" };
    csv::quote(&format!("{guard}{text}"), &[',', ';', '\t']).into_owned()
}

fn failed(error: io::Error) -> Error {
    if error.kind() == io::ErrorKind::BrokenPipe {
        Error { kind: highwater_sql_syntax::ErrorKind::OutputClosed, ..Error::new("standard output is closed") }
    } else {
        Error::new(format_args!("cannot write the result: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_in_csv_is_never_a_formula() {
        let texts = ["a", "", "=1+1", " @x", "-2", "a;=b", "\"\n"].map(csv_text);
        assert_eq!(texts, ["a", "\"\"", "'=1+1", "' @x", "'-2", "\"a;=b\"", "\"\"\"\n\""]);
    }
}
