//! The records of one topic that are not acknowledged yet, and the choice of their partitions.

use std::collections::VecDeque;

use highwater_base::ids::{CommandId, PartitionIndex};

use super::partition::PartitionQueue;
use super::partition_count::PartitionCount;
use super::records::Pending;
use super::{Settled, fail};
use crate::boundary::ProduceErrorReason;
use crate::config::ProducerConfig;
use crate::metadata::Metadata;
use crate::random::Random;

#[derive(Debug, Default)]
pub(super) struct TopicQueue {
    /// The records that wait for the number of partitions.
    pub unplaced: VecDeque<(Option<PartitionIndex>, Pending)>,
    /// Where records without a key go until the batch there is full.
    sticky: Option<usize>,
    /// Never shrinks: a partition beyond `count` may have batches in flight, and needs its sequence if it returns.
    pub partitions: Vec<PartitionQueue>,
    count: PartitionCount,
}

impl TopicQueue {
    pub fn has_records(&self) -> bool {
        !self.unplaced.is_empty() || !self.partitions.iter().all(PartitionQueue::is_empty)
    }

    /// The number of partitions that take records; 0 before the first metadata.
    #[inline]
    pub fn partition_count(&self) -> usize {
        self.count.current()
    }

    /// Updates the partition count from the metadata of this topic, which is called `name`.
    pub fn apply_metadata(&mut self, name: &str, metadata: &Metadata) {
        if let Some(Ok(count)) = metadata.partition_count(name) {
            if self.count.apply(metadata.topic_id(name), count) {
                self.partitions.iter_mut().for_each(PartitionQueue::mark_misplaced);
            }
            self.partitions.resize_with(count.max(self.partitions.len()), PartitionQueue::default);
        }
    }

    /// Whether a record needs a partition beyond the known ones.
    pub fn lacks(&self, wish: Option<PartitionIndex>) -> bool {
        usize::try_from(wish.unwrap_or_default().0).is_ok_and(|index| index >= self.partition_count())
    }

    /// The queue of the partition that a record names, unless that is unknown or earlier records wait for metadata.
    #[inline]
    pub fn ready_queue(&mut self, wish: Option<PartitionIndex>) -> Option<&mut PartitionQueue> {
        let index = usize::try_from(wish?.0).ok().filter(|index| *index < self.partition_count())?;
        self.partitions.get_mut(index).filter(|_| self.unplaced.is_empty())
    }

    /// Puts a record into its partition's queue.
    ///
    /// # Errors
    /// The record's id and size, if there is no such partition.
    pub fn place(
        &mut self,
        wish: Option<PartitionIndex>,
        pending: Pending,
        config: &ProducerConfig,
        random: &mut Random,
        next_batch: &mut u64,
    ) -> Result<(), (CommandId, usize, ProduceErrorReason)> {
        let count = self.partition_count();
        let (index, is_by_key) = match wish {
            Some(wish) => (usize::try_from(wish.0).unwrap_or(usize::MAX), false),
            None if count == 0 => (0, false),
            None => match config.partitioner.partition(pending.record.key.as_deref(), count) {
                Some(index) => (index, true),
                None => (self.sticky_partition(&pending, config, random), false),
            },
        };
        let Some(partition) = self.partitions[..count].get_mut(index) else {
            let reason = ProduceErrorReason::NoSuchPartition { partition: wish.unwrap_or_default(), count };
            return Err((pending.id, pending.size, reason));
        };
        partition.push(pending, is_by_key, config, next_batch);
        Ok(())
    }

    /// Fails the first `count` records that have no partition; returns their bytes.
    pub fn fail_unplaced(&mut self, count: usize, reason: &ProduceErrorReason, out: &mut Vec<Settled>) -> usize {
        let failed = self.unplaced.drain(..count.min(self.unplaced.len()));
        failed.fold(0, |bytes, (_, pending)| {
            fail(pending.id, reason.clone(), out);
            bytes + pending.size
        })
    }

    /// Stays with one partition until its batch is full or gone, so that batches become large.
    fn sticky_partition(&mut self, pending: &Pending, config: &ProducerConfig, random: &mut Random) -> usize {
        let count = self.partition_count();
        let current = self
            .sticky
            .filter(|index| *index < count && self.partitions[*index].has_open_batch_for(pending.size, config));
        let chosen = current.unwrap_or_else(|| random.below(count));
        self.sticky = Some(chosen);
        chosen
    }
}
