//! The first snapshot after a reset of the offsets is a [repair](super::repair) of the tables that it reads.
//!
//! A reset leaves no offset, so its lasting warning tells the next task that this is no first start. A new connector
//! must not repair, since its topics may have the rows of another one.

use highwater_connect_api::{Context, WarningKind};

use super::state::DUE_MAX;
use super::{Incremental, command};

const SUBJECT: &str = "reset of the offsets";

impl<W> Incremental<W> {
    /// Whether a task without offsets follows a reset.
    pub fn was_reset(&self) -> bool {
        self.context.warnings.stands(WarningKind::LostInput, SUBJECT)
    }

    /// Begins the repairs, before the first batch. `tables` are those that the snapshot reads.
    pub fn begin_rereading(&mut self, mut tables: Vec<String>) {
        self.key_epochs.begin_after_reset();
        tables.retain(|table| self.is_announced(table) && !self.policy.excludes(table));
        if tables.len() > DUE_MAX {
            return self.note_lost_changes("the offsets were reset");
        }

        for table in tables {
            self.add_step(&table, 0, None);
            self.state.rereading.insert(table);
        }
    }

    /// Whether [`end_rereading`](Self::end_rereading) is due once the snapshot has ended.
    pub fn is_rereading(&self) -> bool {
        !self.state.rereading.is_empty()
    }

    /// Ends the repairs at `position` in the batch. A table that is no longer among `tables` keeps its copies.
    pub fn end_rereading(&mut self, tables: &[String], position: usize) {
        for table in std::mem::take(&mut self.state.rereading) {
            // A table that has changed without records meanwhile gets another repair.
            if tables.contains(&table) && !self.policy.excludes(&table) && !self.awaits_repair(&table) {
                self.add_step(&table, position, Some(self.provenance(&table)));
            }
        }
    }
}

/// Notes that the stream's position is being deleted.
pub fn note_reset(context: &Context) {
    let message = format!(
        "The offsets were reset. After the next snapshot, Highwater's sinks and SQL delete the rows that it has not \
         sent, unless you acknowledge this warning before it begins. Other consumers keep them. If snapshot.mode takes \
         no snapshot, run `{} --repair`.",
        command(&context.connector, ".*")
    );
    context.warnings.raise_lasting(WarningKind::LostInput, SUBJECT, message);
}
