//! The rows of one partition of captured changes, for SQL's tables on Debezium's topics.
//!
//! An event may need its key's previous row, or delete all rows that have come from its partition. So the operator
//! directly follows its source, and its store is divided as the topic is, by any partitioner.
//!
//! | Key | Value |
//! |---|---|
//! | [`CLEARING`] | While rows are being deleted: the key at which that continues, with the event's time |
//! | [`NOTE`] | What the partition's events have noted for later ones |
//! | [`REPAIRED`] | The id of the last repair that is applied |
//! | [`ROW`], and a key | The key's row, after the short id of the topic and the offset of its event |
//!
//! Invariant: a task finishes its backlog before it takes another record, so no event meets a half-cleared store.

use std::task::Poll;

use highwater_serdes::{Data, Form, SerdeError};
use highwater_wire::records::Record as Fetched;

use super::Stream;
use crate::context::{CLOSE_MAX, Context};
use crate::state::{Blob, Shape, join};
use crate::topology::{NodeId, StoreId, TopicId};
use crate::{DropReason, ErrorKind, Record, Result};

const CLEARING: &[u8] = &[0];
const NOTE: &[u8] = &[0, 0];
const REPAIRED: &[u8] = &[0, 1];
const ROW: &[u8] = &[1];

/// What an event does to the rows of its partition.
pub enum CapturedChange<W> {
    /// Sets the row of its key, or with `None` deletes it.
    Row(Option<W>),
    /// Deletes all rows.
    Clear,
    /// Changes no row.
    Nothing,
}

/// A pass of the source over its whole table, after which the rows that it has not sent again are stale.
pub struct Repair {
    /// Differs from that of the topic's other repairs.
    pub id: i64,
    /// The offset of its first record in one partition.
    pub begin: i64,
    /// The event time of its deletions, unless a row is newer.
    pub time: i64,
    /// The error to stop with, instead of deleting a row.
    pub objection: Option<String>,
}

/// How far a reader has got in a partition.
#[derive(Clone, Copy)]
pub struct SourcePosition {
    /// The id of the topic.
    pub topic_id: u128,
    /// The partition.
    pub partition: i32,
    /// All records before this offset are processed.
    pub next_offset: i64,
}

/// A row in the store.
#[derive(Clone)]
struct StoredRow<W> {
    /// The short id of its event's topic, and the event's offset.
    place: (u32, i64),
    row: W,
}

impl<K: Data, V: Clone + 'static> Stream<K, V> {
    /// Lets tasks ask for the last repair whose records they have read. The stream must be a topic's source.
    ///
    /// A task takes no record while that is pending, and an error stops the application. Only with
    /// [`apply_captured`](Self::apply_captured) may it return a repair.
    #[doc(hidden)]
    pub fn follow_repairs(
        &self,
        find: impl Fn(SourcePosition) -> Poll<Result<Option<Repair>, String>> + Send + Sync + 'static,
    ) {
        self.builder.edit(self.node, |node| {
            node.source.as_mut().expect("events come from a source").find_repair = Some(Box::new(find));
        });
    }

    /// The updates that a topic's events make. `decide` gets an event, a way to read its key's row, the number of the
    /// topic's partitions, and a note for the partition's later events. The stream must be that topic's source.
    ///
    /// A skipped record makes no update, but later events must not build on the row before it. So `skipped` reads its
    /// key and row, and `complete` adds what that takes from the previous row. The default row has no known value.
    #[doc(hidden)]
    pub fn apply_captured<W: Data + Default>(
        &self,
        name: &str,
        decide: impl Fn(V, &dyn Fn() -> Result<Option<W>>, i32, &mut Vec<u8>) -> Result<CapturedChange<W>>
        + Send
        + Sync
        + 'static,
        skipped: impl Fn(i32, &Fetched) -> Result<Option<(K, W)>> + Send + Sync + 'static,
        complete: fn(W, Option<W>) -> W,
    ) -> Stream<K, Option<W>> {
        let store = self.builder.store(name, Shape::Plain, "captured rows");
        let updates: Stream<K, Option<W>> = self.then(&format!("table {name}"), &[store], move |cx, node, record| {
            let Record { key, value: event, timestamp } = record;
            let row_key = if key.is_null() { None } else { Some(join(&[ROW, &cx.bytes(&key)?])) };
            let previous = || -> Result<Option<W>> {
                let Some(row_key) = &row_key else { return Ok(None) };
                row_at(cx, store, row_key)
            };
            let (topic, fetched) = cx.origin.expect("an event is a record of its topic");
            let partitions = cx.shared.layout.partitions[topic];
            let place = (cx.shared.layout.short_id(topic), fetched.offset);

            let old_note = cx.get::<Vec<u8>>(store, NOTE)?.map(|(note, _)| note).unwrap_or_default();
            let mut note = old_note.clone();
            let change = decide(event, &previous, partitions, &mut note)?;
            if note != old_note {
                cx.put(store, Blob::from_slice(NOTE), Some(&note), timestamp)?;
            }

            match change {
                CapturedChange::Row(row) => {
                    let stored = row.map(|row| StoredRow { place, row });
                    if let Some(row_key) = row_key {
                        cx.put(store, row_key, stored.as_ref(), timestamp)?;
                    }
                    cx.forward(node, Record::new(key, stored.map(|stored| stored.row), timestamp))
                }
                CapturedChange::Clear => {
                    cx.has_backlog = true;
                    cx.put(store, Blob::from_slice(CLEARING), Some(&ROW.to_vec()), timestamp)
                }
                CapturedChange::Nothing => Ok(()),
            }
        });

        let topic = self.builder.0.borrow().graph.source(self.node).topic;
        let node = updates.node;
        let on_skip = move |cx: &mut Context<'_>, record: &Fetched| -> Result<()> {
            let Some((key, row)) = skipped(cx.partition, record)? else { return Ok(()) };
            let row_key = join(&[ROW, &cx.bytes(&key)?]);
            let row = complete(row, row_at(cx, store, &row_key)?);
            let place = (cx.shared.layout.short_id(topic), record.offset);
            keep_skipped(cx, store, &row_key, StoredRow { place, row }, record.timestamp)
        };
        self.builder.edit(self.node, |edited| {
            let source = edited.source.as_mut().expect("events come from a source");
            source.on_skip = Some(Box::new(on_skip));
            source.delete_stale =
                Some(Box::new(move |cx, repair, from| delete_stale::<K, W>(cx, (node, store, topic), repair, from)));
        });

        self.builder.on_advance(node, move |cx, node, _| maybe_clear::<K, W>(cx, node, store));
        updates
    }
}

