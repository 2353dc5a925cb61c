//! Turns the binlog's transactions into records, and moves the offset.
//!
//! A transaction is never held as a whole. If a batch ends inside one, the offset counts what is sent of it, and a
//! successor reads it from its start and leaves that much out.

mod rows;
mod statement;
mod tables;
mod time_zone;
mod transaction;

use highwater_connect_api::{Error, Result};
use highwater_connect_capture::{Batch, now_ns};
use tokio::time::Instant;

use self::tables::{Map, Tables};
use self::transaction::Transaction;
use crate::binlog::{Binlog, Content, OpenError, Operation, Outcome, Rows, Stamp, Step};
use crate::cascades::Cascades;
use crate::connection::malformed;
use crate::definitions;
use crate::envelope::Provenance;
use crate::offset::{Checkpoint, Offset, Position};
use crate::schema::{Change, TableName};
use crate::shared::Shared;
use crate::snapshot::Progress;

/// How many steps pass between two looks at the clock.
const STEPS_PER_CLOCK_READ: usize = 256;
const SKIP_REMEDY: &str = "To go on without these changes, set errors.tolerance=all, and then take a new snapshot.";

pub struct Stream {
    binlog: Binlog,
    tables: Tables,
    cascades: Cascades,
    transaction: Option<Transaction>,
    includes_queries: bool,
    /// The time of the last transaction.
    time_us: Option<i64>,
}

/// Why a [`Stream`] has stopped reading.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    Full,
    Deadline,
    Target,
    /// A table has no definition. The stream must be opened again once the server has been asked for it.
    Undefined,
}

/// What the records of one event are built from, and where they go.
struct Emitter<'a> {
    shared: &'a mut Shared,
    cascades: &'a mut Cascades,
    batch: &'a mut Batch,
    snapshot: Option<&'a mut Progress>,
    tally: &'a mut transaction::Tally,
    id: &'a str,
    at: Provenance<'a>,
}

impl Stream {
    pub async fn open(shared: &Shared, offset: &Offset) -> std::result::Result<Self, OpenError> {
        Ok(Self {
            binlog: Binlog::resume(shared, offset).await?,
            tables: Tables::default(),
            cascades: Cascades::default(),
            transaction: None,
            includes_queries: shared.context.config.boolean("include.query"),
            time_us: None,
        })
    }

    /// Adds changes to the batch, at most up to the first end of a transaction that reaches `target`.
    pub async fn read(
        &mut self,
        shared: &mut Shared,
        offset: &mut Offset,
        target: Option<&Position>,
        batch: &mut Batch,
    ) -> Result<Stop> {
        self.cascades.check_origins(shared).await?;

        let mut steps = 0_usize;
        let stop = loop {
            steps += 1;
            if self.transaction.is_none() && target.is_some_and(|target| self.binlog.position().has_reached(target)) {
                break Stop::Target;
            }
            if batch.is_full() {
                break Stop::Full;
            }
            if steps.is_multiple_of(STEPS_PER_CLOCK_READ) && Instant::now() >= batch.deadline() {
                break Stop::Deadline;
            }

            let Some(step) = self.binlog.next(|| batch.deadline()).await? else { break Stop::Deadline };
            if let Some(stop) = self.handle(step, shared, offset, batch).await? {
                break stop;
            }
        };

        if let Some(transaction) = &self.transaction {
            offset.sent.insert(transaction.id.clone(), transaction.tally.sent());
        }
        Ok(stop)
    }

    /// A checkpoint that covers every transaction of which a change has been read.
    pub fn frontier(&self, offset: &Offset) -> Checkpoint {
        let mut frontier = Checkpoint { position: self.binlog.position().clone(), ..offset.resume.clone() };
        let open = self.transaction.as_ref().and_then(|transaction| transaction.gtid.clone());
        if let Some((gtids, gtid)) = frontier.gtids.as_mut().zip(open) {
            gtids.add(gtid);
        }
        frontier
    }

    /// Drops what is cached about tables that have changed outside the binlog.
    pub fn forget(&mut self, changes: &[Change]) {
        self.tables.forget(changes);
    }

    pub fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    pub fn lag_ms(&self) -> u64 {
        let time_us = self.time_us.filter(|_| !self.binlog.is_idle());
        time_us.map_or(0, |time_us| (now_ns() / 1000).saturating_sub(time_us).max(0).cast_unsigned() / 1000)
    }

    async fn handle(
        &mut self,
        step: Step,
        shared: &mut Shared,
        offset: &mut Offset,
        batch: &mut Batch,
    ) -> Result<Option<Stop>> {
        match step {
            Step::Begin(group, stamp) => {
                let transaction = Transaction::new(group, stamp, &self.binlog.position().file, offset);
                if let Some(overlay) = &mut shared.overlay {
                    overlay.handle_begin(transaction.gtid.as_ref(), self.binlog.position());
                }
                self.time_us = Some(transaction.time_us);
                self.transaction = Some(transaction);
                self.tables.limit_memory();
            }
            Step::Thread(thread) => self.transaction.as_mut().ok_or_else(outside_transaction)?.thread = thread,
            Step::Content(content, stamp) => return self.handle_content(content, stamp, shared, offset, batch).await,
            Step::End(outcome) => self.handle_end(outcome, shared, offset, batch)?,
            Step::Moved => self.advance(shared, &mut offset.resume),
        }
        Ok(None)
    }

