//! The source connector's task: it reads committed records, and hands them on for the same partition of the copy.
//!
//! The *copy* is the topic in the target cluster. An *offset sync* is a record that pairs a source offset with its
//! offset in the copy, for translating groups' offsets. A *refresh* lists both clusters, creates missing copies, and
//! assigns the task's partitions to its consumer.
//!
//! Invariants:
//! * A batch's offsets name its last record in each partition, or a transaction's marker after that.
//! * A position that the source no longer has fails the task, unless `consumer.auto.offset.reset` moves it.
//! * A position applies only to the source topic whose id it has. One without an id is adopted, and stored again.
//! * A position beyond a restore of the source goes back to the restored end. Its leader epoch shows that.
//! * The offset syncs of a transaction describe exactly the batches in it.
//! * The worker can commit before the task talks to a controller, which may take long.

mod key_epochs;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{LeaderEpoch, Offset};
use highwater_client::{Clock, Session, SessionError};
use highwater_client_machine::{ConsumeError, Event, Isolation, Operation, OutOfRange, OutgoingRecord, Position};
use highwater_connect_api::repair::{self, NoticeRecord};
use highwater_connect_api::{
    AclOperation, Committed, Context, Error, Header, Lag, Need, Pending, Record, Result, Source, SourceBatch,
    SourceOffsets, SourcePartition, TopicPartition, WarningKind, Warnings,
};
use highwater_wire::{ErrorCode, Uuid, records};
use tokio::time::{Instant, timeout_at};

use self::key_epochs::KeyEpochs;
use crate::client_keys::Role;
use crate::cluster::{Side, check};
use crate::format::{self, StoredPosition};
use crate::reader::Reader;
use crate::relay::Relay;
use crate::replica::{Replicas, Survey, TopicIds};
use crate::schedule::POLL_WAIT_MAX;
use crate::schemas::{self, SCHEMAS_TOPIC, Schemas};
use crate::syncs::OffsetSync;

const BATCH_RECORDS_MAX: usize = 4096;
const BATCH_BYTES_MAX: usize = 4 << 20;
/// The subject of the warning about a broker that cannot be reached. No topic has this name.
const UNREACHABLE: &str = "source brokers";
/// How long that warning outlasts the last failed connection.
const UNREACHABLE_LINGER: Duration = Duration::from_secs(30);

/// Copies one task's share of the source partitions.
pub(crate) struct SourceTask {
    context: Context,
    replicas: Replicas,
    consumer: Session,
    /// Where to go without a valid offset; `None` to fail.
    reset: Option<Position>,
    syncs_topic: Option<Arc<str>>,
    relay: Option<Relay>,
    /// The relayed notices whose offsets are in the last batch.
    notices: Vec<NoticeRecord>,
    /// The position in each partition when the task started.
    stored: BTreeMap<TopicPartition, StoredPosition>,
    partitions: BTreeMap<TopicPartition, Copied>,
    /// Records that are not in a batch yet.
    fetched: VecDeque<(TopicPartition, std::vec::IntoIter<records::Record>)>,
    /// By topic.
    key_epochs: BTreeMap<String, KeyEpochs>,
    /// The `has_more` of the last batch. While it is true, the worker may keep its transaction open.
    has_more: bool,
    warnings: Warnings,
    /// When a connection to the source last failed.
    unreachable_at: Option<Instant>,
    /// Whether this run has made the target's registry read-only.
    has_locked_registry: bool,
}

/// The progress of copying one source partition.
struct Copied {
    key: SourcePartition,
    /// The topic's name in the target.
    remote: Arc<str>,
    ids: TopicIds,
    /// Where reading starts, or goes on after an interruption.
    position: Position,
    /// The source's leader epoch in which the position is valid.
    epoch: Option<LeaderEpoch>,
    /// The end that the consumer has reached. The position moves there once the fetched records are handed on.
    reached_end: Option<Offset>,
    /// The position that the source has rejected. The next refresh finds out if the topic was created again.
    out_of_range: Option<Offset>,
    /// Whether the position has to be stored even if no record follows it.
    is_dirty: bool,
    /// Whether the last refresh has found it.
    is_listed: bool,
    is_assigned: bool,
    /// The fetched records that wait for their key epoch. The partition is paused meanwhile.
    held: Vec<records::Record>,
    /// Whether the last fetch has stopped before the end.
    is_behind: bool,
    /// What has been handed on since the last commit.
    open: Option<Span>,
    last_sync: Option<OffsetSync>,
}

