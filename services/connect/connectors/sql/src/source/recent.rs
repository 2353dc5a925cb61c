//! Finds the rows that appear behind the position, where the server does not show every open transaction.
//!
//! That is so on a standby, on a replica, and on MySQL without the `PROCESS` privilege. The places of the last rows that
//! were sent are stored, and are compared with the table's from time to time.
//!
//! A place is a row's sort key, and a position is the place up to which rows are read.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use highwater_connect_api::{Error, Object, Result, SourceOffset, SourceOffsets, SourcePartition};
use serde_json::json;

use super::cursor::{Order, Place, Position, Signature};
use super::sent::{Fingerprint, RowId, RowIds, SentRows};
use super::volatile;
use crate::database::{Column, Connection, Row, Rows};

/// The most places of a task. Its tables share them equally.
const PLACES_MAX: usize = 100_000;
/// A table has this many even if its task has more than a hundred tables.
const PLACES_MIN: usize = 1000;
/// The pause after a comparison, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 9;
const OFFSET_FIELD: &str = "recent_rows_range";

/// The search for late rows in one input.
pub struct RecentRows {
    pub sent: SentRows,
    /// That of the order which the places are from. `None` before the first poll.
    signature: Option<Signature>,
    next_comparison: Instant,
}

/// The part of an input that is read already.
#[derive(Clone, Copy)]
pub struct Past<'a> {
    pub relation: &'a str,
    pub order: &'a Order,
    pub position: &'a Position,
}

/// The rows of a query of the [`Past`].
pub struct PastRows<'a> {
    rows: Rows<'a>,
    past: Past<'a>,
    width: usize,
    ids: RowIds,
}

pub struct PastRow {
    pub row: Row,
    pub place: Place,
    pub id: RowId,
}

/// How an input's rows differ from those that were sent.
#[derive(Default)]
struct Comparison {
    /// How many rows with each fingerprint were sent, and still exist.
    remaining: BTreeMap<Fingerprint, usize>,
    unsent: BTreeSet<Fingerprint>,
    first_unsent: Option<Place>,
}

impl RecentRows {
    /// Continues from an input's offsets. `inputs` is the number of the task's inputs.
    ///
    /// It starts with the rows that follow `position` if the offset has no range, or an operator has changed it.
    pub fn load(input: &SourcePartition, offsets: &SourceOffsets, position: &Position, inputs: usize) -> Result<Self> {
        let capacity = (PLACES_MAX / inputs).max(PLACES_MIN);
        let mut sent = SentRows::load(input, offsets, position.clone(), capacity);
        let mut signature = None;

        if let Some(text) = offsets.get(input).and_then(|offset| offset.get(OFFSET_FIELD)?.as_str()) {
            let (floor, end, stored): (Object, Object, _) = serde_json::from_str(text).map_err(|_| {
                Error::config(format_args!("the offset's {OFFSET_FIELD} is not valid"))
                    .with_remedy("Stop the connector, and remove that field from its offsets.")
            })?;
            if Position::parse(&end)? == *position {
                sent.floor = Position::parse(&floor)?;
                signature = stored;
            }
        }
        Ok(Self { sent, signature, next_comparison: Instant::now() })
    }

    /// Adds the range of the places to the offset of `position`, and returns the offsets of those that are new.
    pub fn store(&mut self, position: &Position, offset: &mut Object) -> Vec<SourceOffset> {
        let range = json!([self.sent.floor.to_offset(), position.to_offset(), self.signature]);
        offset.insert(OFFSET_FIELD.to_owned(), range.to_string().into());
        self.sent.take_offsets()
    }

    /// The order that the places are from, if the input has gained columns since. `build` makes one of some columns.
    ///
    /// A comparison in it is due before [`adopt_order`](Self::adopt_order) goes by the numbers of rows.
    pub fn former_order(
        &mut self,
        current: &Order,
        columns: &[Column],
        build: impl Fn(&[Column]) -> Result<Order>,
    ) -> Option<Order> {
        let signature @ (_, _, names) = self.signature.as_ref().filter(|stored| *stored != current.signature())?;
        let kept: Vec<_> = columns.iter().filter(|column| names.contains(&column.name)).cloned().collect();
        self.next_comparison = Instant::now();
        build(&kept).ok().filter(|former| former.signature() == signature)
    }

