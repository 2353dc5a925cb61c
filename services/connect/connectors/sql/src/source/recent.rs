//! Finds the rows that appear behind the position, where the server does not show every open transaction.
//!
//! That is so on a standby, on a replica, and on MySQL without the `PROCESS` privilege. The places of the last rows that
//! were sent are kept, and are compared with the table's from time to time.
//!
//! The offset cannot hold those places. It divides them into *sections* and has the number of rows in each. After a
//! restart, a section that has grown is sent again. The newest sections are the shortest, since most late rows are there.
//!
//! A place is a row's sort key, and a position is the place up to which rows are read.

use std::collections::VecDeque;
use std::time::Instant;

use highwater_connect_api::{Error, Object, Result};
use serde_json::json;
use tokio::time::sleep;

use super::cursor::{Order, Place, Position};
use super::volatile::{self, CLOCK_TICK};
use crate::database::{Column, Connection, Row, Rows};

/// The most places of a task. Its tables share them equally.
const PLACES_MAX: usize = 100_000;
/// A table has this many even if its task has more than a hundred tables.
const PLACES_MIN: usize = 1000;
/// How many rows follow the end of each section but the last.
const SECTION_DISTANCES: [usize; 4] = [10_000, 1000, 100, 10];
/// The pause after a comparison, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 9;
const OFFSET_FIELD: &str = "recent_rows";

/// The last rows that were sent from one input.
pub struct RecentRows {
    /// Rows up to here are no longer compared.
    floor: Position,
    /// The places after the floor, sorted.
    places: VecDeque<Place>,
    capacity: usize,
    /// Whether a row's place stays when its other columns change.
    is_keyed: bool,
    /// Stands for the places until they are read from the table again.
    stored: Option<Vec<Section>>,
    next_comparison: Instant,
}

/// The rows after the previous section's end. The first section ends at the floor, and is empty.
struct Section {
    end: Position,
    rows: usize,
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
    rank: usize,
}

impl RecentRows {
    /// Starts with the rows that follow `position`. `inputs` is the number of the task's inputs.
    pub fn new(position: &Position, inputs: usize) -> Self {
        Self {
            floor: position.clone(),
            places: VecDeque::new(),
            capacity: (PLACES_MAX / inputs).max(PLACES_MIN),
            is_keyed: true,
            stored: None,
            next_comparison: Instant::now(),
        }
    }

    /// Continues from an offset, unless that has no sections or an operator has changed its `position`.
    pub fn parse(offset: &Object, position: &Position, inputs: usize) -> Result<Option<Self>> {
        let Some(text) = offset.get(OFFSET_FIELD).and_then(|field| field.as_str()) else { return Ok(None) };
        let pairs: Vec<(Object, usize)> = serde_json::from_str(text).map_err(|_| {
            Error::config(format_args!("the offset's {OFFSET_FIELD} is not valid"))
                .with_remedy("Stop the connector, and remove that field from its offsets.")
        })?;

        let mut sections = Vec::new();
        for (end, rows) in pairs.iter().take(SECTION_DISTANCES.len() + 2) {
            sections.push(Section { end: Position::parse(end)?, rows: PLACES_MAX.min(*rows) });
        }
        if sections.last().is_none_or(|last| last.end != *position) {
            return Ok(None);
        }

        let mut recent = Self::new(&sections[0].end, inputs);
        recent.stored = Some(sections);
        Ok(Some(recent))
    }

    /// Adds the sections to the offset of `position`.
    pub fn store(&self, position: &Position, offset: &mut Object) {
        let print = |sections: &[Section]| {
            let pairs: Vec<_> = sections.iter().map(|section| (section.end.to_offset(), section.rows)).collect();
            json!(pairs).to_string()
        };
        let text = self.stored.as_deref().map_or_else(|| print(&self.sections(position)), print);
        offset.insert(OFFSET_FIELD.to_owned(), text.into());
    }

    /// Notes that a row is sent.
    pub fn insert(&mut self, place: Place) {
        if !self.is_keyed && self.floor.covers(&place) {
            return;
        }
        let index = self.places.partition_point(|other| *other <= place);
        self.places.insert(index, place);

        if self.places.len() > self.capacity {
            self.floor = self.position_after(&self.places[0]);
            self.places.drain(..self.places.partition_point(|place| self.floor.covers(place)));
        }
    }

    /// A digest of all columns can change, so it cannot divide the rows of a timestamp.
    fn position_after(&self, place: &Place) -> Position {
        Position { place: if self.is_keyed { place.clone() } else { place.whole_timestamp() }, rows_read: None }
    }

    /// Whether a row was sent.
    pub fn contains(&self, row: &PastRow) -> bool {
        let first = self.places.partition_point(|other| *other < row.place);
        self.places.get(first + row.rank) == Some(&row.place)
    }

