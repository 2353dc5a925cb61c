//! Commits outside transactions, and fetches of committed offsets.
//!
//! A stored offset is forgotten only when a commit of it has succeeded, so a commit that fails or is cancelled is
//! repeated by the next one.

use std::collections::BTreeMap;

use highwater_base::ids::{CommandId, Offset, TopicId};
use highwater_client_machine::{MemberError, Operation, Position, TopicPartition};
use highwater_wire::ErrorCode;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::partition::{Feed, Lookup, Validity};
use super::state::State;
use super::transaction::AbortReason;
use super::{member_error, not_assigned};
use crate::Error;

pub(super) type Offsets = BTreeMap<TopicPartition, Offset>;

/// The group's response to a call.
pub(super) type Response<T> = oneshot::Receiver<Result<T, MemberError>>;
pub(super) type Reply<T> = oneshot::Sender<Result<T, MemberError>>;

#[derive(Debug)]
pub(super) struct Commits {
    pending: BTreeMap<CommandId, (Offsets, Reply<()>)>,
    fetches: BTreeMap<CommandId, Reply<Offsets>>,
    auto_committed_at: Instant,
}

impl Commits {
    pub fn new(now: Instant) -> Self {
        Self { pending: BTreeMap::new(), fetches: BTreeMap::new(), auto_committed_at: now }
    }
}

impl State {
    /// Stores the offset after a record of the topic `topic_id`.
    pub fn store_offset(
        &mut self,
        name: &TopicPartition,
        offset: Offset,
        topic_id: Option<TopicId>,
    ) -> Result<(), Error> {
        if self.settings.stores_offsets {
            return Err(Error::Config("store_offset needs enable.auto.offset.store=false".to_owned()));
        }
        self.check_topic(name, topic_id)?;

        let partition = self.partitions.get_mut(name).ok_or_else(|| not_assigned(name))?;
        match topic_id {
            Some(topic_id) if partition.topic_id.is_none() => partition.unverified = Some((topic_id, offset)),
            _ => partition.store(Some(offset)),
        }
        Ok(())
    }

    /// Fails if a commit of the stored offsets would leave out records that the application has got, or pass some whose
    /// results were aborted.
    pub fn prepare_commit(&mut self) -> Result<(), Error> {
        self.check_group()?;
        self.follow_aborts();
        if !self.partitions_with_aborted_records().is_empty() {
            return Err(Error::Aborted(AbortReason::EarlierAbort.to_string()));
        }
        if self.membership.has_unseen_loss {
            return Err(member_error(MemberError::NotCommitted));
        }
        for (name, partition) in self.partitions.iter().filter(|(_, partition)| partition.uncommitted.is_some()) {
            if !self.membership.may_commit(partition) {
                return Err(not_assigned(name));
            }
            if partition.validity == Validity::Missing {
                return Err(Error::rejected(ErrorCode::UnknownTopicOrPartition, name, None));
            }
        }
        Ok(())
    }

    /// Commits the stored offsets that are valid.
    pub fn commit_stored(&mut self) -> Response<()> {
        let id = self.next_id();
        let mut offsets = Offsets::new();
        for (name, partition) in &mut self.partitions {
            let may_commit = partition.validity == Validity::Valid && self.membership.may_commit(partition);
            if let Some(offset) = partition.stored.filter(|_| may_commit) {
                partition.commit = Some(id);
                offsets.insert(name.clone(), offset);
            }
        }
        self.send_commit(id, offsets, None)
    }

    /// Commits the application's offsets. `topic_id` is known if they follow a record.
    pub fn commit_chosen(&mut self, offsets: Offsets, topic_id: Option<TopicId>) -> Result<Response<()>, Error> {
        self.check_group()?;
        if let Some((name, offset)) = offsets.iter().find(|(_, offset)| offset.0 < 0) {
            return Err(Error::Config(format!("cannot commit the negative offset {offset} for {name}")));
        }
        for (name, offset) in &offsets {
            self.check_topic(name, topic_id)?;
            if let Some(partition) = self.partitions.get_mut(name) {
                partition.note_chosen(*offset, self.settings.stores_offsets);
            }
        }

        let id = self.next_id();
        Ok(self.send_commit(id, offsets, topic_id))
    }

