//! Tables as RFC 4180 describes them and as spreadsheets save them.
//!
//! Every value is text, so no number or date is ever guessed. A row that does not fit the columns is an error.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connect_api::model::{Field, Kind, Schema, SchemaBuilder, Type, Value};
use highwater_connect_api::{Config, Data, Error, Problem, Result};
use highwater_formats::csv::{self, Fields, Syntax};

use super::text::{Charset, End};

/// The delimiters that are detected. Of equally frequent ones, the last is taken.
const DELIMITERS: [u8; 4] = *b"|,;\t";
/// The most columns: those of a sheet in Excel.
const COLUMNS_MAX: usize = 16_384;
const HEADER_REMEDY: &str = "Set csv.skip.lines if there is a title above the table, or csv.delimiter or csv.columns.";

/// The `csv.*` keys.
pub(super) struct Options {
    delimiter: Option<u8>,
    has_header: bool,
    columns: Vec<String>,
    skip_lines: usize,
}

impl Options {
    pub(super) fn new(config: &Config) -> std::result::Result<Self, Problem> {
        // A tab or a space does not survive the trimming of values.
        let given = config.properties().get("csv.delimiter").map_or("", String::as_str);
        let given = if given.len() == 1 { given } else { given.trim() };
        let delimiter = match given.as_bytes() {
            b"" => None,
            b"tab" | b"\\t" => Some(b'\t'),
            b"space" => Some(b' '),
            &[byte] if !b"\"\r\n".contains(&byte) => Some(byte),
            _ => return Err(Problem::new("csv.delimiter", "must be tab, space, or one ASCII character but a quote")),
        };

        let columns: Vec<_> = config.list("csv.columns").into_iter().map(str::to_owned).collect();
        let has_header = config.boolean("csv.header");
        if !has_header && columns.is_empty() {
            return Err(Problem::new("csv.columns", "is required if csv.header is false"));
        }
        check_names(&columns).map_err(|error| Problem::new("csv.columns", error.cause))?;
        Ok(Self { delimiter, has_header, columns, skip_lines: config.integer("csv.skip.lines") })
    }
}

/// The columns of one file.
pub(super) struct Table {
    dialect: Dialect,
    /// A column without a name must have no value.
    names: Vec<String>,
    schema: Arc<Schema>,
}

impl Table {
    /// Reads what precedes the rows, and returns its length too. `None` if `head` does not have all of it.
    pub(super) fn detect(head: &[u8], charset: Charset, options: &Options) -> Result<Option<(Self, usize)>> {
        let Some((declared, mut start)) = preamble(head, charset, options.skip_lines) else { return Ok(None) };
        loop {
            let rest = &head[start..];
            let dialect = match options.delimiter.or(declared) {
                Some(delimiter) => Dialect { charset, delimiter },
                None => Dialect::guess(rest, charset),
            };

            let Some(end) = dialect.row_end(rest) else { return Ok(None) };
            let cells = dialect.cells(&rest[..end.content])?;
            if is_blank(&cells) {
                start += end.next;
                continue;
            }

            let names = if options.columns.is_empty() { &cells } else { &options.columns };
            let table = Self::new(dialect, names.iter().map(|name| name.trim().to_owned()).collect())?;
            return Ok(Some((table, if options.has_header { start + end.next } else { start })));
        }
    }

    fn new(dialect: Dialect, mut names: Vec<String>) -> Result<Self> {
        names.truncate(names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1));
        check_names(&names)?;

        let mut builder = SchemaBuilder::default();
        let row = builder.declare("");
        let named = names.iter().filter(|name| !name.is_empty());
        builder.define(row, named.map(|name| Field::new(name, Type::optional(Kind::String))).collect());
        Ok(Self { dialect, names, schema: Arc::new(builder.finish(Kind::Struct(row))) })
    }

    /// The end of the first row, if it has a line break.
    pub(super) fn row_end(&self, bytes: &[u8]) -> Option<End> {
        self.dialect.row_end(bytes)
    }

    /// The struct of a row, or `None` for a blank one.
    pub(super) fn parse(&self, row: &[u8]) -> Result<Option<Data>> {
        let cells = self.dialect.cells(row)?;
        if is_blank(&cells) {
            return Ok(None);
        }
        if cells.len() < self.names.len() {
            let cause = format!("the row has {} of {} columns", cells.len(), self.names.len());
            return Err(Error::data(cause).with_remedy("Correct the row, or set errors.tolerance=all to skip it."));
        }

        let mut values = Vec::with_capacity(self.names.len());
        for (index, cell) in cells.into_iter().enumerate() {
            if self.names.get(index).is_some_and(|name| !name.is_empty()) {
                values.push(if cell.is_empty() { Value::Null } else { Value::String(cell) });
            } else if !cell.trim().is_empty() {
                let cause = format!("the row has a value in column {}, which has no name", index + 1);
                return Err(Error::data(cause).with_remedy(HEADER_REMEDY));
            }
        }
        Ok(Some(Data::new(&self.schema, Value::Struct(values))))
    }
}

