//! The rows of one partition of captured changes, for SQL's tables on Debezium's topics.
//!
//! An event may need its key's previous row, or delete all rows that have come from its partition. So the operator
//! directly follows its source, and its store is divided as the topic is, by any partitioner.
//!
//! | Key | Value |
//! |---|---|
//! | [`CLEARING`] | While rows are being deleted: the key at which that continues, with the event's time |
//! | [`NOTE`] | What the partition's events have noted for later ones |
//! | [`ROW`], and a key | The key's row |
//!
//! Invariant: a task finishes its backlog before it takes another record, so no event meets a half-cleared store.

use highwater_serdes::Data;
use highwater_wire::records::Record as Fetched;

use super::Stream;
use crate::context::{CLOSE_MAX, Context};
use crate::state::{Blob, Shape, join};
use crate::topology::{NodeId, StoreId};
use crate::{DropReason, ErrorKind, Record, Result};

const CLEARING: &[u8] = &[0];
const NOTE: &[u8] = &[0, 0];
const ROW: &[u8] = &[1];

/// What an event does to the rows of its partition.
pub enum CapturedChange<W> {
    /// Sets the row of its key, or with `None` deletes it.
    Row(Option<W>),
    /// Deletes all rows.
    Clear,
}

impl<K: Data, V: Clone + 'static> Stream<K, V> {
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
        let store = self.builder.store(name, Shape::Plain, "captured");
        let updates: Stream<K, Option<W>> = self.then(&format!("table {name}"), &[store], move |cx, node, record| {
            let Record { key, value: event, timestamp } = record;
            let row_key = if key.is_null() { None } else { Some(join(&[ROW, &cx.bytes(&key)?])) };
            let previous = || -> Result<Option<W>> {
                let Some(row_key) = &row_key else { return Ok(None) };
                Ok(cx.get::<W>(store, row_key)?.map(|(row, _)| row))
            };
            let partitions = cx.origin.map_or(1, |(topic, _)| cx.shared.layout.partitions[topic]);

            let old_note = cx.get::<Vec<u8>>(store, NOTE)?.map(|(note, _)| note).unwrap_or_default();
            let mut note = old_note.clone();
            let change = decide(event, &previous, partitions, &mut note)?;
            if note != old_note {
                cx.put(store, Blob::from_slice(NOTE), Some(&note), timestamp)?;
            }

            match change {
                CapturedChange::Row(row) => {
                    if let Some(row_key) = row_key {
                        cx.put(store, row_key, row.as_ref(), timestamp)?;
                    }
                    cx.forward(node, Record::new(key, row, timestamp))
                }
                CapturedChange::Clear => {
                    cx.has_backlog = true;
                    cx.put(store, Blob::from_slice(CLEARING), Some(&ROW.to_vec()), timestamp)
                }
            }
        });

        let on_skip = move |cx: &mut Context<'_>, record: &Fetched| -> Result<()> {
            let Some((key, row)) = skipped(cx.partition, record)? else { return Ok(()) };
            let row_key = join(&[ROW, &cx.bytes(&key)?]);
            let previous = cx.get::<W>(store, &row_key)?.map(|(row, _)| row);
            keep_skipped(cx, store, &row_key, complete(row, previous), record.timestamp)
        };
        self.builder.edit(self.node, |node| {
            node.source.as_mut().expect("events come from a source").on_skip = Some(Box::new(on_skip));
        });

        self.builder.on_advance(updates.node, move |cx, node, _| maybe_clear::<K, W>(cx, node, store));
        updates
    }
}

/// Stores the row of a skipped event. Its size may be why it has failed, and then its values become unknown.
fn keep_skipped<W: Data + Default>(
    cx: &mut Context<'_>,
    store: StoreId,
    row_key: &Blob,
    row: W,
    timestamp: i64,
) -> Result<()> {
    for row in [row, W::default()] {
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
        let key: K = cx.stored(store, &row_key[ROW.len()..])?;
        cx.state.put(store, row_key.clone(), None)?;
        cx.isolate(node, |cx| cx.forward(node, Record::new(key, None::<W>, time)), || None)?;
    }

    // The next step continues from a key, since it would otherwise walk over all these deletions.
    let unfinished = entries.get(CLOSE_MAX - 1).map(|(row_key, _)| row_key.to_vec());
    cx.has_backlog |= unfinished.is_some();
    cx.put(store, Blob::from_slice(CLEARING), unfinished.as_ref(), time)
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
}
