//! Finds the rows that appear behind the position, where the server does not show every open transaction.
//!
//! That is so on a standby, on a replica, and on MySQL without the `PROCESS` privilege. The places of the last rows that
//! were sent are stored, and are compared with the table's from time to time.
//!
//! A place is a row's sort key, and a position is the place up to which rows are read.

use std::collections::BTreeMap;
use std::time::Instant;

use highwater_connect_api::{Error, Object, Result, SourceOffset, SourceOffsets, SourcePartition};
use serde_json::json;

use super::cursor::{Order, Place, Position};
use super::sent::{Fingerprint, SentRows};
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
    /// The [signature](Order::signature) of the order that the places are from, unless they may have changed in it.
    pub signature: Option<String>,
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
    last_place: Place,
    rows_at_place: usize,
}

pub struct PastRow {
    pub row: Row,
    pub place: Place,
    /// How many rows with the same place precede it.
    pub rank: usize,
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

    /// Compares the places with the input's if that is due. Returns the position before the first row that was not sent.
    pub async fn find_late(
        &mut self,
        past: Past<'_>,
        may_be_volatile: bool,
        connection: &mut Connection,
    ) -> Result<Option<Position>> {
        self.sent.is_keyed = past.order.is_keyed();
        if self.signature.as_deref() != Some(past.order.signature()) {
            self.adopt_order(past, connection).await?;
        }
        if Instant::now() < self.next_comparison || self.sent.floor == *past.position {
            return Ok(None);
        }

        let start = Instant::now();
        let (remaining, late) = self.compare(past, connection).await?;
        self.next_comparison = Instant::now() + start.elapsed() * PAUSE_FACTOR;
        if may_be_volatile && !late.is_empty() {
            let read = async |connection: &mut Connection| Ok(self.compare(past, connection).await?.1);
            volatile::check(past.relation, &late, read, connection).await?;
        }

        // A row that was deleted must not count for a late one with the same place.
        self.sent.counts = remaining;
        Ok(late.into_iter().next().map(|place| Position { place, rows_read: Some(0) }))
    }

    /// The input's rows: how many of each place were sent, and the places of the others.
    async fn compare(
        &self,
        past: Past<'_>,
        connection: &mut Connection,
    ) -> Result<(BTreeMap<Fingerprint, usize>, Vec<Place>)> {
        let mut rows = past.read(&self.sent.floor, &[], connection).await?;
        let mut remaining = BTreeMap::new();
        let mut unknown = Vec::new();
        while let Some(PastRow { place, rank, .. }) = rows.next().await? {
            if self.sent.contains(&place, rank) {
                remaining.insert(Fingerprint::of(&place), rank + 1);
            } else if unknown.len() < PLACES_MAX && !self.sent.floor.covers(&place) {
                unknown.push(place);
            }
        }
        Ok((remaining, unknown))
    }

    /// Takes the places that the rows have now, as with other columns. A timestamp that has gained a row is sent again.
    async fn adopt_order(&mut self, past: Past<'_>, connection: &mut Connection) -> Result<()> {
        let mut timestamps = BTreeMap::<_, (usize, Vec<_>)>::new();
        for (row, count) in &self.sent.counts {
            timestamps.entry(row.timestamp).or_default().0 += count;
        }

        let floor = &mut self.sent.floor;
        if floor != past.position {
            if floor.place.timestamp.is_some() {
                *floor = Position { place: floor.place.whole_timestamp(), rows_read: None };
            }

            let mut rows = past.read(floor, &[], connection).await?;
            while let Some(PastRow { place, rank, .. }) = rows.next().await? {
                if let Some((count, found)) = timestamps.get_mut(&Fingerprint::of(&place).timestamp)
                    && found.len() <= *count
                {
                    found.push((place, rank));
                }
            }
        }

        self.sent.clear();
        let intact = timestamps.into_values().filter(|(count, found)| found.len() <= *count);
        for (place, rank) in intact.flat_map(|(_, found)| found) {
            self.sent.insert(&place, rank);
        }
        self.signature = Some(past.order.signature().to_owned());
        self.next_comparison = Instant::now();
        Ok(())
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
        Ok(PastRows { rows, past: self, width: columns.len(), last_place: Place::default(), rows_at_place: 0 })
    }
}

impl PastRows<'_> {
    pub async fn next(&mut self) -> Result<Option<PastRow>> {
        while let Some(row) = self.rows.next().await? {
            let place = self.past.order.place(&row, self.width)?;
            if !self.past.position.covers(&place) {
                continue;
            }

            let rank = if place == self.last_place { self.rows_at_place } else { 0 };
            self.last_place.clone_from(&place);
            self.rows_at_place = rank + 1;
            return Ok(Some(PastRow { row, place, rank }));
        }
        Ok(None)
    }
}
