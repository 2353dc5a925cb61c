//! The checkpoint connector's task: it translates groups' offsets, writes checkpoints, and commits in the target.
//!
//! A *translation* maps a group's offset in the source cluster (*upstream*) to one in the copied partition of the
//! target cluster (*downstream*). A *checkpoint* is the record that publishes it. It is computed from *offset syncs*:
//! pairs of corresponding offsets, which the source connector writes to a compacted topic.
//!
//! Invariants:
//! * A translation goes back only if the group has gone back in the source, although syncs thin out with age.
//! * An offset in the target goes back only with such a translation, and only if it is the previous translation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{BrokerId, Offset, PartitionIndex};
use highwater_client::Session;
use highwater_client_machine::{Command, Completion, Isolation, OutOfRange, Position};
use highwater_connect_api::{
    AclOperation, Context, Error, Need, Object, Pending, Result, Source, SourceBatch, SourceOffset, SourceOffsets,
    SourcePartition, TopicPartition, WarningKind, Warnings,
};
use highwater_wire::Uuid;
use serde_json::json;
use tokio::time::timeout;

use crate::client_keys::Role;
use crate::cluster::{Cluster, Listing, Side};
use crate::format;
use crate::groups::GroupOffsets;
use crate::naming::{Filter, Naming};
use crate::schedule::Schedule;
use crate::syncs::Syncs;

/// How long the syncs' topic may deliver nothing before its end.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The syncs are read to their end, where there is nothing to wait for.
const FETCH_WAIT_MAX: Duration = Duration::from_millis(1);

/// Translates the offsets of all selected groups, one group for each poll.
pub(crate) struct CheckpointTask {
    source: Cluster,
    target: Cluster,
    reader: SyncReader,
    naming: Naming,
    topics: Filter,
    groups: Filter,
    checkpoints_topic: Option<Arc<str>>,
    /// Whether translated offsets are committed in the target.
    commits: bool,
    schedule: Schedule,
    round: Round,
    warnings: Warnings,
    /// The last translation for each group and target partition.
    translations: BTreeMap<SourcePartition, Translation>,
}

/// One pass over all groups.
#[derive(Default)]
struct Round {
    source: Listing,
    target: Listing,
    /// The groups that are still to do, with their coordinators.
    groups: BTreeMap<String, BrokerId>,
    /// The log start offsets in the target that were needed so far.
    log_starts: BTreeMap<TopicPartition, i64>,
}

/// Reads the topic of offset syncs in the target.
struct SyncReader {
    session: Session,
    partition: TopicPartition,
    position: Position,
    syncs: Syncs,
}

/// A group's offset in a source partition and in its copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Translation {
    pub upstream: i64,
    pub downstream: i64,
    /// The id of the copy.
    pub target: Uuid,
}

/// The translation of one of a group's offsets in this round.
struct Step {
    partition: TopicPartition,
    key: SourcePartition,
    previous: Option<Translation>,
    next: Translation,
    metadata: String,
}

impl CheckpointTask {
    pub async fn start(context: &Context, offsets: SourceOffsets) -> Result<Self> {
        let config = &context.config;
        let naming = Naming::new(config);
        let mut target = Cluster::target(context).await?;

        let checkpoints_topic = config.boolean("emit.checkpoints.enabled").then(|| Arc::from(naming.checkpoints()));
        if !context.is_trial
            && let Some(topic) = &checkpoints_topic
        {
            target.ensure_internal(topic, config.integer("checkpoints.topic.replication.factor")).await?;
        }

        let intervals = ["emit.checkpoints", "sync.group.offsets"].map(|work| Schedule::interval(config, work));
        let translations = offsets.into_iter().filter_map(|(key, stored)| Some((key, Translation::parse(&stored)?)));
        Ok(Self {
            source: Cluster::source(context)?,
            target,
            reader: SyncReader::new(context, &naming)?,
            naming,
            topics: Filter::new(config, "topics")?,
            groups: Filter::new(config, "groups")?,
            checkpoints_topic,
            commits: config.boolean("sync.group.offsets.enabled") && !context.is_trial,
            schedule: Schedule::new(intervals.into_iter().flatten().min()),
            round: Round::default(),
            warnings: context.warnings.clone(),
            translations: translations.collect(),
        })
    }

