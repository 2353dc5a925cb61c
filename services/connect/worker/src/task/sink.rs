//! Moves committed records from topics into a sink.
//!
//! The group's offsets follow the sink's durable ones. They are where an at-least-once sink resumes, and what tools
//! compute lag from. A commit that fails loses nothing, and is repeated with the next one.
//!
//! The sink gets only records of the topic id with which it has opened their partition. If a topic is created again,
//! the task flushes the sink and starts over with a new sink and a new client.
//!
//! A restore of the cluster ends the run. The next one moves offsets beyond the restored logs back to their ends.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{LeaderEpoch, Offset, TopicId};
use highwater_client_machine::{ConsumeError, Event, Operation, Position, TopicPartition, Topics};
use highwater_connect_api::{
    AclOperation, Backlog, Error, Flush, Lag, LeaderEpochs, Need, Origin, Result, Sink, SinkBatch, SinkOffsets,
    SourceOffsets, Task, TopicIds, WarningKind, repair,
};
use highwater_wire::{ErrorCode, Uuid, records};

use super::dead_letters::DeadLetters;
use super::key_epochs::{Held, KeyEpochs};
use super::repairs::{Repairs, is_copy};
use super::rewind::StoredPosition;
use super::subscription::ReadableTopics;
use super::{Request, Run, wrong_direction};
use crate::Bug;
use crate::admin::Admin;
use crate::pipeline::Pipeline;
use crate::recipe::{OffsetReset, Role};
use crate::session::Session;
use crate::waiting::timeout;

/// How often the sink is asked what is durable.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// How often the ends of the logs are looked up while the sink keeps the task from fetching.
const LAG_INTERVAL: Duration = Duration::from_secs(2);
/// How long a task waits to leave its group. Otherwise its partitions stay unread for the session timeout.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The most records in one `put`, unless `max.poll.records` is set.
const BATCH_RECORDS_MAX: usize = 2000;

struct Reader<'a> {
    run: &'a Run,
    session: Session,
    sink: Box<dyn Sink>,
    pipeline: Pipeline,
    dead_letters: DeadLetters<'a>,
    repairs: Repairs<'a>,
    key_epochs: KeyEpochs<'a>,
    partitions: BTreeMap<TopicPartition, Partition>,
    batch: SinkBatch,
    /// The consumed records that `batch` covers, including those that were dropped.
    consumed: usize,
    batch_records_max: usize,
    /// The topics that the previous reader has found re-created. They are read from their start.
    fresh_topics: BTreeSet<String>,
    /// Those that this reader has found re-created. It ends once there is one.
    recreated: BTreeSet<String>,
}

/// An assigned partition.
struct Partition {
    id: Arc<TopicPartition>,
    topic: Arc<str>,
    topic_id: Option<TopicId>,
    /// The leader epoch in which it was opened.
    epoch: Option<LeaderEpoch>,
    /// Whether `position` was out of range, and nothing has been read since.
    is_reset: bool,
    /// The records that the sink has been given, and has neither written nor rejected.
    backlog: Option<Backlog>,
    /// The offset of the first record that waits for its key epoch.
    held_from: Option<i64>,
    /// The first record that was read, and that no completed `put` has covered.
    unwritten: Option<i64>,
    /// The offset after the last record that was read.
    position: Option<i64>,
    end: Option<i64>,
    /// The timestamp of the last record that was read.
    timestamp: Option<i64>,
    /// The offset below which the sink's target has stored everything durably.
    durable: Option<i64>,
    /// The consumer group's offset.
    committed: Option<i64>,
}

pub(super) async fn run(run: &Run) -> Result<()> {
    let Some(readable) = run.unless_stopped(ReadableTopics::find(run)).await else { return Ok(()) };
    let Some(readable) = readable? else { return follow(run, run.recipe.topics()?).await };
    tokio::select! {
        biased;
        outcome = follow(run, readable.subscription()) => outcome,
        never = readable.keep_refreshing() => match never {},
    }
}