    /// Compares the places with the input's if that is due. Returns the position before the first row that was not sent.
    ///
    /// `is_derived` for a query or a view, and `is_last` once the server hides no transaction that could write there.
    pub async fn find_late(
        &mut self,
        past: Past<'_>,
        is_derived: bool,
        is_last: bool,
        connection: &mut Connection,
    ) -> Result<Option<Position>> {
        if self.signature.as_ref() != Some(past.order.signature()) {
            self.adopt_order(past, connection).await?;
        }
        if (Instant::now() < self.next_comparison && !is_last) || self.sent.floor == *past.position {
            return Ok(None);
        }

        let start = Instant::now();
        let comparison = self.compare(past, connection).await?;
        self.next_comparison = Instant::now() + start.elapsed() * PAUSE_FACTOR;

        if is_derived && self.is_volatile(past, &comparison, connection).await? {
            // The operator may have changed the server because of these rows, so only their numbers count.
            return if is_last { self.adopt_order(past, connection).await } else { Err(volatile::error()) };
        }

        // A row that was deleted must not count for a late one with the same place.
        self.sent.counts = comparison.remaining;
        if past.order.has_unequal_ties() && !comparison.unsent.is_empty() {
            // Nothing tells which of them is the late one.
            self.sent.remove(&comparison.unsent);
        }
        Ok(comparison.first_unsent.map(before))
    }

    async fn compare(&self, past: Past<'_>, connection: &mut Connection) -> Result<Comparison> {
        let mut rows = past.read(&self.sent.floor, &[], connection).await?;
        let mut comparison = Comparison::default();
        while let Some(PastRow { place, id, .. }) = rows.next().await? {
            if self.sent.contains(id) {
                comparison.remaining.insert(id.fingerprint, id.rank + 1);
            } else if comparison.unsent.len() < PLACES_MAX && !self.sent.floor.covers(&place) {
                comparison.unsent.insert(id.fingerprint);
                comparison.first_unsent.get_or_insert(place);
            }
        }
        Ok(comparison)
    }

    /// Whether rows that were sent have other values now, because of the clock.
    async fn is_volatile(&self, past: Past<'_>, found: &Comparison, connection: &mut Connection) -> Result<bool> {
        let gone = self.sent.counts.keys().filter(|row| !found.remaining.contains_key(row));
        if !past.order.identifies_by_values() || !volatile::is_replaced(gone, found.unsent.iter()) {
            return Ok(false);
        }

        let read_unsent = async |connection: &mut Connection| Ok(self.compare(past, connection).await?.unsent);
        volatile::follows_clock(past.relation, &found.unsent, read_unsent, connection).await
    }

    /// Takes the fingerprints that the rows have now, as with other columns. Only the timestamps that have gained a row
    /// stay unsent, and the position before the first is returned.
    async fn adopt_order(&mut self, past: Past<'_>, connection: &mut Connection) -> Result<Option<Position>> {
        let signature @ (time, ..) = past.order.signature();
        let former = self.signature.replace(signature.clone());
        let keeps_timestamps = former.is_some_and(|(former_time, ..)| former_time == *time);
        let counts = std::mem::take(&mut self.sent.counts);
        self.sent.clear();
        self.next_comparison = Instant::now();
        if !keeps_timestamps {
            self.sent.floor = past.order.own_part_of(past.position);
            return Ok(None);
        }
        if self.sent.floor.place.timestamp.is_some() {
            self.sent.floor = Position { place: self.sent.floor.place.whole_timestamp(), rows_read: None };
        }

        let mut timestamps = BTreeMap::<_, (usize, Vec<_>)>::new();
        for (row, count) in counts {
            timestamps.entry(row.timestamp).or_default().0 += count;
        }

        let mut first_grown = None;
        let mut rows = past.read(&self.sent.floor, &[], connection).await?;
        while let Some(PastRow { place, id, .. }) = rows.next().await? {
            match timestamps.get_mut(&id.fingerprint.timestamp) {
                Some((count, found)) if found.len() < *count => found.push((place, id)),
                _ => {
                    timestamps.remove(&id.fingerprint.timestamp);
                    first_grown.get_or_insert_with(|| Position { place, rows_read: None }.before_timestamp());
                }
            }
        }

        for (place, id) in timestamps.into_values().flat_map(|(_, found)| found) {
            self.sent.insert(&place, id);
        }
        Ok(first_grown)
    }
}

impl<'a> Past<'a> {
    /// Starts a query of the rows after `start`.
    pub async fn read(
        self,
        start: &Position,
        columns: &[Column],
        connection: &'a mut Connection,
    ) -> Result<PastRows<'a>> {
        let query = self.order.query_up_to(self.relation, columns, start, &self.position.place);
        let rows = connection.stream(&query).await?;
        Ok(PastRows { rows, past: self, width: columns.len(), ids: RowIds::default() })
    }
}

impl PastRows<'_> {
    pub async fn next(&mut self) -> Result<Option<PastRow>> {
        while let Some(row) = self.rows.next().await? {
            let place = self.past.order.place(&row, self.width)?;
            if !self.past.position.covers(&place) {
                continue;
            }

            let id = self.ids.next(&place, self.past.order.version(&row, self.width));
            return Ok(Some(PastRow { row, place, id }));
        }
        Ok(None)
    }
}

fn before(place: Place) -> Position {
    Position { place, rows_read: Some(0) }
}
