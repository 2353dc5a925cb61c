//! The record of a run: its trace hash and its event log.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt;
use std::io::{self, Write};
use std::rc::Rc;

use highwater_core::event::Event;
use highwater_core::ids::ShardId;
use highwater_jepsen::timeline::Violation as Verdict;

use crate::clock::SimTime;
use crate::digest::Digest;
use crate::report::Outcome;
use crate::timeline::Recorder;

/// The hash of a run's events, and its optional event log.
#[derive(Debug, Default)]
pub struct Trace {
    digest: Digest,
    events: u64,
    event_log: Option<EventLog>,
}

/// A run in words: its last lines, all lines as they happen, or the data of a timeline. Clones share their contents, so
/// that those can be read after a panic.
#[derive(Clone, Debug)]
pub struct EventLog(Sink);

#[derive(Clone, Debug)]
enum Sink {
    /// Keeps the last lines.
    Tail(Rc<RefCell<Tail>>),
    /// Prints them.
    Printed,
    /// Records a timeline.
    Recorder(Rc<RefCell<Recorder>>),
}

#[derive(Debug)]
struct Tail {
    lines: VecDeque<String>,
    lines_max: usize,
    total: u64,
}

impl EventLog {
    /// Keeps the last lines.
    pub fn tail(lines_max: usize) -> Self {
        Self(Sink::Tail(Rc::new(RefCell::new(Tail { lines: VecDeque::new(), lines_max, total: 0 }))))
    }

    /// Prints every line to stdout.
    pub fn printed() -> Self {
        Self(Sink::Printed)
    }

    /// Keeps everything, for [`Self::write_html`].
    pub fn recorded() -> Self {
        Self(Sink::Recorder(Rc::new(RefCell::new(Recorder::new()))))
    }

    /// The lines that a [tail](Self::tail) has kept, and how many were logged in all.
    pub fn lines(&self) -> (Vec<String>, u64) {
        match &self.0 {
            Sink::Tail(tail) => (tail.borrow().lines.iter().cloned().collect(), tail.borrow().total),
            Sink::Printed | Sink::Recorder(_) => (Vec::new(), 0),
        }
    }

    /// The violation of a [recorded](Self::recorded) run, as its timeline explains it.
    pub fn verdict(&self, outcome: &Outcome) -> Option<Verdict> {
        match &self.0 {
            Sink::Recorder(recorder) => recorder.borrow().verdict(outcome),
            Sink::Tail(_) | Sink::Printed => None,
        }
    }

    /// Writes the timeline of a finished, [recorded](Self::recorded) run. `command` replays the run.
    ///
    /// # Errors
    /// Writing to `out` fails.
    pub fn write_html(&self, out: impl Write, outcome: &Outcome, command: String) -> io::Result<()> {
        match &self.0 {
            Sink::Recorder(recorder) => recorder.borrow_mut().write(out, outcome, command),
            Sink::Tail(_) | Sink::Printed => Ok(()),
        }
    }

    fn log(&self, at: SimTime, who: &str, what: String) {
        match &self.0 {
            Sink::Tail(tail) => {
                let mut tail = tail.borrow_mut();
                if tail.lines.len() == tail.lines_max {
                    tail.lines.pop_front();
                }
                tail.lines.push_back(line(at, who, &what));
                tail.total += 1;
            }
            Sink::Printed => print_line(line(at, who, &what)),
            Sink::Recorder(recorder) => recorder.borrow_mut().note(at, who, &what),
        }
    }
}

/// Prints a line, and exits quietly if a reader such as `head` has closed the pipe.
pub fn print_line(line: impl fmt::Display) {
    if writeln!(io::stdout(), "{line}").is_err() {
        std::process::exit(0);
    }
}

fn line(at: SimTime, who: &str, what: &str) -> String {
    format!("{at} {who:<14} {what}")
}

impl Trace {
    /// An empty trace. Lines are formatted only if there is an event log.
    pub fn new(event_log: Option<EventLog>) -> Self {
        Self { event_log, ..Self::default() }
    }

    /// Hashes an event. `what` has at most 16 bytes, and changing it changes every trace hash.
    pub fn event(&mut self, at: SimTime, what: &str, target: u64) {
        self.events += 1;
        let mut entry = [0; 32];
        let (numbers, name) = entry.split_at_mut(16);
        numbers[..8].copy_from_slice(&at.0.to_le_bytes());
        numbers[8..].copy_from_slice(&target.to_le_bytes());
        name[..what.len()].copy_from_slice(what.as_bytes());
        self.digest.record(&entry);
    }

    /// Hashes bytes that belong to the last event.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.digest.bytes(bytes);
    }

    /// Hashes a number that belongs to the last event.
    pub fn number(&mut self, number: u64) {
        self.digest.number(number);
    }

    /// Adds a line to the event log, if there is one. It does not affect the hash.
    pub fn log(&mut self, at: SimTime, who: impl fmt::Display, what: impl FnOnce() -> String) {
        if let Some(event_log) = &self.event_log {
            event_log.log(at, &who.to_string(), what());
        }
    }

    /// Logs an event that a shard has reported.
    pub fn core_event(&mut self, at: SimTime, (broker, shard): (usize, ShardId), event: &Event) {
        self.log(at, format_args!("broker {}/{shard}", broker + 1), || format!("{event:?}"));
        self.record(|recorder| recorder.core_event(at, broker, event));
    }

    /// Calls `note` with the timeline's recorder, if there is one.
    pub fn record(&mut self, note: impl FnOnce(&mut Recorder)) {
        if let Some(EventLog(Sink::Recorder(recorder))) = &self.event_log {
            note(&mut recorder.borrow_mut());
        }
    }

    /// Adds the events of another simulation that belongs to this run.
    pub fn append(&mut self, events: u64, hash: u64) {
        self.events += events;
        self.number(hash);
    }

    /// The event log for such a simulation. A timeline has lanes for only one.
    pub fn text_log(&self) -> Option<EventLog> {
        self.event_log.clone().filter(|log| !matches!(log.0, Sink::Recorder(_)))
    }

    /// How many events there were.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// The hash of everything so far.
    pub fn hash(&self) -> u64 {
        self.digest.value()
    }
}