/// A range of source offsets, and the number of records in it.
#[derive(Clone, Copy)]
struct Span {
    start: i64,
    end: i64,
    count: i64,
}

impl SourceTask {
    pub async fn start(context: &Context, offsets: &SourceOffsets) -> Result<Self> {
        let config = &context.config;
        let mut replicas = Replicas::new(context).await?;

        let has_syncs = config.boolean("emit.offset-syncs.enabled") && !context.is_trial;
        let syncs_topic = has_syncs.then(|| Arc::from(replicas.naming.offset_syncs()));
        if let Some(topic) = &syncs_topic {
            replicas.target.ensure_internal(topic, config.integer("offset-syncs.topic.replication.factor")).await?;
        }

        let stored = offsets
            .iter()
            .filter_map(|(partition, offset)| format::parse_position(partition, offset))
            .filter(|(alias, ..)| *alias == replicas.naming.source)
            .map(|(_, partition, position)| (partition, position))
            .collect();

        let mut task = Self {
            context: context.clone(),
            relay: Relay::start(context, offsets, replicas.target.permit.clone()).await?,
            notices: Vec::new(),
            stored,
            replicas,
            consumer: consumer(context)?,
            reset: match config.optional("consumer.auto.offset.reset") {
                Some("earliest") => Some(Position::Earliest),
                Some("latest") => Some(Position::Latest),
                _ => None,
            },
            syncs_topic,
            partitions: BTreeMap::new(),
            fetched: VecDeque::new(),
            key_epochs: BTreeMap::new(),
            has_more: false,
            warnings: context.warnings.clone(),
            unreachable_at: None,
            has_locked_registry: false,
        };
        task.refresh().await?;
        Ok(task)
    }

    async fn next_batch(&mut self) -> Result<SourceBatch> {
        if self.fetched.is_empty() && self.replicas.is_due() {
            // A refresh may take long, so an empty batch first lets the worker commit.
            if std::mem::take(&mut self.has_more) {
                return Ok(SourceBatch { lag: self.lag(None), ..SourceBatch::default() });
            }
            self.refresh().await?;
        }

        if self.fetched.is_empty() {
            self.release_held().await?;
        }
        self.wait_for_records().await?;
        self.relay.as_ref().map_or(Ok(()), Relay::check)?;
        if self.unreachable_at.take_if(|at| at.elapsed() >= UNREACHABLE_LINGER).is_some() {
            self.warnings.clear(WarningKind::StalledInput, UNREACHABLE);
        }

        let mut batch = self.take_batch();
        self.add_dirty_positions(&mut batch);
        for outcome in self.relay.iter_mut().flat_map(Relay::take_outcomes) {
            batch.offsets.push(outcome.offset);
            self.notices.extend(outcome.notice);
        }
        self.has_more = !self.fetched.is_empty() || self.partitions.values().any(|copied| copied.is_behind);
        batch.has_more = self.has_more;
        batch.lag = self.lag(batch.records.last());
        Ok(batch)
    }

    /// Handles the consumer's events until there are records, for as long as a poll may wait.
    async fn wait_for_records(&mut self) -> Result<()> {
        let deadline = Instant::now() + POLL_WAIT_MAX;
        while self.fetched.is_empty() {
            let Ok(outcome) = timeout_at(deadline, self.next_event()).await else { break };
            let event = outcome.map_err(|error| Side::Source.blame(Side::Source.session_error(error)))?;
            self.handle(event)?;

            while let Some(event) = self.consumer.take_event() {
                self.handle(event)?;
            }
        }
        Ok(())
    }

    /// The consumer's next event. The relay works meanwhile.
    async fn next_event(&mut self) -> std::result::Result<Event, SessionError> {
        let Some(relay) = &mut self.relay else { return self.consumer.next_event().await };
        tokio::select! {
            biased;
            never = relay.run() => match never {},
            outcome = self.consumer.next_event() => outcome,
        }
    }