/// How the rows of one file are split.
#[derive(Clone, Copy)]
pub(crate) struct Dialect {
    pub(crate) charset: Charset,
    pub(crate) delimiter: u8,
}

impl Dialect {
    /// The dialect that splits the first row into the most cells.
    pub(crate) fn guess(bytes: &[u8], charset: Charset) -> Self {
        let cell_count = |dialect: &Self| {
            let row = &bytes[..dialect.row_end(bytes).map_or(bytes.len(), |end| end.content)];
            // With one column, any delimiter gives the same count.
            (dialect.cells(row).map_or(0, |cells| cells.len()), dialect.delimiter == b',')
        };
        let dialects = DELIMITERS.into_iter().map(|delimiter| Self { charset, delimiter });
        dialects.max_by_key(cell_count).expect("there are delimiters")
    }

    pub(crate) fn row_end(self, bytes: &[u8]) -> Option<End> {
        let width = self.charset.width();
        let units = (0..).map_while(|position| self.charset.unit(bytes, position * width));
        let position = csv::row_end(units, self.delimiter)?;
        self.charset.break_at(bytes, position * width)
    }

    pub(crate) fn cells(self, row: &[u8]) -> Result<Vec<String>> {
        Ok(self.fields(row)?.into_iter().map(Option::unwrap_or_default).collect())
    }

    /// The cells of a row, with `None` for one that is empty and has no quotes.
    pub(crate) fn fields(self, row: &[u8]) -> Result<Vec<Option<String>>> {
        let text = self.charset.decode(row)?;

        let mut cells = Vec::new();
        for field in Fields::new(&text, self.delimiter.into(), Syntax::Spreadsheet) {
            let Ok(cell) = field else {
                let cause = match text.lines().count() {
                    1 => "a quoted value does not end at its closing quote".to_owned(),
                    lines => {
                        format!("a quoted value does not end at its closing quote, and its row spans {lines} lines")
                    }
                };
                return Err(Error::data(cause)
                    .with_remedy("Double the quotes inside the value, or set errors.tolerance=all to skip the row."));
            };
            cells.push(cell.map(String::from));
        }
        Ok(cells)
    }
}

/// The delimiter of Excel's `sep=` line, and the length of that line and the skipped ones.
pub(crate) fn preamble(head: &[u8], charset: Charset, skip_lines: usize) -> Option<(Option<u8>, usize)> {
    let first = charset.line_end(head)?;
    let line = charset.decode_lossy(&head[..first.content]);
    let (delimiter, mut start) = match line.trim_matches('"').as_bytes() {
        [name @ .., delimiter] if name.eq_ignore_ascii_case(b"sep=") => (Some(*delimiter), first.next),
        _ => (None, 0),
    };

    for _ in 0..skip_lines {
        start += charset.line_end(&head[start..])?.next;
    }
    Some((delimiter, start))
}

pub(crate) fn is_blank(cells: &[String]) -> bool {
    cells.iter().all(|cell| cell.trim().is_empty())
}

pub(crate) fn check_names(names: &[String]) -> Result<()> {
    let mut seen = BTreeSet::new();
    let cause = match names.iter().find(|name| !name.is_empty() && !seen.insert(*name)) {
        Some(name) => format!("two columns are called {name:.100?}"),
        None if names.len() > COLUMNS_MAX => format!("there are more than {COLUMNS_MAX} columns"),
        None => return Ok(()),
    };
    Err(Error::config(cause).with_remedy(HEADER_REMEDY))
}
