//! Moves a source's records into topics.
//!
//! A task fences its predecessors, then reads its offsets, then starts its source. Any error ends the run, so the next
//! one always resumes from what is committed, whatever has become of the last transaction.

mod announcements;
mod claims;
mod partitions;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{LeaderEpoch, Offset, TopicId};
use highwater_base::time::Instant;
use highwater_client_machine::{OutgoingRecord, TopicPartition, TransactionStep};
use highwater_connect_api::repair::Step;
use highwater_connect_api::{
    AclOperation, Committed, Error, ErrorKind, Need, Object, Pending, Record, Result, Source, SourceBatch,
    SourceOffset, SourcePartition, Task, WarningKind, restore, tolerates_errors,
};
use tokio::sync::oneshot;

use self::claims::Claims;
use super::{REPORTED_TOPICS_MAX, Request, Run, TopicRules, wrong_direction};
use crate::Bug;
use crate::admin::Admin;
use crate::pipeline::{Fault, Pipeline};
use crate::recipe::Role;
use crate::session::Producer;
use crate::store::ConnectorOffsets;
use crate::waiting::timeout;

/// How long a transaction stays open while the source has more. A commit costs several round trips and fsyncs.
const TRANSACTION_AGE_MAX: Duration = Duration::from_millis(250);
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a failed task tries to abort, so that its transaction does not block readers until the restart.
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long records wait before the creation of their topics is requested again.
const CREATION_INTERVAL: Duration = Duration::from_secs(2);
/// Records are handed to the producer in portions of about this size.
const PORTION_BYTES: usize = 1 << 20;
/// The most portions that are not acknowledged yet.
const PORTIONS_MAX: usize = 4;
/// What a record takes besides its key and value, roughly.
const RECORD_OVERHEAD_BYTES: usize = 64;
/// A smaller record is not compared with its topic's limit.
const CHECKED_BYTES_MIN: usize = 1024;
const AUTO_CREATE_KEY: &str = "allow.auto.create.topics";
/// The subject of the warning about a topic that does not get created.
const MISSING_TOPIC: &str = "missing topic";

struct Writer<'a> {
    run: &'a Run,
    producer: Producer,
    pipeline: Pipeline,
    rules: TopicRules,
    /// Opened when the first topic has to be created or described.
    admin: Option<Admin>,
    known_topics: BTreeSet<Arc<str>>,
    /// The `max.message.bytes` of some of them.
    size_limits: BTreeMap<Arc<str>, usize>,
    /// The id that each of them had at its first acknowledgement.
    topic_ids: BTreeMap<String, TopicId>,
    /// Topics for which the owner's permission has been checked. The main thread keeps checking it.
    writable_topics: BTreeSet<Arc<str>>,
    claims: Claims,
    stored: ConnectorOffsets,
    /// The leader epoch of the offsets topic at the last commit.
    offsets_epoch: Option<LeaderEpoch>,
    boundary: Boundary,
    in_flight: VecDeque<Pending<'static, Result<BTreeMap<TopicPartition, Offset>>>>,
    open: Transaction,
}

/// `transaction.boundary`.
#[derive(Clone, Copy)]
enum Boundary {
    Poll,
    Interval(Duration),
    Connector,
}

/// What has been written since the last commit.
#[derive(Default)]
struct Transaction {
    since: Option<Instant>,
    records: u64,
    topics: BTreeSet<Arc<str>>,
    /// For each captured topic before the transforms, that of its last record after them.
    routes: BTreeMap<Arc<str>, Arc<str>>,
    offsets: BTreeMap<SourcePartition, Option<Object>>,
    ends: BTreeMap<TopicPartition, i64>,
    /// Whether the last batch has ended inside a transaction of the source's own system.
    is_partial: bool,
    /// The records of the last batch that have failed and were skipped.
    skipped: u64,
}

pub(super) async fn run(run: &Run) -> Result<()> {
    let Some(started) = run.unless_stopped(start(run)).await else { return Ok(()) };
    let (mut writer, mut source) = started?;
    run.request(Request::Started).await;
    let outcome = writer.copy(&mut *source).await;
    drop(source);
    if writer.open.since.is_some() {
        timeout(&*run.host, ABORT_TIMEOUT, writer.transact(TransactionStep::Abort)).await;
    }
    outcome
}

