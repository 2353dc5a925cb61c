//! Records the events of a run's brokers for its timeline.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use highwater_jepsen::timeline::{Begun, BrokerLog, Event, Kind, Timeline};
use highwater_jepsen::{History, Report};

use crate::context::monotonic;

/// A recorder of the brokers' events. Clones share one timeline.
#[derive(Clone)]
pub struct Recorder {
    began: i64,
    state: Arc<Mutex<State>>,
}

struct State {
    timeline: Timeline,
    brokers: Vec<BrokerLog>,
}

impl Recorder {
    /// Creates a recorder with a lane for each of `brokers` brokers.
    pub fn new(brokers: usize) -> Self {
        let mut timeline = Timeline::new("A live run");
        let brokers = (1..=brokers).map(|number| BrokerLog::new(&mut timeline, &format!("broker {number}"))).collect();
        Self { began: monotonic(), state: Arc::new(Mutex::new(State { timeline, brokers })) }
    }

    /// The number of brokers.
    pub fn brokers(&self) -> usize {
        self.state().brokers.len()
    }

    /// Records that a broker's process has started.
    pub fn started(&self, broker: usize) {
        let (at, state) = (self.now(), &mut *self.state());
        state.brokers[broker].started(at, &mut state.timeline);
    }

    /// Records that a broker's process has ended; `why` is a label such as `is killed`.
    pub fn ended(&self, broker: usize, why: &str) {
        let (at, state) = (self.now(), &mut *self.state());
        state.brokers[broker].ended(at, why, &mut state.timeline);
    }

    /// Records a line of a broker's log.
    pub fn wrote(&self, broker: usize, line: &str) {
        let (at, state) = (self.now(), &mut *self.state());
        state.brokers[broker].wrote(at, line, &mut state.timeline);
    }

    /// Records the start of a fault at a broker.
    pub fn fault_injected(&self, at: u64, broker: usize, what: String) -> Begun {
        let state = &mut *self.state();
        state.timeline.add(Event::lasting_from(at, state.brokers[broker].lane(), Kind::Fault, what))
    }

    /// Records the end of a fault.
    pub fn fault_healed(&self, begun: Begun) {
        let at = self.now();
        self.state().timeline.end(begun, at);
    }

    /// How long the run has lasted, in nanoseconds.
    pub fn now(&self) -> u64 {
        u64::try_from(monotonic() - self.began).unwrap_or(0)
    }

    /// Adds the clients' history and writes the timeline page.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write_page(&self, path: &Path, (history, report): (&History, &Report), command: String) -> io::Result<()> {
        let timeline = &mut self.state().timeline;
        timeline.command = command;
        timeline.about = format!("{} client operations", history.len());
        highwater_jepsen::timeline::add_history(timeline, (history, report), self.began, client_of);
        let mut out = BufWriter::new(File::create(path)?);
        timeline.write_html(&mut out)?;
        out.flush()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while holding the lock")
    }
}

/// The client behind a process name: after a failure, `writer 1.0` continues as `writer 1.1`.
fn client_of(process: &str) -> &str {
    match process.rsplit_once('.') {
        Some((client, failures)) if failures.bytes().all(|digit| digit.is_ascii_digit()) => client,
        _ => process,
    }
}
