//! The share-group workload: two groups read the writers' topic, one of them in order by key. At the end, every
//! acknowledged record must be accepted or have a dead letter.

mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::thread::{self, Scope};
use std::time::{Duration, Instant};

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::admin::configs::{self, Resource};
use highwater_client_machine::{Event, Operation, Position, Target, TopicPartition};
use highwater_jepsen::history::{Action, Share, ShareRecord, ShareRules, ShareVerb};
use highwater_wire::records::Record;

use crate::client::Client;
use crate::context::{PARTITIONS, RunContext};
use crate::queue;
use crate::run::create_topic;

/// Lets locks and memberships expire within one fault.
pub const BROKER_SETTINGS: &str = "group.share.min.record.lock.duration.ms = 1000\n\
                                   group.share.min.session.timeout.ms = 1000\n\
                                   group.share.min.heartbeat.interval.ms = 100\n";

const LOCK: Duration = Duration::from_secs(2);
const DELIVERY_LIMIT: u16 = 4;
const BACKOFFS_MS: [u32; 3] = [200, 400, 800];

const WORKERS: u64 = 4;

/// A group is drained when it has been idle for this long with every record settled, or else after the timeout.
const DRAIN_IDLE: Duration = Duration::from_secs(4);
const DRAIN_IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// One share group.
pub struct Group {
    name: &'static str,
    /// The client number of its first worker.
    first_number: u64,
    is_ordered: bool,
    is_drained: AtomicBool,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// By partition: the offsets that may be accepted, or have a letter.
    settled: BTreeMap<String, BTreeSet<i64>>,
    deliveries: usize,
    letters: usize,
}

/// Configures the groups, and creates their dead-letter topics.
pub fn create_groups(context: &RunContext, brokers: usize) -> io::Result<Vec<Group>> {
    let mut groups = Vec::new();
    for (name, first_number, is_ordered) in [("unordered", 100, false), ("ordered", 200, true)] {
        let group = Group { name, first_number, is_ordered, is_drained: false.into(), progress: Mutex::default() };
        create_topic(context, brokers, &group.letter_topic(), &[("errors.deadletterqueue.group.enable", "true")])?;
        group.configure(context)?;
        groups.push(group);
    }
    Ok(groups)
}