    /// Starts reading new partitions, and stops reading those that are gone.
    async fn refresh(&mut self) -> Result<()> {
        let Survey { partitions: mut found, mut stalls } = self.replicas.survey().await?;
        if found.contains_key(&schemas::partition())
            && let Some(id) = self.own_schema_id().await?
        {
            found.remove(&schemas::partition());
            let message = format!(
                "{SCHEMAS_TOPIC} is not copied, because the target's registry has given out the id {id} itself. Delete \
                 its subjects permanently if no record uses them, or exclude the topic."
            );
            stalls.insert(SCHEMAS_TOPIC.to_owned(), message);
        }
        self.report_stalls(&found, stalls);
        if let Some(relay) = &mut self.relay {
            relay.set_partitions(&found);
        }

        for (partition, copied) in &mut self.partitions {
            copied.is_listed = found.contains_key(partition);
            if copied.is_assigned && !copied.is_listed {
                copied.unassign();
                self.consumer.operate([Operation::Unassign(partition.clone())]);
            }
        }

        let mut operations = Vec::new();
        for (partition, ids) in found {
            if !self.partitions.contains_key(&partition) {
                self.partitions.insert(partition.clone(), self.resume(&partition, ids));
            }

            let copied = self.partitions.get_mut(&partition).expect("it was just inserted");
            copied.bind(&partition.topic, ids, &self.warnings)?;
            if let Some(offset) = copied.out_of_range {
                return Err(missing_offset(&self.context, &partition, offset));
            }
            if !copied.is_assigned {
                copied.is_assigned = true;
                let assign = Operation::Assign { partition: partition.clone(), from: copied.position };
                operations.extend([assign, Operation::Resume(vec![partition.clone()])]);
                self.key_epochs.remove(&partition.topic);
                operations.extend(copied.epoch.map(|epoch| Operation::SetPositionEpoch(partition, epoch)));
            }
        }
        self.consumer.operate(operations);
        Ok(())
    }

    /// An id of the target's registry whose meaning could change if the copy of its topic began now.
    async fn own_schema_id(&self) -> Result<Option<i64>> {
        let partition = schemas::partition();
        let has_begun = self.stored.contains_key(&partition) || self.partitions.contains_key(&partition);
        if has_begun || self.context.is_trial || self.replicas.naming.remote(SCHEMAS_TOPIC) != SCHEMAS_TOPIC {
            return Ok(None);
        }

        self.replicas.target.permit.require(Need::topic(AclOperation::Read, SCHEMAS_TOPIC)).await?;
        let source = Schemas::read(&mut Reader::new(&self.context, Side::Source)?).await?;
        let target = Schemas::read(&mut Reader::new(&self.context, Side::Target)?).await?;
        Ok(target.own_id(&source))
    }

    /// Replaces the warnings about stalled input with `stalls` and with those about topics that are gone.
    fn report_stalls(&self, found: &BTreeMap<TopicPartition, TopicIds>, mut stalls: BTreeMap<String, String>) {
        for partition in self.stored.keys().chain(self.partitions.keys()) {
            if !found.contains_key(partition) && self.replicas.owns(partition) {
                let message = format!(
                    "the source no longer lists {partition}. Check its ACLs; if it was deleted, delete its offset."
                );
                stalls.insert(partition.topic.clone(), message);
            }
        }

        self.warnings
            .retain(WarningKind::StalledInput, |subject| subject == UNREACHABLE || stalls.contains_key(subject));
        for (subject, message) in stalls {
            self.warnings.raise(WarningKind::StalledInput, &subject, message);
        }
    }

