//! Repairs of topics that do not mirror their tables, and warnings about what a repair cannot change.

use highwater_connect_api::{Pattern, WarningKind};

use crate::schema::TableName;
use crate::settings::SnapshotMode;
use crate::shared::Shared;

impl Shared {
    /// Queues a repair of a table that has changed without records. A snapshot that is reading it starts over.
    pub fn repair(&mut self, table: &TableName, reason: &str) {
        let name = table.to_string();
        self.incremental.note_missing_rows(&name, &format!("Table {name} {reason}."));
        self.incremental.start_over(&name);
    }

    /// Queues the repairs that an earlier release has only advised.
    pub fn repair_stored_gaps(&mut self) {
        for (table, reason) in std::mem::take(&mut self.history.stored_gaps) {
            self.context.warnings.resolve(WarningKind::SnapshotNeeded, &table.to_string());
            if self.settings.captures(&table) {
                self.repair(&table, &reason);
            }
        }
    }

    /// Asks for the existing rows of a table that is captured from now on.
    pub fn note_late_table(&mut self, table: &TableName) {
        let wants_rows = self.settings.snapshot_mode != SnapshotMode::NoData && self.settings.snapshots(table);
        if wants_rows && !self.history.unread().contains(table) {
            self.repair(table, "was excluded or unknown before, so its topic may lack the earlier rows");
        }
    }

    /// Updates the warnings and the shared topics, if definitions have changed.
    pub fn maybe_report_coverage(&mut self) {
        if !std::mem::take(&mut self.history.needs_report) {
            return;
        }

        let known = self.history.catalog().tables().map(|(name, _)| name);
        let captured: Vec<_> = known.filter(|name| self.settings.captures(name)).collect();
        self.report_unmatched_patterns(&captured);

        let names = captured.iter().map(|name| (name.database.as_str(), name.table.as_str()));
        self.incremental.note_tables(&self.settings.common, names);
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
