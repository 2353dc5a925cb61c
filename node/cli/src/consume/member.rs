//! `consume --group`: a member that resumes from its group's offsets, and commits those of printed records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_base::ids::{Offset, TopicId};
use highwater_client::{Clock, Session};
use highwater_client_machine::{AutoCommit, Event, GroupConfig, Operation, Position, TopicPartition, Topics};
use tokio::time::Instant;

use crate::error::CliError;
use crate::topic::metadata;

pub(super) struct Member {
    group: String,
    topics: Vec<String>,
    /// The start position in a partition without a committed offset.
    from: Position,
    /// The partitions in which `from` has yet to become an offset.
    unresolved: BTreeSet<TopicPartition>,
    /// What `from` has become. It stands in for the commit of that offset, which an outage may prevent.
    starts: BTreeMap<TopicPartition, Offset>,
    /// The id with which each topic was first read, so that no commit reaches another topic of the same name.
    topic_ids: BTreeMap<String, TopicId>,
    auto_commit: AutoCommit,
    clock: Clock,
}

impl Member {
    /// Subscribes to the topics. The member ends when its group's requests have failed for `timeout`.
    pub fn join(session: &mut Session, group: &str, topics: Vec<String>, from: Position, timeout: Duration) -> Self {
        session.operate([Operation::Subscribe {
            group: GroupConfig::eager(group, timeout),
            topics: Topics::Named(topics.clone()),
        }]);
        Self {
            group: group.to_owned(),
            topics,
            from,
            unresolved: BTreeSet::new(),
            starts: BTreeMap::new(),
            topic_ids: BTreeMap::new(),
            auto_commit: AutoCommit::default(),
            clock: Clock::start(),
        }
    }

    /// When [`store`](Self::store) must be called next, even without offsets.
    pub fn commit_deadline(&self) -> Option<Instant> {
        self.auto_commit.poll_timeout().map(|at| self.clock.deadline(at))
    }

    /// Marks the records below these offsets as printed, and commits if that is due.
    pub fn store(&mut self, session: &mut Session, offsets: BTreeMap<TopicPartition, Offset>) {
        for (partition, next) in offsets {
            self.auto_commit.store(partition, next);
        }
        self.drive(session);
    }

    /// Gives up the revoked partitions, after a last commit.
    pub fn release(&mut self, session: &mut Session) {
        self.auto_commit.release();
        self.drive(session);
    }

    /// Takes note of an event, and starts reading newly assigned partitions.
    pub async fn handle_event(&mut self, session: &mut Session, event: Event) -> Result<Event, CliError> {
        let event = self.auto_commit.handle_event(event);
        match &event {
            Event::Assigned { partitions } => {
                self.check_topics(session, partitions).await?;
                self.unresolved.clear();
                for (partition, committed) in partitions {
                    let from = self.start_of(partition, *committed);
                    session.operate([Operation::Assign { partition: partition.clone(), from }]);
                }
            }
            Event::Fetched { partition, records, .. } if let Some(first) = records.first() => {
                self.note_topic(session, partition);
                self.note_start(partition, Offset(first.offset));
            }
            Event::ReachedEnd { partition, offset } => {
                self.note_topic(session, partition);
                self.note_start(partition, *offset);
            }
            _ => {}
        }
        self.drive(session);
        Ok(event)
    }

    /// Commits the stored offsets and leaves the group.
    pub async fn leave(mut self, session: &mut Session) -> Result<(), CliError> {
        session.operate([Operation::SuspendFetching(true)]);
        self.auto_commit.leave();
        loop {
            self.drive(session);
            if let Event::Left(outcome) = self.auto_commit.handle_event(session.next_event().await?) {
                return outcome.map_err(|error| CliError::member(&self.group, &error));
            }
        }
    }

    /// Where to read a newly assigned partition.
    fn start_of(&mut self, partition: &TopicPartition, committed: Option<Offset>) -> Position {
        if let Some(offset) = committed {
            return Position::Offset(offset);
        }
        if matches!(self.from, Position::Latest | Position::Timestamp(_)) {
            self.unresolved.insert(partition.clone());
        }
        self.starts.get(partition).map_or(self.from, |start| Position::Offset(*start))
    }

    fn note_topic(&mut self, session: &Session, partition: &TopicPartition) {
        if let Some(id) = session.position_topic_id(partition) {
            self.topic_ids.entry(partition.topic.clone()).or_insert(id);
        }
    }

    /// Commits where reading has begun. Otherwise the next assignment would begin at a later end, and skip records.
    fn note_start(&mut self, partition: &TopicPartition, start: Offset) {
        if self.unresolved.remove(partition) {
            self.starts.insert(partition.clone(), start);
            self.auto_commit.store(partition.clone(), start);
        }
    }

    /// Fails if a topic is missing from the assignment because it was deleted. The group would wait for it in silence.
    async fn check_topics(
        &self,
        session: &mut Session,
        assigned: &[(TopicPartition, Option<Offset>)],
    ) -> Result<(), CliError> {
        let is_assigned = |topic: &String| assigned.iter().any(|(partition, _)| partition.topic == *topic);
        if self.topics.iter().all(is_assigned) {
            return Ok(());
        }
        match metadata(session, Some(self.topics.clone())).await {
            Err(error @ CliError::NotFound(_)) => Err(error),
            // A member outlasts an outage, and reports it through its own requests.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn drive(&mut self, session: &mut Session) {
        match self.auto_commit.poll_operation(self.clock.mono()) {
            Some(Operation::CommitOffsets { id, offsets }) => {
                session.operate([Operation::CommitOffsetsById { id, offsets, topic_ids: self.topic_ids.clone() }]);
            }
            Some(operation) => session.operate([operation]),
            None => {}
        }
    }
}