    /// The state of a partition that this run has not read yet. It keeps the stored id of the source topic.
    fn resume(&self, partition: &TopicPartition, ids: TopicIds) -> Copied {
        let naming = &self.replicas.naming;
        let remote = naming.remote(&partition.topic);
        let stored = self.stored.get(partition);
        let stored_ids = stored.map_or(ids, |stored| stored.ids);
        if is_recreated(stored_ids.target, ids.target) && !is_recreated(stored_ids.source, ids.source) {
            self.warnings.raise(WarningKind::LostInput, &remote, deleted_copy(&remote));
        }

        let position = stored.map(|stored| Position::Offset(Offset(stored.next)));
        let position = position.or(self.reset).unwrap_or(Position::Earliest);
        // The registry becomes read-only with a commit, which must not wait for a new schema.
        let is_dirty = stored_ids != ids || position == Position::Latest || remote == SCHEMAS_TOPIC;
        Copied {
            key: format::source_partition(&naming.source, partition),
            remote: remote.into(),
            ids: TopicIds { source: stored_ids.source, ..ids },
            position,
            epoch: stored.and_then(|stored| stored.epoch),
            reached_end: None,
            out_of_range: None,
            is_dirty,
            is_listed: true,
            is_assigned: false,
            held: Vec::new(),
            is_behind: false,
            open: None,
            last_sync: None,
        }
    }

