//! Gives the readers of a copy the notices of its topic's [repairs](highwater_connect_api::repair).
//!
//! * The task that has partition 0 relays a topic's notices. The offset syncs tell it how far the other tasks are.
//! * A notice is relayed once all partitions are copied up to its ends. Until then no newer one replaces it, so
//!   frequent repairs cannot starve a copy that lags.
//! * A notice is relayed again if records from before its repair are copied again.
//! * A notice is marked if the copy may lack some of the repair's records, so that sinks stop instead of deleting their rows.
//! * The work is done in *rounds*, while the task waits for records. An outage delays a notice, but no record.
//! * A denial stops a task that copies a captured table, since its readers would never learn of a repair.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::admin::offsets::EARLIEST;
use highwater_connect_api::repair::{self, Notice, NoticeRecord};
use highwater_connect_api::{
    AclOperation, Context, Error, ErrorKind, Need, Object, Pending, Permit, Result, SourceOffset, SourceOffsets,
    SourcePartition, TopicPartition, WarningKind, Warnings,
};
use highwater_wire::records::Record;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::bounds::Bounds;
use crate::cluster::Cluster;
use crate::naming::Naming;
use crate::notices::Notices;
use crate::replica::TopicIds;
use crate::sync_reader::SyncReader;

const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// The same after a denial, which the source's brokers log.
const DENIED_INTERVAL: Duration = Duration::from_secs(60);
/// The most partitions that offset syncs can add to a notice.
const PARTITIONS_MAX: i32 = 100_000;
/// The field of the source partition that has the last notice of a topic.
const PARTITION_FIELD: &str = "repairs_of";
/// The field of the source partition whose offset says that a topic is a captured table's.
const CAPTURED_FIELD: &str = "captured";
/// The field of a notice's offset that has the result of [`Translator::sum_rewinds`].
const REWINDS_FIELD: &str = "rewinds";

/// The source topics whose partition 0 a task has.
type Topics = Rc<BTreeMap<String, TopicIds>>;

/// The task's side of the rounds.
pub(crate) struct Relay {
    round: Pending<'static, Box<Translator>>,
    topics: Topics,
    warnings: Warnings,
    /// Why the notices could not be read the last time, or what a round was denied.
    failure: Option<Error>,
    source_alias: String,
    /// The topics in which any task has met a record of a captured table.
    captured: BTreeSet<String>,
    /// Whether the task has one of those, or a topic with a notice. Other topics have no notices to miss.
    has_captured: bool,
    outcomes: Vec<Outcome>,
}

/// The state that a round hands on to the next.
struct Translator {
    source: Cluster,
    naming: Naming,
    permit: Permit,
    notices: Notices,
    syncs: SyncReader,
    bounds: Bounds,
    /// The offset of each topic's last notice that is relayed or dropped.
    settled: SourceOffsets,
    /// By topic.
    waiting: BTreeMap<String, NoticeRecord>,
    failure: Option<Error>,
    /// Whether one of the task's topics has a notice.
    has_notice: bool,
    outcomes: Vec<Outcome>,
}

/// What has become of a notice, and the offset that records it.
pub(crate) struct Outcome {
    pub offset: SourceOffset,
    /// `None` if it is dropped, or the offset only marks a topic as captured.
    pub notice: Option<NoticeRecord>,
}

enum Verdict {
    Wait,
    Relay(NoticeRecord),
    Drop,
}

impl Relay {
    /// `None` if no offset syncs say where the records are. `permit` is that of the target.
    pub async fn start(context: &Context, offsets: &SourceOffsets, permit: Permit) -> Result<Option<Self>> {
        let config = &context.config;
        let has_transforms = config.properties().get("transforms").is_some_and(|names| !names.trim().is_empty());
        if context.is_trial || has_transforms || !config.boolean("emit.offset-syncs.enabled") {
            return Ok(None);
        }

        let naming = Naming::new(config);
        let source_alias = naming.source.to_string();
        let settled = offsets.iter().filter(|(partition, _)| partition.fields().contains_key(PARTITION_FIELD));
        let captured =
            offsets.keys().filter_map(|partition| partition.fields().get(CAPTURED_FIELD)?.as_str().map(str::to_owned));
        let mut translator = Box::new(Translator {
            source: Cluster::source(context)?,
            permit,
            notices: Notices::new(context)?,
            syncs: SyncReader::new(context, &naming)?,
            bounds: Bounds::new(context)?,
            naming,
            settled: settled.map(|(partition, offset)| (partition.clone(), offset.clone())).collect(),
            waiting: BTreeMap::new(),
            failure: None,
            has_notice: false,
            outcomes: Vec::new(),
        });

        // A denial has to be known before the first record is copied.
        translator.failure = translator.notices.catch_up(&mut translator.source).await.err();
        Ok(Some(Self {
            failure: translator.failure.clone(),
            round: Box::pin(async { translator }),
            topics: Topics::default(),
            warnings: context.warnings.clone(),
            source_alias,
            captured: captured.collect(),
            has_captured: false,
            outcomes: Vec::new(),
        }))
    }

