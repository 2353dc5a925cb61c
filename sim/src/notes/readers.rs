//! The history of polls.
//!
//! A reader that seeks, by choice or after a lost response, is a new process from then on. Only a reader that continues
//! where it stopped must see every record once.

use std::collections::BTreeMap;

use highwater_jepsen::history::{Action, Messages, Outcome, Polled, Step};

use super::{Noted, Notes, key, value};
use crate::clock::SimTime;
use crate::oracle::Place;
use crate::records::RecordId;

#[derive(Debug, Default)]
pub(super) struct Readers {
    by_name: BTreeMap<String, Reader>,
    /// The records of the response being read, and the positions after it.
    heard: Vec<(Place, i64, RecordId)>,
    reached: Vec<(Place, i64)>,
}

#[derive(Debug, Default)]
struct Reader {
    /// The number of its seeks, and its first poll since the last one.
    turns: u32,
    first_poll: Noted,
    /// Its positions; `None` while it waits for a response.
    positions: BTreeMap<Place, Option<i64>>,
}

impl Reader {
    fn goes_on(&self, place: Place, offset: i64) -> bool {
        self.positions.get(&place).is_none_or(|position| *position == Some(offset))
    }
}

impl Notes {
    /// Records the start of a poll from these positions.
    pub fn polls(&mut self, now: SimTime, who: &str, from: impl Iterator<Item = (Place, i64)>) -> Noted {
        let book = self.0.as_mut()?;
        let from: Vec<(Place, i64)> = from.collect();
        let reader = book.readers.by_name.entry(who.to_owned()).or_default();
        let turns = !from.iter().all(|(place, offset)| reader.goes_on(*place, *offset));
        if turns {
            *reader = Reader { turns: reader.turns + 1, ..Reader::default() };
        }
        reader.positions.extend(from.iter().map(|(place, _)| (*place, None)));
        let process = if reader.turns == 0 { who.to_owned() } else { format!("{who}, turn {}", reader.turns) };
        let poll = book.asks(now, &process, &Action::poll(Vec::new()));
        let reader = book.readers.by_name.get_mut(who).expect("it was created above");
        reader.first_poll.get_or_insert(poll);
        Some(poll)
    }

    /// Records one record of the response being read.
    pub fn hears(&mut self, place: Place, offset: i64, id: RecordId) {
        if let Some(book) = &mut self.0 {
            book.readers.heard.push((place, offset, id));
        }
    }

    /// The response has advanced the reader to this offset of a partition.
    pub fn reaches(&mut self, place: Place, offset: i64) {
        if let Some(book) = &mut self.0 {
            book.readers.reached.push((place, offset));
        }
    }

    /// The reader has detected corruption in a partition of the response.
    pub fn doubts(&mut self, place: Place) {
        if let Some(book) = &mut self.0 {
            book.readers.heard.retain(|(of, ..)| *of != place);
        }
    }

    /// Records the completion of a poll from these positions.
    pub fn has_polled(&mut self, now: SimTime, who: &str, noted: Noted, from: impl Iterator<Item = (Place, i64)>) {
        let Some((book, poll)) = self.0.as_mut().zip(noted) else { return };
        let (heard, reached) = (std::mem::take(&mut book.readers.heard), std::mem::take(&mut book.readers.reached));
        let of_one = |records: &[(Place, i64, RecordId)]| {
            let record = |(_, offset, id): &(Place, i64, RecordId)| -> Polled<'_> { (Some(*offset), value(*id)) };
            (key(records[0].0), records.iter().map(record).collect())
        };
        let records = heard.chunk_by(|one, next| one.0 == next.0).map(of_one).collect();
        book.hears(now, poll, Outcome::Ok, Some(&Action::poll(records)));
        if let Some(reader) = book.readers.by_name.get_mut(who).filter(|reader| reader.first_poll <= Some(poll)) {
            reader.positions.extend(from.chain(reached).map(|(place, offset)| (place, Some(offset))));
        }
    }

    /// Records that these partitions were read to their ends after producers had stopped.
    pub fn has_read_everything<'a>(&mut self, now: SimTime, who: &str, places: impl Iterator<Item = &'a Place>) {
        let Some(book) = &mut self.0 else { return };
        let process = format!("{who} at the end");
        let assign = Action::Assign { keys: places.map(|place| key(*place)).collect(), from_beginning: false };
        let nothing = Messages { steps: vec![Step::Poll(Vec::new())], is_final: true, ..Messages::default() };
        for action in [assign, Action::Messages(nothing)] {
            let id = book.asks(now, &process, &action);
            book.hears(now, id, Outcome::Ok, Some(&action));
        }
    }
}
