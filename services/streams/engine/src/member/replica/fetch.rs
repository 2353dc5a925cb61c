//! What a replica reads: its task's inputs while it runs, and otherwise its changelogs.
//!
//! A *replica* is a member's local copy of one task's state. A *feed* is a partition of a changelog or global table
//! that a replica is restored from.
//!
//! Changelogs and repartitions are read from offset 0 and never from their earliest offset. Compaction leaves the log
//! start offset alone, so the brokers reject that fetch exactly if records were deleted.

use std::collections::BTreeMap;

use highwater_base::ids::Offset;
use highwater_base::time::Instant;
use highwater_client_machine::{ConsumeError, Event, Operation, Position, TopicPartition};
use highwater_wire::ErrorCode;
use highwater_wire::records::Record as Fetched;

use super::{Feed, OUT_OF_RANGE_TIMEOUT, Replica, Role};
use crate::context::Shared;
use crate::error::fail;
use crate::member::{Outbox, RETRY_PAUSE, Requests, Stats};
use crate::state::Shape;
use crate::task::Input;
use crate::topology::Graph;
use crate::{Bug, DropReason, Error, Fault, Remedy, Result, Settings};

impl Replica {
    /// Handles the result of a fetch.
    pub fn handle_fetch(
        &mut self,
        now: Instant,
        event: Event,
        graph: &Graph,
        settings: &Settings,
        stats: &mut Stats,
        out: &mut Outbox,
    ) -> Result<()> {
        match event {
            Event::Fetched { partition, records, .. } if self.assigned.contains_key(&partition) => {
                self.handle_records(&partition, records, graph, settings, stats)
            }
            Event::ReachedEnd { partition, offset } if self.assigned.contains_key(&partition) => {
                self.handle_end(&partition, offset.0);
                Ok(())
            }
            Event::ConsumeFailed { partition, error } if self.assigned.contains_key(&partition) => {
                self.handle_failure(now, &partition, &error, graph)?;
                stats.warn(now, "fetch", out, || format!("cannot read {partition}: {error}"));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Makes the client read what the role needs. An input is paused while much of it waits, as it does behind another.
    pub(super) fn review_partitions(
        &mut self,
        now: Instant,
        shared: Shared<'_>,
        buffer_bytes: usize,
        requests: &mut Requests,
    ) {
        let mut reading = Reading { assigned: &mut self.assigned, may_assign: self.retry_at <= now, requests };
        match &mut self.role {
            Role::Dormant => {}
            Role::Standby | Role::Pending | Role::Restoring => {
                for feed in &self.feeds {
                    reading.maybe_assign(&feed.partition, feed_position(feed, shared));
                }
            }
            Role::Running(task) => {
                for input in &mut task.inputs {
                    reading.maybe_assign(&input.partition, input_position(input, shared));
                    let is_full = input.bytes() > buffer_bytes;
                    input.has_overflowed |= is_full;
                    input.is_paused = is_full;
                    reading.set_paused(&input.partition, is_full);
                }
            }
        }
    }

    pub fn has_paused_input(&self) -> bool {
        self.assigned.values().any(|is_paused| *is_paused)
    }

    pub(super) fn unassign_all(&mut self, requests: &mut Requests) {
        for partition in std::mem::take(&mut self.assigned).into_keys() {
            requests.operations.push(Operation::Unassign(partition));
        }
    }

    fn handle_records(
        &mut self,
        partition: &TopicPartition,
        records: Vec<Fetched>,
        graph: &Graph,
        settings: &Settings,
        stats: &mut Stats,
    ) -> Result<()> {
        if let Role::Running(task) = &mut self.role {
            find_input(&mut task.inputs, partition).extend(records);
            return Ok(());
        }

        let feed = find_feed(&mut self.feeds, partition);
        for record in &records {
            if let Some(key) = &record.key {
                self.state.restore(feed.store, key, record.value.as_deref(), record.timestamp)?;
            } else {
                if graph.stores[feed.store].shape == Shape::Global && record.value.is_some() {
                    settings.check_keyless_global(&format!("offset {} of {partition}", record.offset))?;
                }
                *stats.dropped.entry((partition.topic.clone(), DropReason::NullKey)).or_default() += 1;
                stats.deviations.count_dropped(&partition.topic, DropReason::NullKey);
            }
            feed.position = record.offset + 1;
        }
        stats.restored += records.len() as u64;
        Ok(())
    }

    fn handle_end(&mut self, partition: &TopicPartition, end: i64) {
        if let Role::Running(task) = &mut self.role {
            if find_input(&mut task.inputs, partition).reach_end(end) {
                self.maybe_mark_dirty();
            }
            return;
        }

        let feed = find_feed(&mut self.feeds, partition);
        feed.position = end;
        feed.has_reached_end = true;
    }

    /// Unless it fails, the partition is assigned again after a pause.
    fn handle_failure(
        &mut self,
        now: Instant,
        partition: &TopicPartition,
        error: &ConsumeError,
        graph: &Graph,
    ) -> Result<()> {
        // Failures that are far apart have different causes.
        let is_repeated = now <= self.retry_at + OUT_OF_RANGE_TIMEOUT / 4;
        let since = self.failing_since.filter(|_| is_repeated).unwrap_or(now);
        let is_lasting = since + OUT_OF_RANGE_TIMEOUT <= now;
        self.failing_since = Some(since);
        self.retry_at = now + RETRY_PAUSE;
        self.assigned.remove(partition);

        let ConsumeError::OutOfRange(offset) = error else {
            if is_lasting || *error == ConsumeError::Refused(ErrorCode::TopicAuthorizationFailed) {
                fail!(Topic, "cannot read {partition}: {error}");
            }
            return Ok(());
        };
        let Role::Running(task) = &mut self.role else { return self.handle_feed_gap(partition, *offset, graph) };

        let input = find_input(&mut task.inputs, partition);
        if input.is_progress && !graph.is_queue(input.topic) {
            // The progress of an external topic may expire. Its records are then read in the order of their offsets.
            input.fetched = None;
        } else if is_lasting {
            return Err(deleted_records(input, error, graph));
        }
        Ok(())
    }

    /// A copy that its topic does not continue is rebuilt, which shows whether the topic has all of the state.
    fn handle_feed_gap(&mut self, partition: &TopicPartition, offset: Offset, graph: &Graph) -> Result<()> {
        let store = &graph.stores[find_feed(&mut self.feeds, partition).store];
        if offset == Offset(0) && store.shape != Shape::Global {
            let problem = format!("the first records of {partition} were deleted, with state of store {}", store.name);
            return Err(Error::diagnosed(Fault::ChangelogLost, Remedy::Reset, problem));
        }
        self.state.is_damaged.set(true);
        Ok(())
    }
}

/// Changes what the client reads for a replica.
struct Reading<'a> {
    assigned: &'a mut BTreeMap<TopicPartition, bool>,
    may_assign: bool,
    requests: &'a mut Requests,
}

impl Reading<'_> {
    fn maybe_assign(&mut self, partition: &TopicPartition, from: Position) {
        if self.may_assign && !self.assigned.contains_key(partition) {
            self.assigned.insert(partition.clone(), false);
            // This also ends the pause of an assignment that has failed.
            self.requests.operations.push(Operation::Unassign(partition.clone()));
            self.requests.operations.push(Operation::Assign { partition: partition.clone(), from });
        }
    }

    fn set_paused(&mut self, partition: &TopicPartition, is_paused: bool) {
        let Some(was_paused) = self.assigned.get_mut(partition) else { return };
        if std::mem::replace(was_paused, is_paused) != is_paused {
            let operation = if is_paused { Operation::Pause } else { Operation::Resume };
            self.requests.operations.push(operation(vec![partition.clone()]));
        }
    }
}

fn feed_position(feed: &Feed, shared: Shared<'_>) -> Position {
    let may_lack_start =
        shared.graph.stores[feed.store].shape == Shape::Global || shared.settings.has(Bug::NoChangelogChecks);
    if feed.position == 0 && may_lack_start { Position::Earliest } else { Position::Offset(Offset(feed.position)) }
}

fn input_position(input: &Input, shared: Shared<'_>) -> Position {
    match input.fetched {
        Some(offset) => Position::Offset(Offset(offset)),
        None if shared.graph.is_queue(input.topic) => Position::Offset(Offset(0)),
        None if input.is_stream(shared.graph) => stream_start(input, shared),
        None => Position::Earliest,
    }
}

/// All records of a partition that is newer than the application are read.
fn stream_start(input: &Input, Shared { layout, settings, .. }: Shared<'_>) -> Position {
    let TopicPartition { topic, index } = &input.partition;
    if let Some(start) = settings.start_offsets.get(topic) {
        let is_same_topic = start.topic_id.is_none_or(|id| id == layout.short_id(input.topic));
        let offset = start.offsets.get(index.0 as usize).filter(|_| is_same_topic);
        return offset.map_or(Position::Earliest, |offset| Position::Offset(Offset(*offset)));
    }

    let is_original = settings.first_partitions.get(topic).is_some_and(|count| index.0 < *count);
    if settings.starts_at_end && is_original { Position::Latest } else { Position::Earliest }
}

fn deleted_records(input: &Input, error: &ConsumeError, graph: &Graph) -> Error {
    let partition = &input.partition;
    let problem = format!("cannot read {partition}: {error}, so records were deleted before they were processed");
    if graph.is_queue(input.topic) {
        return Error::diagnosed(Fault::RepartitionLost, Remedy::Reset, problem);
    }
    let remedy = Remedy::SkipDeleted { topic: partition.topic.clone(), partition: partition.index.0 };
    Error::diagnosed(Fault::RecordsDeleted, remedy, problem)
}

fn find_input<'a>(inputs: &'a mut [Input], partition: &TopicPartition) -> &'a mut Input {
    inputs.iter_mut().find(|input| input.partition == *partition).expect("it was assigned for the task")
}

fn find_feed<'a>(feeds: &'a mut [Feed], partition: &TopicPartition) -> &'a mut Feed {
    feeds.iter_mut().find(|feed| feed.partition == *partition).expect("it was assigned for a store")
}