    /// Starts again with the rows that follow `position`.
    pub fn rewind(&mut self, position: &Position) {
        self.floor = position.clone();
        self.places.clear();
        self.stored = None;
    }

    /// Keeps only the numbers of rows, since other columns give other digests.
    pub fn forget_places(&mut self, position: &Position) {
        if self.stored.is_none() {
            self.stored = Some(self.sections(position));
            self.places.clear();
        }
    }

    /// Compares the places with the input's if that is due. Returns the position before the first row that was not sent.
    pub async fn find_late(
        &mut self,
        past: Past<'_>,
        may_be_volatile: bool,
        connection: &mut Connection,
    ) -> Result<Option<Position>> {
        self.is_keyed = past.order.is_keyed();
        if let Some(sections) = self.stored.take() {
            let grown = self.restore(&sections, past.read(&self.floor, &[], connection).await?).await?;
            if !may_be_volatile {
                return Ok(grown);
            }
            // A task that has stopped at volatile rows must do so again before it reads on.
            sleep(CLOCK_TICK).await;
        } else if Instant::now() < self.next_comparison || self.floor == *past.position {
            return Ok(None);
        }

        let start = Instant::now();
        let (remaining, late) = self.compare(past, connection).await?;
        self.next_comparison = Instant::now() + start.elapsed() * PAUSE_FACTOR;
        if may_be_volatile && !late.is_empty() {
            sleep(CLOCK_TICK).await;
            volatile::check_places(&late, &self.compare(past, connection).await?.1)?;
        }

        // A row that was deleted or has moved on must not count for a late one after a restart.
        self.places = remaining.into();
        Ok(late.into_iter().next().map(|place| Position { place, rows_read: Some(0) }))
    }

    /// The places of the input's rows: those that were sent, and the others.
    async fn compare(&self, past: Past<'_>, connection: &mut Connection) -> Result<(Vec<Place>, Vec<Place>)> {
        let mut rows = past.read(&self.floor, &[], connection).await?;
        let mut remaining = Vec::with_capacity(self.places.len());
        let mut unknown = Vec::new();
        while let Some(row) = rows.next().await? {
            if self.contains(&row) {
                remaining.push(row.place);
            } else if unknown.len() < PLACES_MAX {
                unknown.push(row.place);
            }
        }
        Ok((remaining, unknown))
    }

    /// Takes the places of the sections that have not grown. Returns the position before the first that has.
    async fn restore(&mut self, sections: &[Section], mut rows: PastRows<'_>) -> Result<Option<Position>> {
        let mut found = vec![Vec::new(); sections.len()];
        while let Some(PastRow { place, .. }) = rows.next().await? {
            if let Some(index) = sections.iter().position(|section| section.end.covers(&place))
                && found[index].len() <= sections[index].rows
            {
                found[index].push(place);
            }
        }

        let grown = found.iter().zip(sections).position(|(places, section)| places.len() > section.rows);
        let intact = found.into_iter().zip(sections).filter(|(places, section)| places.len() <= section.rows);
        for place in intact.flat_map(|(places, _)| places) {
            self.insert(place);
        }

        let start = grown.map(|index| &sections[index.saturating_sub(1)].end);
        Ok(start.map(|start| if self.floor.covers(&start.place) { &self.floor } else { start }.clone()))
    }

    fn sections(&self, position: &Position) -> Vec<Section> {
        let mut sections = vec![Section { end: self.floor.clone(), rows: 0 }];
        let mut start = 0;
        for distance in SECTION_DISTANCES {
            let Some(last) = self.places.iter().nth_back(distance) else { continue };
            let end = self.position_after(last);
            let next = self.places.partition_point(|place| end.covers(place));
            sections.push(Section { end, rows: next - start });
            start = next;
        }

        sections.push(Section { end: position.clone(), rows: self.places.len() - start });
        sections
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

#[cfg(test)]
mod tests {
    use super::*;

    fn after(counter: i64) -> Position {
        Position { place: Place { counter: Some(counter), ..Place::default() }, rows_read: None }
    }

    #[test]
    fn the_offset_counts_the_last_rows_by_sections() {
        let mut recent = RecentRows::new(&Position::default(), 500);
        for counter in (1..=1500).filter(|counter| *counter != 1495) {
            recent.insert(after(counter).place);
        }
        let mut offset = Object::new();
        recent.store(&after(1500), &mut offset);

        let sections = RecentRows::parse(&offset, &after(1500), 1).unwrap().unwrap().stored.unwrap();
        let counts: Vec<_> =
            sections.iter().map(|section| (section.end.place.counter.unwrap(), section.rows)).collect();
        assert_eq!(counts, [(499, 0), (1399, 900), (1489, 90), (1500, 10)]);

        // An operator who moves the position wants to skip or to repeat rows.
        assert!(RecentRows::parse(&offset, &after(2000), 1).unwrap().is_none());
    }
}
