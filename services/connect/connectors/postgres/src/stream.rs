//! Follows the slot's transactions, and keeps the offset in step with the records.
//!
//! A view is the MVCC snapshot in which the next rows of the tables are read. The stream pauses at the first
//! transaction that the view does not include, so that those rows are sent before it. The history stores each captured
//! table's definition (its shape), and notes a gap when the table needs a new snapshot.

mod lookahead;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use highwater_connect_api::{Error, Result};
use highwater_connect_capture::Batch;
use highwater_connect_capture::envelope::Counts;
use tokio::time::{Instant, timeout_at};

pub use self::lookahead::Lookahead;
use crate::changes::{Tables, Transaction, Writer};
use crate::offset::{Offset, Partial};
use crate::pgoutput::{Begin, Change, Event, Lsn, Relation};
use crate::slot::Replication;
use crate::snapshot::{Comparisons, Outcomes, View};
use crate::table::{Description, Table};
use crate::task::Shared;
use crate::trigger;

/// How long a batch that has records waits for another message.
const LINGER: Duration = Duration::from_millis(5);

/// The reader of the replication stream.
pub struct Stream {
    pub replication: Replication,
    /// When the last transaction has committed; `None` once the server has nothing more to send.
    pub time_us: Option<i64>,
    /// Whether the server has asked for a confirmation. It does so before it shuts down.
    pub is_awaited: bool,
    /// The ids of the transactions that the last call of [`Self::read`] has begun.
    pub begun: Vec<u32>,
    tables: Tables,
    /// The OID of the signalling table.
    signal_table: Option<u32>,
    transaction: Option<Transaction>,
    /// The changes received in this transaction.
    changes: u64,
    /// What an earlier task has delivered, until the stream has passed it.
    delivered: Option<Partial>,
    /// A BEGIN that has to wait for the snapshot, and the messages that were received after it.
    held: VecDeque<Bytes>,
    /// For the messages that have arrived. It is emptied once they are handled, which bounds it.
    outcomes: Outcomes,
}

/// Why a [`Stream`] has stopped reading.
#[derive(PartialEq, Eq)]
pub enum Stop {
    Full,
    Idle,
    /// The view does not include the next transaction.
    View,
}