async fn follow(run: &Run, topics: Topics) -> Result<()> {
    let mut recreated = BTreeSet::new();
    while let Some(reader) = run.unless_stopped(start(run, topics.clone(), recreated)).await {
        recreated = consume(run, reader?).await?;
    }
    Ok(())
}

/// Copies until the task has to stop or finds re-created topics, which it returns.
async fn consume(run: &Run, mut reader: Reader<'_>) -> Result<BTreeSet<String>> {
    run.request(Request::Started).await;
    let outcome = reader.copy().await;

    let Reader { session, sink, recreated, .. } = reader;
    drop(sink);
    session.operate(Operation::Leave);
    timeout(&*run.host, LEAVE_TIMEOUT, async { while !matches!(session.next().await, Event::Left(_)) {} }).await;
    outcome.map(|()| recreated)
}

async fn start(run: &Run, topics: Topics, fresh_topics: BTreeSet<String>) -> Result<Reader<'_>> {
    let recipe = &run.recipe;
    let Task::Sink(mut sink) = run.start(SourceOffsets::new()).await? else { return Err(wrong_direction()) };
    let dead_letters = DeadLetters::open(run).await?;

    // The reader resets positions itself, so that it finds out what a reset would skip.
    let fixed = [("allow.auto.create.topics", "false"), ("auto.offset.reset", "none")];
    let session = recipe.session(&run.host, Role::Consumer, &fixed)?;
    session.operate(Operation::Subscribe { group: recipe.group(), topics });
    let admin = || Admin { host: Rc::clone(&run.host), session: session.clone() };
    sink.attach(Rc::new(admin()));

    let records_max = recipe.client_key(Role::Consumer, "max.poll.records").and_then(|text| text.trim().parse().ok());
    Ok(Reader {
        run,
        repairs: Repairs::new(run, admin()),
        key_epochs: KeyEpochs::new(run, admin()),
        session,
        sink,
        pipeline: Pipeline::new(recipe)?,
        dead_letters,
        partitions: BTreeMap::new(),
        batch: SinkBatch::default(),
        consumed: 0,
        batch_records_max: records_max.unwrap_or(BATCH_RECORDS_MAX),
        fresh_topics,
        recreated: BTreeSet::new(),
    })
}