    pub fn maybe_auto_commit(&mut self, now: Instant) {
        let Some(interval) = self.settings.auto_commit_interval else { return };
        if self.commits.auto_committed_at + interval <= now && self.commits.pending.is_empty() {
            self.commits.auto_committed_at = now;
            self.commit_stored();
        }
    }

    pub fn handle_committed(&mut self, id: CommandId, outcome: Result<(), MemberError>) {
        let (offsets, reply) = self.commits.pending.remove(&id).expect("a commit ends once");
        if outcome.is_ok() {
            for (name, offset) in offsets {
                let Some(partition) = self.partitions.get_mut(&name) else { continue };
                partition.note_committed(offset);
                if partition.commit == Some(id) {
                    partition.store(None);
                }
            }
        }

        // Nobody waits for an automatic commit, or for a cancelled one.
        if let Err(Err(error)) = reply.send(outcome) {
            log::warn!("cannot commit offsets: {error}");
        }
    }

    pub fn fetch_committed(&mut self, name: TopicPartition) -> Result<Response<Offsets>, Error> {
        self.settings.require_group()?;
        let id = self.next_id();
        let (reply, response) = oneshot::channel();
        self.commits.fetches.insert(id, reply);
        self.operations.push(Operation::FetchOffsets { id, partitions: vec![name] });
        Ok(response)
    }

    pub fn handle_offsets(&mut self, id: CommandId, outcome: Result<Offsets, MemberError>) {
        if let Some(reply) = self.commits.fetches.remove(&id) {
            _ = reply.send(outcome);
            return;
        }
        let Some((name, lookup)) = self.find_lookup(id) else { return };
        self.partition_mut(&name).feed = Feed::Stopped;

        match (outcome.map(|offsets| offsets.get(&name).copied()), lookup) {
            (Ok(committed), Lookup::Start) => self.start(&name, committed),
            (Ok(committed), Lookup::Transaction { first, end }) => {
                let position = end.filter(|end| committed == Some(*end)).unwrap_or(first);
                self.read_from(&name, Position::Offset(position));
            }
            (Err(error @ MemberError::TimedOut(_)), _) if self.membership.is_in_group() => {
                log::warn!("still waiting for the committed offset of {name}: {error}");
                self.look_up(&name, lookup);
            }
            (Err(error), _) => self.report_failure(&name, &error),
        }
    }

    /// Fails the calls that wait, when the session is gone.
    pub fn abandon_commits(&mut self) {
        self.commits.pending.clear();
        self.commits.fetches.clear();
    }

    /// A member that was fenced must not go on committing from outside its group.
    fn check_group(&self) -> Result<(), Error> {
        self.settings.require_group()?;
        self.membership.rejection.clone().map_or(Ok(()), Err)
    }

    fn check_topic(&self, name: &TopicPartition, of_record: Option<TopicId>) -> Result<(), Error> {
        let current = self.partitions.get(name).and_then(|partition| partition.topic_id);
        if current.zip(of_record).is_some_and(|(current, of_record)| current != of_record) {
            return Err(Error::rejected(ErrorCode::UnknownTopicId, name, None));
        }
        Ok(())
    }

    fn find_lookup(&self, id: CommandId) -> Option<(TopicPartition, Lookup)> {
        self.partitions.iter().find_map(|(name, partition)| {
            let Feed::LookingUp(awaited, lookup) = partition.feed else { return None };
            (awaited == id).then(|| (name.clone(), lookup))
        })
    }

    fn send_commit(&mut self, id: CommandId, offsets: Offsets, of_record: Option<TopicId>) -> Response<()> {
        let (reply, response) = oneshot::channel();
        if offsets.is_empty() {
            _ = reply.send(Ok(()));
            return response;
        }

        let topic_id = |name: &TopicPartition| {
            Some((name.topic.clone(), of_record.or_else(|| self.partitions.get(name)?.topic_id)?))
        };
        let topic_ids = offsets.keys().filter_map(topic_id).collect();
        self.operations.push(Operation::CommitOffsetsById { id, offsets: offsets.clone(), topic_ids });
        self.commits.pending.insert(id, (offsets, reply));
        response
    }
}