/// What a change means apart from its records.
enum Effect<'a> {
    /// A message that claims to be from the event trigger.
    Migration(&'a [u8]),
    /// The id, the type and the data of a signal.
    Signal([&'a str; 3]),
    Truncation(Vec<u32>),
    /// A change of a table whose columns could not be identified.
    UnknownColumns(u32),
}

impl Stream {
    pub fn new(replication: Replication, offset: &Offset) -> Self {
        Self {
            replication,
            time_us: None,
            is_awaited: false,
            begun: Vec::new(),
            tables: Tables::new(),
            signal_table: None,
            transaction: None,
            changes: 0,
            delivered: offset.partial,
            held: VecDeque::new(),
            outcomes: Outcomes::new(),
        }
    }

    /// Adds records to the batch, but none of a transaction that `view` does not include.
    pub async fn read(
        &mut self,
        shared: &mut Shared,
        offset: &mut Offset,
        view: Option<&View>,
        batch: &mut Batch,
    ) -> Result<Stop> {
        self.begun.clear();
        while !batch.is_full() {
            if view.is_some_and(|view| offset.resume >= view.lsn) {
                return Ok(Stop::View);
            }

            let received = self.next(batch).await;
            if self.replication.input.lacks_publication {
                // The rest of the transaction will not follow.
                offset.partial = None;
                offset.is_unpublished = true;
                return Ok(Stop::Idle);
            }

            let Some(message) = received? else { return Ok(Stop::Idle) };
            batch.bytes += message.len();
            match Event::parse(&message)? {
                Event::Begin(begin) if view.is_some_and(|view| !view.includes(&begin)) => {
                    self.held.push_front(message.clone());
                    return Ok(Stop::View);
                }
                event => self.handle(event, shared, offset, batch).await?,
            }
        }
        Ok(Stop::Full)
    }

    /// The next message of the stream, or `None` if none arrives in time for this batch.
    async fn next(&mut self, batch: &mut Batch) -> Result<Option<Bytes>> {
        match self.held.pop_front() {
            Some(message) => Ok(Some(message)),
            None => self.receive(batch).await,
        }
    }

    async fn receive(&mut self, batch: &mut Batch) -> Result<Option<Bytes>> {
        loop {
            match self.replication.input.buffered()? {
                // The protocol's tags: `d` is CopyData, `c` is CopyDone, and `C` is CommandComplete.
                Some((b'd', message)) => return Ok(Some(message)),
                Some((b'c' | b'C', _)) => {
                    return Err(Error::unavailable("PostgreSQL has ended the stream, since it shuts down")
                        .with_remedy("Start the server. The task resumes from its offset."));
                }
                Some(_) => {}
                None => {
                    self.outcomes.clear();

                    let now = Instant::now();
                    let mut deadline = batch.deadline();
                    if !batch.records.is_empty() {
                        deadline = deadline.min(now + LINGER);
                    }
                    if now >= deadline {
                        return Ok(None);
                    }

                    let Ok(filled) = timeout_at(deadline, self.replication.input.fill()).await else { return Ok(None) };
                    filled?;
                }
            }
        }
    }

    async fn handle(
        &mut self,
        event: Event<'_>,
        shared: &mut Shared,
        offset: &mut Offset,
        batch: &mut Batch,
    ) -> Result<()> {
        match event {
            Event::Keepalive { sent, wants_reply } => {
                if wants_reply {
                    self.is_awaited = true;
                    self.replication.reply();
                }
                if self.transaction.is_none() {
                    self.time_us = None;
                    offset.advance(sent);
                }
            }
            Event::Begin(begin) => {
                if let Some(landmark) = &mut offset.landmark {
                    landmark.note_begin(&begin);
                }
                self.begun.push(begin.xid);
                self.changes = 0;
                self.time_us = Some(begin.time_us);
                self.transaction = Some(Transaction { begin, origin: None, counts: Counts::default() });
            }
            Event::Origin { lsn, name } => {
                if let Some(transaction) = &mut self.transaction {
                    transaction.origin = Some((name.to_owned(), lsn));
                }
            }
            Event::Commit { end } => self.handle_commit(end, shared, offset, batch),
            Event::Relation(relation) => self.handle_relation(&relation, shared).await?,
            Event::Change(lsn, change) => self.handle_change(lsn, change, shared, offset, batch).await?,
            Event::Type => {}
        }
        Ok(())
    }

    fn handle_commit(&mut self, end: Lsn, shared: &Shared, offset: &mut Offset, batch: &mut Batch) {
        if let Some(ended) = self.transaction.take()
            && ended.counts.total > 0
        {
            batch.records.push(shared.envelopes.transaction(&ended.begin, Some(&ended.counts)));
        }

        if self.changes > 0 {
            offset.partial = None;
        }
        offset.advance(end);
    }

    async fn handle_relation(&mut self, relation: &Relation, shared: &mut Shared) -> Result<()> {
        if shared.settings.common.is_signal_table(&format!("{}.{}", relation.schema, relation.name)) {
            self.signal_table = Some(relation.oid);
        } else if self.signal_table == Some(relation.oid) {
            self.signal_table = None;
        }

        if !shared.settings.common.captures(&relation.schema, &relation.name) {
            self.tables.insert(relation.oid, None);
            return Ok(());
        }

        shared.incremental.note_table(&shared.settings.common, &relation.schema, &relation.name);

        // Only the check is needed: the call fails if one publication would reveal what the other hides.
        shared.publications.restriction(&mut shared.connection, &relation.schema, &relation.name).await?;

        let description = Description::read(&mut shared.connection, &shared.settings, relation).await?;
        self.tables.insert(relation.oid, Some(Table::new(relation, description, shared)));
        Ok(())
    }

    /// Adds a change's records to the batch. Those that an earlier task has delivered are written and removed again, so
    /// that the transaction's counts include them.
    async fn handle_change(
        &mut self,
        lsn: Lsn,
        change: Change<'_>,
        shared: &mut Shared,
        offset: &mut Offset,
        batch: &mut Batch,
    ) -> Result<()> {
        let before = batch.records.len();
        let effect = self.effect(&change, shared);
        let mut writer = Writer {
            shared,
            transaction: self.transaction.as_mut(),
            progress: offset.snapshot.as_ref(),
            comparisons: Comparisons { outcomes: &mut self.outcomes, backlog: self.replication.input.backlog() },
            lsn,
            last_commit: offset.resume,
            out: &mut batch.records,
        };
        let written = writer.write(change, &mut self.tables).await;
        let Some(Transaction { begin, .. }) = self.transaction else {
            offset.advance(lsn);
            return written;
        };

        self.changes += 1;
        let is_delivered = self.pass_delivered(&begin, lsn, batch.records.len() - before);
        if is_delivered || written.is_err() {
            batch.records.truncate(before);
        }
        if is_delivered {
            return Ok(());
        }

        if let Err(error) = written {
            batch.reject(error)?;
        }
        offset.partial = Some(Partial::Counted { commit: begin.commit, changes: self.changes });
        if let Some(effect) = effect {
            effect.apply(&begin, batch.records.len() > before, shared).await?;
        }
        Ok(())
    }

    /// Counts the current change against what an earlier task has delivered, and returns whether it is part of that.
    fn pass_delivered(&mut self, begin: &Begin, lsn: Lsn, record_count: usize) -> bool {
        match &mut self.delivered {
            Some(Partial::Counted { commit, changes }) => begin.commit == *commit && self.changes <= *changes,
            // An offset from Debezium covers the changes before `last`, and the first `changes` of those at it.
            Some(Partial::Inherited { xid, lsn: last, changes })
                if *xid == begin.xid && lsn == *last && *changes > 0 =>
            {
                *changes -= 1;
                // Debezium gives all records of a change the same offset, and may have written only the first.
                *changes > 0 || record_count <= 1
            }
            Some(Partial::Inherited { xid, lsn: last, .. }) => *xid == begin.xid && lsn < *last,
            None => false,
        }
    }

    fn effect<'a>(&self, change: &Change<'a>, shared: &Shared) -> Option<Effect<'a>> {
        match change {
            Change::Message { prefix, content } => {
                let is_own = prefix.strip_prefix(trigger::MESSAGE_PREFIX)? == shared.settings.slot;
                (is_own && shared.publications.has_trigger).then_some(Effect::Migration(content))
            }
            Change::Insert { table, new } if self.signal_table == Some(*table) => {
                let text = |index: usize| new.get(index).and_then(|cell| cell.text()).unwrap_or_default();
                Some(Effect::Signal([0, 1, 2].map(text)))
            }
            Change::Truncate { tables } => Some(Effect::Truncation(tables.clone())),
            Change::Insert { table, .. } | Change::Update { table, .. } | Change::Delete { table, .. } => {
                self.tables.get(table)?.as_ref()?.numbers.is_none().then_some(Effect::UnknownColumns(*table))
            }
        }
    }
}

impl Effect<'_> {
    async fn apply(self, begin: &Begin, is_sent: bool, shared: &mut Shared) -> Result<()> {
        let Shared { connection, history, settings, incremental, .. } = shared;
        match self {
            Self::Migration(message) => {
                let verified = trigger::verify(connection, message, begin.xid).await?;
                if let Some((shape, migration)) = verified
                    && settings.common.captures(&shape.schema, &shape.name)
                {
                    history.observe(shape, begin.commit, Some(&migration), &settings.common.columns);
                }
            }
            Self::Signal([id, kind, data]) => incremental.handle_row(id, kind, data),
            Self::Truncation(tables) => {
                for table in tables {
                    history.note_truncation(table, begin);
                }
            }
            Self::UnknownColumns(table) if is_sent => {
                history.note_gap(table, "its columns changed several times while the connector was behind", false);
            }
            Self::UnknownColumns(_) => {}
        }
        Ok(())
    }
}