    /// The checkpoints of the next group.
    async fn next_batch(&mut self) -> Result<SourceBatch> {
        if self.round.groups.is_empty() && self.schedule.wait().await {
            self.round = self.begin_round().await?;
        }

        let Some((group, coordinator)) = self.round.groups.pop_first() else { return Ok(SourceBatch::default()) };
        let steps = self.sync(&group, coordinator).await.map_err(|error| error.about(format_args!("group {group}")))?;

        let mut batch = SourceBatch { has_more: !self.round.groups.is_empty(), ..SourceBatch::default() };
        for Step { partition, key, previous, next, metadata } in steps {
            if previous == Some(next) {
                continue;
            }

            if let Some(topic) = &self.checkpoints_topic {
                let offsets = (next.upstream, next.downstream);
                batch.records.push(format::checkpoint(topic, (&group, &partition), offsets, &metadata));
            }
            batch.offsets.push(SourceOffset { partition: key.clone(), offset: Some(next.stored()) });
            self.translations.insert(key, next);
        }
        Ok(batch)
    }

    async fn begin_round(&mut self) -> Result<Round> {
        let source = self.source.list().await?;
        let target = self.target.list().await?;
        // This fails if topics would be copied into themselves.
        source.is_also(&target, &self.naming)?;

        let topic = &self.reader.partition.topic;
        if !target.topics.contains_key(topic) {
            let message =
                format!("no offsets are translated until a source connector with the same alias creates {topic}");
            self.warnings.raise(WarningKind::StalledInput, topic, message);
            return Ok(Round::default());
        }
        self.warnings.clear(WarningKind::StalledInput, topic);

        self.target.permit.require(Need::topic(AclOperation::Read, topic)).await?;
        self.reader.catch_up().await.map_err(|error| Side::Target.blame(error.about(&self.reader.partition)))?;

        let mut groups = self.source.groups().await?;
        groups.retain(|group, _| self.groups.selects(group));
        self.warnings.retain(WarningKind::Other, |subject| {
            subject.strip_prefix("group ").is_none_or(|group| groups.contains_key(group))
        });
        Ok(Round { source, target, groups, log_starts: BTreeMap::new() })
    }

    /// Translates a group's offsets, and commits them in the target if that is wanted.
    async fn sync(&mut self, group: &str, coordinator: BrokerId) -> Result<Vec<Step>> {
        let mut offsets = self.source.offsets(group, Some(coordinator), &self.round.source).await?;
        offsets.retain(|source, _| self.topics.selects(&source.topic) && !self.naming.is_excluded(&source.topic));

        let copies = offsets.keys().map(|partition| self.copy_of(partition));
        let unknown: BTreeSet<_> = copies.filter(|copy| !self.round.log_starts.contains_key(copy)).collect();
        for copy in unknown.iter().filter(|copy| self.round.target.topics.contains_key(&copy.topic)) {
            self.target.permit.require(Need::topic(AclOperation::Describe, &copy.topic)).await?;
        }
        let log_starts = self.target.log_starts(&self.round.target, unknown.iter()).await?;
        self.round.log_starts.extend(log_starts);

        let steps: Vec<_> =
            offsets.into_iter().filter_map(|(source, offset)| self.step(group, &source, offset)).collect();
        if self.commits && !steps.is_empty() {
            self.commit(group, &steps).await?;
        }
        Ok(steps)
    }

    /// Commits those translations that replace the group's offsets in the target, or warns that it has members there.
    async fn commit(&mut self, group: &str, steps: &[Step]) -> Result<()> {
        let committed = self.target.offsets(group, None, &self.round.target).await?;
        let mut due = GroupOffsets::new();
        for step in steps {
            let current = committed.get(&step.partition).map(|(offset, _)| *offset);
            if step.next.replaces(current, step.previous) {
                due.insert(step.partition.clone(), (step.next.downstream, step.metadata.clone()));
            }
        }

        let is_up_to_date = due.is_empty() || self.target.commit(group, &due, &self.round.target).await?;

        let subject = format!("group {group}");
        if is_up_to_date {
            self.warnings.clear(WarningKind::Other, &subject);
        } else {
            let message = format!(
                "{subject} has members in the target or is a share group, so its offsets are not committed there"
            );
            self.warnings.raise(WarningKind::Other, &subject, message);
        }
        Ok(())
    }

