//! Parquet files of one row group.
//!
//! The *plan* is the schema as a tree of nodes, with one column for each leaf. To *shred* a row is to walk that tree.
//!
//! A row is split into its columns on arrival, each value with its definition and repetition level.
//!
//! Sources: Melnik et al., "Dremel" (2010), section 4; `LogicalTypes.md` of the Parquet format.

mod column;
mod plan;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use highwater_connect_api::model::{CodecError, Value};
use highwater_connect_api::{Data, Result};
use highwater_connect_converters::json::Writer;
use parquet::basic::{Compression, GzipLevel, ZstdLevel};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;

use self::column::Column;
pub(crate) use self::plan::Plan;
use self::plan::{Content, Node};
use crate::row::EMBEDDED_JSON;

/// The codec that `parquet.codec` names, and the extension of its files.
pub(super) fn codec(name: &str) -> (Compression, &'static str) {
    match name {
        "snappy" => (Compression::SNAPPY, ".snappy.parquet"),
        "gzip" => (Compression::GZIP(GzipLevel::default()), ".gz.parquet"),
        "zstd" => (Compression::ZSTD(ZstdLevel::default()), ".zstd.parquet"),
        _ => (Compression::UNCOMPRESSED, ".parquet"),
    }
}

/// The rows of one file.
pub(crate) struct Columns {
    plan: Arc<Plan>,
    columns: Vec<Column>,
    bytes: usize,
    json: Writer,
}

/// Where a value is within its row.
#[derive(Clone, Copy, Default)]
struct Levels {
    /// How many of the optional and repeated fields above it are present.
    definition: u8,
    /// How many repeated fields are above it.
    lists: u8,
    /// Which of these has moved on to its next element; 0 at the start of a row.
    repetition: u8,
}

type Shredded = std::result::Result<(), CodecError>;

impl Columns {
    pub(super) fn new(plan: Arc<Plan>) -> Self {
        let columns = plan.descriptor.columns().iter().map(|column| Column::new(column)).collect();
        Self { plan, columns, bytes: 0, json: Writer::new(EMBEDDED_JSON) }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn push(&mut self, row: &Value) -> Result<()> {
        if let Err(error) = self.shred(&Arc::clone(&self.plan).root, row, Levels::default()) {
            for column in &mut self.columns {
                column.discard_row();
            }
            return Err(error.into());
        }
        self.bytes = self.columns.iter_mut().map(Column::end_row).sum();
        Ok(())
    }

    pub(super) fn finish(self) -> parquet::errors::Result<Vec<u8>> {
        let properties = Arc::new(WriterProperties::builder().set_compression(self.plan.compression).build());
        let mut file = SerializedFileWriter::new(Vec::new(), self.plan.descriptor.root_schema_ptr(), properties)?;
        let mut group = file.next_row_group()?;

        for column in self.columns {
            let mut writer = group.next_column()?.expect("the columns are those of the schema");
            column.write(&mut writer)?;
            writer.close()?;
        }

        group.close()?;
        file.into_inner()
    }

    /// Appends the leaves of `value` to the columns of `node`. The recursion is no deeper than the plan.
    fn shred(&mut self, node: &Node, value: &Value, mut levels: Levels) -> Shredded {
        if matches!(value, Value::Null) && node.is_optional {
            self.push_absent(node, levels);
            return Ok(());
        }

        levels.definition += u8::from(node.is_optional);
        match (&node.content, value) {
            (Content::Leaf(leaf), _) => self.columns[node.columns.start].push(leaf, value, levels),
            (Content::Json(schema), _) => {
                let mut text = Vec::new();
                let written = self.json.write(&Data::new(schema, value.clone()), &mut text);
                written.map_err(|error| CodecError::new(error.cause))?;
                self.columns[node.columns.start].push_bytes(&text, levels);
                Ok(())
            }
            (Content::Struct(fields), Value::Struct(values)) if fields.len() == values.len() => {
                self.shred_fields(fields, values, levels)
            }
            (Content::Union(branches), Value::Union(chosen, value)) if *chosen < branches.len() => {
                let values = (0..branches.len()).map(|index| if index == *chosen { &**value } else { &Value::Null });
                self.shred_fields(branches, values, levels)
            }
            (Content::List(element), Value::Array(items)) => {
                self.shred_each(node, items, levels, |this, item, levels| this.shred(element, item, levels))
            }
            (Content::Entries(parts), Value::Map(entries)) => {
                self.shred_each(node, entries, levels, |this, (key, value), levels| {
                    this.shred_fields(&parts[..], [key, value], levels)
                })
            }
            (Content::Struct(_), _) => Err(CodecError::mismatch("the struct of the schema", value)),
            (Content::Union(_), _) => Err(CodecError::mismatch("the union of the schema", value)),
            (Content::List(_), _) => Err(CodecError::mismatch("array", value)),
            (Content::Entries(_), _) => Err(CodecError::mismatch("map", value)),
        }
    }

    fn shred_fields<'a>(
        &mut self,
        fields: &[Node],
        values: impl IntoIterator<Item = &'a Value>,
        levels: Levels,
    ) -> Shredded {
        for (field, value) in fields.iter().zip(values) {
            self.shred(field, value, levels).map_err(|error| error.in_field(&field.name))?;
        }
        Ok(())
    }

    fn shred_each<T>(
        &mut self,
        node: &Node,
        items: &[T],
        outer: Levels,
        shred: impl Fn(&mut Self, &T, Levels) -> Shredded,
    ) -> Shredded {
        if items.is_empty() {
            self.push_absent(node, outer);
        }

        let mut levels = Levels { definition: outer.definition + 1, lists: outer.lists + 1, ..outer };
        for (index, item) in items.iter().enumerate() {
            shred(self, item, levels).map_err(|error| error.in_element(index))?;
            levels.repetition = levels.lists;
        }
        Ok(())
    }

    /// Records a null or an empty list in every column below `node`.
    fn push_absent(&mut self, node: &Node, levels: Levels) {
        for column in &mut self.columns[node.columns.clone()] {
            column.push_levels(levels);
        }
    }
}
