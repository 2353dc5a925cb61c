//! The timeline of a run, as a self-contained HTML page.
//!
//! The simulator or a live run adds [`Event`]s to a [`Timeline`] and [writes](Timeline::write_html) the page. It has a
//! lane for each broker and client, and opens at the violation.
//!
//! Invariants:
//! * Text from the run appears only in the page's JSON block, where every `<` is escaped, and the page's script never
//!   turns it into markup.
//! * The page loads nothing. Its own policy (CSP) forbids it to.
//! * A timeline is bounded ([`RARE_MAX`], [`OPERATIONS_MAX`], [`FREQUENT_MAX`]): the oldest events of a class go first, and the page
//!   says so.
//!
//! # The block of JSON
//!
//! One object. All times are whole nanoseconds since the run began.
//!
//! | field | what it is |
//! |---|---|
//! | `title`, `about`, `command` | strings: what was run, how large it was, how to see it again |
//! | `lanes` | `[name, "world" \| "broker" \| "client"]` for each |
//! | `kinds` | the names of [`Kind`]s |
//! | `subjects` | names of partitions |
//! | `about_subjects` | sets of them, each an array of indexes; the first is empty |
//! | `texts` | every text once |
//! | `events` | one array for each column, all of them equally long, sorted by time: `at` (the difference to the event before), `lasting` (0 for a moment), `lane`, `kind`, `text`, `subjects` (indexes into the tables above), `other` (the lane that a message goes to, or -1), `result` (of an operation: 0 none, 1 ok, 2 failed, 3 unclear) |
//! | `left_out` | how many events are missing, and `before` which time |
//! | `ends_at` | when the run ended |
//! | `violation` | `null`, or `{at, property, meaning, witness, details, lanes, subjects}` |

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod broker_log;
mod event;
mod event_buffer;
mod json;
mod run;
mod tables;

use std::io::{self, Write};

pub use broker_log::BrokerLog;
pub use event::{Event, Kind, Lane, LaneId, Outcome, Violation, Who};
use event_buffer::EventBuffer;
use run::Run;

/// The most infrequent events that are kept.
pub const RARE_MAX: usize = 100_000;

/// The most client operations that are kept.
pub const OPERATIONS_MAX: usize = 100_000;

/// The most messages, syncs and high watermark changes that are kept.
pub const FREQUENT_MAX: usize = 200_000;

/// The lanes and events of one run.
#[derive(Debug)]
pub struct Timeline {
    /// What was run, such as `Seed 21`.
    pub title: String,
    /// How large it was, in a few words.
    pub about: String,
    /// The command that reproduces it.
    pub command: String,
    lanes: Vec<Lane>,
    buffers: [EventBuffer; 3],
    violation: Option<Violation>,
    ends_at: u64,
}

/// A handle to an event with a duration, used to end it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Begun {
    class: Class,
    number: u64,
}

/// An event evicts only older events of its own class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Rare,
    Operation,
    Frequent,
}

impl Timeline {
    /// An empty timeline.
    pub fn new(title: impl Into<String>) -> Self {
        Self {
            title: title.into(),
            about: String::new(),
            command: String::new(),
            lanes: Vec::new(),
            buffers: [RARE_MAX, OPERATIONS_MAX, FREQUENT_MAX].map(EventBuffer::new),
            violation: None,
            ends_at: 0,
        }
    }

    /// Adds a lane below the others.
    pub fn add_lane(&mut self, lane: Lane) -> LaneId {
        self.lanes.push(lane);
        LaneId(self.lanes.len() - 1)
    }

    /// Gives a lane another name.
    pub fn rename(&mut self, lane: LaneId, name: &str) {
        self.lanes[lane.0].name = name.to_owned();
    }

    /// The lanes, from the top.
    pub fn lanes(&self) -> impl Iterator<Item = (LaneId, &Lane)> {
        self.lanes.iter().enumerate().map(|(index, lane)| (LaneId(index), lane))
    }

    /// Adds an event. One without an end lasts until [`Self::end`], or until the run is over.
    pub fn add(&mut self, event: Event) -> Begun {
        self.add_to(Class::of(event.kind), event)
    }

    /// Adds an event that shows a violation. The other events of its kind do not evict it.
    pub fn add_evidence(&mut self, event: Event) -> Begun {
        self.add_to(Class::Rare, event)
    }

    fn add_to(&mut self, class: Class, event: Event) -> Begun {
        assert!(event.lane.0 < self.lanes.len(), "an event happens on a lane of its timeline");
        self.ends_at = self.ends_at.max(event.at);
        Begun { class, number: self.buffers[class as usize].push(event) }
    }

    /// Ends an event at a time, which may be in the future. Returns the event for further changes, unless it was
    /// evicted.
    pub fn end(&mut self, begun: Begun, at: u64) -> Option<&mut Event> {
        let event = self.buffers[begun.class as usize].find(begun.number)?;
        event.until = Some(at.max(event.at));
        Some(event)
    }

    /// Extends the run to at least this time.
    pub fn ended(&mut self, at: u64) {
        self.ends_at = self.ends_at.max(at);
    }

    /// The latest time of the run so far.
    pub fn ends_at(&self) -> u64 {
        self.ends_at
    }

    /// Records a violation. The page opens there.
    pub fn violated(&mut self, violation: Violation) {
        self.ended(violation.at);
        self.violation = Some(violation);
    }

    /// Writes the page.
    ///
    /// # Errors
    /// Whatever `out` fails with.
    pub fn write_html(&self, out: &mut impl Write) -> io::Result<()> {
        writeln!(out, "{HEAD}\n<style>\n{STYLE}</style>\n{BODY}")?;
        write!(out, r#"<script type="application/json" id="run">"#)?;
        json::write(&mut *out, &Run::of(self))?;
        writeln!(out, "</script>")?;
        SCRIPTS.iter().try_for_each(|script| write!(out, "<script>\n{script}</script>\n"))
    }
}

impl Class {
    fn of(kind: Kind) -> Self {
        match kind {
            Kind::Watermark | Kind::Sync | Kind::Message => Self::Frequent,
            Kind::Operation => Self::Operation,
            _ => Self::Rare,
        }
    }
}

/// The policy forbids loading any resource, by the page or by injected content.
const HEAD: &str = r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'">
<title>Timeline</title>"#;
const STYLE: &str = include_str!("page.css");
const BODY: &str = include_str!("page.html");
const SCRIPTS: [&str; 5] = [
    include_str!("run.js"),
    include_str!("rows.js"),
    include_str!("paint.js"),
    include_str!("panel.js"),
    include_str!("page.js"),
];

#[cfg(test)]
mod tests;