    fn handle(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Fetched { partition, records, .. } => {
                if let Some(copied) = self.partitions.get_mut(&partition) {
                    copied.is_behind = true;
                    copied.epoch = self.consumer.position_epoch(&partition).or(copied.epoch);
                }
                if let Some(relay) = &mut self.relay {
                    relay.note_records(&partition.topic, &records);
                }
                self.queue_or_hold(partition, records);
            }
            Event::ReachedEnd { partition, offset } => self.handle_end(&partition, offset),
            Event::ConsumeFailed { partition, error } => self.handle_failure(&partition, &error)?,
            // The client retries for ever. A refresh fails the task if the whole cluster is gone.
            Event::Unreachable { address, reason, .. } => {
                let message = format!("the source's broker {address} cannot be reached: {reason}");
                self.warnings.raise(WarningKind::StalledInput, UNREACHABLE, message);
                self.unreachable_at = Some(Instant::now());
                self.replicas.refresh.hurry();
            }
            // The others belong to producers and groups.
            _ => {}
        }
        Ok(())
    }

    fn handle_end(&mut self, partition: &TopicPartition, end: Offset) {
        let Some(copied) = self.partitions.get_mut(partition) else { return };
        copied.is_behind = false;
        copied.epoch = self.consumer.position_epoch(partition).or(copied.epoch);
        copied.reached_end = Some(end);

        // Otherwise an interruption would look the end up again, and skip what has arrived since.
        if !matches!(copied.position, Position::Offset(_)) {
            copied.position = Position::Offset(end);
        }
    }

    /// Leaves a partition that the consumer has dropped to the next refresh, unless the error fails the task.
    fn handle_failure(&mut self, partition: &TopicPartition, error: &ConsumeError) -> Result<()> {
        let reset = match self.consumer.restored_end(partition) {
            Some(end) => self.rewind(partition, end),
            None => {
                self.position_after(partition, error).map_err(|error| Side::Source.blame(error.about(partition)))?
            }
        };

        if let Some(copied) = self.partitions.get_mut(partition) {
            copied.unassign();
            if let Some(position) = reset {
                copied.position = position;
                copied.is_dirty = true;
            } else if let ConsumeError::OutOfRange(offset) = error {
                copied.out_of_range = Some(*offset);
            }
        }
        self.replicas.refresh.hurry();
        Ok(())
    }

    /// Where to go on after a restore of the source has ended a partition at `end`; `None` for the same place.
    fn rewind(&mut self, partition: &TopicPartition, end: Offset) -> Option<Position> {
        self.fetched.retain(|(other, _)| other != partition);
        let copied = self.partitions.get_mut(partition)?;
        if !matches!(copied.position, Position::Offset(next) if next > end) {
            return None;
        }

        // An offset sync must not span the restore.
        copied.open = None;
        copied.last_sync = None;
        let message = format!(
            "the source was restored or had an unclean election, so {partition} goes back to offset {end}. The copy \
             keeps the later records that the source has lost."
        );
        self.warnings.raise(WarningKind::LostInput, &partition.to_string(), message);
        Some(Position::Offset(end))
    }

    /// Where to go on after a failure, once the next refresh has found the partition; `None` for the same place.
    fn position_after(&self, partition: &TopicPartition, error: &ConsumeError) -> Result<Option<Position>> {
        match error {
            ConsumeError::Refused(ErrorCode::UnknownTopicOrPartition) => Ok(None),
            ConsumeError::OutOfRange(_) if self.reset.is_some() => {
                let message =
                    format!("{partition} in the source: {error}; records may have been deleted before their copy");
                self.warnings.raise(WarningKind::LostInput, &partition.to_string(), message);
                Ok(self.reset)
            }
            ConsumeError::OutOfRange(_) => Ok(None),
            ConsumeError::Refused(code) => check(code.code(), None).map(|()| None),
            ConsumeError::Damaged { .. } | ConsumeError::Unsupported(_) => Err(Error::failed(error)),
        }
    }

    /// Moves fetched records into a batch, until it is full.
    fn take_batch(&mut self) -> SourceBatch {
        let mut batch = SourceBatch::default();
        let mut bytes = 0;
        let has_notices = self.relay.is_some();

        while let Some((partition, records)) = self.fetched.front_mut() {
            let copied = self.partitions.get_mut(partition).expect("only known partitions are assigned");
            let before = batch.records.len();
            while batch.records.len() < BATCH_RECORDS_MAX
                && bytes < BATCH_BYTES_MAX
                && let Some(record) = records.next()
            {
                bytes += [&record.key, &record.value].into_iter().flatten().map(|part| part.len()).sum::<usize>();
                batch.records.push(copied.pass(partition.index.0, record, has_notices));
            }

            if batch.records.len() > before
                && let Some(span) = copied.open
            {
                batch.offsets.push(format::position(copied.key.clone(), span.end - 1, copied.ids, copied.epoch));
            }

            let is_batch_full = records.len() > 0;
            if is_batch_full {
                break;
            }
            self.fetched.pop_front();
        }
        batch
    }

    /// Adds the positions that have changed without a record: by a reset, by new topic ids, or by markers.
    fn add_dirty_positions(&mut self, batch: &mut SourceBatch) {
        // A position may be past records that are fetched but not handed on yet.
        if !self.fetched.is_empty() {
            return;
        }

        for copied in self.partitions.values_mut() {
            copied.move_to_end();
            if copied.is_dirty
                && let Position::Offset(next) = copied.position
            {
                batch.offsets.push(format::position(copied.key.clone(), next.0 - 1, copied.ids, copied.epoch));
                copied.is_dirty = false;
            }
        }
    }

    /// The task's lag. It is unknown while that of any partition is, since operators take 0 for a complete copy.
    fn lag(&self, last: Option<&Record>) -> Lag {
        let assigned = self.partitions.iter().filter(|(_, copied)| copied.is_assigned);
        let unread = assigned.map(|(partition, _)| self.consumer.lag(partition));
        let waiting = self.fetched.iter().map(|(_, records)| Some(records.len() as u64));
        let held = self.partitions.values().map(|copied| Some(copied.held.len() as u64));
        let records = unread.chain(waiting).chain(held).try_fold(0, |sum: u64, count| Some(sum.saturating_add(count?)));

        let age = |timestamp| u64::try_from(Clock::start().now().wall.0 - timestamp).unwrap_or(0);
        let ms = if records == Some(0) { Some(0) } else { last.and_then(|record| record.timestamp).map(age) };
        Lag { records, bytes: None, ms }
    }
}