    async fn handle_content(
        &mut self,
        content: Content,
        stamp: Stamp,
        shared: &mut Shared,
        offset: &mut Offset,
        batch: &mut Batch,
    ) -> Result<Option<Stop>> {
        let transaction = self.transaction.as_mut().ok_or_else(outside_transaction)?;
        let at = Provenance {
            file: &self.binlog.position().file,
            stamp: transaction.complete(stamp),
            gtid: transaction.gtid.is_some().then_some(&transaction.id),
            query: transaction.query.as_deref(),
            ..Provenance::default()
        };
        let snapshot = offset.snapshot.as_mut();
        let mut emitter = Emitter {
            shared,
            cascades: &mut self.cascades,
            batch,
            snapshot,
            tally: &mut transaction.tally,
            id: &transaction.id,
            at,
        };

        match content {
            Content::TableMap(body) => return self.tables.handle_map(body, emitter.shared),
            Content::Rows(rows) => {
                let map = self.tables.map(rows.table_id)?;
                if rows.may_cascade && !emitter.follow_cascades(&rows, map).await? {
                    return Ok(Some(Stop::Undefined));
                }
                emitter.handle_rows(&rows, map)?;
            }
            Content::RowsQuery(sql) => transaction.query = self.includes_queries.then_some(sql),
            Content::Statement(statement) => {
                let model = definitions::model_of(&statement, emitter.shared);
                if model.is_some_and(|model| emitter.shared.history.seek(&model)) {
                    return Ok(Some(Stop::Undefined));
                }

                let changes = emitter.handle_statement(&statement).await?;
                self.tables.forget(&changes);
                if !changes.is_empty() {
                    Box::pin(time_zone::convert_defaults(&statement, emitter.shared)).await?;
                }
            }
            Content::Defect(reason) => emitter.reject(Error::data(reason))?,
        }
        Ok(None)
    }

    fn handle_end(
        &mut self,
        outcome: Outcome,
        shared: &mut Shared,
        offset: &mut Offset,
        batch: &mut Batch,
    ) -> Result<()> {
        let Transaction { id, gtid, time_us, tally, .. } = self.transaction.take().ok_or_else(outside_transaction)?;
        match outcome {
            Outcome::RolledBack if tally.has_rows() => {
                let cause = format!("the transaction {id} has changes in the binlog, but was rolled back");
                let remedy = "To go on with these changes, set errors.tolerance=all, and then repair the copies.";
                batch.reject(Error::data(cause).with_remedy(remedy))?;
            }
            Outcome::Committed | Outcome::RolledBack => {}
            Outcome::Prepared(xid) => {
                shared.xa_commits.note_prepare(&xid);
                offset.prepared.insert(xid, offset.resume.clone());
            }
            Outcome::Resolved { xid, is_committed } => {
                if offset.prepared.remove(&xid).is_none() && is_committed {
                    let reason = format!("the XA transaction {xid} was prepared before the connector's first start");
                    shared.incremental.note_lost_changes(&reason);
                }
                if is_committed && tally.has_rows() && shared.server.dialect.is_mariadb {
                    shared.xa_commits.note_commit(xid);
                    repair_unread(&tally, shared);
                }
            }
        }
        if tally.counts.total > 0 {
            batch.records.push(shared.sources.envelopes.transaction(&id, time_us, Some(&tally.counts)));
        }

        offset.sent.remove(&id);
        match (&mut offset.resume.gtids, gtid) {
            (Some(gtids), Some(gtid)) => gtids.add(gtid),
            // MySQL cannot resume by GTID across a transaction that has none.
            (gtids, None) if !shared.server.dialect.is_mariadb => *gtids = None,
            _ => {}
        }
        self.advance(shared, &mut offset.resume);
        Ok(())
    }

    fn advance(&self, shared: &Shared, resume: &mut Checkpoint) {
        let position = self.binlog.position();
        let identity = shared.server.identity();
        if resume.binlog_server.as_deref() != Some(identity) {
            resume.binlog_server = Some(identity.to_owned());
        } else if !position.has_reached(&resume.position) {
            // A request by GTID starts at the beginning of a file.
            return;
        }
        resume.position.file.clone_from(&position.file);
        resume.position.pos = position.pos;
        resume.file_created = self.binlog.file_created();
    }
}

impl Emitter<'_> {
    /// Repairs what foreign keys may have done with these rows. Returns false if the table's definition is needed first.
    async fn follow_cascades(&mut self, rows: &Rows, map: &Map) -> Result<bool> {
        self.cascades.update(self.shared).await?;
        let compares_columns = rows.operation == Operation::Update && self.cascades.watches_updates(&map.name);
        if compares_columns && self.shared.history.seek(&map.name) {
            return Ok(false);
        }

        self.cascades.handle_rows(&map.name, &map.body, rows, self.snapshot.as_deref(), self.shared)?;
        Ok(true)
    }

    /// Notes for the snapshot that a table has changed in a way that no row images describe.
    fn note_unknown_change(&mut self, table: &TableName) {
        if let Some(overlay) = &mut self.shared.overlay {
            overlay.handle_unknown_change(table);
        }
    }

    /// Reports changes that cannot be read, so that `errors.tolerance` decides about them.
    fn reject(&mut self, mut error: Error) -> Result<()> {
        error.remedy.get_or_insert_with(|| SKIP_REMEDY.to_owned());
        self.batch.bytes += error.cause.len();
        self.batch.reject(error.about(format_args!("{}:{}", self.at.file, self.at.stamp.pos)))
    }
}

/// The view that the first snapshot reads a table in may lack an [XA commit](crate::xa) that the stream has passed.
fn repair_unread(tally: &transaction::Tally, shared: &mut Shared) {
    let unread = shared.history.unread().iter();
    let written: Vec<_> = unread.filter(|name| tally.has_rows_of(&name.to_string())).cloned().collect();
    for name in &written {
        shared.repair(name, "was written by an XA transaction that its snapshot may lack");
    }
}

fn outside_transaction() -> Error {
    malformed("an event is outside a transaction").with_remedy("Set the offset to the start of a transaction.")
}