    /// Translates a group's offset in one source partition; `None` if the partition has no copy.
    fn step(&self, group: &str, source: &TopicPartition, (upstream, metadata): (i64, String)) -> Option<Step> {
        let partition = self.copy_of(source);
        let target = self.round.target.topics.get(&partition.topic)?.id;

        // An offset below the log start would reset the consumers, possibly to the end.
        let log_start = *self.round.log_starts.get(&partition)?;
        let downstream = self.reader.syncs.translate(source, upstream, target).unwrap_or(log_start).max(log_start);

        let fields = [("group", json!(group)), ("topic", json!(partition.topic)), ("partition", json!(source.index.0))];
        let key = SourcePartition::new(fields);
        let previous = self.translations.get(&key).copied();
        let next = Translation { upstream, downstream, target }.following(previous);
        Some(Step { partition, key, previous, next, metadata })
    }

    fn copy_of(&self, source: &TopicPartition) -> TopicPartition {
        TopicPartition::new(self.naming.remote(&source.topic), source.index)
    }
}

impl Source for CheckpointTask {
    fn poll(&mut self) -> Pending<'_, Result<SourceBatch>> {
        Box::pin(self.next_batch())
    }
}

impl SyncReader {
    fn new(context: &Context, naming: &Naming) -> Result<Self> {
        let session = Side::Target.session(context, Role::Consumer, |config| {
            let consumer = &mut config.consumer;
            consumer.isolation = Isolation::ReadCommitted;
            consumer.out_of_range = OutOfRange::Earliest;
            consumer.fetch_wait_max = FETCH_WAIT_MAX;
        })?;

        let partition = TopicPartition::new(naming.offset_syncs(), PartitionIndex(0));
        Ok(Self { session, partition, position: Position::Earliest, syncs: Syncs::default() })
    }

    /// Reads the syncs that have been committed since the last call.
    async fn catch_up(&mut self) -> Result<()> {
        self.session.command(Command::Assign { partition: self.partition.clone(), from: self.position });

        let end: Offset = loop {
            let next = timeout(READ_TIMEOUT, self.session.next()).await;
            let next = next.map_err(|_| Error::unavailable("its leader does not respond"))?;
            match next.map_err(|error| Side::Target.session_error(error))? {
                Completion::Fetched { records, .. } => {
                    for record in &records {
                        if let Some(key) = &record.key
                            && let Some(value) = &record.value
                        {
                            self.syncs.add(key, value);
                        }
                    }
                }
                Completion::ReachedEnd { offset, .. } => break offset,
                Completion::ConsumeFailed { error, .. } => return Err(Error::failed(error)),
                _ => {}
            }
        };

        self.position = Position::Offset(end);
        self.session.command(Command::Unassign(self.partition.clone()));
        Ok(())
    }
}

impl Translation {
    /// This translation, with the previous one's offset in the target if that is higher and still safe.
    pub fn following(self, previous: Option<Self>) -> Self {
        let safe = previous.filter(|previous| previous.target == self.target && previous.upstream <= self.upstream);
        Self { downstream: safe.map_or(self.downstream, |previous| previous.downstream.max(self.downstream)), ..self }
    }

    /// Whether this translation is committed in the place of the group's `current` offset in the target.
    pub fn replaces(self, current: Option<i64>, previous: Option<Self>) -> bool {
        let is_untouched = current == previous.map(|previous| previous.downstream);
        current < Some(self.downstream) || (current > Some(self.downstream) && is_untouched)
    }

    /// The translation as a source offset of the connector. Java's is always `{"offset": 0}`.
    pub fn stored(self) -> Object {
        let fields = [
            ("offset", json!(0)),
            ("upstream", json!(self.upstream)),
            ("downstream", json!(self.downstream)),
            ("topic_id", json!(format!("{:032x}", self.target.0))),
        ];
        fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    pub fn parse(stored: &Object) -> Option<Self> {
        let target = Uuid(u128::from_str_radix(stored.get("topic_id")?.as_str()?, 16).ok()?);
        Some(Self {
            upstream: stored.get("upstream")?.as_i64()?,
            downstream: stored.get("downstream")?.as_i64()?,
            target,
        })
    }
}
