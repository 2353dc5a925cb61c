//! The oracle tracks what was written, acknowledged and read, and reports the first violated property.
//!
//! Properties:
//! * **NoAckedRecordLost**: an acknowledged record is found at its offset, byte for byte, unless retention or
//!   `DeleteRecords` removed it, or power was lost under `flush=page-cache`.
//! * **ConsistentRead**: every later reader sees the same record at an offset as the first.
//! * **NoPhantom**: every record that is read was sent to that partition, byte for byte, and was not definitely
//!   rejected.
//! * **NoDuplicate**: a record of an idempotent producer is at one offset only.
//! * **Contiguous**: readers see every offset, except in compacted topics.
//! * **NewestOfKeyKept**: compaction removes a record only if a newer one has its key.
//! * **LogStart**: nothing before the log start offset is read, and it advances only as far as requested.
//! * **FetchFenced**: a broker rejects a fetch with a leader epoch that it knows to be stale (KIP-320).
//! * **TimestampLookup**: a lookup finds the first record at or after a timestamp.
//! * Those of [`access`], [`availability`], [`decisions`], [`groups`], [`images`], [`ledger`], [`reassignments`], [`quorum`],
//!   [`replicas`], [`shares`], [`stability`] and [`tiers`].

pub mod access;
mod audit;
mod availability;
mod batches;
mod brokers;
mod coordination;
mod decisions;
mod deletions;
mod faults;
mod groups;
mod history;
mod images;
pub mod ledger;
mod library;
mod quorum;
mod racks;
mod reads;
mod reassignments;
mod recreated_topics;
mod replicas;
mod scopes;
pub mod shares;
mod stability;
pub mod tiers;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_core::ids::{PartitionId, PartitionIndex, TopicId};
use highwater_wire::Uuid;
use highwater_wire::records::Codecs;

use availability::Availability;
use batches::Batches;
pub use groups::{Assigned, CommitAnswer, Generation, GroupHistory};
use history::Partition;
use images::Images;
use library::LibraryGroup;
use quorum::QuorumHistory;
use reassignments::Reassignments;
use recreated_topics::RecreatedTopics;
use replicas::Replicas;

use crate::clock::SimTime;
use crate::options::{Judge, Options, Stress};
use crate::records::Writer;

/// The property that every phase finishes.
const LIVENESS: &str = "Liveness";

/// A violated property, and the evidence.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The property's name.
    pub property: &'static str,
    /// The evidence.
    pub witness: String,
}

/// One partition: the topic's number among those of the options, and the partition's index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The topic's number.
    pub topic: usize,
    /// The partition's index.
    pub partition: i32,
}

/// What clients may know about a topic.
#[derive(Clone, Debug)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Its id, once it was created.
    pub id: Option<Uuid>,
    /// Whether it was given up: another one has its name, or will.
    pub is_gone: bool,
    /// Whether another one had its name before.
    is_remade: bool,
    /// How many partitions it has.
    pub partitions: i32,
    page_cache: bool,
    retention: bool,
    /// Whether the admin deletes its records.
    pub delete_records: bool,
    log_append_time: bool,
    /// Whether only the newest record of each key stays.
    pub compact: bool,
    /// The initial replication factor.
    replicas: i16,
    /// The initial minimum ISR size.
    insync_min: i16,
}

/// The model of what was written, acknowledged and read, against which a run's properties are checked.
#[derive(Debug)]
pub struct Oracle {
    seed: u64,
    topics: Vec<Topic>,
    partitions: BTreeMap<Place, Partition>,
    writers: Vec<Writer>,
    batches: Batches,
    codecs: Codecs,
    groups: Vec<GroupHistory>,
    library: Option<LibraryGroup>,
    /// What was written in transactions.
    pub ledger: ledger::Ledger,
    /// What the share groups have done.
    pub shares: shares::ShareGroupOracle,
    /// The object store, and what was uploaded to it.
    pub tiers: tiers::Tiers,
    images: Images,
    decisions: decisions::Decisions,
    quorum: QuorumHistory,
    racks: racks::Racks,
    replicas: Replicas,
    reassignments: Reassignments,
    recreated_topics: RecreatedTopics,
    /// Topics that allow unclean leader election, in the newest image seen.
    unclean: BTreeSet<TopicId>,
    /// Until when the clock of each broker was hours late, if it ever was.
    clocks_late: BTreeMap<usize, SimTime>,
    availability: Availability,
    access: access::AccessHistory,
    /// The time that the cluster is allowed for failure detection.
    patience: Duration,
    /// Whether the response being read is corrupt.
    is_answer_damaged: bool,
    /// Whether tombstones get as old as they may.
    forgets: bool,
    /// When a message was last damaged on its way.
    noisy_at: Option<SimTime>,
    /// Whether the run has only load, which must not disturb the cluster.
    expects_stability: bool,
    /// Whether leaders change only as planned, so that `acks=1` loses nothing.
    pub has_only_handovers: bool,
    acked_records: u64,
    counts: BTreeMap<&'static str, u64>,
    /// Whether only the history checkers judge the run, so that the oracle reports liveness alone.
    is_blind: bool,
    violation: Option<Violation>,
}

