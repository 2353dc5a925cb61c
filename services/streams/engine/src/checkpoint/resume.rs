//! Decides where a task continues, from the group's offsets and the checkpoint log.
//!
//! Invariants:
//! * An offset is used only in the topic that it was read from.
//! * No record reaches a store that already includes it.
//! * A task continues only if the changelogs and repartitions of its last commit still exist. It starts over only if
//!   none of them does.
//!
//! A *checkpoint* is the metadata that a task commits with its offsets: stream times, changelog ends and topic ids. The
//! *checkpoint log* is a compacted topic with a copy of each task's last commit. *Tick* and *progress* topics carry
//! time instead of data. A *queue* is a repartition topic or its progress topic.

use std::collections::BTreeMap;

use super::{Checkpoint, Committed, LoggedCommit};
use crate::context::Shared;
use crate::description::check_store;
use crate::layout::TaskId;
use crate::topology::{SubTopology, TopicId};
use crate::{Bug, Error, Fault, Remedy, Result};

/// What the group has for one input of a task.
pub(crate) struct GroupOffset {
    pub offset: i64,
    /// `None` if a tool has set the offset.
    pub checkpoint: Option<Checkpoint>,
}

/// All that is known about a task's past.
pub(crate) struct Resumption<'a> {
    pub shared: Shared<'a>,
    pub task: TaskId,
    pub offsets: BTreeMap<TopicId, GroupOffset>,
    /// The logged commits with the task's partition number, the newest first.
    pub log: &'a [LoggedCommit],
}

/// What has happened to an input since the task's last commit.
#[derive(Clone, Copy)]
enum Change {
    /// Nothing: the offset is the task's own.
    Intact,
    /// No commit is known.
    Unknown,
    /// It is another topic of the same name.
    Recreated,
    /// The offset is gone.
    Lost { logged: i64 },
    /// A tool has set the offset.
    Set { logged: i64, offset: i64 },
}