impl Reader<'_> {
    async fn copy(&mut self) -> Result<()> {
        let host = &*self.run.host;
        let mut flush_at = host.now().mono + FLUSH_INTERVAL;
        while self.recreated.is_empty() {
            tokio::select! {
                biased;
                () = self.run.stopped() => break,
                () = host.sleep_until(flush_at) => {
                    self.put().await?;
                    self.flush(Flush::Due).await?;
                    self.release_held().await?;
                    self.repairs.advance(&mut self.pipeline, &mut *self.sink).await?;
                    flush_at = host.now().mono + FLUSH_INTERVAL;
                }
                event = self.session.next() => self.handle_event(event).await?,
            }
        }
        self.flush(Flush::All).await
    }

    async fn handle_event(&mut self, event: Event) -> Result<()> {
        match event {
            event if event.consumed_partition().is_some() => self.handle_fetched(event).await,
            Event::Assigned { partitions } if !partitions.is_empty() => self.handle_assigned(partitions).await,
            Event::Revoking { partitions } => {
                self.flush(Flush::All).await?;
                self.sink.close(&partitions);
                self.repairs.close(&partitions);
                self.key_epochs.close(&partitions);
                for partition in &partitions {
                    self.partitions.remove(partition);
                }
                self.session.operate(Operation::Release);
                Ok(())
            }
            Event::Lost { reason } => Err(Error::unavailable(format_args!("it has lost its partitions: {reason}"))),
            Event::Left(Err(error)) => Err(Error::config(format_args!("it cannot join its consumer group: {error}"))),
            _ => Ok(()),
        }
    }

    async fn handle_assigned(&mut self, assigned: Vec<(TopicPartition, Option<Offset>)>) -> Result<()> {
        let committed: SinkOffsets =
            assigned.iter().filter_map(|(partition, offset)| Some((partition.clone(), (*offset)?.0))).collect();
        let partitions: Vec<_> = assigned.into_iter().map(|(partition, _)| partition).collect();

        // The group's leader may be any client, and may assign topics that this task has not subscribed to.
        let names: BTreeSet<_> = partitions.iter().map(|partition| partition.topic.as_str()).collect();
        self.run.recipe.require(names.iter().map(|name| Need::topic(AclOperation::Read, name)).collect()).await?;
        self.run.recipe.check_subscribed(names.iter().copied())?;

        let topic_ids = self.admin().topic_ids(&Vec::from_iter(names)).await?;
        let epochs = self.admin().leader_epochs(&partitions).await?;
        let printed: TopicIds = topic_ids.iter().map(|(name, id)| (name.clone(), Uuid(id.0).to_string())).collect();
        let mut stored = self.sink.open(&partitions, &committed, &printed).await?;
        self.rewind(&mut stored, &committed, &epochs).await?;
        if self.run.host.is_planted(Bug::TargetOffsetsIgnored) {
            stored.clear();
        }

        if self.sink.follows_repairs() {
            self.repairs.open(&partitions, &committed, &printed);
        }

        let reset = self.run.recipe.offset_reset()?.position().unwrap_or(Position::Earliest);
        for partition in partitions {
            let committed = committed.get(&partition).copied();
            let durable = stored.get(&partition).copied().or(committed);
            let state = Partition {
                id: Arc::new(partition.clone()),
                topic: partition.topic.as_str().into(),
                topic_id: topic_ids.get(&partition.topic).copied(),
                epoch: epochs.get(&partition).copied().map(LeaderEpoch),
                is_reset: false,
                backlog: None,
                held_from: None,
                unwritten: None,
                position: durable,
                end: None,
                timestamp: None,
                durable,
                committed,
            };
            self.partitions.insert(partition.clone(), state);

            let start = if self.fresh_topics.contains(&partition.topic) { Position::Earliest } else { reset };
            let from = durable.map_or(start, |offset| Position::Offset(Offset(offset)));
            self.session.operate(Operation::Assign { partition, from });
        }
        Ok(())
    }

    fn admin(&self) -> Admin {
        Admin { host: Rc::clone(&self.run.host), session: self.session.clone() }
    }

    /// Makes the target's offsets valid in the current `epochs`.
    async fn rewind(&mut self, stored: &mut SinkOffsets, committed: &SinkOffsets, epochs: &LeaderEpochs) -> Result<()> {
        let admin = self.admin();
        let stored_epochs = self.sink.leader_epochs();
        let mut rewound = SinkOffsets::new();
        for (partition, current) in epochs {
            let Some(&offset) = stored.get(partition) else { continue };
            let epoch = stored_epochs.get(partition).copied().map(LeaderEpoch);
            let position = StoredPosition { offset, epoch, committed: committed.get(partition).copied() };
            let end_after = async |earlier| admin.restored_end(partition, earlier).await;
            if let Some(end) = position.rewound(LeaderEpoch(*current), end_after).await? {
                rewound.insert(partition.clone(), end);
            } else if position.is_uncertain(LeaderEpoch(*current), end_after).await? {
                let message = format!(
                    "offset {offset} of {partition} may be from before the last restore of the cluster. If the sink \
                     has run on an earlier restore, its target lacks records: set its offsets back to the ends of the \
                     older point or backup."
                );
                self.run.recipe.context.warnings.raise(WarningKind::LostInput, &partition.to_string(), message);
            }
        }

        for (partition, end) in &rewound {
            let message = format!(
                "the cluster was restored, so {partition} goes back from offset {} to {end}. The target keeps the \
                 records in between, which the topic has lost. If an older point or backup was restored before, the \
                 target also lacks the records between the two.",
                stored[partition]
            );
            self.run.recipe.context.warnings.raise(WarningKind::LostInput, &partition.to_string(), message);
        }

        // No later run can tell from the new positions what has happened.
        self.run.recipe.context.warnings.stored().await;
        self.sink.set_positions(epochs, &rewound).await?;
        stored.extend(rewound);
        Ok(())
    }

    /// Fails after a restore, before the sink gets a record or the group an offset.
    fn check_epochs(&self) -> Result<()> {
        for (partition, state) in &self.partitions {
            if let Some(epoch) = state.epoch {
                self.session.check_epoch(partition, epoch)?;
            }
        }
        Ok(())
    }

    /// Takes all partitions of a response together, so that the sink gets few, large batches.
    async fn handle_fetched(&mut self, first: Event) -> Result<()> {
        let mut events = vec![first];
        while let Some(next) = self.session.take_if(|event| event.consumed_partition().is_some()) {
            events.push(next);
        }
        self.check_epochs()?;

        for event in events {
            match event {
                Event::Fetched { partition, .. } | Event::ReachedEnd { partition, .. }
                    if self.is_recreated(&partition) =>
                {
                    self.note_recreated(partition.topic);
                }
                Event::Fetched { partition, records, high_watermark } => {
                    if let Some(first) = records.first() {
                        self.check_continuity(&partition, first.offset).await?;
                    }
                    self.add_records(&partition, records, high_watermark.0).await?;
                }
                Event::ReachedEnd { partition, offset } => {
                    self.check_continuity(&partition, offset.0).await?;
                    self.note_end(&partition, offset.0);
                }
                Event::ConsumeFailed { partition, error } => self.handle_unreadable(partition, error).await?,
                _ => {}
            }
        }
        self.put().await
    }

    async fn handle_unreadable(&mut self, partition: TopicPartition, error: ConsumeError) -> Result<()> {
        let Some(state) = self.partitions.get_mut(&partition) else { return Ok(()) };
        let is_out_of_range = matches!(error, ConsumeError::OutOfRange(_));
        if is_out_of_range && let Some(from) = self.run.recipe.offset_reset()?.position() {
            state.is_reset = true;
            self.session.operate(Operation::Assign { partition, from });
            return Ok(());
        }

        // The next run cannot read again what the sink has buffered of a deleted topic.
        if is_out_of_range || matches!(error, ConsumeError::Refused(ErrorCode::UnknownTopicOrPartition)) {
            self.put().await?;
            self.flush(Flush::All).await?;
        }
        Err(Error::failed(format_args!("cannot read {partition}: {error}")))
    }

    fn is_recreated(&self, partition: &TopicPartition) -> bool {
        let opened = self.partitions.get(partition).and_then(|state| state.topic_id);
        opened.zip(self.session.position_topic_id(partition)).is_some_and(|(opened, fetched)| opened != fetched)
    }

    fn note_recreated(&mut self, topic: String) {
        let message = format_args!(
            "topic {topic} was deleted and created again, and is read from its start; any unread records are lost"
        );
        self.run.recipe.context.warnings.raise(WarningKind::LostInput, &topic, message);
        self.recreated.insert(topic);
    }

    /// Compares the `next` offset that was read with the position. A deposed leader can cause a reset too, so the task
    /// fails instead of passing records on again, and its next run asks the current leader.
    async fn check_continuity(&mut self, partition: &TopicPartition, next: i64) -> Result<()> {
        let Some(state) = self.partitions.get_mut(partition) else { return Ok(()) };
        let is_reset = std::mem::take(&mut state.is_reset);
        let Some(position) = state.position else { return Ok(()) };
        if next < position {
            return Err(Error::unavailable(format_args!("offset {position} is beyond the end of {partition}"))
                .with_remedy("If the topic was created again, stop the connector and reset its offsets."));
        }

        if is_reset && next > position {
            self.handle_deleted(partition, position, next - 1).await?;
        }
        Ok(())
    }

    /// Fails at offsets that were deleted before they were read, unless `auto.offset.reset` says to skip them.
    async fn handle_deleted(&mut self, partition: &TopicPartition, first: i64, last: i64) -> Result<()> {
        let recipe = &self.run.recipe;
        if recipe.offset_reset()? != OffsetReset::UnlessSkipping {
            let message = format_args!(
                "offsets {first} to {last} of {partition} are skipped: its position was deleted. Fill the target \
                 again from the source of these records."
            );
            recipe.context.warnings.raise(WarningKind::LostInput, &partition.to_string(), message);
            return Ok(());
        }

        // The next run cannot read again what the sink has buffered.
        self.put().await?;
        self.flush(Flush::All).await?;

        let cause = format!("offsets {first} to {last} of {partition} were deleted before the sink has read them");
        Err(Error::failed(cause).with_remedy(format_args!(
            "To continue without them, run: highwater connect set {} consumer.override.auto.offset.reset=earliest",
            recipe.name()
        )))
    }

    async fn add_records(&mut self, partition: &TopicPartition, records: Vec<records::Record>, end: i64) -> Result<()> {
        let Some(state) = self.partitions.get_mut(partition) else { return Ok(()) };
        if let Some(last) = records.last() {
            state.unwritten.get_or_insert(records[0].offset);
            state.position = Some(last.offset + 1);
            state.end = Some(end);
            state.timestamp = Some(last.timestamp).filter(|timestamp| *timestamp >= 0);
        }
        self.pass_on(partition, records).await
    }

    /// Passes on the records whose key epoch is reached, and lets their partitions continue.
    async fn release_held(&mut self) -> Result<()> {
        for (partition, Held { records, end }) in self.key_epochs.release().await? {
            self.pass_on(&partition, records).await?;
            if let Some(end) = end {
                self.note_end(&partition, end);
            }
            if self.partitions.get(&partition).is_some_and(|state| !state.is_paused()) {
                self.session.operate(Operation::Resume(vec![partition]));
            }
        }
        self.put().await
    }

    /// Adds a partition's next records to the batch, up to one that has to wait for its key epoch.
    async fn pass_on(&mut self, partition: &TopicPartition, mut records: Vec<records::Record>) -> Result<()> {
        let Some(state) = self.partitions.get_mut(partition) else { return Ok(()) };
        let id = Arc::clone(&state.id);
        let topic = Arc::clone(&state.topic);
        if self.sink.follows_repairs() && self.key_epochs.hold(partition, &mut records) {
            self.session.operate(Operation::Pause(vec![partition.clone()]));
        }
        state.held_from = self.key_epochs.held(partition).map(|held| held.offset());
        self.run.note_topic(&topic);

        let is_captured =
            |record: &records::Record| record.headers.iter().any(|(key, _)| key == repair::COLUMNS_HEADER);
        if records.iter().any(is_captured)
            && let Some(denial) = self.repairs.find_denial(&topic).await?
            && is_copy(&mut *self.sink, &self.pipeline.route(Arc::clone(&topic))?.topic)?
        {
            return Err(denial);
        }

        let count = records.len();
        for (index, raw) in records.into_iter().enumerate() {
            let origin = Origin { partition: Arc::clone(&id), offset: raw.offset };
            self.add_record(&topic, &origin, raw).await?;
            self.consumed += 1;

            let is_full = self.consumed >= self.batch_records_max;
            if is_full || index + 1 == count {
                self.batch.ends.insert(partition.clone(), origin.offset + 1);
            }
            if is_full {
                self.put().await?;
            }
        }
        Ok(())
    }

    async fn add_record(&mut self, topic: &Arc<str>, origin: &Origin, raw: records::Record) -> Result<()> {
        let decoded = self.pipeline.decode(&self.run.host, topic, origin, &raw).await;
        let is_unrepaired =
            decoded.as_ref().is_ok_and(|record| repair::is_truncation(record) && !repair::is_announced(record));

        match decoded.and_then(|record| self.pipeline.transform(record)) {
            Ok(Some(record)) => {
                self.batch.records.push(record);
                self.dead_letters.remember(origin, raw);
            }
            Ok(None) => {
                if is_unrepaired {
                    self.check_dropped_truncation(topic, origin).await?;
                }
                self.run.note(|progress| progress.filtered += 1);
            }
            Err(fault) => self.dead_letters.add(origin, raw, &fault).await?,
        }
        Ok(())
    }

    /// Fails if a copy would keep the rows of a truncation that a transform has dropped, and that no repair follows.
    async fn check_dropped_truncation(&mut self, topic: &Arc<str>, origin: &Origin) -> Result<()> {
        let route = self.pipeline.route(Arc::clone(topic))?;
        if self.pipeline.reads_outbox() || !is_copy(&mut *self.sink, &route.topic)? {
            return Ok(());
        }

        // An earlier record must not bring back a row that the operator has deleted.
        let Origin { partition, offset } = origin;
        self.batch.ends.insert(TopicPartition::clone(partition), *offset);
        self.put().await?;
        self.flush(Flush::All).await?;

        Err(Error::config(format_args!("offset {offset} of {partition} is a truncation that a transform drops"))
            .with_remedy("Delete the table's rows from the copy yourself, and set repair.delete.enabled=false."))
    }

    /// Moves past transaction markers and aborted records, so that the group's lag reaches zero.
    fn note_end(&mut self, partition: &TopicPartition, end: i64) {
        let Some(state) = self.partitions.get_mut(partition) else { return };
        if let Some(held) = self.key_epochs.held(partition) {
            held.end = Some(end);
            return;
        }

        // A repair waits for the offsets of all partitions, also of those from which the sink never gets a record.
        let is_unreported = state.end.is_none() && end > 0 && self.sink.follows_repairs();
        if is_unreported || state.position.is_some_and(|position| position < end) {
            self.batch.ends.insert(partition.clone(), end);
        }
        state.position = Some(end);
        state.end = Some(end);
    }

    async fn put(&mut self) -> Result<()> {
        let batch = std::mem::take(&mut self.batch);
        let count = batch.records.len() as u64;
        let ends = batch.ends.clone();
        self.consumed = 0;
        if ends.is_empty() && self.sink.backlogs().is_empty() {
            return Ok(());
        }

        // The sink may make its offsets durable in this call, and the skipped records are below them.
        self.dead_letters.flush().await?;
        self.run.recipe.context.warnings.stored().await;
        let admin = self.admin();
        tokio::select! {
            biased;
            outcome = self.sink.put(batch, &mut self.dead_letters) => outcome?,
            never = keep_reporting_lag(self.run, admin, &mut self.partitions) => match never {},
        }

        for (partition, end) in &ends {
            let Some(state) = self.partitions.get_mut(partition) else { continue };
            state.unwritten = Some(*end).filter(|end| state.position > Some(*end));
        }
        self.note_backlogs();
        self.run.note(|progress| progress.records += count);
        if self.run.host.is_planted(Bug::CommitBeforeFlush) {
            self.note_durable(ends);
        }
        Ok(())
    }

    async fn flush(&mut self, flush: Flush) -> Result<()> {
        // The sink may store its offsets in this call, and raise further warnings before the group's are committed.
        self.run.recipe.context.warnings.stored().await;
        let durable = self.sink.flush(flush).await?;
        self.note_backlogs();
        self.note_durable(durable);
        self.run.note(|progress| progress.set_lag(lag(self.run, &self.partitions)));
        self.check_epochs()?;
        self.run.recipe.context.warnings.stored().await;
        self.commit_durable().await
    }

    /// Commits the durable offsets that the group does not have yet, except those of re-created topics.
    async fn commit_durable(&mut self) -> Result<()> {
        let mut offsets = BTreeMap::new();
        let mut topic_ids = BTreeMap::new();
        for (partition, state) in &self.partitions {
            let Some(durable) = state.durable else { continue };
            if state.committed == Some(durable) || self.recreated.contains(&partition.topic) {
                continue;
            }
            offsets.insert(partition.clone(), Offset(durable));
            if let Some(topic_id) = state.topic_id {
                topic_ids.insert(partition.topic.clone(), topic_id);
            }
        }

        let committed = offsets.iter().map(|(partition, offset)| (partition.clone(), offset.0)).collect();
        if offsets.is_empty() || self.session.commit_offsets(offsets, topic_ids).await.is_err() {
            return Ok(());
        }
        for state in self.partitions.values_mut() {
            state.committed = state.durable;
        }
        self.sink.handle_committed(&committed).await
    }

    /// Records the sink's backlogs, and pauses each partition for as long as its backlog is full.
    fn note_backlogs(&mut self) {
        let backlogs = self.sink.backlogs();
        self.dead_letters.forget(&backlogs);

        for (partition, state) in &mut self.partitions {
            let was_paused = state.is_paused();
            state.backlog = backlogs.iter().find(|backlog| backlog.partition == *partition).cloned();
            match (was_paused, state.is_paused()) {
                (false, true) => self.session.operate(Operation::Pause(vec![partition.clone()])),
                (true, false) => self.session.operate(Operation::Resume(vec![partition.clone()])),
                (false, false) | (true, true) => {}
            }
        }
    }

    fn note_durable(&mut self, offsets: SinkOffsets) {
        for (partition, offset) in offsets {
            if let Some(state) = self.partitions.get_mut(&partition).filter(|state| state.durable < Some(offset)) {
                state.durable = Some(offset);
                self.run.note_progress();
            }
        }
    }
}

