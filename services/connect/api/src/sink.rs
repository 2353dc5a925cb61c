//! Tasks that write to another system.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use highwater_client_machine::TopicPartition;

use crate::repair::{DocumentStore, Notice, Progress, Repair, Rewritten};
use crate::{Error, Origin, Pending, Record, Result};

/// For each partition, the offset of the next record to process.
pub type SinkOffsets = BTreeMap<TopicPartition, i64>;

/// For each partition, some consecutive offsets.
pub type OffsetRanges = BTreeMap<TopicPartition, Range<i64>>;

/// For each topic, its id as Kafka prints it: 22 characters of URL-safe base64. Brokers before Kafka 2.8 have none.
pub type TopicIds = BTreeMap<String, String>;

/// For each partition, a leader epoch in which its offset is valid. See [`restore`](crate::restore).
pub type LeaderEpochs = BTreeMap<TopicPartition, i32>;

/// A task that writes to another system. The worker consumes committed records for it, as the group `connect-NAME`.
///
/// A sink is exactly-once if it stores its offsets in the target atomically with the data, and returns them from
/// [`open`](Self::open). An earlier owner of a partition may still be running, so the sink must fence it in the target.
///
/// After an error, and at any await point when the task has lost its partitions, the worker drops the sink.
pub trait Sink {
    /// Precedes all other calls.
    fn attach(&mut self, _topics: Rc<dyn TopicLookup>) {}

    /// Takes over partitions, and returns the offsets that the target has for them. The worker resumes there, and where
    /// there is none, at the offset of the group, which `committed` has if there is one.
    ///
    /// A sink stores the topic's id with each offset. An offset with another id belongs to a deleted topic and is not
    /// returned; one without an id is adopted. If a topic is created again, its partitions are closed and opened again.
    fn open<'a>(
        &'a mut self,
        _partitions: &'a [TopicPartition],
        _committed: &'a SinkOffsets,
        _topic_ids: &'a TopicIds,
    ) -> Pending<'a, Result<SinkOffsets>> {
        Box::pin(async { Ok(SinkOffsets::new()) })
    }

    /// The leader epochs that the target has for the open partitions.
    fn leader_epochs(&self) -> LeaderEpochs {
        LeaderEpochs::new()
    }

    /// Follows each `open`, with the current leader epochs. `rewound` has the new offsets of the partitions whose stored
    /// ones are beyond a restore of the cluster. The sink stores a partition's epoch and offset atomically.
    ///
    /// # Errors
    /// By default, any rewound offset, since the target would take new records for ones that it has.
    fn set_positions<'a>(&'a mut self, _epochs: &'a LeaderEpochs, rewound: &'a SinkOffsets) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            if rewound.is_empty() {
                return Ok(());
            }
            let offsets: Vec<_> = rewound.iter().map(|(partition, end)| format!("{partition} to {end}")).collect();
            Err(Error::config("the cluster was restored, and the target has offsets that are now used again")
                .with_remedy(format!("Set the target's offset of {}, and restart the task.", offsets.join(", "))))
        })
    }

    /// Writes or buffers records. A record that the target cannot take goes to `rejections`, before any later offset of
    /// its partition becomes durable.
    fn put<'a>(&'a mut self, batch: SinkBatch, rejections: &'a mut dyn Rejections) -> Pending<'a, Result<()>>;

    /// Returns the offsets below which everything is durable in the target; the worker commits them for the group. A
    /// partition whose offset has not moved may be left out.
    fn flush(&mut self, flush: Flush) -> Pending<'_, Result<SinkOffsets>>;

    /// Follows a [`flush`](Self::flush) whose offsets the group has accepted. Only an operator moves it below them.
    fn handle_committed<'a>(&'a mut self, _offsets: &'a SinkOffsets) -> Pending<'a, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    /// The partitions of which it holds records that the target cannot take yet. While there are any, `put` is called
    /// about once a second, if need be with an empty batch, and may reject those records too.
    fn backlogs(&self) -> Vec<Backlog> {
        Vec::new()
    }

    /// Whether its target is a copy that has to lose the rows which a [repair](crate::repair) does not write again.
    fn follows_repairs(&self) -> bool {
        false
    }

    /// Its target, if the worker is to apply repairs there in place of [`repair`](Self::repair).
    fn documents(&mut self) -> Option<&mut dyn DocumentStore> {
        None
    }

    /// Reports the last repair of a topic of which it has any partition. The notice also has the sink's own doubts.
    fn note_repair(&mut self, _topic: &str, _notice: Notice) {}

    /// Works for about a second on a repair of a topic whose partition 0 it has. Each run of the task gets the topic's
    /// last repair, also if an earlier run has applied it.
    fn repair<'a>(&'a mut self, _repair: &'a Repair, _rows: &'a mut dyn Rewritten) -> Pending<'a, Result<Progress>> {
        Box::pin(async { Ok(Progress::Done) })
    }

    /// Gives up partitions, after a [`Flush::All`], and discards whatever it still has of them.
    fn close(&mut self, _partitions: &[TopicPartition]) {}
}

/// The input of one [`Sink::put`].
#[derive(Debug, Default)]
pub struct SinkBatch {
    /// The records, in order within each partition. Each has an origin. There may be none.
    pub records: Vec<Record>,
    /// The offset after this batch, for each partition that has moved. It also covers filtered and skipped records.
    pub ends: SinkOffsets,
}

/// Records of one partition that a sink has neither written nor rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// Their partition.
    pub partition: TopicPartition,
    /// The offset of the first. The worker keeps all records from there on for the dead-letter topic.
    pub offset: i64,
    /// Whether the worker must pause the partition. Records that it has fetched already still arrive.
    pub is_full: bool,
}

/// How much a [`Sink::flush`] has to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flush {
    /// What the sink's own settings say is due. It is requested about once a second, also when no records arrive.
    Due,
    /// Everything, because the task pauses, stops or loses partitions.
    All,
}

/// Tells a sink about all partitions of its topics, including those of other tasks.
pub trait TopicLookup {
    /// How many partitions a topic has.
    fn partition_count<'a>(&'a self, topic: &'a str) -> Pending<'a, Result<usize>>;

    /// For each partition, the offsets that precede its first record with at least this timestamp.
    fn offsets_before<'a>(&'a self, topic: &'a str, timestamp: i64) -> Pending<'a, Result<OffsetRanges>>;
}

/// Applies `errors.tolerance` to records that the target cannot take.
pub trait Rejections {
    /// Skips a record of the current batch or of a backlog, and returns once it is in the dead-letter topic, if any.
    ///
    /// # Errors
    /// The connector tolerates no errors. The sink must then return this error from `put`.
    fn reject<'a>(&'a mut self, origin: &'a Origin, error: Error) -> Pending<'a, Result<()>>;
}