async fn start(run: &Run) -> Result<(Writer<'_>, Box<dyn Source>)> {
    let recipe = &run.recipe;
    let boundary = Boundary::of(run);
    // The client would also create a deleted offsets topic, without compaction. The writer requests topics by name.
    let fixed = [(AUTO_CREATE_KEY, "false")];
    let producer = recipe.session(&run.host, Role::Producer, &fixed)?.producer(transactional(run, boundary));
    if recipe.settings.is_exactly_once {
        producer.transact(TransactionStep::Start).await?;
    }

    let (reply, offsets) = oneshot::channel();
    run.request(Request::Offsets(reply)).await;
    let stored = offsets.await.map_err(Error::failed)??;
    let Task::Source(source) = run.start(stored.offsets.clone()).await? else { return Err(wrong_direction()) };

    let writer = Writer {
        run,
        producer,
        pipeline: Pipeline::new(recipe)?,
        rules: TopicRules::new(&recipe.directed)?,
        admin: None,
        known_topics: BTreeSet::new(),
        size_limits: BTreeMap::new(),
        topic_ids: BTreeMap::new(),
        writable_topics: BTreeSet::new(),
        claims: Claims::default(),
        stored,
        offsets_epoch: None,
        boundary,
        in_flight: VecDeque::new(),
        open: Transaction::default(),
    };
    Ok((writer, source))
}

/// The transactional id and the transaction timeout.
fn transactional(Run { host, recipe, .. }: &Run, boundary: Boundary) -> Option<(String, Duration)> {
    let mut id = recipe.settings.transactional_id(recipe.name(), recipe.context.task);
    if host.is_planted(Bug::NoFencing) {
        id = format!("{id}-{}", host.random());
    }
    let interval = if let Boundary::Interval(interval) = boundary { interval } else { Duration::ZERO };
    let configured = recipe.client_duration(Role::Producer, "transaction.timeout.ms");
    recipe.settings.is_exactly_once.then(|| (id, configured.unwrap_or(TRANSACTION_TIMEOUT + interval)))
}

impl Boundary {
    fn of(Run { recipe, .. }: &Run) -> Self {
        let interval = recipe.directed.optional_integer("transaction.boundary.interval.ms").map(Duration::from_millis);
        match recipe.directed.string("transaction.boundary") {
            "interval" => Self::Interval(interval.unwrap_or(recipe.settings.offset_flush_interval)),
            "connector" => Self::Connector,
            _ => Self::Poll,
        }
    }
}

