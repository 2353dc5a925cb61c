//! The checkpoint connector's task: it translates groups' offsets, writes checkpoints, and commits in the target.
//!
//! A *translation* maps a group's offset in the source cluster (*upstream*) to one in the copied partition of the
//! target cluster (*downstream*). A *checkpoint* is the record that publishes it. It is computed from *offset syncs*:
//! pairs of corresponding offsets, which the source connector writes to a compacted topic.
//!
//! Invariants:
//! * A translation goes back only if the group has gone back in the source, although syncs thin out with age.
//! * An offset in the target goes back only with such a translation, and only if the connector has committed it.
//! * A group is shown as ready only if its offsets are committed in the target, and it repeats nothing there.
//! * A group that has committed in the target has *moved*. Its offsets there are never overwritten.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::BrokerId;
use highwater_connect_api::{
    AclOperation, Context, Need, Pending, Result, Source, SourceBatch, SourceOffset, SourceOffsets, SourcePartition,
    TopicPartition, WarningKind, Warnings,
};
use serde_json::json;
use tokio::time::Instant;

use crate::cluster::{Cluster, Listing};
use crate::format;
use crate::groups::GroupOffsets;
use crate::naming::{Filter, Naming};
use crate::schedule::Schedule;
use crate::search::{Query, Search};
use crate::sync_reader::SyncReader;
use crate::translation::Translation;

/// How long searches are started for one group in one round.
const SEARCH_BUDGET: Duration = Duration::from_secs(5);

const HAS_MEMBERS: &str = "has members in the target or is a share group, so its offsets are not committed there";
const MOVED_EARLY: &str = "has moved, so its latest offsets in the source are not committed in the target. Delete the \
                           group in the cluster that it should not use.";

/// Translates the offsets of all selected groups, one group for each poll.
pub(crate) struct CheckpointTask {
    source: Cluster,
    target: Cluster,
    reader: SyncReader,
    search: Search,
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

/// The translation of one of a group's offsets in this round.
struct Step {
    partition: TopicPartition,
    key: SourcePartition,
    previous: Option<Translation>,
    next: Translation,
    metadata: String,
    query: Query,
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
            search: Search::new(context)?,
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
        for Step { partition, key, previous, next, metadata, .. } in steps {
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
        self.reader.catch_up().await?;

        let mut groups = self.source.groups().await?;
        groups.retain(|group, _| self.groups.selects(group));
        self.groups.check()?;
        self.warnings.retain(WarningKind::Other, |subject| {
            subject.strip_prefix("group ").is_none_or(|group| groups.contains_key(group))
        });
        Ok(Round { source, target, groups, log_starts: BTreeMap::new() })
    }

    /// Translates a group's offsets, and commits them in the target if that is wanted.
    async fn sync(&mut self, group: &str, coordinator: BrokerId) -> Result<Vec<Step>> {
        let mut offsets = self.source.offsets(group, Some(coordinator), &self.round.source).await?;
        offsets.retain(|source, _| self.topics.selects(&source.topic) && !self.naming.is_excluded(&source.topic));
        self.topics.check()?;

        let copies = offsets.keys().map(|partition| self.copy_of(partition));
        let unknown: BTreeSet<_> = copies.filter(|copy| !self.round.log_starts.contains_key(copy)).collect();
        for copy in unknown.iter().filter(|copy| self.round.target.topics.contains_key(&copy.topic)) {
            self.target.permit.require(Need::topic(AclOperation::Describe, &copy.topic)).await?;
        }
        let log_starts = self.target.log_starts(&self.round.target, unknown.iter()).await?;
        self.round.log_starts.extend(log_starts);

        let mut steps: Vec<_> =
            offsets.into_iter().filter_map(|(source, offset)| self.step(group, &source, offset)).collect();
        if self.commits && !steps.is_empty() {
            let subject = format!("group {group}");
            match self.update_target(group, &mut steps).await? {
                Some(problem) => self.warnings.raise(WarningKind::Other, &subject, format_args!("{subject} {problem}")),
                None => self.warnings.clear(WarningKind::Other, &subject),
            }
        }
        Ok(steps)
    }