    /// Whether a source partition is one of a relay's.
    pub fn owns(partition: &SourcePartition) -> bool {
        [PARTITION_FIELD, CAPTURED_FIELD].iter().any(|field| partition.fields().contains_key(*field))
    }

    /// Takes the partitions that the task copies.
    pub fn set_partitions(&mut self, partitions: &BTreeMap<TopicPartition, TopicIds>) {
        let first = partitions.iter().filter(|(partition, _)| partition.index.0 == 0);
        self.topics = Rc::new(first.map(|(partition, ids)| (partition.topic.clone(), *ids)).collect());
        self.has_captured |= partitions.keys().any(|partition| self.captured.contains(&partition.topic));
    }

    /// Stores that a topic is captured, so that a denial also stops the next task before that has met a record.
    pub fn note_records(&mut self, topic: &str, records: &[Record]) {
        let is_captured = |record: &Record| {
            record.headers.iter().any(|(key, _)| key == repair::COLUMNS_HEADER || key == repair::ANNOUNCED_HEADER)
        };
        if self.captured.contains(topic) || !records.iter().any(is_captured) {
            return;
        }

        let partition = SourcePartition::new([("cluster", &*self.source_alias), (CAPTURED_FIELD, topic)]);
        let offset = Object::from_iter([(CAPTURED_FIELD.to_owned(), json!(true))]);
        self.outcomes.push(Outcome { offset: SourceOffset { partition, offset: Some(offset) }, notice: None });
        self.captured.insert(topic.to_owned());
        self.has_captured = true;
        self.report_failure();
    }

    /// Fails if the readers of a captured table would miss its repairs.
    pub fn check(&self) -> Result<()> {
        match self.failure.as_ref().filter(|error| self.has_captured && is_denial(error)) {
            Some(denial) => Err(denial.clone().about("repairs of captured tables cannot be copied")),
            None => Ok(()),
        }
    }

    /// Works for as long as it is polled. The next call continues the round.
    pub async fn run(&mut self) -> Infallible {
        loop {
            let mut translator = (&mut self.round).await;
            self.failure = translator.failure.clone();
            self.has_captured |= translator.has_notice;
            self.outcomes.append(&mut translator.outcomes);
            self.report_failure();
            self.round = Box::pin(translator.run_round(Rc::clone(&self.topics)));
        }
    }

    pub fn take_outcomes(&mut self) -> Vec<Outcome> {
        std::mem::take(&mut self.outcomes)
    }

    fn report_failure(&self) {
        match self.failure.as_ref().filter(|_| self.has_captured) {
            Some(error) => report_delay(&self.warnings, repair::TOPIC, error),
            None => self.warnings.clear(WarningKind::Other, repair::TOPIC),
        }
    }
}

impl Translator {
    async fn run_round(mut self: Box<Self>, topics: Topics) -> Box<Self> {
        sleep(if self.failure.as_ref().is_some_and(is_denial) { DENIED_INTERVAL } else { ROUND_INTERVAL }).await;
        self.failure = self.notices.catch_up(&mut self.source).await.err();

        self.has_notice = topics.keys().any(|topic| self.notices.newest.contains_key(topic));
        if !self.has_notice {
            return self;
        }
        if let Err(error) = self.read_syncs().await {
            self.note_failure(&self.syncs.partition.topic.clone(), error);
            return self;
        }
        self.source.warnings.clear(WarningKind::Other, &self.syncs.partition.topic);

        for (topic, ids) in topics.iter() {
            let next = self.waiting.remove(topic).or_else(|| self.notices.newest.get(topic).cloned());
            let Some(record) = next else { continue };
            if let Err(error) = self.handle(&record, *ids).await {
                self.note_failure(&subject(topic), error);
                self.waiting.insert(topic.clone(), record);
            }
        }
        self
    }

    fn note_failure(&mut self, subject: &str, error: Error) {
        if is_denial(&error) {
            self.failure = Some(error);
        } else {
            report_delay(&self.source.warnings, subject, &error);
        }
    }

    async fn read_syncs(&mut self) -> Result<()> {
        self.permit.require(Need::topic(AclOperation::Read, &self.syncs.partition.topic)).await?;
        self.syncs.catch_up().await
    }

    async fn handle(&mut self, record: &NoticeRecord, ids: TopicIds) -> Result<()> {
        // The notice is for an earlier topic of this name, or for a later one that the task has yet to find.
        if record.notice.topic_id != ids.source.to_string() {
            return Ok(());
        }

        let topic = &*record.topic;
        let partition = SourcePartition::new([("cluster", &*self.naming.source), (PARTITION_FIELD, topic)]);
        let mut offset = Object::from_iter([
            ("id".to_owned(), json!(record.notice.id.to_string())),
            ("target_topic_id".to_owned(), json!(ids.target.to_string())),
        ]);
        let rewinds = self.sum_rewinds(record, ids);
        if self.settled.get(&partition).is_some_and(|settled| covers(settled, &offset, rewinds)) {
            return Ok(());
        }
        offset.insert(REWINDS_FIELD.to_owned(), json!(rewinds));

        let verdict = self.translate(record, ids).await?;
        self.source.warnings.clear(WarningKind::Other, &subject(topic));
        let notice = match verdict {
            Verdict::Wait => {
                self.waiting.insert(topic.to_owned(), record.clone());
                return Ok(());
            }
            Verdict::Relay(translated) => Some(translated),
            Verdict::Drop => None,
        };
        self.settled.insert(partition.clone(), offset.clone());
        self.outcomes.push(Outcome { offset: SourceOffset { partition, offset: Some(offset) }, notice });
        Ok(())
    }

