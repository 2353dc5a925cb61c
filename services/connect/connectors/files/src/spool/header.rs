//! Recognizes a CSV file that lacks its header row.
//!
//! A writer that opens its file again after the cleanup creates one. Its first row would name the columns, and be lost.

use highwater_connect_api::{Error, Object, Result, SourceOffset, SourcePartition};
use serde_json::json;

/// The header from which the last schema was generated. It is stored as an offset, so a restart changes no verdict.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct LastHeader {
    pub file: String,
    pub columns: Vec<String>,
}

impl LastHeader {
    pub fn partition() -> SourcePartition {
        SourcePartition::new([("header", "last")])
    }

    pub fn parse(offset: &Object) -> Option<Self> {
        let columns = serde_json::from_value(offset.get("columns")?.clone()).ok()?;
        Some(Self { file: offset.get("file")?.as_str()?.to_owned(), columns })
    }

    pub fn to_offset(&self) -> SourceOffset {
        let offset = [("file".to_owned(), json!(self.file)), ("columns".to_owned(), json!(self.columns))];
        SourceOffset { partition: Self::partition(), offset: Some(offset.into_iter().collect()) }
    }

    /// Fails if the first row of `file` is more likely a row under this header than a header of its own.
    pub fn check(&self, file: &str, first_row: &[String]) -> Result<()> {
        let has_known_name = first_row.iter().any(|cell| self.columns.contains(cell));
        let has_number = first_row.iter().any(|cell| cell.starts_with(|first: char| first.is_ascii_digit()));
        if first_row.len() != self.columns.len() || has_known_name || !(has_number || file == self.file) {
            return Ok(());
        }

        Err(Error::data(format_args!("its first row looks like a row of {}, and not like a header", self.file))
            .with_remedy("Add the header. If it is one, stop the connector, reset its offsets, and resume it."))
    }
}
