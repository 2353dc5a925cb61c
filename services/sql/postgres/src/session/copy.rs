//! The data of `COPY ... TO STDOUT`. Each row is sent as it is encoded, so an export needs the memory of its SELECT.
//!
//! Source: the sections "File Formats" of `COPY` and "COPY Operations" of the protocol in PostgreSQL's manual.

use std::any::Any;

use bytes::BufMut as _;
use highwater_sql_engine::Platform;

use super::rows::Rows;
use super::settings::Settings;
use super::{Client, Column};
use crate::{Result, SqlState};

/// The signature, followed by no flags and an empty extension.
const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
const BINARY_TRAILER: i16 = -1;
/// A line with only this text ends the input of `COPY FROM`.
const END_MARKER: &[u8] = br"\.";

/// A message of the protocol's copy-out mode.
pub enum CopyMessage {
    /// `CopyOutResponse`.
    Begin {
        /// Whether all values are in the binary format.
        is_binary: bool,
        /// The number of values in a row.
        column_count: usize,
    },
    /// `CopyData`, with one row at most.
    Data(Vec<u8>),
    /// `CopyDone`.
    Done,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Text,
    Csv,
    Binary,
}

/// The options of a statement, with their defaults filled in.
pub(super) struct CopyOptions {
    pub format: Format,
    pub delimiter: u8,
    pub null: String,
    pub has_header: bool,
    pub quote: u8,
    pub escape: u8,
    /// The columns of `FORCE_QUOTE`. `None` is `*`.
    pub quoted_columns: Option<Vec<String>>,
}

/// Turns the rows for a client into `CopyData`.
struct Encoder<'a> {
    client: &'a mut dyn Client,
    options: &'a CopyOptions,
    /// For each column, whether `FORCE_QUOTE` names it.
    forced_quotes: Vec<bool>,
    /// The start of the next message. Drivers expect the binary header in one message with the first row.
    pending: Vec<u8>,
}

impl CopyOptions {
    /// Sends all rows, and returns their number.
    pub fn send(
        &self,
        mut columns: Vec<Column>,
        mut rows: Rows,
        settings: &mut Settings,
        client: &mut dyn Client,
    ) -> Result<u64> {
        for column in &mut columns {
            column.is_binary = self.format == Format::Binary;
        }
        let forced_quotes = self.forced_quotes(&columns)?;
        let mut encoder = Encoder { client, options: self, forced_quotes, pending: Vec::new() };

        encoder.begin(&columns)?;
        let count = rows.send(u64::MAX, Some(&columns), settings, &mut encoder)?;
        encoder.finish()?;
        Ok(count)
    }

    fn forced_quotes(&self, columns: &[Column]) -> Result<Vec<bool>> {
        let Some(names) = &self.quoted_columns else { return Ok(vec![true; columns.len()]) };
        if let Some(name) = names.iter().find(|name| !columns.iter().any(|column| column.name == **name)) {
            return Err(SqlState::UNDEFINED_COLUMN.error(format_args!("FORCE_QUOTE column \"{name}\" is not copied")));
        }
        Ok(columns.iter().map(|column| names.contains(&column.name)).collect())
    }

    fn write_line(&self, values: &[Option<Vec<u8>>], forced_quotes: &[bool], out: &mut Vec<u8>) {
        for (index, value) in values.iter().enumerate() {
            if index > 0 {
                out.push(self.delimiter);
            }
            match value {
                None => out.extend_from_slice(self.null.as_bytes()),
                Some(text) if self.format == Format::Text => self.write_escaped(text, out),
                Some(text) if forced_quotes[index] || self.needs_quotes(text, values.len()) => {
                    self.write_quoted(text, out)
                }
                Some(text) => out.extend_from_slice(text),
            }
        }
        out.push(b'\n');
    }

    fn write_escaped(&self, text: &[u8], out: &mut Vec<u8>) {
        for &byte in text {
            match byte {
                0x08 => out.extend_from_slice(br"\b"),
                b'\t' => out.extend_from_slice(br"\t"),
                b'\n' => out.extend_from_slice(br"\n"),
                0x0b => out.extend_from_slice(br"\v"),
                0x0c => out.extend_from_slice(br"\f"),
                b'\r' => out.extend_from_slice(br"\r"),
                _ if byte == b'\\' || byte == self.delimiter => out.extend_from_slice(&[b'\\', byte]),
                _ => out.push(byte),
            }
        }
    }

    fn needs_quotes(&self, text: &[u8], column_count: usize) -> bool {
        let is_special = |&byte: &u8| byte == self.delimiter || byte == self.quote || matches!(byte, b'\n' | b'\r');
        text == self.null.as_bytes() || (column_count == 1 && text == END_MARKER) || text.iter().any(is_special)
    }

    fn write_quoted(&self, text: &[u8], out: &mut Vec<u8>) {
        out.push(self.quote);
        for &byte in text {
            if byte == self.quote || byte == self.escape {
                out.push(self.escape);
            }
            out.push(byte);
        }
        out.push(self.quote);
    }
}

impl Encoder<'_> {
    fn finish(mut self) -> Result<()> {
        if self.options.format == Format::Binary {
            self.pending.put_i16(BINARY_TRAILER);
            self.flush()?;
        }
        self.client.copy(CopyMessage::Done)
    }

    fn flush(&mut self) -> Result<()> {
        self.client.copy(CopyMessage::Data(std::mem::take(&mut self.pending)))
    }
}

impl Client for Encoder<'_> {
    fn platform(&self) -> &dyn Platform {
        self.client.platform()
    }

    fn admit(&self) -> Result<Box<dyn Any>> {
        self.client.admit()
    }

    fn begin(&mut self, columns: &[Column]) -> Result<()> {
        let is_binary = self.options.format == Format::Binary;
        self.client.copy(CopyMessage::Begin { is_binary, column_count: columns.len() })?;

        if is_binary {
            self.pending.extend_from_slice(BINARY_HEADER);
        } else if self.options.has_header {
            let names: Vec<_> = columns.iter().map(|column| Some(column.name.clone().into_bytes())).collect();
            self.options.write_line(&names, &vec![false; names.len()], &mut self.pending);
            self.flush()?;
        }
        Ok(())
    }

    fn row(&mut self, values: Vec<Option<Vec<u8>>>) -> Result<()> {
        match self.options.format {
            Format::Text | Format::Csv => self.options.write_line(&values, &self.forced_quotes, &mut self.pending),
            Format::Binary => write_tuple(&values, &mut self.pending),
        }
        self.flush()
    }

    fn progress(&mut self, done: u64, total: u64) -> Result<()> {
        self.client.progress(done, total)
    }

    fn warn(&mut self, message: &str) {
        self.client.warn(message);
    }
}

fn write_tuple(values: &[Option<Vec<u8>>], out: &mut Vec<u8>) {
    out.put_i16(values.len() as i16);
    for value in values {
        out.put_i32(value.as_ref().map_or(-1, |bytes| bytes.len() as i32));
        out.extend_from_slice(value.as_deref().unwrap_or_default());
    }
}
