//! The records of a rows event.

use highwater_connect_api::model::Value;
use highwater_connect_api::{Error, Header, Result};
use highwater_connect_capture::envelope::{new_key_header, old_key_header, tombstone};

use super::tables::{Binding, Map};
use super::{Emitter, SKIP_REMEDY};
use crate::binlog::{Operation, Rows};
use crate::connection::malformed;
use crate::snapshot::inserts;
use crate::table::Table;
use crate::types::RowFormat;

/// The row before a change and the row after it.
type Images = [Option<Vec<Value>>; 2];

impl Emitter<'_> {
    pub fn handle_rows(&mut self, rows: &Rows, Map { name, binding, .. }: &Map) -> Result<()> {
        let (table, format) = match binding {
            Binding::Ignored => return Ok(()),
            Binding::Decoded(table, format) => (table, format),
            Binding::Unreadable(error) => {
                self.note_unknown_change(name);
                self.shared.streamed.forget(&name.to_string());
                let awaits_snapshot = self.snapshot.as_ref().is_some_and(|progress| progress.awaits(name, self.shared));
                if self.shared.history.catalog().is_outdated(name) {
                    self.skip_undefined_change(name);
                    return Ok(());
                }
                return if awaits_snapshot { Ok(()) } else { self.reject(error.clone()) };
            }
        };
        if !rows.is_complete {
            return self.reject(incomplete(table));
        }

        self.batch.bytes += rows.images.len();
        let mut rest = &rows.images[..];
        while !rest.is_empty() {
            let unread_bytes = rest.len();
            let images = decode(table, format, rows.operation, &mut rest);
            if rest.len() == unread_bytes {
                return self.reject(images.err().unwrap_or_else(|| malformed("a row is empty")));
            }

            if let (Some(overlay), Ok(images)) = (&mut self.shared.overlay, &images) {
                overlay.handle_row(table, images, unread_bytes - rest.len());
            }

            let is_new = self.tally.count_row(&table.qualified_name);
            match images {
                Ok(images) => self.handle_row(table, images, is_new)?,
                Err(error) if is_new => self.reject(error)?,
                Err(_) => {}
            }
            self.at.row += 1;
        }
        Ok(())
    }

    fn handle_row(&mut self, table: &Table, images: Images, is_new: bool) -> Result<()> {
        if let [None, Some(row)] = &images
            && table.has_signals
            && is_new
        {
            let text = |index| if let Some(Value::String(text)) = row.get(index) { text.as_str() } else { "" };
            self.shared.incremental.handle_row(text(0), text(1), text(2));
        }
        if !table.is_captured || (!is_new && !self.shared.settings.common.has_transactions) {
            return Ok(());
        }

        let earlier_records = self.batch.records.len();
        match &self.snapshot {
            Some(progress) if progress.drops_changes(table, self.shared) => self.maybe_announce(table, images, is_new),
            Some(progress) => {
                self.shared.history.note_record(&table.name);
                if is_new && !progress.is_repeat() && self.shared.history.unread().contains(&table.name) {
                    inserts::track(table, &images, self.shared)?;
                }
                self.send_row(table, images, is_new);
            }
            None => self.send_row(table, images, is_new),
        }

        // A row that was sent before still counts in the transaction's metadata.
        if !is_new {
            self.batch.records.truncate(earlier_records);
        }
        Ok(())
    }

    /// Sends an insert and a delete for a row that no later view has, and that would otherwise leave no record.
    fn maybe_announce(&mut self, table: &Table, images: Images, is_new: bool) {
        let [Some(before), after] = images else { return };
        let remains = after.is_some_and(|after| table.has_same_key(&before, &after));
        if remains || self.shared.settings.common.skips("c") {
            return;
        }

        self.send_row(table, [None, Some(before.clone())], is_new);
        self.send_row(table, [Some(before), None], is_new);
    }

    fn send_row(&mut self, table: &Table, images: Images, is_new: bool) {
        let op = match &images {
            [None, None] => return,
            [None, Some(_)] => "c",
            [Some(_), Some(_)] => "u",
            [Some(_), None] => "d",
        };
        if self.shared.settings.common.skip_counted(op, &self.shared.context.warnings) {
            return;
        }

        if is_new && self.shared.incremental.holds(&table.qualified_name) {
            for row in images.iter().flatten() {
                self.shared.incremental.supersede(&table.row_id(row));
            }
        }

        match images {
            [Some(before), Some(after)] if !table.has_same_key(&before, &after) => {
                let old_key = old_key_header(table.key(&before));
                self.send(table, "d", [Some(before), None], Some(new_key_header(table.key(&after))));
                self.send(table, "c", [None, Some(after)], Some(old_key));
            }
            images => self.send(table, op, images, None),
        }
    }

    pub fn send(&mut self, table: &Table, op: &str, images: Images, header: Option<Header>) {
        let block = self.transaction_block(table);
        let mut record = table.record(op, images, &self.at, block, &self.shared.sources);
        record.headers.extend(header);

        let has_tombstone = op == "d" && self.shared.settings.common.has_tombstones && !record.key.is_null();
        let tombstone = has_tombstone.then(|| tombstone(&record));
        self.batch.bytes += self.at.query.map_or(0, str::len);
        self.batch.records.push(record);
        self.batch.records.extend(tombstone);
    }

    /// Counts a record, after a BEGIN record if it is the first.
    fn transaction_block(&mut self, table: &Table) -> Value {
        if !self.shared.settings.common.has_transactions {
            return Value::Null;
        }
        if self.tally.counts.total == 0 {
            self.batch.records.push(self.shared.sources.envelopes.transaction(self.id, self.at.stamp.time_us, None));
        }
        self.tally.counts.add(self.id, table.qualified_name.clone())
    }
}

/// Takes one change off the front of `rest`. Both images of an update are consumed, even if the first has a bad value.
fn decode(table: &Table, format: &RowFormat, operation: Operation, rest: &mut &[u8]) -> Result<Images> {
    let before = (operation != Operation::Insert).then(|| table.row_type.binlog_row(format, rest));
    let after = (operation != Operation::Delete).then(|| table.row_type.binlog_row(format, rest));
    Ok([before.transpose()?, after.transpose()?])
}

fn incomplete(table: &Table) -> Error {
    Error::data(format_args!("a change of {} was logged without all of its columns", table.name)).with_remedy(
        format_args!("Use binlog_row_image=FULL and no binlog_row_value_options in all sessions. {SKIP_REMEDY}"),
    )
}
