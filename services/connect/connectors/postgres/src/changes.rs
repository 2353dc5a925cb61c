//! Turns the changes of one transaction into records.
//!
//! The snapshot reads tables in key order, interleaved with the replication stream, and its *cursor* is how far it has
//! read. [`Progress`] says which changes are dropped because a row of the snapshot includes them. A *repeated* snapshot
//! writes to topics that may have rows already, and drops no change. Operations have Debezium's codes: `c` for an
//! insert, `u` for an update, `d` for a delete, and `t` for a truncation.

use std::collections::BTreeMap;

use highwater_connect_api::model::Value;
use highwater_connect_api::{Data, Header, Record, Result};
use highwater_connect_capture::envelope::{Counts, new_key_header, now_ns, old_key_header, tombstone};
use highwater_connect_capture::hints::refilling_header;
use highwater_connect_capture::snapshot::Bound;
use highwater_connect_net::postgres::quote;
use postgres_protocol::escape::escape_literal;

use crate::connection::malformed;
use crate::envelope::{Provenance, transaction_id};
use crate::pgoutput::{Begin, Cell, Change, Lsn, ReplicaIdentity, fill_unchanged};
use crate::snapshot::{Comparisons, Order, Progress, View};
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
    pub comparisons: Comparisons<'a>,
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

        let Some(table) = find(tables, oid)? else { return Ok(()) };
        if self.transaction.as_ref().is_some_and(|open| self.shared.history.is_interrupted(oid, open.begin.commit)) {
            return Ok(());
        }
        for row in old.iter().chain(&new) {
            table.check_width(row)?;
        }

        let is_announced = match (&old, &new) {
            (Some(old), None) => self.maybe_announce(table, old).await?,
            _ => false,
        };
        if let Some(old) = &old {
            self.maybe_forget(table, old, new.as_deref());
        }
        if self.skips(op) {
            return Ok(());
        }

        match (old, new) {
            (Some(old), Some(new)) => self.update(table, &old, new).await?,
            (None, Some(new)) if self.is_sent(table, &new).await? => {
                let (key, after) = table.new_row(&new)?;
                if op == "c" {
                    self.maybe_remember(table, &new).await?;
                }
                let record = self.push(table, op, key, [Value::Null, after]);
                record.headers.extend(table.row_headers(&new));
            }
            (Some(old), None) if is_announced || self.is_sent(table, &old).await? => self.delete(table, &old, None)?,
            _ => {}
        }
        Ok(())
    }

    /// Writes the insert of a row without a key that is deleted before the snapshot has read it, and would otherwise
    /// leave no record. Returns whether it has.
    async fn maybe_announce(&mut self, table: &mut Table, old: &[Cell<'_>]) -> Result<bool> {
        let is_after_start = self.snapshot_of(table).is_some_and(|(progress, begin)| progress.starts_before(&begin));
        let is_whole = table.relation.identity == ReplicaIdentity::Full;
        if !is_after_start || !is_whole || self.is_sent(table, old).await? || self.skips("c") {
            return Ok(false);
        }

        self.create(table, old, true).await?;
        Ok(true)
    }

    /// Keeps the first snapshot from sending a row whose insert the stream sends.
    async fn maybe_remember(&mut self, table: &Table, row: &[Cell<'_>]) -> Result<()> {
        if self.streams_all(table) && self.is_unread(table, row).await? != Some(false) {
            self.shared.remember(table, row)?;
        }
        Ok(())
    }

    /// Forgets a streamed row that is deleted, or gets another key.
    fn maybe_forget(&mut self, table: &Table, old: &[Cell], new: Option<&[Cell]>) {
        if self.shared.streamed.has_table(&table.id)
            && let Some(id) = table.row_id(old)
            && new.is_none_or(|new| table.row_id(new).is_some_and(|new_id| new_id != id))
        {
            self.shared.streamed.remove(&table.id, &id);
        }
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
        fill_unchanged(&mut new, old);

        // During the snapshot the old and the new row may be on different sides of the cursor.
        let is_old_sent = self.is_sent(table, old).await?;
        let is_new_sent = self.is_sent(table, &new).await?;
        match (is_old_sent, is_new_sent) {
            (true, true) if table.changes_key(old, &new) => {
                let (key, _) = table.new_row(&new)?;
                let (old_key, _) = table.old_row(old)?;
                self.delete(table, old, Some(new_key_header(key)))?;

                // A snapshot may not have sent the old row yet. And a lookup under the old key, if it came after this
                // change, has found the values of the row that took that key next.
                let is_known = self.snapshot_of(table).is_none_or(|(progress, _)| !progress.is_repeat)
                    && !self.shared.incremental.is_queued(&table.name())
                    && !self.shared.history.has_lookup_after(table.relation.oid, self.lsn)
                    && self.follows_snapshot(table, old).await?;
                let created = self.create(table, &new, is_known).await?;
                created.headers.push(old_key_header(old_key));
            }
            (true, true) => {
                let (key, after) = table.new_row(&new)?;
                let (_, before) = table.old_row(old)?;
                let record = self.push(table, "u", key, [before, after]);
                record.headers.extend(table.row_headers(&new));
            }
            // The row stays under its key, and the snapshot will send it.
            (true, false) if self.streams_all(table) && !table.changes_key(old, &new) => {}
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
        self.maybe_remember(table, &row).await?;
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
            let sql = format!(
                "SELECT txid_current_snapshot(), pg_current_wal_insert_lsn(), {} FROM {} WHERE {}",
                names.join(", "),
                source.text(0),
                key.join(" AND ")
            );

            // Until the transaction is visible, the key may still belong to another row.
            if let [found] = &mut connection.query(&sql).await?[..]
                && let Some(transaction) = &self.transaction
                && found.parse::<View>(0)?.sees(transaction.begin.xid)
            {
                history.note_lookup(oid, found.parse(1)?);
                return Ok(found.0.split_off(2));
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
        if !is_sent && !self.streams_all(table) {
            return Ok(());
        }

        self.shared.streamed.retain(|id| Table::oid_of(id) != Some(oid));
        let header = self.shared.incremental.note_truncation(&table.name(), self.out.len());
        if !is_skipped {
            self.push(table, "t", Data::NULL, [Value::Null, Value::Null]).headers.extend(header);
        }
        Ok(())
    }

    /// Whether a row's change is sent.
    async fn is_sent(&mut self, table: &Table, row: &[Cell<'_>]) -> Result<bool> {
        if !self.streams_all(table) {
            return self.follows_snapshot(table, row).await;
        }

        // A consumer that does not have the row yet could not store it without its TOAST values.
        let is_whole = (0..row.len()).all(|index| row[index] != Cell::Unchanged || !table.uses(index));
        Ok(is_whole || table.is_streamed(row, &self.shared.streamed) || self.is_unread(table, row).await? != Some(true))
    }

    /// Whether this transaction's changes of a table are sent on both sides of the snapshot's cursor.
    fn streams_all(&self, table: &Table) -> bool {
        self.snapshot_of(table).is_some_and(|(progress, begin)| {
            let has_ceiling = progress.ceilings.contains_key(&table.relation.oid);
            progress.starts_before(&begin) && (table.is_keyed || has_ceiling)
        })
    }

    /// Whether the snapshot reads a row's key later, unless a migration has made that uncertain.
    async fn is_unread(&mut self, table: &Table, row: &[Cell<'_>]) -> Result<Option<bool>> {
        let Some(progress) = self.progress else { return Ok(Some(false)) };
        let rank = progress.rank(table.relation.oid);
        if let Some(cursor) = progress.cursor().filter(|cursor| cursor.table >= rank) {
            let Some(bound) = cursor.key.as_ref().filter(|_| cursor.table == rank) else { return Ok(Some(false)) };
            let is_read = self.is_within(table, row, bound).await?;
            if is_read != Some(false) {
                return Ok(is_read.map(|is_read| !is_read));
            }
        }

        match progress.ceilings.get(&table.relation.oid) {
            Some(ceiling) if Order::of(table).continues(&ceiling.order) => {
                self.is_within(table, row, &ceiling.key).await
            }
            Some(_) => Ok(None),
            None => Ok(Some(true)),
        }
    }

    /// Whether the snapshot has passed a row's place in a view without this change.
    async fn follows_snapshot(&mut self, table: &Table, row: &[Cell<'_>]) -> Result<bool> {
        let Some((progress, begin)) = self.snapshot_of(table) else { return Ok(true) };
        let (bounded, rest) = progress.verdicts(table.relation.oid, &begin);

        for (bound, is_sent) in bounded {
            match self.is_within(table, row, bound).await? {
                Some(true) => return Ok(is_sent),
                Some(false) => {}
                // A change that cannot be placed is repeated rather than lost.
                None => return Ok(true),
            }
        }
        Ok(rest)
    }

    /// Whether a row is at or before `bound`, unless a migration has made them incomparable.
    async fn is_within(&mut self, table: &Table, row: &[Cell<'_>], bound: &Bound) -> Result<Option<bool>> {
        self.comparisons.is_within(table, row, bound, &mut self.shared.connection).await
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
