//! The systems outside Kafka: a database with a change log, and the targets of the sinks. It judges what arrives.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};
use std::time::Duration;

use highwater_connect_api::{Error, Result, SinkOffsets};
use highwater_sim::clock::SimTime;
use highwater_sim::rng::Stream;
use highwater_sim::tenant::Host;

/// The source's partitions.
pub(super) const TABLES: usize = 4;
/// The time between two changes of a table, until the heal.
const CHANGE_INTERVAL: Duration = Duration::from_millis(150);
/// How often a call to a system fails, until the heal.
const FAILURE_PER_MILLE: u32 = 5;

/// A change of the source: its table, and its number there.
pub(super) type Change = (usize, u64);

/// The simulated systems outside Kafka. Connectors are shared between threads, so these have a lock.
#[derive(Clone)]
pub(super) struct World(Arc<Mutex<Systems>>);

pub(super) struct Systems {
    pub rng: Stream,
    /// The number of changes of each table.
    pub written: [u64; TABLES],
    /// The changes below these were confirmed, and are gone.
    pub discarded: [u64; TABLES],
    /// How the tables are spread over the tasks. It changes without the configuration.
    pub layout: u64,
    /// The offsets in the exactly-once target.
    pub stored_offsets: SinkOffsets,
    /// For each target, the next change of each table that it needs.
    arrived: BTreeMap<Destination, [u64; TABLES]>,
    starts: BTreeMap<(String, u32), u64>,
    now: SimTime,
    is_healed: bool,
    sleepers: BTreeMap<SimTime, Vec<Waker>>,
    violation: Option<(&'static str, String)>,
    counts: Vec<&'static str>,
}

/// The target of a sink.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Destination {
    /// It stores offsets with the rows, and gets every change exactly once.
    Table,
    /// It gets every change that is not poisoned at least once.
    File,
    /// It gets every poisoned change at least once, from the dead-letter topic.
    Letters,
}

impl Destination {
    pub const ALL: [Self; 3] = [Self::Table, Self::File, Self::Letters];

    pub fn name(self) -> &'static str {
        match self {
            Self::Table => "table",
            Self::File => "file",
            Self::Letters => "letters",
        }
    }

    /// The first change from `number` on that belongs here.
    fn next_from(self, number: u64) -> u64 {
        let belongs = |number: &u64| self == Self::Table || is_poisoned(*number) == (self == Self::Letters);
        (number..).find(belongs).expect("there are changes of both kinds")
    }
}

/// Whether the strict converter rejects this change.
pub(super) fn is_poisoned(number: u64) -> bool {
    number % 7 == 3
}

impl World {
    pub fn new(rng: Stream) -> Self {
        Self(Arc::new(Mutex::new(Systems {
            rng,
            written: [0; TABLES],
            discarded: [0; TABLES],
            layout: 0,
            stored_offsets: SinkOffsets::new(),
            arrived: Destination::ALL.map(|target| (target, [target.next_from(0); TABLES])).into(),
            starts: BTreeMap::new(),
            now: SimTime(0),
            is_healed: false,
            sleepers: BTreeMap::new(),
            violation: None,
            counts: Vec::new(),
        })))
    }

    pub fn lock(&self) -> MutexGuard<'_, Systems> {
        self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    pub fn advance(&self, now: SimTime) {
        let mut systems = self.lock();
        systems.now = now;
        if !systems.is_healed {
            systems.written = [(now.since(SimTime(0)).as_nanos() / CHANGE_INTERVAL.as_nanos()) as u64; TABLES];
        }
        while let Some(sleepers) = systems.sleepers.first_entry().filter(|entry| *entry.key() <= now) {
            for sleeper in sleepers.remove() {
                sleeper.wake();
            }
        }
    }

    pub fn heal(&self) {
        self.lock().is_healed = true;
    }

    /// Adds changes to every table, enough for each target to get one.
    pub fn add_records(&self) {
        for written in &mut self.lock().written {
            *written += 7;
        }
    }

    pub fn poll_timeout(&self) -> Option<SimTime> {
        self.lock().sleepers.keys().next().copied()
    }

    pub fn report(&self, host: &mut Host<'_>) {
        let mut systems = self.lock();
        for what in systems.counts.drain(..) {
            host.count(what);
        }
        if let Some((property, witness)) = systems.violation.take() {
            host.require(false, property, || witness);
        }
    }

    /// Describes a change that has not arrived yet, or that the source still has to retain.
    pub fn lacks(&self) -> Option<String> {
        let systems = self.lock();
        let written = systems.written;
        for (target, next) in &systems.arrived {
            if next.iter().zip(&written).any(|(next, written)| next < written) {
                return Some(format!("{target:?} needs {next:?} of {written:?}"));
            }
        }
        (systems.discarded != written).then(|| format!("{:?} of {written:?} are confirmed", systems.discarded))
    }

    /// How often a task has been started.
    pub fn starts(&self, connector: &str, task: u32) -> u64 {
        self.lock().starts.get(&(connector.to_owned(), task)).copied().unwrap_or_default()
    }

    /// Waits for some milliseconds, up to `ms_max`.
    pub async fn delay(&self, ms_max: u64) {
        let at = {
            let mut systems = self.lock();
            systems.now + Duration::from_millis(systems.rng.between(1, ms_max))
        };
        poll_fn(|context| {
            let mut systems = self.lock();
            if at <= systems.now {
                return Poll::Ready(());
            }
            systems.sleepers.entry(at).or_default().push(context.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// One way of a call to a system: it takes time, and may fail.
    pub async fn call(&self) -> Result<()> {
        self.delay(10).await;
        let mut systems = self.lock();
        if !systems.is_healed && systems.rng.chance(FAILURE_PER_MILLE) {
            return Err(Error::unavailable("the connection to the other system is lost"));
        }
        Ok(())
    }
}

impl Systems {
    pub fn note_start(&mut self, connector: &str, task: u32) {
        *self.starts.entry((connector.to_owned(), task)).or_default() += 1;
    }

    pub fn count(&mut self, what: &'static str) {
        self.counts.push(what);
    }

    /// Makes changes durable in a target.
    pub fn store(&mut self, target: Destination, changes: impl IntoIterator<Item = Change>) {
        for (table, number) in changes {
            let next = &mut self.arrived.get_mut(&target).expect("every target is there")[table];
            let witness = || format!("{target:?} gets change {number} of table {table} when it needs {next}");
            match number.cmp(next) {
                std::cmp::Ordering::Equal => *next = target.next_from(number + 1),
                std::cmp::Ordering::Less if target != Destination::Table => {
                    self.counts.push("connect: an at-least-once sink gets a record again");
                }
                std::cmp::Ordering::Less => _ = self.violation.get_or_insert_with(|| ("NothingRepeated", witness())),
                std::cmp::Ordering::Greater => _ = self.violation.get_or_insert_with(|| ("NothingLost", witness())),
            }
        }
    }
}
