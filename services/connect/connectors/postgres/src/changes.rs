//! Turns the changes of one transaction into records.
//!
//! The snapshot reads tables in key order, interleaved with the replication stream, and its *cursor* is how far it has
//! read. A change is dropped if the snapshot's record of that row includes it, or will. A *repeated* snapshot writes to
//! topics that may have rows already, and drops no change. Operations have Debezium's codes: `c` for an insert, `u` for
//! an update, `d` for a delete, and `t` for a truncation.

use std::collections::BTreeMap;

use highwater_connect_api::model::Value;
use highwater_connect_api::{Data, Header, Record, Result};
use highwater_connect_capture::envelope::{Counts, new_key_header, now_ns, old_key_header, tombstone};
use highwater_connect_capture::hints::refilling_header;
use highwater_connect_net::postgres::quote;
use postgres_protocol::escape::escape_literal;

use crate::connection::malformed;
use crate::envelope::{Provenance, transaction_id};
use crate::pgoutput::{Begin, Cell, Change, Lsn};
use crate::snapshot::{Order, Progress};
use crate::table::Table;
use crate::task::Shared;
use crate::trigger::MESSAGE_PREFIX;

/// The tables that the stream has described, by OID; `None` if one is not captured.
pub type Tables = BTreeMap<u32, Option<Table>>;

/// The transaction that the stream is in.
pub struct Transaction {
    pub begin: Begin,
    /// The replication origin, if a subscription has made it.
    pub origin: Option<(String, Lsn)>,
    pub counts: Counts,
}

/// Writes the records of one change.
pub struct Writer<'a> {
    pub shared: &'a mut Shared,
    /// `None` for a logical message outside any transaction.
    pub transaction: Option<&'a mut Transaction>,
    pub progress: Option<&'a Progress>,
    pub lsn: Lsn,
    pub last_commit: Lsn,
    pub out: &'a mut Vec<Record>,
}

impl<'w> Writer<'w> {
    /// Appends the records of a change, unless the settings skip it or the snapshot includes it.
    pub async fn write(&mut self, change: Change<'_>, tables: &mut Tables) -> Result<()> {
        let (oid, old, new, op) = match change {
            Change::Insert { table, new } => (table, None, Some(new), "c"),
            Change::Update { table, old, new } => (table, old, Some(new), "u"),
            Change::Delete { table, old } => (table, Some(old), None, "d"),
            Change::Truncate { tables: oids } => {
                for oid in oids {
                    self.truncate(oid, tables)?;
                }
                return Ok(());
            }
            Change::Message { prefix, content } => {
                self.message(prefix, content);
                return Ok(());
            }
        };

        let Some(table) = find(tables, oid)?.filter(|_| !self.skips(op)) else { return Ok(()) };
        for row in old.iter().chain(&new) {
            table.check_width(row)?;
        }

        match (old, new) {
            (Some(old), Some(new)) => self.update(table, &old, new).await?,
            (None, Some(new)) if self.is_sent(table, &new).await? => {
                let (key, after) = table.new_row(&new)?;
                let record = self.push(table, op, key, [Value::Null, after]);
                record.headers.extend(table.row_headers(&new));
            }
            (Some(old), None) if self.is_sent(table, &old).await? => self.delete(table, &old, None)?,
            _ => {}
        }
        Ok(())
    }

    /// Writes a logical message, unless it is filtered out or comes from an event trigger.
    fn message(&mut self, prefix: &str, content: &[u8]) {
        if self.shared.settings.messages.allows(prefix) && !prefix.starts_with(MESSAGE_PREFIX) {
            let block = self.count(|| "message".to_owned());
            self.out.push(self.shared.envelopes.message(prefix, content, &self.provenance(), block));
        }
    }