impl Oracle {
    /// An oracle that has seen nothing yet.
    pub fn new(seed: u64, options: &Options) -> Self {
        let topics = options.topics.iter().map(|drawn| Topic {
            name: drawn.name.clone(),
            id: None,
            is_gone: false,
            is_remade: false,
            partitions: drawn.partitions,
            page_cache: drawn.page_cache,
            retention: drawn.retention,
            delete_records: drawn.delete_records,
            log_append_time: drawn.log_append_time,
            compact: drawn.compact,
            replicas: drawn.replicas,
            insync_min: drawn.insync_min,
        });
        let writers = options.producers.iter().map(Writer::new).chain([Writer::witness()]).collect();
        Self {
            seed,
            topics: topics.collect(),
            partitions: BTreeMap::new(),
            writers,
            batches: Batches::default(),
            codecs: Codecs::default(),
            groups: options.groups.iter().map(GroupHistory::new).collect(),
            library: options.library.as_ref().map(|_| LibraryGroup::default()),
            ledger: ledger::Ledger::default(),
            shares: options.shares.as_ref().map(shares::ShareGroupOracle::new).unwrap_or_default(),
            tiers: tiers::Tiers::new(options.tiers.is_some()),
            images: Images::default(),
            decisions: decisions::Decisions::default(),
            quorum: QuorumHistory::default(),
            racks: racks::Racks::new(options),
            replicas: Replicas::default(),
            reassignments: Reassignments::default(),
            recreated_topics: RecreatedTopics::new(options),
            unclean: BTreeSet::new(),
            clocks_late: BTreeMap::new(),
            availability: Availability::default(),
            access: access::AccessHistory::new(options),
            patience: Duration::MAX,
            is_answer_damaged: false,
            forgets: options.forgets,
            noisy_at: None,
            expects_stability: options.stress == Stress::Overload && options.faults.is_empty(),
            has_only_handovers: options.has_only_handovers(),
            acked_records: 0,
            counts: BTreeMap::new(),
            is_blind: options.judge == Judge::History,
            violation: None,
        }
    }

    /// The initial topics, followed by the recreated ones.
    pub fn topics(&self) -> &[Topic] {
        &self.topics
    }

    /// A topic was created.
    pub fn topic_created(&mut self, topic: usize, id: Uuid) {
        let known = self.topics[topic].id.replace(id);
        let same = known.is_none_or(|known| known == id);
        self.require(same, "TopicIdForEver", || format!("topic {topic} had id {known:?}, now {id}"));
        if known.is_none() {
            self.count_partitions();
            self.deletions_may_come(topic);
        }
    }

    /// Every partition of the topics that exist.
    pub fn places(&self) -> Vec<Place> {
        let of = |(topic, known): (usize, &Topic)| {
            let exists = if known.id.is_some() && !known.is_gone { known.partitions } else { 0 };
            (0..exists).map(move |partition| Place { topic, partition })
        };
        self.topics.iter().enumerate().flat_map(of).collect()
    }

    fn partition_id(&self, place: Place) -> Option<PartitionId> {
        let topic = TopicId(self.topics[place.topic].id?.0);
        Some(PartitionId { topic, index: PartitionIndex(place.partition) })
    }

    /// Counts a rare event.
    pub fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// Takes the counts of rare events.
    pub fn take_counts(&mut self) -> BTreeMap<&'static str, u64> {
        std::mem::take(&mut self.counts)
    }

    /// Notes a violation, unless `holds`.
    pub fn require(&mut self, holds: bool, property: &'static str, witness: impl FnOnce() -> String) {
        if !holds {
            self.violate(Violation { property, witness: witness() });
        }
    }

    /// Records a violation, if the result is one.
    pub fn note(&mut self, result: Result<(), Violation>) {
        if let Err(violation) = result {
            self.violate(violation);
        }
    }

    /// Records a violation; only the first is kept.
    pub fn violate(&mut self, violation: Violation) {
        if !self.is_blind || violation.property == LIVENESS {
            self.violation.get_or_insert(violation);
        }
    }

    /// Records a violation that a history checker has found.
    pub fn hear(&mut self, violation: Violation) {
        self.violation.get_or_insert(violation);
    }

    /// The first violation.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Takes the first violation.
    pub fn take_violation(&mut self) -> Option<Violation> {
        self.violation.take()
    }
}

impl std::fmt::Display for Place {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "topic-{}/{}", self.topic, self.partition)
    }
}