    /// Commits the translations unless the group has moved. Returns a warning about the group, if there is one.
    async fn update_target(&mut self, group: &str, steps: &mut [Step]) -> Result<Option<String>> {
        let obstacle = self.refine(steps).await?;
        let committed = self.target.offsets(group, None, &self.round.target).await?;
        let current = |step: &Step| committed.get(&step.partition).map(|(offset, _)| *offset);

        // A group returns to the source by committing there, once its offsets in the target are deleted.
        let differs = steps.iter().any(Step::differs_from_handover);
        let has_returned = differs && committed.is_empty();
        let is_foreign = |step: &Step| current(step).is_some_and(|offset| step.next.is_foreign(offset));
        let has_moved = !has_returned && steps.iter().any(|step| step.next.has_moved || is_foreign(step));

        let mut due = GroupOffsets::new();
        for step in steps.iter().filter(|step| step.next.replaces(current(step))) {
            due.insert(step.partition.clone(), (step.next.downstream, step.metadata.clone()));
        }
        let is_accepted = !has_moved && (due.is_empty() || self.target.commit(group, &due, &self.round.target).await?);

        for step in steps {
            step.next.has_moved = has_moved;
            if has_moved {
                step.next.reached = step.handover();
            } else if current(step) == Some(step.next.downstream) || (is_accepted && due.contains_key(&step.partition))
            {
                step.next.committed = Some(step.next.downstream);
            } else {
                step.next.reached = -1;
            }
        }

        Ok(if has_moved {
            differs.then(|| MOVED_EARLY.to_owned())
        } else if is_accepted {
            obstacle
        } else {
            Some(HAS_MEMBERS.to_owned())
        })
    }

    /// Makes the translations of offsets that stand still exact. Returns a warning if that fails for one.
    async fn refine(&mut self, steps: &mut [Step]) -> Result<Option<String>> {
        let deadline = Instant::now() + SEARCH_BUDGET;
        let mut obstacle = None;

        for step in steps.iter_mut().filter(|step| step.needs_search() && Instant::now() < deadline) {
            self.target.permit.require(Need::topic(AclOperation::Read, &step.partition.topic)).await?;
            match self.search.find(&step.query, &step.partition).await {
                Ok(offset) => {
                    step.next.downstream = step.next.downstream.max(offset);
                    step.next.reached = step.next.upstream;
                }
                Err(error) => obstacle = Some(format!("may repeat records of {} if it moves: {error}", step.partition)),
            }
        }
        Ok(obstacle)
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

        let interval = self.reader.syncs.interval(source, upstream, target);
        // Without commits no group is moved, so there is no readiness to show.
        let reached = if interval.is_dense || !self.commits { upstream } else { interval.source_start };
        let mut next = Translation { upstream, downstream, target, reached, ..Default::default() }.following(previous);
        if next.committed.is_none() && !next.has_moved {
            next.reached = reached;
        }

        let is_truncated = log_start > interval.target_start;
        let query = Query { source: source.clone(), upstream, interval, is_truncated };
        Some(Step { partition, key, previous, next, metadata, query })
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

impl Step {
    /// Whether the translation is inexact, and the group may be waiting to move.
    fn needs_search(&self) -> bool {
        let stands_still = self.previous.is_none_or(|previous| previous.upstream == self.next.upstream);
        stands_still && !self.next.is_exact() && !self.next.has_moved
    }

    /// The source offset with which the group has moved. If none is known, it is the current one.
    fn handover(&self) -> i64 {
        self.previous.map(|previous| previous.reached).filter(|reached| *reached >= 0).unwrap_or(self.next.upstream)
    }

    fn differs_from_handover(&self) -> bool {
        self.handover() != self.next.upstream
    }
}
