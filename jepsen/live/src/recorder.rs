//! What happens to the brokers of a run, for its timeline.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use highwater_jepsen::timeline::{Begun, BrokerLog, Event, Kind, Timeline};
use highwater_jepsen::{History, Report};

use crate::context::monotonic;

/// See the [module](self). Clones write in the same one.
#[derive(Clone)]
pub struct Chronicle {
    began: i64,
    told: Arc<Mutex<Told>>,
}

struct Told {
    timeline: Timeline,
    brokers: Vec<BrokerLog>,
}

impl Chronicle {
    /// One of so many brokers, none of which runs yet.
    pub fn new(brokers: usize) -> Self {
        let mut timeline = Timeline::new("A live run");
        let brokers = (1..=brokers).map(|number| BrokerLog::new(&mut timeline, &format!("broker {number}"))).collect();
        Self { began: monotonic(), told: Arc::new(Mutex::new(Told { timeline, brokers })) }
    }

    /// How many brokers it is about.
    pub fn brokers(&self) -> usize {
        self.told().brokers.len()
    }

    /// A broker's process begins.
    pub fn started(&self, broker: usize) {
        let (at, told) = (self.now(), &mut *self.told());
        told.brokers[broker].started(at, &mut told.timeline);
    }

    /// A broker's process has ended: `is killed`.
    pub fn ended(&self, broker: usize, why: &str) {
        let (at, told) = (self.now(), &mut *self.told());
        told.brokers[broker].ended(at, why, &mut told.timeline);
    }

    /// A broker has written a line to its log.
    pub fn wrote(&self, broker: usize, line: &str) {
        let (at, told) = (self.now(), &mut *self.told());
        told.brokers[broker].wrote(at, line, &mut told.timeline);
    }

    /// Something is broken at a broker since a moment.
    pub fn broke(&self, at: u64, broker: usize, what: String) -> Begun {
        let told = &mut *self.told();
        told.timeline.add(Event::lasting_from(at, told.brokers[broker].lane(), Kind::Fault, what))
    }

    /// It is not any more.
    pub fn mended(&self, begun: Begun) {
        let at = self.now();
        self.told().timeline.end(begun, at);
    }

    /// How long the run has lasted, in nanoseconds.
    pub fn now(&self) -> u64 {
        u64::try_from(monotonic() - self.began).unwrap_or(0)
    }

    /// Adds what clients have seen, and writes everything as a page.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write_page(&self, path: &Path, (history, report): (&History, &Report), command: String) -> io::Result<()> {
        let timeline = &mut self.told().timeline;
        timeline.command = command;
        timeline.about = format!("{} operations of clients", history.len());
        timeline.add_history((history, report), self.began, client_of);
        let mut out = BufWriter::new(File::create(path)?);
        timeline.write_html(&mut out)?;
        out.flush()
    }

    fn told(&self) -> MutexGuard<'_, Told> {
        self.told.lock().expect("nobody panics while writing")
    }
}

/// Who goes by the name of a process: after a failure, `writer 1.0` calls itself `writer 1.1`.
fn client_of(process: &str) -> &str {
    match process.rsplit_once('.') {
        Some((client, failures)) if failures.bytes().all(|digit| digit.is_ascii_digit()) => client,
        _ => process,
    }
}
