//! The tables whose copies may have rows that the table has lost.
//!
//! No snapshot removes such rows. Each table has an offset, which lasts until a truncation is sent or an operator
//! deletes it.

use std::collections::BTreeSet;

use highwater_connect_api::{Context, Object, SourceOffset, SourcePartition, WarningKind};
use highwater_connect_capture::incremental;
use serde_json::Value;

use crate::schema::TableName;

const FIELD: &str = "extra_rows";
const SUBJECT_PREFIX: &str = "extra rows of ";

pub struct ExtraRows {
    prefix: String,
    /// Each as `DATABASE.TABLE`.
    tables: BTreeSet<String>,
    /// The tables whose offsets are to be written.
    changed: BTreeSet<String>,
}

impl ExtraRows {
    pub fn new(prefix: &str) -> Self {
        Self { prefix: prefix.to_owned(), tables: BTreeSet::new(), changed: BTreeSet::new() }
    }

    /// Takes the partition of a stored offset. Returns whether it is one of these.
    pub fn load(&mut self, partition: &SourcePartition) -> bool {
        let fields = partition.fields();
        let table = fields.get(FIELD).and_then(Value::as_str).filter(|table| self.partition(table) == *partition);
        self.tables.extend(table.map(str::to_owned));
        table.is_some()
    }

    pub fn insert(&mut self, table: &TableName) {
        if self.tables.insert(table.to_string()) {
            self.changed.insert(table.to_string());
        }
    }

    pub fn remove(&mut self, table: &TableName) {
        if self.tables.remove(&table.to_string()) {
            self.changed.insert(table.to_string());
        }
    }

    /// The offsets that have changed since the last call.
    pub fn take_offsets(&mut self) -> Vec<SourceOffset> {
        let changed = std::mem::take(&mut self.changed);
        let offset = |table: &String| SourceOffset {
            partition: self.partition(table),
            offset: self.tables.contains(table).then(|| Object::from_iter([("warning".into(), true.into())])),
        };
        changed.iter().map(offset).collect()
    }

    /// Updates the warnings, which concern only the tables that exist and are captured.
    pub fn report(&self, captured: &[&TableName], context: &Context) {
        let tables: BTreeSet<_> =
            captured.iter().map(ToString::to_string).filter(|name| self.tables.contains(name)).collect();
        let still_holds = |subject: &str| subject.strip_prefix(SUBJECT_PREFIX).is_none_or(|name| tables.contains(name));
        context.warnings.retain(WarningKind::LostInput, still_holds);

        for table in &tables {
            let remedy = incremental::remedy(&context.connector, table);
            let partition = self.partition(table);
            let message = format!(
                "Copies of {table} may keep rows that DDL has removed. Empty them first. {remedy} To end this \
                 warning, stop the connector and delete the offset of the partition {partition}."
            );
            context.warnings.raise(WarningKind::LostInput, &format!("{SUBJECT_PREFIX}{table}"), message);
        }
    }

    fn partition(&self, table: &str) -> SourcePartition {
        SourcePartition::new([("server", self.prefix.as_str()), (FIELD, table)])
    }
}
