//! Finds the rows of a view whose inserts the stream has yet to send.
//!
//! Commits can become visible in another order than they are streamed. The stream waits at the first transaction that
//! a slice's view lacks, so the view may include later ones. Their inserts are sent, since their rows may be gone from
//! the view. The slice must therefore leave those rows out, and the stream is searched up to the view's position.

use bytes::Bytes;
use highwater_connect_api::Result;
use highwater_connect_capture::Batch;

use super::Stream;
use crate::changes::Tables;
use crate::pgoutput::{Change, Event, Lsn, fill_unchanged};
use crate::snapshot::View;
use crate::table::{Description, Table};
use crate::task::Shared;

/// Bounds the messages that are received and not handled.
const HELD_BYTES_MAX: usize = 16 << 20;

/// The outcome of [`Stream::look_ahead`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lookahead {
    Complete,
    /// The messages have not arrived in time for this batch.
    Pending,
    /// There are too many messages, so the view cannot be used.
    TooLong,
}

impl Stream {
    /// Remembers the rows that are inserted by the waiting transactions that `view` includes, and `start` does not.
    pub async fn look_ahead(
        &mut self,
        view: &View,
        start: &View,
        shared: &mut Shared,
        batch: &mut Batch,
    ) -> Result<Lookahead> {
        let outcome = self.receive_up_to(view.lsn, batch).await?;
        if outcome != Lookahead::Complete {
            return Ok(outcome);
        }

        let mut described = Tables::new();
        let mut is_early = false;
        for message in &self.held {
            match Event::parse(message)? {
                Event::Begin(begin) => is_early = view.includes(&begin) && !start.includes(&begin),
                Event::Relation(relation) if shared.settings.common.captures(&relation.schema, &relation.name) => {
                    let description = Description::read(&mut shared.connection, &shared.settings, &relation).await?;
                    described.insert(relation.oid, Some(Table::new(&relation, description, shared)));
                }
                Event::Relation(relation) => {
                    described.insert(relation.oid, None);
                }
                Event::Change(_, change @ (Change::Insert { table, .. } | Change::Update { table, .. }))
                    if is_early =>
                {
                    if let Some(Some(table)) = described.get(&table).or(self.tables.get(&table)) {
                        maybe_remember(table, change, shared)?;
                    }
                }
                Event::Change(..)
                | Event::Keepalive { .. }
                | Event::Origin { .. }
                | Event::Commit { .. }
                | Event::Type => {}
            }
        }
        Ok(Lookahead::Complete)
    }

    /// Holds all transactions that have committed before `lsn`. None is missing if the stream does not wait.
    async fn receive_up_to(&mut self, lsn: Lsn, batch: &mut Batch) -> Result<Lookahead> {
        let mut bytes: usize = self.held.iter().map(Bytes::len).sum();
        while let Some(last) = self.held.back() {
            match Event::parse(last)? {
                Event::Begin(begin) if begin.commit >= lsn => break,
                Event::Commit { end } | Event::Keepalive { sent: end, .. } if end >= lsn => break,
                _ if bytes > HELD_BYTES_MAX => return Ok(Lookahead::TooLong),
                // The server sends no further keepalive until it has its reply.
                Event::Keepalive { wants_reply: true, .. } => self.replication.reply(),
                _ => {}
            }

            let Some(message) = self.receive(batch).await? else { return Ok(Lookahead::Pending) };
            bytes += message.len();
            self.held.push_back(message);
        }
        Ok(Lookahead::Complete)
    }
}

/// Remembers the row of a change that will be sent as an insert.
fn maybe_remember(table: &Table, change: Change, shared: &mut Shared) -> Result<()> {
    let common = &shared.settings.common;
    let row = match change {
        Change::Insert { new, .. } if !common.skips("c") => new,
        Change::Update { old: Some(old), mut new, .. } if !common.skips("u") => {
            table.check_width(&old)?;
            table.check_width(&new)?;
            fill_unchanged(&mut new, &old);
            if !table.changes_key(&old, &new) {
                return Ok(());
            }
            new
        }
        Change::Insert { .. }
        | Change::Update { .. }
        | Change::Delete { .. }
        | Change::Truncate { .. }
        | Change::Message { .. } => return Ok(()),
    };

    table.check_width(&row)?;
    if table.is_keyed { shared.remember(table, &row) } else { Ok(()) }
}