impl Writer<'_> {
    async fn copy(&mut self, source: &mut dyn Source) -> Result<()> {
        self.report_partition_changes(source);
        while let Some(batch) = self.run.unless_stopped(source.poll()).await {
            // Every restart fails again, perhaps for a reason that only the earlier batches' offsets hold.
            if batch.as_ref().is_err_and(|error| error.kind == ErrorKind::Config) && self.is_at_boundary() {
                self.commit(source).await?;
            }
            let batch = batch?;
            let has_more = batch.has_more;
            self.skip_unreadable(source, &batch.unreadable).await?;
            self.write(batch, source.take_repair_steps()).await?;
            for notice in source.take_notices() {
                self.relay_notice(notice).await?;
            }
            self.maybe_report_skipped(source);
            if !self.is_commit_due(has_more) {
                continue;
            }

            if self.run.host.is_planted(Bug::ConfirmBeforeCommit) {
                source.confirm(&self.open.summary()).await?;
            }
            let committed = self.commit(source).await?;
            source.confirm(&committed).await?;
        }

        // The source may have been interrupted in a poll, so it is not asked to confirm. Its successor does.
        if self.is_at_boundary() {
            self.commit(source).await?;
        }
        Ok(())
    }

    async fn skip_unreadable(&mut self, source: &mut dyn Source, unreadable: &[Error]) -> Result<()> {
        for error in unreadable {
            // Every restart fails here again, so the batches before would never be committed.
            if !self.run.tolerates(error) && self.is_at_boundary() {
                self.commit(source).await?;
            }
            self.run.tolerate(&Fault::unreadable(&self.run.recipe, error.clone()), "a record of the input").await?;
        }
        Ok(())
    }

    fn maybe_report_skipped(&mut self, source: &mut dyn Source) {
        let count = std::mem::take(&mut self.open.skipped);
        if count > 0 {
            let positions = source.handle_skipped(count);
            self.open.offsets.extend(positions.into_iter().map(|position| (position.partition, position.offset)));
        }
    }

    fn is_at_boundary(&self) -> bool {
        self.open.since.is_some() && !(matches!(self.boundary, Boundary::Connector) && self.open.is_partial)
    }

    fn is_commit_due(&self, has_more: bool) -> bool {
        let age = self.open.since.map_or(Duration::ZERO, |since| self.run.host.now().mono.since(since));
        self.is_at_boundary()
            && match self.boundary {
                Boundary::Poll | Boundary::Connector => !has_more || age >= TRANSACTION_AGE_MAX,
                Boundary::Interval(interval) => age >= interval,
            }
    }

    async fn write(&mut self, mut batch: SourceBatch, steps: Vec<Step>) -> Result<()> {
        self.run.note(|progress| progress.set_lag(batch.lag));
        self.maybe_renew_claims().await?;
        self.open.is_partial = batch.is_partial;
        if batch.records.is_empty() && batch.offsets.is_empty() && steps.is_empty() {
            return Ok(());
        }
        self.open.since.get_or_insert(self.run.host.now().mono);

        self.mark_shared_truncations(&mut batch.records, &steps).await?;
        let mut records = batch.records.into_iter();
        let mut written = 0;
        for step in steps {
            self.write_records(records.by_ref().take(step.position.saturating_sub(written))).await?;
            written = written.max(step.position);
            self.write_repair_step(step).await?;
        }
        self.write_records(records).await?;

        self.open.offsets.extend(batch.offsets.into_iter().map(|position| (position.partition, position.offset)));
        Ok(())
    }

    async fn write_records(&mut self, records: impl Iterator<Item = Record>) -> Result<()> {
        let mut portion = Vec::new();
        let mut bytes = 0;
        let mut route = None;
        for record in records {
            let original = Arc::clone(&record.topic);
            let Some(record) = self.convert(record).await? else { continue };
            if route.as_ref().is_none_or(|(from, to)| *from != original || *to != record.topic) {
                self.prepare_topic(&record.topic).await?;
                self.claims.note(&record);
                self.note_route(&original, &record);
                route = Some((original, Arc::clone(&record.topic)));
            }

            let size = size_of_record(&record);
            if size >= CHECKED_BYTES_MIN && self.maybe_skip_oversized(&record.topic, size).await? {
                self.open.skipped += 1;
                continue;
            }
            bytes += size;
            portion.push(record);
            if bytes >= PORTION_BYTES {
                self.send(std::mem::take(&mut portion)).await?;
                bytes = 0;
            }
        }
        self.send(portion).await
    }

    /// `None` if the record is dropped or skipped.
    async fn convert(&mut self, record: Record) -> Result<Option<OutgoingRecord>> {
        let topic = Arc::clone(&record.topic);
        let fault = match self.pipeline.transform(record) {
            Ok(Some(record)) => {
                // A converter may register a schema for the topic.
                self.authorize(&record.topic).await?;
                match self.pipeline.encode(&self.run.host, &record).await {
                    Ok(encoded) => return Ok(Some(encoded)),
                    Err(fault) => fault,
                }
            }
            Ok(None) => {
                self.run.note(|progress| progress.filtered += 1);
                return Ok(None);
            }
            Err(fault) => fault,
        };
        self.open.skipped += 1;
        self.run.tolerate(&fault, format_args!("a record for topic {topic}")).await.map(|()| None)
    }

    async fn authorize(&mut self, topic: &Arc<str>) -> Result<()> {
        let recipe = &self.run.recipe;
        if recipe.gate.is_some() && !self.writable_topics.contains(topic) {
            recipe.require(vec![Need::topic(AclOperation::Write, topic)]).await?;
            self.writable_topics.insert(Arc::clone(topic));
        }
        Ok(())
    }

    async fn authorize_creation(&self, topic: &str) -> Result<()> {
        self.run.recipe.context.permit.require(Need::topic(AclOperation::Create, topic)).await
    }

    async fn prepare_topic(&mut self, topic: &Arc<str>) -> Result<()> {
        let recipe = &self.run.recipe;
        self.run.note_topic(topic);
        self.open.topics.insert(Arc::clone(topic));
        if self.known_topics.contains(topic) {
            return Ok(());
        }

        if recipe.settings.storage_topics().contains(&&**topic) {
            return Err(Error::config(format_args!("topic {topic} holds the workers' state, and takes no records")));
        }
        if let Some(wanted) = self.rules.topic(topic)?.filter(|_| recipe.settings.creates_topics) {
            self.authorize_creation(topic).await?;
            self.admin()?.ensure_topic(&wanted).await?;
        } else if self.may_auto_create() {
            self.authorize_creation(topic).await?;
            self.producer.request_creation([topic]);
        }

        if self.known_topics.len() >= REPORTED_TOPICS_MAX {
            self.known_topics.clear();
            self.size_limits.clear();
            self.topic_ids.clear();
        }
        self.known_topics.insert(Arc::clone(topic));
        Ok(())
    }

    /// Returns whether it has skipped a record. It cannot wait for the broker's rejection, which fails the transaction.
    async fn maybe_skip_oversized(&mut self, topic: &Arc<str>, size: usize) -> Result<bool> {
        let run = self.run;
        let fits = self.size_limits.get(topic).is_some_and(|limit| size <= *limit);
        if fits || !tolerates_errors(&run.recipe.common) {
            return Ok(false);
        }

        // The limit may have been raised since it was cached.
        let limit = self.size_limit(topic).await?.unwrap_or(usize::MAX);
        self.size_limits.insert(Arc::clone(topic), limit);
        if size <= limit {
            return Ok(false);
        }

        let error = Error::data(format_args!("it has {size} bytes, and the topic's max.message.bytes is {limit}"));
        let fault = Fault { stage: "KAFKA_PRODUCE", class: run.recipe.connector.description().class(), error };
        run.tolerate(&fault, format!("a record for topic {topic}")).await?;
        Ok(true)
    }

    /// `None` if the worker may not read it, or if compression can make a larger record fit.
    async fn size_limit(&mut self, topic: &str) -> Result<Option<usize>> {
        let codec = self.run.recipe.client_key(Role::Producer, "compression.type");
        if codec.is_some_and(|codec| !codec.trim().eq_ignore_ascii_case("none")) {
            return Ok(None);
        }

        // The first request waits for a topic whose creation has only been requested.
        let admin = self.admin()?;
        admin.topic_ids(&[topic]).await?;
        Ok(admin.topic_config(topic, "max.message.bytes").await?.and_then(|limit| limit.parse().ok()))
    }

    fn admin(&mut self) -> Result<&Admin> {
        let Run { host, recipe, .. } = self.run;
        let admin = match self.admin.take() {
            Some(admin) => admin,
            None => Admin { host: Rc::clone(host), session: recipe.session(host, Role::Admin, &[])? },
        };
        Ok(self.admin.insert(admin))
    }

    async fn send(&mut self, records: Vec<OutgoingRecord>) -> Result<()> {
        self.maybe_send_claims().await?;

        self.open.records += records.len() as u64;
        self.in_flight.push_back(self.producer.produce(records));
        self.wait_for_acknowledgements(PORTIONS_MAX - 1).await
    }

    async fn wait_for_acknowledgements(&mut self, in_flight_max: usize) -> Result<()> {
        while self.in_flight.len() > in_flight_max {
            let oldest = self.in_flight.pop_front().expect("there is one");
            let ends = self.acknowledgement(oldest).await?;
            for partition in ends.keys() {
                if let Some(id) = self.producer.topic_id(&partition.topic) {
                    self.topic_ids.entry(partition.topic.clone()).or_insert(id);
                }
            }
            self.open.ends.extend(ends.into_iter().map(|(partition, end)| (partition, end.0)));
        }
        Ok(())
    }

    /// Waits for the result of records, whose topic may have been deleted since it was prepared.
    async fn acknowledgement<T>(&self, mut produced: Pending<'static, Result<T>>) -> Result<T> {
        let warnings = &self.run.recipe.context.warnings;
        loop {
            if let Some(outcome) = timeout(&*self.run.host, CREATION_INTERVAL, &mut produced).await {
                if outcome.is_ok() {
                    warnings.clear(WarningKind::StalledInput, MISSING_TOPIC);
                }
                return outcome;
            }

            // The producer keeps using the old topic's partitions, which the new one may lack.
            if let Some(topic) = self.open.topics.iter().find(|topic| self.is_recreated(topic)) {
                return Err(Error::unavailable(format_args!("topic {topic} has been deleted and created again")));
            }
            if let Some(topic) = self.open.topics.iter().find(|topic| self.is_unknown(topic)) {
                let message = format_args!(
                    "All records wait for the topic {topic}, which the brokers have not created. Run `highwater topic \
                     create {topic}`, which names any obstacle, such as a topic that differs only in '.' and '_'."
                );
                warnings.raise(WarningKind::StalledInput, MISSING_TOPIC, message);
            }
            if self.may_auto_create() {
                for topic in &self.open.topics {
                    self.authorize_creation(topic).await?;
                }
                self.producer.request_creation(&self.open.topics);
            }
        }
    }

    fn is_unknown(&self, topic: &str) -> bool {
        self.producer.topic_id(topic).is_none() && self.producer.leader_epoch(topic).is_none()
    }

    fn is_recreated(&self, topic: &str) -> bool {
        self.topic_ids.get(topic).zip(self.producer.topic_id(topic)).is_some_and(|(first, latest)| *first != latest)
    }

    fn may_auto_create(&self) -> bool {
        let value = self.run.recipe.client_key(Role::Producer, AUTO_CREATE_KEY);
        value.is_none_or(|value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// Offsets are written last. Without a transaction they must follow the records, and with one, readers of the
    /// offsets topic wait only for a moment.
    async fn commit(&mut self, source: &mut dyn Source) -> Result<Committed> {
        // No later run reads again what this one has warned of.
        self.run.recipe.context.warnings.stored().await;

        self.wait_for_acknowledgements(0).await?;
        if self.run.host.is_planted(Bug::OffsetsAfterRecords) {
            self.transact(TransactionStep::Commit(None)).await?;
        }

        let has_other_partitions = self.store_partition_counts();
        let summary = self.open.summary();
        let annotations = source.annotate(&summary);
        for annotation in &annotations {
            self.authorize(&annotation.topic).await?;
            self.open.topics.insert(Arc::clone(&annotation.topic));
        }

        let record = |(partition, offset): (&SourcePartition, &Option<Object>)| {
            let offset = SourceOffset { partition: partition.clone(), offset: offset.clone() };
            self.stored.entry(&offset).into_record(&self.run.recipe.settings)
        };
        let records = self.open.offsets.iter().map(record).chain(annotations).collect();
        self.follow_offsets_epoch()?;
        self.acknowledgement(self.producer.produce(records)).await?;
        self.follow_offsets_epoch()?;

        let committed = std::mem::take(&mut self.open);
        self.transact(TransactionStep::Commit(None)).await?;
        self.run.note(|progress| progress.records += committed.records);
        self.run.note_progress();

        if has_other_partitions {
            self.report_partition_changes(source);
        }
        Ok(summary)
    }

    /// Fails after a restore of the cluster, since a later offset would hide the records that it has lost.
    fn follow_offsets_epoch(&mut self) -> Result<()> {
        let Some(current) = self.producer.leader_epoch(&self.run.recipe.settings.offset_topic.name) else {
            return Ok(());
        };
        if self.offsets_epoch.replace(current).is_some_and(|earlier| restore::is_between(earlier, current)) {
            return Err(Error::unavailable("the cluster was restored, and may lack this task's last records"));
        }
        Ok(())
    }

    async fn transact(&self, step: TransactionStep) -> Result<()> {
        if self.run.recipe.settings.is_exactly_once { self.producer.transact(step).await } else { Ok(()) }
    }
}

impl Transaction {
    fn summary(&self) -> Committed {
        let offsets = self.offsets.iter().filter_map(|(partition, offset)| Some((partition.clone(), offset.clone()?)));
        Committed { offsets: offsets.collect(), ends: self.ends.clone() }
    }
}

/// At most the size of an uncompressed batch with only this record.
fn size_of_record(record: &OutgoingRecord) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers: usize = record.headers.iter().map(|(key, value)| key.len() + length(value)).sum();
    RECORD_OVERHEAD_BYTES + length(&record.key) + length(&record.value) + headers
}