impl<W: Data> Data for StoredRow<W> {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        *out = postcard::to_extend(&self.place, std::mem::take(out)).map_err(SerdeError::new)?;
        self.row.encode_in_form(Form::Internal, out)
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        let (place, row) = postcard::take_from_bytes(bytes).map_err(SerdeError::new)?;
        Ok(Self { place, row: W::decode_internal_form(row)? })
    }
}

fn row_at<W: Data>(cx: &Context<'_>, store: StoreId, row_key: &[u8]) -> Result<Option<W>> {
    Ok(cx.get::<StoredRow<W>>(store, row_key)?.map(|(stored, _)| stored.row))
}

/// Stores the row of a skipped event. Its size may be why it has failed, and then its values become unknown.
fn keep_skipped<W: Data + Default>(
    cx: &mut Context<'_>,
    store: StoreId,
    row_key: &Blob,
    row: StoredRow<W>,
    timestamp: i64,
) -> Result<()> {
    let unknown = StoredRow { place: row.place, row: W::default() };
    for row in [row, unknown] {
        match cx.put(store, row_key.clone(), Some(&row), timestamp) {
            Err(error) if error.kind() == ErrorKind::Record => cx.failure = DropReason::Failed,
            outcome => return outcome,
        }
    }
    Ok(())
}

/// Deletes the next rows, if an event has asked for that.
fn maybe_clear<K: Data, W: Data>(cx: &mut Context<'_>, node: NodeId, store: StoreId) -> Result<()> {
    let Some((from, time)) = cx.get::<Vec<u8>>(store, CLEARING)? else { return Ok(()) };
    let entries = cx.state.scan(store, (&from, None), CLOSE_MAX)?;
    for (row_key, _) in &entries {
        delete_row::<K, W>(cx, node, store, row_key, time)?;
    }

    // The next step continues from a key, since it would otherwise walk over all these deletions.
    let unfinished = entries.get(CLOSE_MAX - 1).map(|(row_key, _)| row_key.to_vec());
    cx.has_backlog |= unfinished.is_some();
    cx.put(store, Blob::from_slice(CLEARING), unfinished.as_ref(), time)
}

/// Deletes the stale ones among the next rows. Returns the key at which to continue, unless it has seen all.
fn delete_stale<K: Data, W: Data>(
    cx: &mut Context<'_>,
    (node, store, topic): (NodeId, StoreId, TopicId),
    repair: &Repair,
    from: Option<&[u8]>,
) -> Result<Option<Vec<u8>>> {
    if cx.get::<i64>(store, REPAIRED)?.is_some_and(|(id, _)| id == repair.id) {
        return Ok(None);
    }

    let entries = cx.state.scan(store, (from.unwrap_or(ROW), None), CLOSE_MAX)?;
    for (row_key, entry) in &entries {
        let (StoredRow::<W> { place: (topic_id, offset), .. }, written_at) = cx.unstamp(store, entry)?;
        if topic_id != cx.shared.layout.short_id(topic) || offset < repair.begin {
            repair.check_consent()?;
            delete_row::<K, W>(cx, node, store, row_key, written_at.max(cx.stream_time).max(repair.time))?;
        }
    }

    let unfinished = entries.get(CLOSE_MAX - 1).map(|(row_key, _)| row_key.to_vec());
    if unfinished.is_none() {
        cx.put(store, Blob::from_slice(REPAIRED), Some(&repair.id), cx.stream_time.max(0))?;
    }
    Ok(unfinished)
}

