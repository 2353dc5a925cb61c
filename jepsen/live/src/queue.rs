//! Writers and readers of one topic. Whatever is acknowledged is read in the end.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use highwater_core::client::{Command, Completion, NewRecord, Position, TopicPartition};
use highwater_core::ids::PartitionIndex;
use highwater_jepsen::history::{Action, Messages, Name, OperationId, Polled, Step, Value};
use highwater_jepsen::random::Random;
use highwater_wire::records::Record;

use crate::client::Client;
use crate::context::{PARTITIONS, QUEUE, World};

/// Records that a writer makes at once, at most, and how long it rests then.
const RECORDS_MAX: usize = 10;
const RESTS_MS_MAX: usize = 20;

/// Records that wait for their acknowledgement, at most.
const OPEN_MAX: usize = 1_000;

/// How long a reader waits before it looks whether it is over.
const LOOKS_EVERY: Duration = Duration::from_millis(100);

/// How long reading everything may take, once nothing is broken.
const AUDIT_MAX: Duration = Duration::from_secs(60);

/// Writes until it is over.
pub fn write(world: &World, number: u64) {
    let mut client = world.client(number);
    let mut random = Random::new(world.seed() ^ number);
    let (mut open, mut last, mut failures) = (BTreeMap::new(), 0, 0);
    while !world.is_over() || !open.is_empty() {
        // After a failure a writer begins anew: only what it sends under one name stays in order.
        let who = format!("writer {number}.{failures}");
        let partition = random.below(PARTITIONS as usize) as i32;
        let count = if world.is_over() || open.len() >= OPEN_MAX { 0 } else { 1 + random.below(RECORDS_MAX) };
        for _ in 0..count {
            last += 1;
            let value = ((number as i64) << 40) | last;
            let operation = world.asks(&who, &send(partition, value, None));
            let record = NewRecord {
                topic: QUEUE.to_owned(),
                partition: Some(PartitionIndex(partition)),
                value: Some(value.to_string().into()),
                ..NewRecord::default()
            };
            let id = client.command(|id| Command::Produce { id, record });
            open.insert(id, (operation, partition, value));
        }
        let until = Instant::now() + Duration::from_millis(1 + random.below(RESTS_MS_MAX) as u64);
        while let Some(completion) = client.next(until) {
            let Completion::Produced { id, outcome } = completion else { continue };
            let (operation, partition, value) = open.remove(&id).expect("each record has one end");
            match outcome {
                Ok(produced) => {
                    let offset = produced.offset.map(|offset| offset.0);
                    world.is_done(operation, Some(&send(partition, value, offset)));
                }
                Err(error) => {
                    failures += 1;
                    if !error.maybe_written {
                        world.is_refused(operation, None);
                    }
                }
            }
        }
    }
}

/// Reads everything from the beginning on until it is over.
pub fn read(world: &World, number: u64) {
    let mut reader = Reader::new(world, format!("reader {number}"), number);
    while !world.is_over() {
        reader.poll(Instant::now() + LOOKS_EVERY);
    }
}

/// Reads everything once more when nothing is written or broken any longer.
///
/// # Errors
/// A partition does not get there.
pub fn audit(world: &World) -> Result<(), String> {
    let ends = world.log_ends();
    let end_of = |partition| ends.get(&key(partition)).copied().unwrap_or(0);
    let mut reader = Reader::new(world, "auditor".to_owned(), 0);
    let deadline = Instant::now() + AUDIT_MAX;
    let is_behind = |reader: &Reader<'_>| {
        (0..PARTITIONS)
            .find(|partition| reader.reached.get(partition).is_none_or(|reached| *reached < end_of(*partition)))
    };
    while let Some(behind) = is_behind(&reader) {
        if Instant::now() > deadline {
            let (reached, end) = (reader.reached.get(&behind), end_of(behind));
            return Err(format!("{QUEUE}-{behind} is read up to {reached:?} only, and {end} was acknowledged"));
        }
        reader.poll(Instant::now() + LOOKS_EVERY);
    }
    reader.is_through();
    Ok(())
}

struct Reader<'a> {
    world: &'a World,
    who: String,
    client: Client,
    /// The poll that has brought nothing yet.
    open: Option<OperationId>,
    /// The ends that were reached.
    reached: BTreeMap<i32, i64>,
}

impl<'a> Reader<'a> {
    fn new(world: &'a World, who: String, number: u64) -> Self {
        let mut reader = Self { world, who, client: world.client(number), open: None, reached: BTreeMap::new() };
        reader.begin();
        reader
    }

    /// Reads everything from its beginning on. Nothing is known of a poll that was open.
    fn begin(&mut self) {
        let keys: Vec<Name<'_>> = (0..PARTITIONS).map(|partition| key(partition).into()).collect();
        let assigned = self.world.asks(&self.who, &Action::Assign { keys, from_beginning: true });
        for partition in 0..PARTITIONS {
            let partition = TopicPartition::new(QUEUE, PartitionIndex(partition));
            self.client.command(|_| Command::Assign { partition, from: Position::Earliest });
        }
        self.world.is_done(assigned, None);
        self.open = None;
    }

    /// Takes what comes until then.
    fn poll(&mut self, until: Instant) {
        let mut poll = self.begin_poll();
        while let Some(completion) = self.client.next(until) {
            match completion {
                Completion::Fetched { partition, records, .. } => {
                    let found = records.iter().map(polled).collect();
                    self.open = None;
                    self.world.is_done(poll, Some(&Action::poll(vec![(key(partition.index.0).into(), found)])));
                    poll = self.begin_poll();
                }
                Completion::ReachedEnd { partition, offset } => {
                    self.reached.insert(partition.index.0, offset.0);
                }
                Completion::ConsumeFailed { partition, error } => {
                    eprintln!("{} begins anew, since {partition} cannot be read: {error}", self.who);
                    self.begin();
                    poll = self.begin_poll();
                }
                _ => {}
            }
        }
    }

    fn begin_poll(&mut self) -> OperationId {
        *self.open.get_or_insert_with(|| self.world.asks(&self.who, &Action::poll(Vec::new())))
    }

    /// Everything is read that was ever written.
    fn is_through(&mut self) {
        let poll = self.begin_poll();
        let nothing = Messages { steps: vec![Step::Poll(Vec::new())], is_final: true, ..Messages::default() };
        self.world.is_done(poll, Some(&Action::Messages(nothing)));
    }
}

fn polled(record: &Record) -> Polled<'static> {
    let text = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned();
    let value = text.parse().map_or(Value::Text(text.into()), Value::Number);
    (Some(record.offset), value)
}

fn send(partition: i32, value: i64, offset: Option<i64>) -> Action<'static> {
    let step = Step::Send { key: key(partition).into(), value: value.into(), offset };
    Action::Messages(Messages { steps: vec![step], ..Messages::default() })
}

fn key(partition: i32) -> String {
    format!("{QUEUE}-{partition}")
}