/// Keeps the lag current during a `put`, which lasts as long as the sink retries.
async fn keep_reporting_lag(
    run: &Run,
    admin: Admin,
    partitions: &mut BTreeMap<TopicPartition, Partition>,
) -> Infallible {
    loop {
        // Only a flush reports that the task has caught up.
        let lag = lag(run, partitions);
        if lag.records > Some(0) {
            run.note(|progress| progress.set_lag(lag));
        }

        run.host.sleep_until(run.host.now().mono + LAG_INTERVAL).await;
        for (partition, state) in partitions.iter_mut().filter(|(_, state)| state.end.is_some()) {
            // Without a response, the last end remains as a lower bound.
            state.end = admin.high_watermark(partition).await.ok().or(state.end);
        }
    }
}

/// A lag of 0 is reported only once every partition has been fetched.
fn lag(run: &Run, partitions: &BTreeMap<TopicPartition, Partition>) -> Lag {
    let records = partitions.values().filter_map(Partition::lag_records).sum();
    if records == 0 && partitions.values().any(|state| state.end.is_none()) {
        return Lag::default();
    }

    let now_ms = run.host.now().wall.0;
    let ms = partitions.values().filter_map(|state| state.lag_ms(now_ms)).max().unwrap_or(0);
    Lag { records: Some(records), bytes: None, ms: Some(ms) }
}

impl Partition {
    fn is_paused(&self) -> bool {
        self.held_from.is_some() || self.backlog.as_ref().is_some_and(|backlog| backlog.is_full)
    }

    /// The number of offsets that are unread, being written or in the sink's backlog, if there are any.
    fn lag_records(&self) -> Option<u64> {
        // Records pass these stages in reverse, so the first that has any has the oldest.
        let in_backlog = self.backlog.as_ref().map(|backlog| backlog.offset);
        let next = in_backlog.or(self.unwritten).or(self.held_from).or(self.position)?;
        u64::try_from(self.end? - next).ok().filter(|count| *count > 0)
    }

    /// The age of the last record that was read, if the partition lags.
    fn lag_ms(&self, now_ms: i64) -> Option<u64> {
        self.lag_records()?;
        u64::try_from(now_ms.saturating_sub(self.timestamp?)).ok()
    }
}
