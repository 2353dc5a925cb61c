//! A timeline in the form that the page reads. The crate's documentation describes the fields.

use serde::Serialize;

use super::event_buffer::EventBuffer;
use super::tables::Tables;
use super::{Event, Kind, Timeline, Violation};

#[derive(Serialize)]
pub struct Run<'a> {
    title: &'a str,
    about: &'a str,
    command: &'a str,
    lanes: Vec<[&'a str; 2]>,
    kinds: Vec<&'static str>,
    subjects: Vec<&'a str>,
    about_subjects: Vec<Vec<u64>>,
    texts: Vec<&'a str>,
    events: Columns,
    left_out: LeftOut,
    ends_at: u64,
    violation: Option<ShownViolation<'a>>,
}

#[derive(Default, Serialize)]
struct Columns {
    at: Vec<u64>,
    lasting: Vec<u64>,
    lane: Vec<usize>,
    kind: Vec<u8>,
    text: Vec<u64>,
    subjects: Vec<u64>,
    other: Vec<i64>,
    result: Vec<u8>,
}

#[derive(Serialize)]
struct LeftOut {
    count: u64,
    before: u64,
}

#[derive(Serialize)]
struct ShownViolation<'a> {
    at: u64,
    property: &'a str,
    meaning: &'a str,
    witness: &'a str,
    details: &'a str,
    lanes: Vec<usize>,
    subjects: u64,
}

impl<'a> Run<'a> {
    pub fn of(timeline: &'a Timeline) -> Self {
        let mut events: Vec<&Event> = timeline.buffers.iter().flat_map(EventBuffer::events).collect();
        events.sort_by_key(|event| event.at);
        let tables = Tables::new(&events, timeline.violation.as_ref());

        Self {
            title: &timeline.title,
            about: &timeline.about,
            command: &timeline.command,
            lanes: timeline.lanes.iter().map(|lane| [&*lane.name, lane.class()]).collect(),
            kinds: Kind::ALL.map(Kind::name).into(),
            subjects: tables.all_subjects(),
            about_subjects: tables.all_sets(),
            texts: tables.all_texts(),
            events: Columns::of(&events, &tables, timeline.ends_at),
            left_out: LeftOut {
                count: timeline.buffers.iter().map(EventBuffer::dropped).sum(),
                before: timeline.buffers.iter().map(EventBuffer::whole_since).max().unwrap_or(0),
            },
            ends_at: timeline.ends_at,
            violation: timeline.violation.as_ref().map(|violation| ShownViolation::of(violation, &tables)),
        }
    }
}

impl Columns {
    fn of(events: &[&Event], tables: &Tables<'_>, ends_at: u64) -> Self {
        let mut columns = Self::default();
        let mut before = 0;
        for event in events {
            columns.at.push(event.at - before);
            columns.lasting.push(event.lasting(ends_at));
            columns.lane.push(event.lane.0);
            columns.kind.push(event.kind as u8);
            columns.text.push(tables.text(&event.text));
            columns.subjects.push(tables.subjects(&event.subjects));
            columns.other.push(event.other.map_or(-1, |lane| lane.0 as i64));
            columns.result.push(event.result.map_or(0, |result| result as u8));
            before = event.at;
        }
        columns
    }
}

impl<'a> ShownViolation<'a> {
    fn of(violation: &'a Violation, tables: &Tables<'_>) -> Self {
        Self {
            at: violation.at,
            property: &violation.property,
            meaning: &violation.meaning,
            witness: &violation.witness,
            details: &violation.details,
            lanes: violation.lanes.iter().map(|lane| lane.0).collect(),
            subjects: tables.subjects(&violation.subjects),
        }
    }
}
