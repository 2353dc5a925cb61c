//! Where a consumer reads: assigning, seeking, pausing and resetting.

use highwater_base::ids::Offset;
use highwater_base::time::WallMs;
use highwater_client_machine::{ConsumeError, Operation, Position, TopicPartition};

use super::SeekTo;
use super::partition::{Feed, Lookup, Validity};
use super::state::State;
use crate::Error;
use crate::typed::aborts::AbortCount;

impl State {
    /// Moves a partition for the application, and adds it unless the group assigns its topic.
    pub fn seek(&mut self, name: TopicPartition, to: SeekTo) -> Result<(), Error> {
        if to == SeekTo::Committed {
            self.settings.require_group()?;
        }
        if !self.partitions.contains_key(&name) && self.membership.covers(&name.topic) {
            return self.membership.defer_seek(name, to);
        }

        // Whoever seeks after an abort has decided which records to process again.
        let partition = self.partitions.entry(name.clone()).or_default();
        if let Some(uncommitted) = &mut partition.uncommitted {
            uncommitted.since = AbortCount::now();
        }
        self.go_to(&name, to);
        Ok(())
    }

    pub fn go_to(&mut self, name: &TopicPartition, to: SeekTo) {
        self.partition_mut(name).is_sought = true;
        match to {
            SeekTo::Beginning => self.read_from(name, Position::Earliest),
            SeekTo::End => self.read_from(name, Position::Latest),
            SeekTo::Timestamp(millis) => self.read_from(name, Position::Timestamp(WallMs(millis.max(0)))),
            SeekTo::Committed => self.look_up(name, Lookup::Start),
            SeekTo::Offset(offset) => {
                self.read_from(name, Position::Offset(Offset(offset)));
                if self.settings.stores_offsets && offset >= 0 {
                    self.partition_mut(name).store(Some(Offset(offset)));
                }
            }
        }
    }

    /// Adopts the positions that the session has looked up. No event reports them while a partition is not fetched.
    pub fn adopt_positions(&mut self, position: impl Fn(&TopicPartition) -> Option<Offset>) {
        for (name, partition) in self.partitions.iter_mut().filter(|(_, partition)| partition.awaits_position()) {
            if let Some(position) = position(name) {
                partition.move_to(position, self.settings.stores_offsets);
            }
        }
    }

    /// Whether the offset of one of the application's seeks is not known yet.
    pub fn has_pending_seek(&self) -> bool {
        self.partitions.values().any(|partition| partition.is_sought && partition.awaits_position())
    }

    /// Starts at the group's offset, or without one as `auto.offset.reset` says.
    pub fn start(&mut self, name: &TopicPartition, committed: Option<Offset>) {
        if let Some(from) = committed.map(Position::Offset).or(self.settings.reset) {
            return self.read_from(name, from);
        }
        let reason = format!("{name} has no committed offset, and auto.offset.reset is none");
        self.notices.push_back(Err(Error::Config(reason)));
    }

    /// Sets the position, and forgets the offset to commit.
    pub fn read_from(&mut self, name: &TopicPartition, from: Position) {
        self.discard(name);
        let partition = self.partition_mut(name);
        partition.store(None);
        partition.position = if let Position::Offset(offset) = from { Some(offset) } else { None };
        if partition.validity == Validity::OutOfRange {
            partition.forget_topic();
        }
        self.fetch_from(name, from);
    }

    /// Stops a partition until the group's offset is known.
    pub fn look_up(&mut self, name: &TopicPartition, lookup: Lookup) {
        self.discard(name);
        let id = self.next_id();
        let partition = self.partition_mut(name);
        partition.store(None);
        partition.position = None;
        if partition.feed != Feed::Revoked {
            partition.feed = Feed::LookingUp(id, lookup);
            self.operations.push(Operation::Pause(vec![name.clone()]));
            self.operations.push(Operation::FetchOffsets { id, partitions: vec![name.clone()] });
        }
    }

    /// Applies `auto.offset.reset`. The session does not, because the offset to commit is void too.
    pub fn reset(&mut self, name: &TopicPartition, offset: Offset) {
        let Some(from) = self.settings.reset else {
            return self.report_failure(name, &ConsumeError::OutOfRange(offset));
        };
        log::warn!("offset {offset} of {name} is out of range or of a deleted topic; applying auto.offset.reset");
        self.read_from(name, from);
    }

    /// Goes back to the `end` at which a restore has truncated the log, since later offsets have other records now.
    pub fn rewind_to_restored(&mut self, name: &TopicPartition, end: Offset) {
        let Some(partition) = self.partitions.get_mut(name).filter(|partition| partition.feed == Feed::Reading) else {
            return;
        };
        let former = partition.position.unwrap_or(end);
        let position = former.min(end);
        let stored = if self.settings.stores_offsets { Some(position) } else { partition.stored.min(Some(end)) };
        if let Some(uncommitted) = &mut partition.uncommitted {
            uncommitted.first = uncommitted.first.min(end);
        }
        self.read_from(name, Position::Offset(position));
        self.partition_mut(name).store(stored);

        if position < former {
            let notice = format!(
                "the cluster was restored or had an unclean election, so {name} goes back from offset {former} to {end}"
            );
            log::warn!("{notice}");
            if self.settings.reset.is_none() {
                self.notices.push_back(Err(Error::Unavailable(notice)));
            }
        }
    }

    pub fn pause(&mut self, name: &TopicPartition) {
        if !self.paused.insert(name.clone()) {
            return;
        }
        self.discard_records(name);
        if self.is_fetched(name) {
            self.refetch(name);
        }
    }

    pub fn resume(&mut self, name: TopicPartition) {
        if self.paused.remove(&name) && self.is_fetched(&name) {
            self.operations.push(Operation::Resume(vec![name]));
        }
    }

    /// Returns the session to the application's position.
    pub fn refetch(&mut self, name: &TopicPartition) {
        self.discard_records(name);
        let partition = &self.partitions[name];
        let from = partition.position.map(Position::Offset).or(partition.start);
        self.fetch_from(name, from.expect("the partition has been fetched before"));
    }

    fn is_fetched(&self, name: &TopicPartition) -> bool {
        self.partitions.get(name).is_some_and(|partition| matches!(partition.feed, Feed::Seeking | Feed::Reading))
    }

    fn fetch_from(&mut self, name: &TopicPartition, from: Position) {
        let partition = self.partition_mut(name);
        if partition.feed == Feed::Revoked {
            return;
        }
        partition.feed = Feed::Seeking;
        partition.start = Some(from);

        let flow = if self.paused.contains(name) { Operation::Pause } else { Operation::Resume };
        self.operations.push(flow(vec![name.clone()]));
        self.operations.push(Operation::Assign { partition: name.clone(), from });
    }
}