    /// Writes an update that has its old row. A change of the key becomes a delete and an insert.
    async fn update<'a>(&mut self, table: &mut Table, old: &[Cell<'a>], mut new: Vec<Cell<'a>>) -> Result<()> {
        // The old row may have the TOAST values that the new one leaves out.
        for (cell, old_cell) in new.iter_mut().zip(old) {
            if *cell == Cell::Unchanged && *old_cell != Cell::Null {
                *cell = *old_cell;
            }
        }

        // During the snapshot the old and the new row may be on different sides of the cursor.
        let is_old_sent = self.is_sent(table, old).await?;
        let is_new_sent = self.is_sent(table, &new).await?;
        match (is_old_sent, is_new_sent) {
            (true, true) if table.changes_key(old, &new) => {
                let (key, _) = table.new_row(&new)?;
                let (old_key, _) = table.old_row(old)?;
                self.delete(table, old, Some(new_key_header(key)))?;

                // A repeated or incremental snapshot may not have sent the old row yet.
                let is_known = self.snapshot_of(table).is_none_or(|(progress, _)| !progress.is_repeat)
                    && !self.shared.incremental.is_queued(&table.name());
                let created = self.create(table, &new, is_known).await?;
                created.headers.push(old_key_header(old_key));
            }
            (true, true) => {
                let (key, after) = table.new_row(&new)?;
                let (_, before) = table.old_row(old)?;
                let record = self.push(table, "u", key, [before, after]);
                record.headers.extend(table.row_headers(&new));
            }
            (true, false) => self.delete(table, old, None)?,
            (false, true) => {
                self.create(table, &new, false).await?;
            }
            (false, false) => {}
        }
        Ok(())
    }

    /// Writes an insert. Unchanged TOAST values are read from the table, unless an earlier record has them.
    async fn create(&mut self, table: &mut Table, row: &[Cell<'_>], is_known: bool) -> Result<&mut Record> {
        let is_missing = |index: &usize| !is_known && row[*index] == Cell::Unchanged && table.uses(*index);
        let missing: Vec<_> = (0..row.len()).filter(is_missing).collect();
        let found = if missing.is_empty() { Vec::new() } else { self.read_columns(table, row, &missing).await? };

        // A value that is null by now has changed, and a later record says so.
        let mut row = row.to_vec();
        for (index, text) in missing.iter().zip(&found).filter(|(_, text)| !text.is_empty()) {
            row[*index] = Cell::Text(text);
        }

        let (key, after) = table.new_row(&row)?;
        let created = self.push(table, "c", key, [Value::Null, after]);
        created.headers.extend(table.row_headers(&row));
        Ok(created)
    }

    /// The current values of some columns of a row; none if the row or a column is gone.
    async fn read_columns(&mut self, table: &Table, row: &[Cell<'_>], indexes: &[usize]) -> Result<Vec<String>> {
        let name = |index: usize| Some(quote(&table.definition(index)?.attribute.name));
        let equals = |index: usize| Some(format!("{} = {}", name(index)?, escape_literal(row[index].text()?)));
        let identity = (0..row.len()).filter(|index| table.relation.columns[*index].is_identity);
        let key: Option<Vec<_>> = identity.map(equals).collect();
        let names: Option<Vec<_>> = indexes.iter().map(|index| name(*index)).collect();

        let Shared { connection, history, .. } = &mut *self.shared;
        let oid = table.relation.oid;
        if let Some((key, names)) = key.zip(names) {
            let source = connection.query_one(&format!("SELECT {oid}::regclass")).await?;
            let sql = format!("SELECT {} FROM {} WHERE {}", names.join(", "), source.text(0), key.join(" AND "));
            if let Some(found) = connection.query(&sql).await?.pop() {
                return Ok(found.0);
            }
        }
        history.note_gap(oid, "the large values of a row whose key changed during the snapshot were not found", false);
        Ok(Vec::new())
    }

    /// Whether `skipped.operations` drops a change, which is then counted.
    fn skips(&self, op: &str) -> bool {
        self.shared.settings.common.skip_counted(op, &self.shared.context.warnings)
    }

    fn delete(&mut self, table: &Table, old: &[Cell], header: Option<Header>) -> Result<()> {
        let (key, before) = table.old_row(old)?;
        let has_tombstones = self.shared.settings.common.has_tombstones && table.has_key(old);
        let deleted = self.push(table, "d", key, [before, Value::Null]);
        deleted.headers.extend(table.key_headers(old));
        deleted.headers.extend(header);

        if has_tombstones {
            let tombstone = tombstone(deleted);
            self.out.push(tombstone);
        }
        Ok(())
    }

    fn truncate(&mut self, oid: u32, tables: &mut Tables) -> Result<()> {
        let Some(table) = find(tables, oid)? else { return Ok(()) };
        let is_skipped = self.skips("t");
        let is_sent = self.snapshot_of(table).is_none_or(|(progress, begin)| {
            let (bounded, rest) = progress.verdicts(oid, &begin);
            bounded.first().map_or(rest, |(_, is_sent)| *is_sent)
        });
        if !is_sent {
            return Ok(());
        }

        let obstacle = if is_skipped {
            Some("it was truncated while skipped.operations has t")
        } else {
            self.push(table, "t", Data::NULL, [Value::Null, Value::Null]);
            self.shared.settings.common.diverts_truncations().then_some("a transform drops or reroutes its truncation")
        };
        self.shared.history.note_emptied(table.name(), obstacle);
        Ok(())
    }

    /// Whether a row's change is sent. It is not if the snapshot has sent the row with this change, or will.
    async fn is_sent(&mut self, table: &Table, row: &[Cell<'_>]) -> Result<bool> {
        let Some((progress, begin)) = self.snapshot_of(table) else { return Ok(true) };
        let (bounded, rest) = progress.verdicts(table.relation.oid, &begin);

        for (bound, is_sent) in bounded {
            // A change that cannot be placed is repeated rather than lost.
            let Some(order) = Order::of_bound(table, bound).filter(|order| order.places_changes_of(table)) else {
                return Ok(true);
            };
            if order.is_within(row, bound, &mut self.shared.connection).await? {
                return Ok(is_sent);
            }
        }
        Ok(rest)
    }

    fn push(&mut self, table: &Table, op: &str, key: Data, rows: [Value; 2]) -> &mut Record {
        let block = self.count(|| table.name());
        let mut record = self.shared.envelopes.change(table, op, key, rows, &self.provenance(), block);
        if op == "u" && self.shared.incremental.refilling_table().is_some_and(|name| name == table.name()) {
            record.headers.push(refilling_header());
        }
        self.out.push(record);
        self.out.last_mut().expect("it was pushed")
    }

    /// Returns the event's `transaction` block. BEGIN precedes the first event, so empty transactions leave no trace.
    fn count(&mut self, name: impl FnOnce() -> String) -> Value {
        let transaction = self.transaction.as_mut().filter(|_| self.shared.settings.common.has_transactions);
        let Some(Transaction { begin, counts, .. }) = transaction else { return Value::Null };
        if counts.total == 0 {
            self.out.push(self.shared.envelopes.transaction(begin, None));
        }
        counts.add(&transaction_id(begin), name())
    }

    fn provenance(&self) -> Provenance<'_> {
        let transaction = self.transaction.as_deref();
        Provenance {
            lsn: self.lsn,
            last_commit: Some(self.last_commit),
            xid: transaction.map(|transaction| transaction.begin.xid),
            time_us: transaction.map_or_else(|| now_ns() / 1000, |transaction| transaction.begin.time_us),
            snapshot: None,
            origin: transaction.and_then(|transaction| transaction.origin.as_ref()),
        }
    }

    /// The snapshot, if it is in progress and has this table, and the transaction to judge by it.
    fn snapshot_of(&self, table: &Table) -> Option<(&'w Progress, Begin)> {
        let progress = self.progress.filter(|progress| {
            progress.covers(table.relation.oid) && self.shared.settings.common.snapshot_tables.allows(&table.name())
        })?;
        Some((progress, self.transaction.as_ref()?.begin))
    }
}

fn find(tables: &mut Tables, oid: u32) -> Result<Option<&mut Table>> {
    tables.get_mut(&oid).map(Option::as_mut).ok_or_else(|| malformed("a change precedes its table's description"))
}
