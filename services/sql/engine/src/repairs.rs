//! The repairs of captured tables, from the notices that Connect's workers write.
//!
//! After a `TRUNCATE` or a migration, capture sends a table's rows again. A notice then says where those records
//! begin and end in each partition. A row whose last event precedes them is *stale*, and is deleted by a reader that
//! has reached their end.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use highwater_client_machine::Position;
use highwater_sql_syntax::{ErrorKind, Result, fail};
use highwater_streams_engine::{RawRecord, Repair, SourcePosition};
use highwater_wire::Uuid;
use serde::Deserialize;

use crate::{Platform, Polled, Source};

/// The compacted topic of notices. The key of one is its table's topic.
pub(crate) const NOTICES_TOPIC: &str = "__connect-repairs";
/// The property of a table that decides about its stale rows.
pub(crate) const DELETE_PROPERTY: &str = "DELETE_STALE_ROWS";
/// How long a denied read is not repeated, since the brokers audit each.
const DENIED_MS: i64 = 60_000;
/// The notices that are kept of a topic. Each deletes what the earlier ones do, so these only decide when a row goes.
const NOTICES_MAX: usize = 256;

/// The notices that a process has read.
#[derive(Default)]
pub struct Repairs {
    /// By topic, the oldest first. A reader of a backlog applies each at its place.
    notices: Mutex<BTreeMap<String, Vec<Notice>>>,
    /// Whether the last read has lacked the permission.
    is_denied: AtomicBool,
    /// Whether persistent queries must wait for the next read.
    is_outdated: AtomicBool,
    /// Locked during a read.
    cursor: Mutex<Cursor>,
}

#[derive(Deserialize)]
struct Notice {
    id: i64,
    topic_id: String,
    /// An offset for each partition that the topic had then.
    begins: Vec<i64>,
    ends: Vec<i64>,
    /// Whether the topic is a mirror's copy that may lack some of the repair's records.
    #[serde(default)]
    is_incomplete: bool,
    /// Why a row that was not sent again may still be wanted.
    doubt: Option<String>,
    /// That of its record.
    #[serde(skip)]
    timestamp: i64,
}

/// How far the notices are read.
#[derive(Default)]
struct Cursor {
    topic_id: u128,
    next_offset: i64,
    denied_until_ms: i64,
}

impl Repairs {
    /// Reads the new notices, with the server's permissions if there is one.
    ///
    /// # Errors
    /// The brokers are unavailable.
    pub fn refresh(&self, platform: &dyn Platform) -> Result<()> {
        let platform = platform.server().map_or(platform, |server| server);
        let now_ms = platform.services().environment.now_ms();
        let mut cursor = lock(&self.cursor);
        if now_ms >= cursor.denied_until_ms {
            match self.read(platform, &mut cursor) {
                Ok(()) => self.is_denied.store(false, Ordering::Relaxed),
                Err(error) if error.kind == ErrorKind::Denied => {
                    cursor.denied_until_ms = now_ms + DENIED_MS;
                    self.is_denied.store(true, Ordering::Relaxed);
                }
                Err(error) => return Err(error),
            }
        }

        self.is_outdated.store(false, Ordering::Release);
        Ok(())
    }

    /// Lets persistent queries wait for the next [`refresh`](Self::refresh).
    pub fn expire(&self) {
        self.is_outdated.store(true, Ordering::Release);
    }

    /// What a persistent query needs before its next record: [`find`](Self::find), or the reason to stop.
    pub(crate) fn poll(&self, table: &Source, position: SourcePosition) -> Poll<Result<Option<Repair>, String>> {
        if self.is_outdated.load(Ordering::Acquire) {
            return Poll::Pending;
        }
        Poll::Ready(self.check_readable(table).map(|()| self.find(table, position)).map_err(|error| error.message))
    }

    /// Fails if a table needs the notices, and they are denied. Its own topic does not show that a repair has ended.
    pub(crate) fn check_readable(&self, table: &Source) -> Result<()> {
        if table.deletes_stale_rows == Some(false) || !self.is_denied.load(Ordering::Relaxed) {
            return Ok(());
        }
        fail!(
            "without Read on the topic {NOTICES_TOPIC}, {} may have rows that a repair has deleted. Grant it to the \
             server, or to the user of a shell without one; that counts within a minute. To keep such rows instead, \
             declare the table with {DELETE_PROPERTY}=false",
            table.name
        )
    }

