//! The queue workload: producers and consumers of one topic. A final read must find every acknowledged record.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::{Event, Operation, OutgoingRecord, Position, ProducerHandle, TopicPartition};
use highwater_jepsen::history::{Action, Messages, Name, OperationId, Polled, Step, Value};
use highwater_jepsen::random::Random;
use highwater_wire::records::Record;

use crate::client::Client;
use crate::context::{PARTITIONS, QUEUE, RunContext};

/// The only producer of a writer's client.
const PRODUCER: ProducerHandle = ProducerHandle(0);

/// The most records that a writer sends at once.
const RECORDS_MAX: usize = 10;

/// The number of record keys in each partition.
const RECORD_KEYS: usize = 32;

/// The most records in flight per writer.
const OPEN_MAX: usize = 1_000;

/// How often a reader checks whether the run has ended.
pub const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The timeout of the final read.
const AUDIT_MAX: Duration = Duration::from_secs(60);

/// Produces records until the run ends.
pub fn write(context: &RunContext, number: u64, pause_ms_max: u16) {
    let config = context.client_config(number);
    let mut client = Client::new(&config);
    client.operate(|_| Operation::AddProducer { producer: PRODUCER, config: config.producer });
    let mut random = Random::new(context.seed() ^ number);
    let (mut open, mut last, mut failures) = (BTreeMap::new(), 0, 0);
    while !context.is_over() || !open.is_empty() {
        // A writer takes a new process name after a failure: order is guaranteed only under one name.
        let who = format!("writer {number}.{failures}");
        let partition = random.below(PARTITIONS as usize) as i32;
        let count = if context.is_over() || open.len() >= OPEN_MAX { 0 } else { 1 + random.below(RECORDS_MAX) };
        for _ in 0..count {
            last += 1;
            let value = ((number as i64) << 40) | last;
            let operation = context.invoke(&who, &send(partition, value, None));
            let record = OutgoingRecord {
                topic: QUEUE.into(),
                partition: Some(PartitionIndex(partition)),
                key: Some(random.below(RECORD_KEYS).to_string().into()),
                value: Some(value.to_string().into()),
                ..OutgoingRecord::default()
            };
            let id = client.operate(|id| Operation::ProduceRecord { producer: PRODUCER, id, record });
            open.insert(id, (operation, partition, value));
        }
        let until = Instant::now() + Duration::from_millis(1 + random.below(pause_ms_max.into()) as u64);
        while let Some(event) = client.next_event(until) {
            let Event::RecordProduced { id, outcome } = event else { continue };
            let (operation, partition, value) = open.remove(&id).expect("each record completes once");
            match outcome {
                Ok(produced) => {
                    let offset = produced.offset.map(|offset| offset.0);
                    context.record_ok(operation, Some(&send(partition, value, offset)));
                }
                Err(error) => {
                    failures += 1;
                    if !error.maybe_written {
                        context.record_fail(operation, None);
                    }
                }
            }
        }
    }
}

/// Consumes from the earliest offset until the run ends.
pub fn read(context: &RunContext, number: u64) {
    let mut reader = Reader::new(context, format!("reader {number}"), number);
    while !context.is_over() {
        reader.poll(Instant::now() + STOP_CHECK_INTERVAL);
    }
}

/// Reads all partitions again, after writes and faults have stopped.
///
/// # Errors
/// A partition is not read to its end in time.
pub fn audit(context: &RunContext) -> Result<(), String> {
    let ends = context.log_ends();
    let end_of = |partition| ends.get(&key(partition)).copied().unwrap_or(0);
    let mut reader = Reader::new(context, "auditor".to_owned(), 0);
    let deadline = Instant::now() + AUDIT_MAX;
    let is_behind = |reader: &Reader<'_>| {
        (0..PARTITIONS)
            .find(|partition| reader.reached.get(partition).is_none_or(|reached| *reached < end_of(*partition)))
    };
    while let Some(behind) = is_behind(&reader) {
        if Instant::now() > deadline {
            let (reached, end) = (reader.reached.get(&behind), end_of(behind));
            return Err(format!("{QUEUE}-{behind} was read only up to {reached:?}, but acknowledged up to {end}"));
        }
        reader.poll(Instant::now() + STOP_CHECK_INTERVAL);
    }
    reader.record_final_poll();
    Ok(())
}

struct Reader<'a> {
    context: &'a RunContext,
    who: String,
    client: Client,
    /// The open poll, which has returned no records yet.
    open: Option<OperationId>,
    /// The log end offset reached in each partition.
    reached: BTreeMap<i32, i64>,
}

impl<'a> Reader<'a> {
    fn new(context: &'a RunContext, who: String, number: u64) -> Self {
        let mut reader = Self { context, who, client: context.client(number), open: None, reached: BTreeMap::new() };
        reader.begin();
        reader
    }

    /// Seeks to the beginning of all partitions. The outcome of an open poll stays unknown.
    fn begin(&mut self) {
        let keys: Vec<Name<'_>> = (0..PARTITIONS).map(|partition| key(partition).into()).collect();
        let assigned = self.context.invoke(&self.who, &Action::Assign { keys, from_beginning: true });
        for partition in 0..PARTITIONS {
            let partition = TopicPartition::new(QUEUE, PartitionIndex(partition));
            self.client.operate(|_| Operation::Assign { partition, from: Position::Earliest });
        }
        self.context.record_ok(assigned, None);
        self.open = None;
    }

    /// Polls until the deadline.
    fn poll(&mut self, until: Instant) {
        let mut poll = self.begin_poll();
        while let Some(event) = self.client.next_event(until) {
            match event {
                Event::Fetched { partition, records, .. } => {
                    let found = records.iter().map(polled).collect();
                    self.open = None;
                    self.context.record_ok(poll, Some(&Action::poll(vec![(key(partition.index.0).into(), found)])));
                    poll = self.begin_poll();
                }
                Event::ReachedEnd { partition, offset } => {
                    self.reached.insert(partition.index.0, offset.0);
                }
                Event::ConsumeFailed { partition, error } => {
                    eprintln!("{} restarts from the beginning, since {partition} cannot be read: {error}", self.who);
                    self.begin();
                    poll = self.begin_poll();
                }
                _ => {}
            }
        }
    }

    fn begin_poll(&mut self) -> OperationId {
        *self.open.get_or_insert_with(|| self.context.invoke(&self.who, &Action::poll(Vec::new())))
    }

    /// Records the `final` poll: every partition has been read to its end.
    fn record_final_poll(&mut self) {
        let poll = self.begin_poll();
        let nothing = Messages { steps: vec![Step::Poll(Vec::new())], is_final: true, ..Messages::default() };
        self.context.record_ok(poll, Some(&Action::Messages(nothing)));
    }
}

/// A record's offset and value in a history.
pub fn polled(record: &Record) -> Polled<'static> {
    let text = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned();
    let value = text.parse().map_or(Value::Text(text.into()), Value::Number);
    (Some(record.offset), value)
}

fn send(partition: i32, value: i64, offset: Option<i64>) -> Action<'static> {
    let step = Step::Send { key: key(partition).into(), value: value.into(), offset };
    Action::Messages(Messages { steps: vec![step], ..Messages::default() })
}

/// A partition's name in a history.
pub fn key(partition: i32) -> String {
    format!("{QUEUE}-{partition}")
}
