//! Matches the columns of a CSV file with the fields of a schema.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_connect_api::{Config, Error, Problem, Result};

use super::mapping::{Entry, Mapping, Schemas};
use crate::source::csv::{Dialect, check_names, is_blank, preamble};
use crate::source::text::{Charset, End};

const REMEDY: &str = "Correct the file, or check csv.skip.lines, csv.separator.char and csv.first.row.as.header.";

/// The `csv.*` keys.
#[derive(Clone, Copy)]
pub(super) struct Options {
    delimiter: Option<u8>,
    skip_lines: usize,
    has_header: bool,
    is_case_sensitive: bool,
    is_unquoted_empty_null: bool,
    is_quoted_empty_null: bool,
}

impl Options {
    pub fn new(config: &Config) -> std::result::Result<Self, Problem> {
        let delimiter = config.optional_integer("csv.separator.char");
        if matches!(delimiter, Some(b'"' | b'\r' | b'\n')) {
            return Err(Problem::new("csv.separator.char", "must be neither a quote nor a line break"));
        }

        let nulls = config.string("csv.null.field.indicator");
        Ok(Self {
            delimiter,
            skip_lines: config.integer("csv.skip.lines"),
            has_header: config.boolean("csv.first.row.as.header"),
            is_case_sensitive: config.boolean("csv.case.sensitive.field.names"),
            is_unquoted_empty_null: matches!(nulls, "EMPTY_SEPARATORS" | "BOTH"),
            is_quoted_empty_null: matches!(nulls, "EMPTY_QUOTES" | "BOTH"),
        })
    }

    fn text(self, cell: Option<&str>) -> Option<&str> {
        match cell {
            None if self.is_unquoted_empty_null => None,
            Some("") if self.is_quoted_empty_null => None,
            _ => Some(cell.unwrap_or_default()),
        }
    }
}

/// The columns of one file.
pub(super) struct Table {
    pub dialect: Dialect,
    options: Options,
    schemas: Arc<Schemas>,
    mapping: Mapping,
    /// A column without a name must have no value.
    names: Vec<String>,
    /// The column of each field.
    columns: Vec<Option<usize>>,
    /// The columns that no field takes.
    unknown_columns: Vec<usize>,
}

impl Table {
    /// Reads what precedes the rows, and returns its length too. `None` if `head` has no row, not even a header.
    pub fn detect(
        head: &[u8],
        charset: Charset,
        schemas: &Arc<Schemas>,
        options: Options,
    ) -> Result<Option<(Self, usize)>> {
        let (declared, mut start) = match preamble(head, charset, options.skip_lines) {
            Some(found) => found,
            None if options.skip_lines == 0 => (None, 0),
            None => return Ok(None),
        };

        while start < head.len() {
            let rest = &head[start..];
            let dialect = match options.delimiter.or(declared) {
                Some(delimiter) => Dialect { charset, delimiter },
                None if options.has_header => Dialect::guess(rest, charset),
                None => Dialect { charset, delimiter: b',' },
            };

            let end = dialect.row_end(rest).unwrap_or(End { content: rest.len(), next: rest.len() });
            let cells = dialect.cells(&rest[..end.content])?;
            if !is_blank(&cells) {
                let table = Self::new(dialect, &cells, schemas, options)?;
                return Ok(Some((table, if options.has_header { start + end.next } else { start })));
            }
            start += end.next;
        }
        Ok(None)
    }

    fn new(dialect: Dialect, first_row: &[String], schemas: &Arc<Schemas>, options: Options) -> Result<Self> {
        let mut names: Vec<String> = match &schemas.given {
            _ if options.has_header => first_row.iter().map(|name| name.trim().to_owned()).collect(),
            Some(given) => given.fields().iter().map(|field| field.name.clone()).collect(),
            None => (1..=first_row.len()).map(|number| format!("column{number:02}")).collect(),
        };
        names.truncate(names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1));
        check_names(&names).map_err(|error| error.with_remedy(REMEDY))?;

        let mapping = match &schemas.given {
            Some(given) => given.clone(),
            None => schemas.generate(names.iter().map(String::as_str).filter(|name| !name.is_empty()))?,
        };
        let columns = match_columns(&names, &mapping, options.is_case_sensitive)?;
        let taken: BTreeSet<_> = columns.iter().flatten().collect();
        let unknown_columns = (0..names.len()).filter(|column| !taken.contains(column)).collect();
        Ok(Self { dialect, options, schemas: Arc::clone(schemas), mapping, names, columns, unknown_columns })
    }

    /// The names in the header, unless the schema is given.
    pub fn generated_columns(&self) -> Option<&[String]> {
        (self.options.has_header && self.schemas.given.is_none()).then_some(&self.names)
    }

    /// `None` for a blank row.
    pub fn parse(&self, row: &[u8]) -> Result<Option<Entry>> {
        let cells = self.dialect.fields(row)?;
        let has_value = |column: &usize| cells[*column].as_ref().is_some_and(|cell| !cell.trim().is_empty());
        let mut filled = (0..cells.len()).filter(has_value).peekable();

        // Writers quote the empty value of a single column to distinguish it from a blank line.
        let is_quoted_empty = self.names.len() == 1 && cells == [Some(String::new())];
        if filled.peek().is_none() && !is_quoted_empty {
            return Ok(None);
        }
        if cells.len() < self.names.len() {
            let cause = format!("the row has {} of {} columns", cells.len(), self.names.len());
            return Err(Error::data(cause).with_remedy(REMEDY));
        }
        if let Some(column) = filled.find(|&column| self.names.get(column).is_none_or(String::is_empty)) {
            let cause = format!("the row has a value in column {}, which has no name", column + 1);
            return Err(Error::data(cause).with_remedy(REMEDY));
        }
        if let Some(column) = self.unknown_columns.iter().copied().find(has_value) {
            self.schemas.parser.drop_unknown_field(&self.names[column])?;
        }

        let mut values = Vec::with_capacity(self.columns.len());
        for (field, column) in self.mapping.fields().iter().zip(&self.columns) {
            let text = column.and_then(|column| self.options.text(cells[column].as_deref()));
            let value = self.schemas.parser.text(&field.ty, text);
            values.push(value.map_err(|error| error.about(format_args!("field {}", field.name)))?);
        }
        Ok(Some(self.mapping.entry(values)))
    }
}

fn match_columns(names: &[String], mapping: &Mapping, is_case_sensitive: bool) -> Result<Vec<Option<usize>>> {
    let mut columns = vec![None; mapping.fields().len()];
    let mut unmatched = BTreeMap::new();
    for (column, name) in names.iter().enumerate() {
        if let Some(position) = mapping.position(name) {
            columns[position] = Some(column);
        } else if !is_case_sensitive {
            unmatched.insert(name.to_lowercase(), column);
        }
    }

    for (field, column) in mapping.fields().iter().zip(&mut columns) {
        *column = column.or_else(|| unmatched.remove(&field.name.to_lowercase()));
        if column.is_none() && !field.ty.optional && field.ty.default.is_none() {
            return Err(Error::data(format_args!("the column {} is missing", field.name)).with_remedy(REMEDY));
        }
    }
    if columns.iter().all(Option::is_none) {
        return Err(Error::data("no column is a field of value.schema").with_remedy(REMEDY));
    }
    Ok(columns)
}
