//! Warnings about topics that do not mirror their tables.
//!
//! A *gap* is the reason why a table needs a snapshot. The history stores it until one has read the whole table. Its
//! warning is raised when it opens, so that an operator can acknowledge it.

use std::collections::BTreeMap;

use highwater_connect_api::{Error, Pattern, WarningKind};
use highwater_connect_capture::incremental::LOST_LOG_REMEDY;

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
        if wants_rows && !self.history.unread().contains(table) {
            self.ask_for_snapshot(table, "was excluded or unknown before, so its topic may lack the earlier rows");
        }
    }

    /// Warns that a part of the binlog is lost, and with it any deletes.
    pub fn note_lost_binlog(&mut self, lost: Error) {
        let known = self.history.catalog().tables().map(|(name, _)| name);
        let captured: Vec<_> = known.filter(|name| self.settings.captures(name)).collect();
        for name in &captured {
            self.incremental.note_extra_rows(&name.to_string(), &lost.cause);
        }

        // Debezium's offsets name no tables.
        if captured.is_empty() {
            self.context.warnings.raise(WarningKind::LostInput, "binlog", lost.with_remedy(LOST_LOG_REMEDY));
        }
    }

    /// Updates the warnings, if definitions or gaps have changed.
    pub fn maybe_report_coverage(&mut self) {
        if !std::mem::take(&mut self.history.needs_report) {
            return;
        }

        self.report_gaps();

        let known = self.history.catalog().tables().map(|(name, _)| name);
        let captured: Vec<_> = known.filter(|name| self.settings.captures(name)).collect();
        self.report_doubtful_labels();
        self.report_unmatched_patterns(&captured);

        let names = captured.iter().map(|name| (name.database.as_str(), name.table.as_str()));
        self.settings.common.report_shared_topics(names, &self.context.warnings);
    }

    fn report_gaps(&mut self) {
        let changed = std::mem::take(&mut self.history.changed_gaps);
        let gaps = self.history.gaps().iter().filter(|(name, _)| self.settings.captures(name));
        let reasons: BTreeMap<_, _> = gaps.map(|(name, reason)| (name.to_string(), reason)).collect();

        for table in &changed {
            match reasons.get(table) {
                Some(reason) => self.incremental.note_missing_rows(table, &format!("Table {table} {reason}.")),
                None => self.context.warnings.resolve(WarningKind::SnapshotNeeded, table),
            }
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
            if pattern.and_then(|pattern| pattern.matches_any(&names)) == Ok(true) {
                self.context.warnings.clear(WarningKind::UncapturedTable, text);
            } else {
                let message =
                    format!("{text} in table.include.list matches no table. Check it, and the SELECT privilege.");
                self.context.warnings.raise(WarningKind::UncapturedTable, text, message);
            }
        }
    }
}
