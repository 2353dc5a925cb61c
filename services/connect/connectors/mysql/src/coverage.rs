//! Warnings about topics that do not mirror their tables.
//!
//! A *gap* is the reason why a table needs a snapshot. The history stores it until one has read the whole table.

use std::collections::BTreeMap;

use highwater_connect_api::{Pattern, WarningKind};
use highwater_connect_capture::incremental;

use crate::schema::TableName;
use crate::settings::SnapshotMode;
use crate::shared::Shared;

/// The subject of the warning about the labels of an `ENUM` or `SET`.
const LABELS: &str = "labels";

impl Shared {
    /// Notes that a table has rows that its topic lacks. An incremental snapshot that is reading it starts over.
    pub fn ask_for_snapshot(&mut self, table: &TableName, reason: &str) {
        self.history.open_gap(table, reason);
        self.incremental.start_over(&table.to_string());
    }

    /// Asks for the existing rows of a table that is captured from now on.
    pub fn note_late_table(&mut self, table: &TableName) {
        let wants_rows = self.settings.snapshot_mode != SnapshotMode::NoData && self.settings.snapshots(table);
        if wants_rows && !self.history.unread().contains(table) && !self.history.gaps().contains_key(table) {
            self.ask_for_snapshot(table, "was excluded or unknown before, so its topic may lack the earlier rows");
        }
    }

    /// Updates the warnings, if definitions or gaps have changed.
    pub fn maybe_report_coverage(&mut self) {
        if !std::mem::take(&mut self.history.needs_report) {
            return;
        }

        let known = self.history.catalog().tables().map(|(name, _)| name);
        let captured: Vec<_> = known.filter(|name| self.settings.captures(name)).collect();
        self.report_gaps();
        self.history.extra_rows.report(&captured, &self.context);
        self.report_doubtful_labels();
        self.report_unmatched_patterns(&captured);

        let names = captured.iter().map(|name| (name.database.as_str(), name.table.as_str()));
        self.settings.common.report_shared_topics(names, &self.context.warnings);
    }

    fn report_gaps(&self) {
        let warnings = &self.context.warnings;
        let gaps = self.history.gaps().iter().filter(|(name, _)| self.settings.captures(name));
        let reasons: BTreeMap<_, _> = gaps.map(|(name, reason)| (name.to_string(), reason)).collect();
        warnings.retain(WarningKind::SnapshotNeeded, |table| reasons.contains_key(table));

        for (table, reason) in &reasons {
            let remedy = incremental::remedy(&self.context.connector, table);
            warnings.raise(WarningKind::SnapshotNeeded, table, format_args!("Table {table} {reason}. {remedy}"));
        }
    }

    /// The servers describe a character of four bytes as `?`, and the binlog has only a label's number.
    fn report_doubtful_labels(&self) {
        let mut captured = self.history.catalog().tables().filter(|(name, _)| self.settings.captures(name));
        let doubtful = captured.find_map(|(name, table)| {
            let column =
                table.columns.iter().find(|column| column.ty.labels.iter().any(|label| label.contains('?')))?;
            Some(format!("{name}.{}", column.name))
        });
        let Some(column) = doubtful else { return self.context.warnings.clear(WarningKind::Other, LABELS) };

        let message = format!(
            "The column {column} has a label with ?, which records will have too. If that stands for an emoji, repeat \
             the column's definition with ALTER TABLE ... MODIFY, so that the binlog has its labels."
        );
        self.context.warnings.raise(WarningKind::Other, LABELS, message);
    }

    fn report_unmatched_patterns(&self, captured: &[&TableName]) {
        let names: Vec<_> = captured.iter().map(ToString::to_string).collect();
        for text in self.settings.common.config.list("table.include.list") {
            let pattern = Pattern::ignoring_case(text.trim());
            if pattern.is_ok_and(|pattern| names.iter().any(|name| pattern.matches(name))) {
                self.context.warnings.clear(WarningKind::UncapturedTable, text);
            } else {
                let message =
                    format!("{text} in table.include.list matches no table. Check it, and the SELECT privilege.");
                self.context.warnings.raise(WarningKind::UncapturedTable, text, message);
            }
        }
    }
}