impl Resumption<'_> {
    /// Whether the group's offsets leave anything open. After an ordinary stop or crash they do not.
    pub fn needs_log(&self) -> bool {
        let Shared { graph, layout, settings, .. } = self.shared;
        let is_complete = |checkpoint: &Checkpoint| {
            let has_store = |store: &usize| checkpoint.stores.contains_key(&graph.stores[*store].name);
            !checkpoint.topics.is_empty() && self.part().stores.iter().all(has_store)
        };
        let is_known = |topic| {
            let is_progress = self.part().progress.contains(&topic);
            self.own_checkpoint(topic).is_some_and(|checkpoint| is_progress || is_complete(checkpoint))
        };
        graph.checkpoint_log.is_some()
            && !settings.has(Bug::NoCheckpointLog)
            && !layout.inputs(graph, self.task).all(is_known)
    }

    /// The commit to continue from. Adds a warning for each change from outside that it accepts.
    pub fn decide(&self, warnings: &mut Vec<String>) -> Result<Committed> {
        if self.starts_over() {
            warnings.push(format!("task {} starts over, since its offsets and its state were reset", self.task));
            let mut positions: BTreeMap<_, _> =
                self.offsets.iter().map(|(topic, found)| (*topic, found.offset)).collect();
            // A reset by hand may leave a progress topic, whose start is purged.
            for topic in self.part().progress.iter().filter(|topic| self.shared.graph.is_queue(**topic)) {
                positions.extend(self.time_position(*topic).map(|offset| (*topic, offset)));
            }
            return Ok(Committed { positions, checkpoint: None });
        }

        let mut checkpoint = self.merged_checkpoint();
        if let Some(checkpoint) = &mut checkpoint {
            self.check_stores(checkpoint)?;
            self.check_repartitions(checkpoint)?;
            self.check_outputs(checkpoint)?;
        }

        let mut positions = BTreeMap::new();
        for topic in self.shared.layout.inputs(self.shared.graph, self.task) {
            let position =
                if self.is_source(topic) { self.source_position(topic, warnings)? } else { self.time_position(topic) };
            positions.extend(position.map(|offset| (topic, offset)));
        }
        Ok(Committed { positions, checkpoint })
    }

    /// Whether all inputs were set back, and all that was computed from them is deleted.
    fn starts_over(&self) -> bool {
        let Shared { graph, layout, .. } = self.shared;
        let is_set_back = |topic| match self.change(topic) {
            Change::Intact => false,
            Change::Unknown | Change::Lost { .. } => true,
            Change::Recreated => self.own_checkpoint(topic).is_none(),
            Change::Set { logged, offset } => offset < logged || logged == 0,
        };

        let commits = graph.inputs(self.part()).filter_map(|topic| self.logged(topic));
        let dependents: Vec<_> = commits.flat_map(|commit| &commit.dependents).copied().collect();
        let has_survivor = (0..graph.topics.len()).any(|topic| dependents.contains(&layout.short_id(topic)));
        !dependents.is_empty() && !has_survivor && graph.inputs(self.part()).all(is_set_back)
    }

    /// The offsets' own metadata takes precedence over the log.
    fn merged_checkpoint(&self) -> Option<Checkpoint> {
        let Shared { graph, layout, .. } = self.shared;
        let own = graph.inputs(self.part()).filter_map(|topic| self.own_checkpoint(topic));
        let logged = graph.inputs(self.part()).filter_map(|topic| Some(&self.logged(topic)?.checkpoint));
        let mut checkpoints = own.chain(logged);

        let mut merged = checkpoints.next()?.clone();
        for checkpoint in checkpoints {
            merged.absorb(checkpoint);
        }

        // A store comes from another sub-topology when the repartition before it is removed.
        for spec in self.part().stores.iter().map(|store| &graph.stores[*store]) {
            let mark = self.log.iter().find_map(|commit| commit.checkpoint.stores.get(&spec.name));
            if let Some(mark) = mark.filter(|mark| mark.topic == layout.short_id(spec.topic)) {
                merged.stores.entry(spec.name.clone()).or_insert_with(|| mark.clone());
            }
        }
        Some(merged)
    }

    fn check_stores(&self, checkpoint: &mut Checkpoint) -> Result<()> {
        let Shared { graph, layout, settings, .. } = self.shared;
        for store in &self.part().stores {
            let spec = &graph.stores[*store];
            let Some(mark) = checkpoint.stores.get_mut(&spec.name) else { continue };

            check_store(&spec.name, &mark.kind, Some(&spec.signature))?;
            if let Some((old, new)) = mark.types.as_ref().zip(graph.store_types.get(store)) {
                check_store(&spec.name, old, Some(new))?;
            }

            if mark.topic != layout.short_id(spec.topic) {
                let changelog = &layout.names[spec.topic];
                let problem = format!("topic {changelog} was deleted with the state of store {}", spec.name);
                return Err(Error::diagnosed(Fault::ChangelogLost, Remedy::Reset, problem));
            }
            if settings.has(Bug::NoTailRestored) {
                mark.end = 0;
            }
        }
        Ok(())
    }

    /// The writer checks a repartition too, since its reader may never have committed.
    fn check_repartitions(&self, checkpoint: &Checkpoint) -> Result<()> {
        let Shared { graph, layout, .. } = self.shared;
        for topic in graph.queues_of(self.part()) {
            if self.is_recreated(topic, checkpoint) {
                let problem = format!("topic {} was deleted, with any records that were not read", layout.names[topic]);
                return Err(Error::diagnosed(Fault::RepartitionLost, Remedy::Reset, problem));
            }
        }
        Ok(())
    }

    fn check_outputs(&self, checkpoint: &Checkpoint) -> Result<()> {
        let Shared { graph, layout, settings, .. } = self.shared;
        for topic in &graph.table_outputs {
            if self.is_recreated(*topic, checkpoint) && !settings.has(Bug::OutputsByName) {
                let problem =
                    format!("topic {} was deleted and created again, and lacks the earlier rows", layout.names[*topic]);
                return Err(Error::diagnosed(Fault::OutputLost, Remedy::Reset, problem));
            }
        }
        Ok(())
    }

    /// The position in a topic whose records the operators process.
    fn source_position(&self, topic: TopicId, warnings: &mut Vec<String>) -> Result<Option<i64>> {
        let partition = self.shared.layout.partition(topic, self.task.partition);
        let found = self.offsets.get(&topic);

        match self.change(topic) {
            Change::Intact | Change::Unknown => Ok(found.map(|found| found.offset)),
            Change::Recreated => {
                // The brokers drop a topic's offsets with it, so one that a tool has set is meant for the new topic.
                let offset = found.filter(|found| found.checkpoint.is_none()).map_or(0, |found| found.offset);
                warnings.push(format!("{partition} was created again, and is read from offset {offset}"));
                Ok(Some(offset))
            }
            Change::Lost { logged } => {
                let problem = format!(
                    "the group has no committed offsets for {partition}, which was processed up to offset {logged}{}",
                    self.double_count().unwrap_or_default()
                );
                Err(Error::diagnosed(Fault::OffsetsLost, Remedy::RestoreOffsets, problem))
            }
            Change::Set { logged, offset } => {
                let change = format!("the group's offset in {partition} was set from {logged} to {offset}");
                if let Some(consequence) = self.double_count().filter(|_| offset < logged) {
                    return Err(Error::diagnosed(Fault::OffsetsRewound, Remedy::RestoreOffsets, change + &consequence));
                }
                if offset != logged {
                    let effect = if offset < logged { "processed again" } else { "skipped" };
                    warnings.push(format!("{change}: the records in between are {effect}"));
                }
                Ok(Some(offset))
            }
        }
    }

    /// The position in ticks or progress, which decide only when a record is processed.
    fn time_position(&self, topic: TopicId) -> Option<i64> {
        match self.change(topic) {
            Change::Set { logged, .. } if self.shared.graph.is_queue(topic) => Some(logged),
            Change::Intact | Change::Unknown | Change::Set { .. } => self.offsets.get(&topic).map(|found| found.offset),
            Change::Lost { logged } => Some(logged),
            Change::Recreated => None,
        }
    }

    fn change(&self, topic: TopicId) -> Change {
        let own = self.own_checkpoint(topic);
        let logged = self.logged(topic);
        let with_ids = own.filter(|own| !own.topics.is_empty()).or(logged.map(|commit| &commit.checkpoint));
        if with_ids.is_some_and(|checkpoint| self.is_recreated(topic, checkpoint)) {
            return if self.shared.settings.has(Bug::OffsetsByName) { Change::Unknown } else { Change::Recreated };
        }
        if own.is_some() {
            return Change::Intact;
        }

        let Some(commit) = logged else { return Change::Unknown };
        let logged = commit.offsets[&*self.shared.layout.names[topic]];
        match self.offsets.get(&topic) {
            Some(found) => Change::Set { logged, offset: found.offset },
            None => Change::Lost { logged },
        }
    }

    /// The end of a message about repeated records, if they would reach a store.
    fn double_count(&self) -> Option<String> {
        let graph = self.shared.graph;
        let mut stores = graph.downstream_of(self.task.part).flat_map(|part| &part.stores);
        let store = stores.find(|store| !graph.is_buffer(**store))?;
        Some(format!("; store {} has state, and would count records twice", graph.stores[*store].name))
    }

    fn is_recreated(&self, topic: TopicId, checkpoint: &Checkpoint) -> bool {
        let layout = self.shared.layout;
        checkpoint.topics.get(&*layout.names[topic]).is_some_and(|id| *id != layout.short_id(topic))
    }

    fn is_source(&self, topic: TopicId) -> bool {
        self.shared.graph.inputs(self.part()).any(|input| input == topic)
    }

    fn own_checkpoint(&self, topic: TopicId) -> Option<&Checkpoint> {
        self.offsets.get(&topic)?.checkpoint.as_ref()
    }

    fn logged(&self, topic: TopicId) -> Option<&LoggedCommit> {
        self.log.iter().find(|commit| commit.offsets.contains_key(&*self.shared.layout.names[topic]))
    }

    fn part(&self) -> &SubTopology {
        &self.shared.graph.parts[self.task.part]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use super::*;
    use crate::layout::Layout;
    use crate::state::Clock;
    use crate::{Builder, Settings, Stream, Windows};

    const TASK: TaskId = TaskId { part: 0, partition: 0 };
    const INPUT: TopicId = 0;
    const TIME: Option<i64> = Some(5000);

    type Application = fn(&Builder, Stream<String, String>);
    const COUNT: Application = |_, input| _ = input.group_by_key().count("counts");
    const REGROUP: Application = |_, input| _ = input.group_by(|_, value| value.clone()).count("counts");
    const SHUFFLE: Application = |_, input| input.repartition("shuffle", None).to("out");

    enum Offset {
        Intact,
        SetTo(i64),
        Deleted,
    }

    /// The first task commits offset 100. Then the topics that end in one of `recreated` get new ids, and the offset
    /// changes. Returns the offset and the stream time that the task continues with.
    fn resume(
        application: Application,
        recreated: &[&str],
        offset: Offset,
    ) -> Result<(Option<i64>, Option<i64>), Fault> {
        let builder = Builder::new();
        application(&builder, builder.stream("input"));
        let graph = &*builder.build().unwrap().0;
        let settings = &Settings::parse(&[("application.id".into(), "app".into())].into()).unwrap();
        let mut layout = Layout::plan(graph, Layout::names(graph, "app"), &vec![Some(1); graph.topics.len()]).unwrap();
        layout.ids = (1..).take(graph.topics.len()).collect();

        let shared = Shared { graph, layout: &layout, settings, globals: None };
        let stores = graph.parts[0].stores.iter().map(|store| (*store, 10, Clock::NEW));
        let checkpoint = TIME.map(|time| Checkpoint::new(shared, TASK, time, stores));
        let committed = Committed { positions: [(INPUT, 100)].into(), checkpoint };
        let record = LoggedCommit::record(shared, TASK, &committed, &BTreeSet::new()).unwrap();

        let mut later = layout.clone();
        for suffix in recreated {
            later.ids[layout.names.iter().position(|name| name.ends_with(suffix)).unwrap()] += 100;
        }
        let offsets = match offset {
            Offset::Intact => [(INPUT, GroupOffset { offset: 100, checkpoint: committed.checkpoint })].into(),
            Offset::SetTo(offset) => [(INPUT, GroupOffset { offset, checkpoint: None })].into(),
            Offset::Deleted => BTreeMap::new(),
        };

        let log = &[LoggedCommit::parse(&record.value.unwrap()).unwrap()];
        let resumption = Resumption { shared: Shared { layout: &later, ..shared }, task: TASK, offsets, log };
        assert_eq!(resumption.needs_log(), !matches!(offset, Offset::Intact));
        let resumed = resumption.decide(&mut Vec::new()).map_err(|error| error.fault().unwrap())?;
        Ok((resumed.positions.get(&INPUT).copied(), resumed.checkpoint.map(|checkpoint| checkpoint.time)))
    }

    #[test]
    fn the_clocks_survive_offsets_that_a_tool_has_set() {
        assert_eq!(resume(COUNT, &[], Offset::SetTo(100)), Ok((Some(100), TIME)));
        assert_eq!(resume(COUNT, &[], Offset::SetTo(150)), Ok((Some(150), TIME)));
    }

    #[test]
    fn records_are_repeated_only_if_they_reach_no_store() {
        assert_eq!(resume(COUNT, &[], Offset::SetTo(99)), Err(Fault::OffsetsRewound));
        assert_eq!(resume(REGROUP, &[], Offset::SetTo(0)), Err(Fault::OffsetsRewound));
        assert_eq!(resume(REGROUP, &[], Offset::Deleted), Err(Fault::OffsetsLost));
        assert_eq!(resume(SHUFFLE, &[], Offset::SetTo(0)), Ok((Some(0), TIME)));
    }

    #[test]
    fn a_recreated_input_is_read_from_its_start_unless_a_tool_has_set_its_offset() {
        assert_eq!(resume(COUNT, &["input"], Offset::Deleted), Ok((Some(0), TIME)));
        assert_eq!(resume(COUNT, &["input"], Offset::Intact), Ok((Some(0), TIME)));
        assert_eq!(resume(COUNT, &["input"], Offset::SetTo(7)), Ok((Some(7), TIME)));
    }

    #[test]
    fn a_task_starts_over_only_if_its_offsets_and_all_that_depends_on_them_are_gone() {
        assert_eq!(resume(COUNT, &["changelog"], Offset::SetTo(0)), Ok((Some(0), None)));
        assert_eq!(resume(REGROUP, &["changelog", "repartition"], Offset::Deleted), Ok((None, None)));

        assert_eq!(resume(COUNT, &["changelog"], Offset::Intact), Err(Fault::ChangelogLost));
        assert_eq!(resume(COUNT, &["changelog"], Offset::SetTo(100)), Err(Fault::ChangelogLost));
        assert_eq!(resume(REGROUP, &["changelog"], Offset::Deleted), Err(Fault::OffsetsLost));
        assert_eq!(resume(REGROUP, &["changelog", "repartition"], Offset::Intact), Err(Fault::RepartitionLost));
    }

    /// Regression: the query went on, and its table had only the keys that changed afterwards.
    #[test]
    fn a_task_notices_the_loss_of_the_table_that_it_has_written() {
        let table: Application = |builder, input| {
            builder.require_same_output("out");
            input.group_by_key().count("counts").to("out");
        };
        assert_eq!(resume(table, &[], Offset::Intact), Ok((Some(100), TIME)));
        assert_eq!(resume(table, &["out"], Offset::Intact), Err(Fault::OutputLost));
        assert_eq!(resume(table, &["out", "changelog"], Offset::Deleted), Ok((None, None)));
        assert_eq!(resume(SHUFFLE, &["out"], Offset::Intact), Ok((Some(100), TIME)));
    }

    /// Regression: no sink writes that topic, so only its reader recorded its id. It was replaced before the reader's
    /// first commit, and the reports in it were lost without an error.
    #[test]
    fn any_task_notices_the_loss_of_the_topic_for_dropped_records() {
        let reporting: Application = |builder, input| {
            input.to("out");
            builder.dropped().to("dropped");
        };
        assert_eq!(resume(reporting, &[], Offset::Intact), Ok((Some(100), TIME)));
        assert_eq!(resume(reporting, &["dropped-repartition"], Offset::Intact), Err(Fault::RepartitionLost));
    }

    /// Regression: the reader went on without the lost reports, and would have processed records out of time order.
    #[test]
    fn a_writer_notices_the_loss_of_its_progress_topic() {
        let windowed: Application = |_, input| {
            let windows = Windows::tumbling(Duration::from_secs(1));
            input.repartition("shuffle", None).group_by_key().windowed_by(windows).count("counts");
        };
        assert_eq!(resume(windowed, &[], Offset::Intact), Ok((Some(100), TIME)));
        assert_eq!(resume(windowed, &["repartition-progress"], Offset::Intact), Err(Fault::RepartitionLost));
    }
}