impl Source for SourceTask {
    fn poll(&mut self) -> Pending<'_, Result<SourceBatch>> {
        Box::pin(self.next_batch())
    }

    fn take_notices(&mut self) -> Vec<NoticeRecord> {
        std::mem::take(&mut self.notices)
    }

    fn annotate(&mut self, written: &Committed) -> Vec<OutgoingRecord> {
        let mut annotations = Vec::new();
        let registry = self.partitions.get(&schemas::partition()).filter(|copied| &*copied.remote == SCHEMAS_TOPIC);
        if registry.is_some_and(|copied| copied.open.is_some() || !self.has_locked_registry) {
            self.has_locked_registry = true;
            annotations.push(schemas::read_only_mode());
        }

        for (partition, copied) in &mut self.partitions {
            // The span ends with the transaction, even if it gets no offset sync.
            let Some(span) = copied.open.take() else { continue };
            let Some(topic) = &self.syncs_topic else { continue };
            let copy = TopicPartition::new(&*copied.remote, partition.index);
            let Some(&target_end) = written.ends.get(&copy) else { continue };

            let sync = OffsetSync::after(copied.last_sync, span.end, target_end, span.count);
            copied.last_sync = Some(sync);
            annotations.push(sync.record(topic, partition, span.start, copied.ids));
        }
        annotations
    }
}

impl Copied {
    /// Takes the current topic ids, and starts over if the source topic is another one.
    fn bind(&mut self, topic: &str, ids: TopicIds, warnings: &Warnings) -> Result<()> {
        if is_recreated(self.ids.target, ids.target) {
            return Err(deleted_copy(&self.remote));
        }
        if is_recreated(self.ids.source, ids.source) {
            let message = format!(
                "topic {topic} was deleted and created again in the source, and is copied from its start. The last \
                 records of the deleted topic may not have been copied."
            );
            warnings.raise(WarningKind::LostInput, topic, message);
            self.position = Position::Earliest;
            self.epoch = None;
            self.out_of_range = None;
            self.unassign();
            // An offset sync must not span both topics.
            self.open = None;
        }

        self.is_dirty |= self.ids != ids;
        self.ids = ids;
        Ok(())
    }

    /// Forgets what the consumer has reported beyond the position, from which the next assignment reads.
    fn unassign(&mut self) {
        self.is_assigned = false;
        self.is_behind = false;
        self.reached_end = None;
        self.held.clear();
    }

    /// Moves past the markers and aborted records before the end. Their deletion would otherwise look like a loss.
    fn move_to_end(&mut self) {
        if self.held.is_empty()
            && let Some(end) = self.reached_end.take()
            && matches!(self.position, Position::Offset(next) if next < end)
        {
            self.position = Position::Offset(end);
            self.is_dirty = true;
        }
    }

    /// Moves past a record, and returns its copy.
    fn pass(&mut self, partition: i32, record: records::Record, has_notices: bool) -> Record {
        let span = self.open.get_or_insert(Span { start: record.offset, end: 0, count: 0 });
        span.end = record.offset.saturating_add(1);
        span.count += 1;
        self.position = Position::Offset(Offset(span.end));

        // Sinks must not wait for a truncation's notice if none follows.
        let headers = record.headers.into_iter().filter(|(key, _)| has_notices || key != repair::ANNOUNCED_HEADER);
        Record {
            topic: Arc::clone(&self.remote),
            partition: Some(partition),
            timestamp: Some(record.timestamp).filter(|timestamp| *timestamp >= 0),
            key: format::data(record.key),
            value: format::data(record.value),
            headers: headers.map(|(key, value)| Header { key, data: format::data(value) }).collect(),
            origin: None,
        }
    }
}

/// Whether two ids are of different topics. Zero stands for an unknown id.
fn is_recreated(earlier: Uuid, current: Uuid) -> bool {
    earlier != current && earlier != Uuid::ZERO && current != Uuid::ZERO
}

fn deleted_copy(topic: &str) -> Error {
    Error::failed(format_args!("topic {topic} was deleted in the target"))
        .with_remedy("For a complete copy, stop the connector, delete that topic again and its offsets, and resume.")
}

fn missing_offset(context: &Context, partition: &TopicPartition, offset: Offset) -> Error {
    let cause = format!("the source no longer has offset {offset} of {partition}, which is the next to copy");
    Error::failed(cause).with_remedy(format_args!(
        "To continue at its earliest record, run: highwater connect set {} consumer.auto.offset.reset=earliest",
        context.connector
    ))
}

fn consumer(context: &Context) -> Result<Session> {
    Side::Source.session(context, Role::Consumer, |config| {
        config.consumer.isolation = Isolation::ReadCommitted;
        config.consumer.out_of_range = OutOfRange::Fail;
    })
}