fn delete_row<K: Data, W: Data>(
    cx: &mut Context<'_>,
    node: NodeId,
    store: StoreId,
    row_key: &Blob,
    time: i64,
) -> Result<()> {
    let key: K = cx.stored(store, &row_key[ROW.len()..])?;
    cx.state.put(store, row_key.clone(), None)?;
    cx.isolate(node, |cx| cx.forward(node, Record::new(key, None::<W>, time)), || None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Builder, TestDriver};

    #[test]
    fn a_clearing_of_several_steps_deletes_every_row_once() {
        let builder = Builder::new();
        let sums = builder.stream::<i32, i32>("in").apply_captured::<i32>(
            "sums",
            |event, previous, _, _| {
                Ok(if event == 0 {
                    CapturedChange::Clear
                } else {
                    CapturedChange::Row(Some(event + previous()?.unwrap_or(0)))
                })
            },
            |_, _| Ok(None),
            |row, _| row,
        );
        sums.to("out");
        let mut driver = TestDriver::new(&builder.build().unwrap()).unwrap();
        let keys = 0..2 * CLOSE_MAX as i32 + 5;
        for key in keys.clone().chain([7]) {
            driver.pipe("in", key, 1, 0).unwrap();
        }
        assert_eq!(driver.read("out").unwrap().pop(), Some(Record::new(7, Some(2), 0)));

        driver.pipe("in", 0, 0, 5).unwrap();
        driver.pipe("in", 7, 1, 6).unwrap();
        let deletions = keys.map(|key| Record::new(key, None, 5));
        let expected: Vec<_> = deletions.chain([Record::new(7, Some(1), 6)]).collect();
        assert_eq!(driver.read::<i32, Option<i32>>("out").unwrap(), expected);
    }

    /// The table's task deleted its rows as soon as it had read them, while the stream was still behind.
    #[test]
    fn a_repair_waits_for_the_older_records_of_a_stream() {
        let builder = Builder::new();
        let events = builder.stream::<i32, i32>("table");
        events.follow_repairs(|position| {
            let repair = Repair { id: 1, begin: 1, time: 20, objection: None };
            Poll::Ready(Ok((position.next_offset >= 1).then_some(repair)))
        });
        let decide = |event, _: &dyn Fn() -> _, _, _: &mut _| Ok(CapturedChange::Row(Some(event)));
        let rows = events.apply_captured::<i32>("rows", decide, |_, _| Ok(None), |row, _| row);
        rows.merge(&builder.stream::<i32, Option<i32>>("stream")).to("out");

        let mut driver = TestDriver::new(&builder.build().unwrap()).unwrap();
        driver.pipe("table", 0, 1, 0).unwrap();
        for time in [10, 30] {
            driver.pipe("stream", 0, 2, time).unwrap();
        }
        let expected = [(Some(1), 0), (Some(2), 10), (None, 20), (Some(2), 30)];
        assert_eq!(driver.read("out").unwrap(), expected.map(|(row, time)| Record::new(0, row, time)));
    }

    #[test]
    fn a_repair_of_several_steps_deletes_every_stale_row_once() {
        let rows = 2 * CLOSE_MAX as i32 + 5;
        let builder = Builder::new();
        let events = builder.stream::<i32, i32>("in");
        events.follow_repairs(move |position| {
            let repair = Repair { id: 1, begin: rows.into(), time: 0, objection: None };
            Poll::Ready(Ok((position.next_offset > i64::from(rows + rows / 2)).then_some(repair)))
        });
        let decide = |event, _: &dyn Fn() -> _, _, _: &mut _| Ok(CapturedChange::Row(Some(event)));
        events.apply_captured::<i32>("rows", decide, |_, _| Ok(None), |row, _| row).to("out");

        let mut driver = TestDriver::new(&builder.build().unwrap()).unwrap();
        for key in (0..rows).chain((0..rows).step_by(2)) {
            driver.pipe("in", key, 1, 3).unwrap();
        }
        driver.read_all();

        driver.apply_repairs().unwrap();
        let expected: Vec<_> = (1..rows).step_by(2).map(|key| Record::new(key, None, 3)).collect();
        assert_eq!(driver.read::<i32, Option<i32>>("out").unwrap(), expected);
    }
}