    /// Grows whenever a task copies records from before the repair again, which bring its extra rows back.
    fn sum_rewinds(&self, record: &NoticeRecord, ids: TopicIds) -> i64 {
        let rewinds = repaired_offsets(record)
            .into_iter()
            .filter_map(|(source, offsets)| self.syncs.syncs.last_rewind(&source, offsets.start, ids.target));
        rewinds.fold(0, i64::saturating_add)
    }

    /// The bounds in partitions that the notice lacks. Their records of an earlier source topic precede the repair.
    fn surplus_bounds(&self, record: &NoticeRecord, ids: TopicIds) -> Vec<i64> {
        let syncs = &self.syncs.syncs;
        let count = syncs.partition_count(&record.topic).min(PARTITIONS_MAX);
        let partitions = (0..count).map(|index| TopicPartition::new(&*record.topic, PartitionIndex(index)));
        let surplus = partitions.skip(record.notice.ends.len());
        surplus.map(|source| syncs.last_interval(&source, 0, ids).target_start).collect()
    }

    async fn translate(&mut self, record: &NoticeRecord, ids: TopicIds) -> Result<Verdict> {
        let remote = self.naming.remote(&record.topic);
        self.permit.require(Need::topic(AclOperation::Read, &remote)).await?;

        let repaired = repaired_offsets(record);
        let mut ends = Vec::new();
        for (source, offsets) in &repaired {
            let interval = self.syncs.syncs.last_interval(source, offsets.end, ids);
            let Some(end) = self.bounds.find_end(source, offsets.end, interval).await? else {
                return Ok(Verdict::Wait);
            };
            ends.push(end);
        }

        let mut begins = Vec::new();
        let mut is_complete = true;
        for ((source, offsets), end) in repaired.iter().zip(&ends) {
            let copy = TopicPartition::new(&*remote, source.index);
            let interval = self.syncs.syncs.last_interval(source, offsets.start, ids);
            let found = self.bounds.find_begin([source, &copy], offsets.clone(), interval, *end).await?;
            let Some(begin) = found else { return Ok(Verdict::Wait) };
            is_complete &= begin.is_confirmed;
            begins.push(begin.offset);
        }

        // The search cannot tell expired records from compacted ones.
        let log_starts = self.source.offsets_of(&record.topic, repaired.keys(), EARLIEST).await?;
        for (source, offsets) in &repaired {
            let Some(log_start) = log_starts.get(source) else { return Ok(Verdict::Wait) };
            is_complete &= *log_start <= offsets.start;
        }

        // Without earlier records, the copy has no extra rows.
        if !is_complete && begins.iter().all(|begin| *begin == 0) {
            return Ok(Verdict::Drop);
        }

        let surplus = self.surplus_bounds(record, ids);
        begins.extend(&surplus);
        ends.extend(&surplus);
        let is_incomplete = !is_complete || record.notice.is_incomplete;
        let notice = Notice { topic_id: ids.target.to_string(), begins, ends, is_incomplete, ..record.notice.clone() };
        Ok(Verdict::Relay(NoticeRecord { topic: remote.into(), notice, timestamp: record.timestamp }))
    }
}

/// A partition that was added during the repair begins at 0.
fn repaired_offsets(record: &NoticeRecord) -> BTreeMap<TopicPartition, Range<i64>> {
    let partitions = (0..).map(|index| TopicPartition::new(&*record.topic, PartitionIndex(index)));
    let begins = record.notice.begins.iter().chain(std::iter::repeat(&0));
    partitions.zip(begins.zip(&record.notice.ends).map(|(begin, end)| *begin..*end)).collect()
}

/// Whether a stored offset has these fields, and has seen all rewinds. Compaction of the syncs can hide some later.
fn covers(settled: &Object, fields: &Object, rewinds: i64) -> bool {
    let seen = settled.get(REWINDS_FIELD).and_then(Value::as_i64).unwrap_or(0);
    seen >= rewinds && fields.iter().all(|(name, value)| settled.get(name) == Some(value))
}

fn is_denial(error: &Error) -> bool {
    error.kind == ErrorKind::Config
}

fn subject(topic: &str) -> String {
    format!("repairs of {topic}")
}

fn report_delay(warnings: &Warnings, subject: &str, error: &Error) {
    warnings.raise(WarningKind::Other, subject, format_args!("repairs of captured tables are delayed: {error}"));
}
