//! How the bytes of one file become records. It is decided by the start of the file, so it is the same after a restart.

use std::sync::Arc;

use highwater_connect_api::model::{Kind, Schema, Value};
use highwater_connect_api::{Data, Result};
use highwater_connect_converters::json;
use highwater_text::without_bom;

use super::csv::Table;
use super::text::{Charset, End};
use super::{Format, Settings};

/// The encoding and format of one file.
pub(super) struct Layout {
    pub(super) charset: Charset,
    records: Records,
    /// The position of the first record.
    pub(super) start: usize,
}

enum Records {
    Lines(Arc<Schema>),
    Csv(Table),
    JsonLines,
}

impl Layout {
    /// The layout of a file that starts with `head`, or `None` if that is too short to tell.
    pub(super) fn detect(head: &[u8], settings: &Settings) -> Result<Option<Self>> {
        let Some((charset, mark)) = settings.charset.for_file(head)? else { return Ok(None) };

        let mut start = mark;
        let records = match settings.format {
            Format::Lines => Records::Lines(Arc::new(Schema::new(Kind::String))),
            Format::JsonLines => Records::JsonLines,
            Format::Csv => {
                let table =
                    Table::detect(&head[mark..], charset, &settings.csv).map_err(|error| error.about("the header"))?;
                let Some((table, header_bytes)) = table else {
                    return Ok(None);
                };
                start += header_bytes;
                Records::Csv(table)
            }
        };
        Ok(Some(Self { charset, records, start }))
    }

    /// How many bytes at the start of `new` belong to no record. `old` is what precedes them.
    pub(super) fn filler(&self, old: &[u8], new: &[u8], is_first: bool) -> usize {
        let width = self.charset.width();
        // After a truncation, a writer without O_APPEND leaves a hole at the start of the file.
        if width == 1 && new.first() == Some(&0) && old.iter().all(|&byte| byte == 0) {
            return new.iter().take_while(|&&byte| byte == 0).count();
        }

        // The previous record was read before its line break, or before the second half of that, was written.
        let previous = old.len().checked_sub(width).filter(|_| !is_first).and_then(|at| self.charset.unit(old, at));
        match (previous, self.charset.unit(new, 0)) {
            (None | Some(b'\n' | 0), _) | (Some(b'\r'), Some(b'\r')) => 0,
            _ => self.charset.break_at(new, 0).map_or(0, |end| end.next),
        }
    }

    /// The end of the first record, if it has a line break.
    pub(super) fn record_end(&self, bytes: &[u8]) -> Option<End> {
        match &self.records {
            Records::Csv(table) => table.row_end(bytes),
            Records::Lines(_) | Records::JsonLines => self.charset.line_end(bytes),
        }
    }

    /// The value of a record, or `None` for a blank line in a format that skips those.
    pub(super) fn parse(&self, record: &[u8]) -> Result<Option<Data>> {
        match &self.records {
            Records::Lines(schema) => {
                Ok(Some(Data::new(schema, Value::String(self.charset.decode(record)?.into_owned()))))
            }
            Records::Csv(table) => table.parse(record),
            Records::JsonLines => parse_json(&self.charset.decode(record)?),
        }
    }
}

fn parse_json(line: &str) -> Result<Option<Data>> {
    // Files that were joined have byte order marks in the middle.
    let line = without_bom(line).trim();
    if line.is_empty() {
        return Ok(None);
    }
    let value = json::read(line.as_bytes()).map_err(|error| {
        error.with_remedy("Write one JSON value on each line, or set errors.tolerance=all to skip it.")
    })?;
    Ok(Some(Data::schemaless(value)))
}
