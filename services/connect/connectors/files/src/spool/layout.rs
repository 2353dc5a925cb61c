//! How the bytes of one file become records.

use std::sync::{Arc, LazyLock};

use highwater_connect_api::model::{Kind, Schema, Value};
use highwater_connect_api::{Data, Error, Result};

use super::json::{self, Objects};
use super::mapping::Entry;
use super::settings::{Content, Settings};
use super::table::Table;
use crate::source::text::{Charset, End};

/// The first bytes of gzip, bzip2, Zstandard, LZ4, compress, ZIP (also `.xlsx`) and `.xls`.
const BINARY_SIGNATURES: [&[u8]; 7] = [
    b"\x1f\x8b",
    b"BZh91AY",
    b"\x28\xb5\x2f\xfd",
    b"\x04\x22\x4d\x18",
    b"\x1f\x9d",
    b"PK\x03\x04",
    b"\xd0\xcf\x11\xe0",
];

static STRING: LazyLock<Arc<Schema>> = LazyLock::new(|| Schema::new(Kind::String).into());

/// The encoding and format of one file.
pub(super) struct Layout {
    pub charset: Charset,
    /// The position of the first record.
    pub start: usize,
    records: Records,
}

enum Records {
    Rows(Table),
    Objects { objects: Objects, is_array: bool },
    JsonTexts,
    Lines,
}

impl Layout {
    /// The layout of a file that starts with `head` and ends with `tail`. `None` if `head` has no content.
    pub fn detect(head: &[u8], tail: &[u8], settings: &Settings) -> Result<Option<Self>> {
        if BINARY_SIGNATURES.iter().any(|signature| head.starts_with(signature)) {
            return Err(
                Error::data("the file is compressed or a workbook").with_remedy("Unpack it, or save it as text.")
            );
        }
        let Some((charset, mut start)) = settings.charset.for_file(head)? else { return Ok(None) };

        let text = &head[start..];
        let records = match &settings.content {
            Content::Csv(schemas, options) => {
                let table =
                    Table::detect(text, charset, schemas, *options).map_err(|error| error.about("the first row"))?;
                let Some((table, header_bytes)) = table else { return Ok(None) };
                start += header_bytes;
                Records::Rows(table)
            }
            Content::Json(schemas) => {
                Records::Objects { objects: Objects::new(schemas), is_array: json::is_array(text, tail, charset)? }
            }
            Content::SchemalessJson => Records::JsonTexts,
            Content::Lines => Records::Lines,
        };
        Ok(Some(Self { charset, start, records }))
    }

    /// The length of the line break that `new` starts with, if that belongs to the record that `old` ends with.
    pub fn late_line_break(&self, old: &[u8], new: &[u8]) -> Result<usize> {
        if self.is_json() {
            return Ok(0);
        }
        match (self.charset.unit(old, 0), self.charset.unit(new, 0)) {
            (Some(b'\r'), Some(b'\n')) => Ok(self.charset.width()),
            (None | Some(b'\r' | b'\n'), _) | (_, None) => Ok(0),
            _ => self.charset.break_at(new, 0).map(|end| end.next).ok_or_else(|| {
                Error::data("the writer has continued the line that was read last, so its record is incomplete")
                    .with_remedy("Move that line and the later ones to a new file, and raise file.minimum.age.ms.")
            }),
        }
    }

    /// The end of the first record, if `bytes` has it.
    pub fn record_end(&self, bytes: &[u8]) -> Option<End> {
        match &self.records {
            Records::Rows(table) => table.dialect.row_end(bytes),
            Records::Objects { is_array, .. } => json::value_end(bytes, self.charset, *is_array),
            Records::JsonTexts => json::value_end(bytes, self.charset, false),
            Records::Lines => self.charset.line_end(bytes),
        }
    }

    /// `None` for a blank row, and for the space between JSON values.
    pub fn parse(&mut self, record: &[u8]) -> Result<Option<Entry>> {
        let text_entry = |text| Entry { key: Data::NULL, value: string(text), timestamp: None };
        match &mut self.records {
            Records::Rows(table) => table.parse(record),
            Records::Objects { objects, .. } => {
                json::parse(record, self.charset)?.map(|json| objects.entry(&json)).transpose()
            }
            Records::JsonTexts => Ok(json::parse(record, self.charset)?.map(|json| text_entry(json.to_string()))),
            Records::Lines => Ok(Some(text_entry(self.charset.decode(record)?.into_owned()))),
        }
    }

    pub fn generated_columns(&self) -> Option<&[String]> {
        if let Records::Rows(table) = &self.records { table.generated_columns() } else { None }
    }

    pub fn is_json(&self) -> bool {
        matches!(self.records, Records::Objects { .. } | Records::JsonTexts)
    }
}

pub(super) fn string(text: String) -> Data {
    Data::new(&STRING, Value::String(text))
}