    /// The last repair of a table that a reader has passed in its partition.
    pub(crate) fn find(&self, table: &Source, position: SourcePosition) -> Option<Repair> {
        let partition = usize::try_from(position.partition).ok()?;
        let is_passed = |notice: &&Notice| {
            notice.ends.get(partition).is_some_and(|end| *end <= position.next_offset)
                && notice.topic_id.parse().is_ok_and(|id: Uuid| id.0 == position.topic_id)
        };
        let begin_of = |notice: &Notice| notice.begins.get(partition).copied().unwrap_or(0);

        let notices = lock(&self.notices);
        let mut passed = notices.get(&table.topic)?.iter().rev().filter(is_passed);
        let notice = passed.next()?;
        let begin = begin_of(notice);

        // The first with this begin has deleted the rows. A notice's time is no value of a `TIMESTAMP` column.
        let first = passed.take_while(|earlier| begin_of(earlier) == begin).last().unwrap_or(notice);
        let time = if table.timestamp.is_none() { first.timestamp } else { 0 };

        let objection = match table.deletes_stale_rows {
            Some(false) => return None,
            _ if notice.is_incomplete => Some(format!(
                "a mirror has missed some records of a repair of {}. Run `highwater connect snapshot SOURCE TABLE \
                 --repair` in its source cluster",
                table.topic
            )),
            Some(true) => None,
            None => notice.doubt.as_ref().map(|doubt| objection(table, doubt)),
        };
        Some(Repair { id: notice.id, begin, time, objection })
    }

    /// The ids of a topic's last repairs.
    pub(crate) fn ids(&self, topic: &str) -> Vec<i64> {
        lock(&self.notices).get(topic).into_iter().flatten().map(|notice| notice.id).collect()
    }

    /// Takes a record of [`NOTICES_TOPIC`], which also has the receipts of Connect's sinks.
    pub(crate) fn add(&self, record: &RawRecord) {
        let Some(topic) = record.key.as_deref().and_then(|key| str::from_utf8(key).ok()) else { return };
        let Ok(notice) = serde_json::from_slice(record.value.as_deref().unwrap_or_default()) else { return };

        let mut notices = lock(&self.notices);
        let own = notices.entry(topic.to_owned()).or_default();
        // A query that has stopped at an incomplete repair reads on to the next.
        own.retain(|earlier| !earlier.is_incomplete);
        own.push(Notice { timestamp: record.timestamp, ..notice });
        own.drain(..own.len().saturating_sub(NOTICES_MAX));
    }

    fn read(&self, platform: &dyn Platform, cursor: &mut Cursor) -> Result<()> {
        if platform.topics(Some(NOTICES_TOPIC))?.is_empty() {
            return Ok(());
        }
        let topic_id = platform.topic_id(NOTICES_TOPIC)?;
        let end = platform.offsets(NOTICES_TOPIC, &[0], Position::Latest)?[0];
        if cursor.topic_id != topic_id || cursor.next_offset > end {
            *cursor = Cursor { topic_id, ..Cursor::default() };
        }
        if cursor.next_offset == end {
            return Ok(());
        }

        let start = platform.offsets(NOTICES_TOPIC, &[0], Position::Earliest)?[0];
        cursor.next_offset = cursor.next_offset.max(start);
        let mut feed = platform.consume(&[(NOTICES_TOPIC, 0, cursor.next_offset)])?;
        while cursor.next_offset < end {
            match feed.poll()? {
                Polled::Records(_, records, next_offset) => {
                    for record in &records {
                        self.add(record);
                    }
                    cursor.next_offset = next_offset;
                }
                Polled::Idle => {}
                Polled::End => break,
            }
        }
        Ok(())
    }
}

fn objection(table: &Source, doubt: &str) -> String {
    format!(
        "a repair of {} has not sent some of its rows again, but {doubt:.200}. Declare {} again with \
         {DELETE_PROPERTY}=true to delete them, or false to keep them. If only some are wanted, delete them, and then \
         take a snapshot of their tables",
        table.topic, table.name
    )
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