impl Group {
    /// Starts workers that run until the faults end.
    pub fn spawn_workers<'a>(&'a self, scope: &'a Scope<'a, '_>, context: &'a RunContext) {
        for number in self.first_number..self.first_number + WORKERS {
            scope.spawn(move || worker::run(context, self, number, || context.is_over()));
        }
    }

    /// Lets a last worker finish the records, and reads the dead letters.
    pub fn drain(&self, context: &RunContext) {
        let number = self.first_number + WORKERS;
        thread::scope(|scope| {
            scope.spawn(|| worker::run(context, self, number, || self.is_drained.load(Ordering::Relaxed)));
            self.read_letters_until_idle(context, number + 1);
            self.is_drained.store(true, Ordering::Relaxed);
        });
        context.record_ok(context.invoke(self.name, &self.action(ShareVerb::Drained, Vec::new())), None);

        let progress = self.progress();
        let Progress { deliveries, letters, .. } = *progress;
        let records = progress.settled_records();
        eprintln!("share group {}: {records} records, {deliveries} deliveries, {letters} dead letters", self.name);
    }

    fn configure(&self, context: &RunContext) -> io::Result<()> {
        let mut keys = vec![
            ("share.auto.offset.reset", "earliest".to_owned()),
            ("share.session.timeout.ms", "6000".to_owned()),
            ("share.heartbeat.interval.ms", "500".to_owned()),
            ("share.record.lock.duration.ms", LOCK.as_millis().to_string()),
            ("share.delivery.count.limit", DELIVERY_LIMIT.to_string()),
            ("share.retry.backoff.ms", BACKOFFS_MS[0].to_string()),
            ("errors.deadletterqueue.topic.name", self.letter_topic()),
            ("errors.deadletterqueue.copy.record.enable", "true".to_owned()),
        ];
        keys.extend(self.is_ordered.then(|| ("share.ordering", "key".to_owned())));
        let change = Resource::Group(self.name).alteration(keys.into_iter().map(|(key, value)| (key, Some(value))));
        let response = context.client(0).call(Target::Any, configs::alter(vec![change])).map_err(io::Error::other)?;
        if let Some(failed) = response.responses.into_iter().find(|result| result.error_code != 0) {
            let why = failed.error_message.unwrap_or_default();
            return Err(io::Error::other(format!("cannot configure share group {}: {why}", self.name)));
        }

        let rules = ShareRules {
            keys: (0..PARTITIONS).map(queue::key).collect(),
            delivery_limit: Some(DELIVERY_LIMIT),
            ordered: self.is_ordered,
            backoffs_ms: BACKOFFS_MS.to_vec(),
        };
        let share = Share { group: self.name.to_owned(), records: Vec::new(), rules: Some(rules) };
        context.record_ok(context.invoke(self.name, &Action::Share(ShareVerb::Configure, Box::new(share))), None);
        Ok(())
    }

    fn read_letters_until_idle(&self, context: &RunContext, number: u64) {
        let mut client = context.client(number);
        for index in 0..PARTITIONS {
            let partition = TopicPartition::new(self.letter_topic(), PartitionIndex(index));
            client.operate(|_| Operation::Assign { partition, from: Position::Earliest });
        }

        let ends = context.log_ends();
        let mut settled = 0;
        let mut idle_since = Instant::now();
        loop {
            self.read_letters(context, &mut client, Instant::now() + DRAIN_IDLE / 8);
            let progress = self.progress();
            if progress.settled_records() > settled {
                settled = progress.settled_records();
                idle_since = Instant::now();
            }
            if idle_since.elapsed() > if progress.covers(&ends) { DRAIN_IDLE } else { DRAIN_IDLE_TIMEOUT } {
                return;
            }
        }
    }

    fn read_letters(&self, context: &RunContext, client: &mut Client, until: Instant) {
        let operation = context.invoke(self.name, &self.action(ShareVerb::DeadLetters, Vec::new()));
        let mut letters = Vec::new();
        while let Some(event) = client.next_event(until) {
            if let Event::Fetched { records, .. } = event {
                letters.extend(records.iter().filter_map(source_of));
            }
        }

        let mut progress = self.progress();
        progress.letters += letters.len();
        for letter in &letters {
            progress.settle(&letter.key, letter.offset);
        }
        context.record_ok(operation, Some(&self.action(ShareVerb::DeadLetters, letters)));
    }

    fn action(&self, verb: ShareVerb, records: Vec<ShareRecord>) -> Action<'static> {
        Action::Share(verb, Box::new(Share { group: self.name.to_owned(), records, rules: None }))
    }

    fn letter_topic(&self) -> String {
        format!("dlq.{}", self.name)
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().expect("no thread panics while holding the lock")
    }
}

impl Progress {
    fn settle(&mut self, key: &str, offset: i64) {
        self.settled.entry(key.to_owned()).or_default().insert(offset);
    }

    fn settled_records(&self) -> usize {
        self.settled.values().map(BTreeSet::len).sum()
    }

    fn covers(&self, ends: &BTreeMap<String, i64>) -> bool {
        let count_below = |key, end| self.settled.get::<str>(key).map_or(0, |offsets| offsets.range(0..end).count());
        ends.iter().all(|(key, end)| count_below(key, *end) as i64 == *end)
    }
}

/// The record that a dead letter stands for. A letter with invalid headers counts as missing.
fn source_of(letter: &Record) -> Option<ShareRecord> {
    let header = |suffix: &str| {
        let (_, value) = letter.headers.iter().find(|(name, _)| name.strip_prefix("__dlq.errors.") == Some(suffix))?;
        std::str::from_utf8(value.as_deref()?).ok()
    };
    Some(ShareRecord {
        key: format!("{}-{}", header("topic")?, header("partition")?),
        offset: header("offset")?.parse().ok()?,
        value: queue::polled(letter).1,
        delivery: header("delivery.count")?.parse().ok()?,
        record_key: None,
        requested: None,
    })
}
