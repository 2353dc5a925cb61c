//! Knows what was written, what was acknowledged and what was read, and says when they do not agree.
//!
//! Properties:
//! * **NoAckedRecordLost**: what was acknowledged is found at its offset, byte for byte, unless retention or somebody's
//!   request has removed it, or power was lost under `flush=page-cache`.
//! * **ConsistentRead**: what a consumer has read at an offset, every later reader reads there.
//! * **NoPhantom**: every record that is read is one that somebody sent to that partition, byte for byte, and that was
//!   not refused for good.
//! * **NoDuplicate**: a record of an idempotent producer stands at one offset.
//! * **Contiguous**: readers see every offset, but for compacted topics.
//! * **NewestOfKeyKept**: of a compacted topic a record is gone only if a newer one has its key.
//! * **LogStart**: nothing before it is read; it moves only as far as somebody has asked.
//! * **FetchFenced**: a broker refuses a fetch in a leader epoch that it knows to be over (KIP-320).
//! * **TimestampLookup**: a look-up finds the first record at or after a timestamp.
//! * Those of [`availability`], [`decisions`], [`groups`], [`images`], [`ledger`], [`moves`], [`quorum`] and [`replicas`].

mod availability;
mod batches;
mod brokers;
mod coordination;
mod decisions;
mod groups;
mod history;
mod images;
pub mod ledger;
mod library;
mod moves;
mod namesakes;
mod quorum;
mod replicas;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use highwater_core::ids::{Offset, PartitionId, PartitionIndex, TopicId};
use highwater_wire::Uuid;
use highwater_wire::records::{Codecs, Record};

use availability::Availability;
use batches::{Batches, Found};
use coordination::judge_groups;
pub use groups::{CommitAnswer, Generation, GroupHistory, Told};
use history::{Lookup, Partition};
use images::Images;
use library::LibraryGroup;
use moves::Moves;
use namesakes::Namesakes;
use quorum::QuorumHistory;
use replicas::Replicas;

use crate::clock::SimTime;
use crate::options::{Judge, Options};
use crate::records::{RecordId, Sent, Writer};

/// That everything comes to an end.
const LIVENESS: &str = "Liveness";

/// A property that does not hold, and what shows it.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The property's name.
    pub property: &'static str,
    /// What shows it.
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

/// What everybody may know of a topic.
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
    /// Whether somebody deletes records of it.
    pub delete_records: bool,
    log_append_time: bool,
    /// Whether only the newest record of each key stays.
    pub compact: bool,
    /// How many brokers have each partition at first.
    replicas: i16,
    /// How many of them must have a record, then, before it counts.
    insync_min: i16,
}

/// See the [module](self).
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
    images: Images,
    decisions: decisions::Decisions,
    quorum: QuorumHistory,
    replicas: Replicas,
    moves: Moves,
    namesakes: Namesakes,
    /// Topics that let somebody lead who may lack something, by the newest image that was looked at.
    unclean: BTreeSet<TopicId>,
    /// Until when the clock of each broker was hours late, if it ever was.
    clocks_late: BTreeMap<usize, SimTime>,
    availability: Availability,
    /// How long a cluster may take to find out what is broken.
    patience: Duration,
    /// Whether the answer that somebody reads now has other bytes than were written.
    is_answer_damaged: bool,
    /// Whether tombstones get as old as they may.
    forgets: bool,
    /// When a message was last damaged on its way.
    noisy_at: Option<SimTime>,
    acked_records: u64,
    counts: BTreeMap<&'static str, u64>,
    /// Whether somebody else judges, and only needs to know that the world comes to an end.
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
            images: Images::default(),
            decisions: decisions::Decisions::default(),
            quorum: QuorumHistory::default(),
            replicas: Replicas::default(),
            moves: Moves::default(),
            namesakes: Namesakes::new(options),
            unclean: BTreeSet::new(),
            clocks_late: BTreeMap::new(),
            availability: Availability::default(),
            patience: Duration::MAX,
            is_answer_damaged: false,
            forgets: options.forgets,
            noisy_at: None,
            acked_records: 0,
            counts: BTreeMap::new(),
            is_blind: options.judge == Judge::History,
            violation: None,
        }
    }

    /// The topics that exist from the start, then those that were made again.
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

    /// A producer makes a record; it may be sent from now on.
    pub fn write(&mut self, writer: usize, sent: Sent) -> (RecordId, Record) {
        let id = self.writers[writer].push(writer, sent);
        (id, self.writers[writer].record(self.seed, id))
    }

    /// Which era a partition is in: what was learnt in an earlier one counts no more.
    pub fn era(&self, place: Place) -> u32 {
        self.partitions.get(&place).map_or(0, |partition| partition.era)
    }

    /// Whether what a broker shows of a partition counts: not if a leader was elected uncleanly and this is another broker, which may
    /// not have heard of that yet.
    pub fn may_be_believed(&self, place: Place, broker: usize) -> bool {
        let is_parted = self.partitions.get(&place).is_some_and(|partition| partition.unclean_epoch.is_some());
        !is_parted || self.leader(place) == Some(broker)
    }

    /// Whether a partition's records may be deleted, by retention or because somebody asks for it.
    pub fn loses_records(&self, place: Place) -> bool {
        let topic = &self.topics[place.topic];
        topic.retention || topic.delete_records
    }

    /// Whether nobody but its leader has ever had a partition: what one of several has acknowledged alone may be lost with it.
    pub fn is_sole(&self, place: Place) -> bool {
        let Some(id) = self.partition_id(place) else { return self.topics[place.topic].replicas == 1 };
        // One that was added has as many replicas as the first one had by then.
        let row = self.images.newest().and_then(|newest| newest.partition(id));
        row.is_some_and(|row| row.replicas.len() == 1) && !self.images.has_moved(id)
    }

    /// A batch was acknowledged. `era` is that of its sending; `offset` is missing where the protocol does not say.
    pub fn acked(&mut self, place: Place, era: u32, ids: &[RecordId], offset: i64) {
        let known = self.partition_id(place);
        let Self { partitions, replicas, writers, .. } = self;
        let partition = partitions.entry(place).or_default();
        if partition.era != era {
            return;
        }
        self.acked_records += ids.len() as u64;
        let start = || known.map_or(0, |known| replicas.start_of(known).0);
        let mut acked = ids.iter().copied().zip(offset..);
        let noted = acked.try_for_each(|record| {
            let idempotent = writers[record.0.writer].idempotent;
            partition.note_acked(place, record, idempotent, start)
        });
        self.note(noted);
    }

    /// What is in a batch: records that are, byte for byte, what somebody sent there. Others are violations.
    ///
    /// # Errors
    /// What is wrong with the batch's bytes.
    pub fn open_batch(&mut self, place: Place, base_offset: i64, batch: Bytes) -> Result<Rc<[Found]>, String> {
        if let Some(found) = self.batches.known(place, base_offset, &batch) {
            return Ok(found);
        }
        let mut found = Vec::new();
        for record in batches::open(&mut self.codecs, &batch)? {
            match self.identify(place, &record) {
                Ok(id) => found.push(Found { id, offset: record.offset, timestamp: record.timestamp }),
                Err(violation) => self.violate(violation),
            }
        }
        Ok(self.batches.learn(place, base_offset, &batch, found))
    }

    fn identify(&self, place: Place, record: &Record) -> Result<RecordId, Violation> {
        let phantom = |why: String| Violation {
            property: "NoPhantom",
            witness: format!("{place} offset {}: {why}: {}", record.offset, brief(record)),
        };
        let id = RecordId::of(record).ok_or_else(|| phantom("a record that nobody makes".to_owned()))?;
        let writer = self.writers.get(id.writer).ok_or_else(|| phantom("nobody has this number".to_owned()))?;
        let sent = writer.sent(id).ok_or_else(|| phantom("it was not sent yet".to_owned()))?;
        if sent.place != place {
            return Err(phantom(format!("it was sent to {}", sent.place)));
        }
        let expected = writer.record(self.seed, id);
        let same = expected.key == record.key && expected.value == record.value && expected.headers == record.headers;
        if !same {
            return Err(phantom(format!("its bytes differ from what was sent, {}", brief(&expected))));
        }
        if !self.topics[place.topic].log_append_time && expected.timestamp != record.timestamp {
            return Err(phantom(format!("its timestamp was {}", expected.timestamp)));
        }
        Ok(id)
    }

    /// A record was read at its offset. `era` is that of the question.
    pub fn read(&mut self, place: Place, era: u32, found: &Found) {
        let result = self.try_read(place, era, found);
        self.note(result);
    }

    fn try_read(&mut self, place: Place, era: u32, found: &Found) -> Result<(), Violation> {
        let writer = &self.writers[found.id.writer];
        if writer.sent(found.id).is_some_and(|sent| sent.refused) {
            let witness = format!("{place} offset {}: {} was refused", found.offset, found.id);
            return Err(Violation { property: "NoPhantom", witness });
        }
        let known = self.partition_id(place);
        let partition = self.partitions.entry(place).or_default();
        if partition.era != era {
            return Ok(());
        }
        let start = || known.map_or(0, |known| self.replicas.start_of(known).0);
        partition.note_read(place, found, writer.idempotent, start)
    }

    /// Whether a reader who asked for an offset in an era may hear that there is no such offset. When it asked, nobody had heard of any
    /// from `end` on: what was written since may not have been there when the leader looked.
    pub fn may_be_out_of_range(&self, place: Place, era: u32, offset: i64, end: i64) -> bool {
        // Of a partition that nobody has read or heard of, retention may have taken the beginning all the same.
        let start = self.start_of(place);
        let Some(partition) = self.partitions.get(&place) else { return offset != 0 || start > 0 };
        offset > end || offset < partition.delete_asked.max(start) || partition.era != era
    }

    /// The first offset that any leader of a partition has begun with last.
    fn start_of(&self, place: Place) -> i64 {
        self.partition_id(place).map_or(0, |id| self.replicas.start_of(id).0)
    }

    fn partition_id(&self, place: Place) -> Option<PartitionId> {
        let topic = TopicId(self.topics[place.topic].id?.0);
        Some(PartitionId { topic, index: PartitionIndex(place.partition) })
    }

    /// Somebody asks to delete what lies before an offset.
    pub fn delete_asked(&mut self, place: Place, offset: i64) {
        let partition = self.partitions.entry(place).or_default();
        partition.delete_asked = partition.delete_asked.max(offset);
        // The request has only the topic's name, and a broker that is cut off may still lead a deleted topic of that name.
        for topic in 0..=place.topic {
            let is_namesake = self.topics[topic].name == self.topics[place.topic].name;
            if let Some(id) = self.partition_id(Place { topic, ..place }).filter(|_| is_namesake) {
                self.replicas.delete_asked(id, Offset(offset));
            }
        }
    }

    /// That was done, wherever somebody is in sync.
    pub fn delete_acked(&mut self, place: Place, offset: i64) {
        if let Some((id, newest)) = self.partition_id(place).zip(self.images.newest()) {
            let judged = self.replicas.judge_deletion(id, Offset(offset), newest);
            self.note(judged);
        }
        let partition = self.partitions.entry(place).or_default();
        partition.delete_acked = partition.delete_acked.max(offset);
    }

    /// The lowest offset that a reader who asks now may be given.
    pub fn log_start_at_least(&self, place: Place) -> i64 {
        self.partitions.get(&place).map_or(0, |partition| partition.delete_acked)
    }

    /// One more than the largest offset that anybody has heard of.
    pub fn end_at_least(&self, place: Place) -> i64 {
        self.partitions.get(&place).map_or(0, |partition| partition.slots.len() as i64)
    }

    /// A look-up by timestamp was answered: `found` is a timestamp and an offset.
    pub fn looked_up(&mut self, place: Place, era: u32, timestamp: i64, found: Option<(i64, i64)>, end_at_asking: i64) {
        // A deletion that was never acknowledged may be lost with the leader that has answered.
        let start_at_most = self.start_of(place);
        let partition = self.partitions.entry(place).or_default();
        if partition.era == era {
            partition.lookups.push(Lookup { timestamp, found, end_at_asking, start_at_most });
        }
    }

    /// Somebody has set the clock of a broker: hours late, or right.
    pub fn clock_set(&mut self, broker: usize, is_late: bool, now: SimTime) {
        if is_late {
            self.clocks_late.insert(broker, SimTime::NEVER);
        } else if let Some(until) = self.clocks_late.get_mut(&broker) {
            *until = now.min(*until);
        }
    }

    /// Whether a broker may have taken what was sent at a time for records from the future.
    pub fn was_late(&self, broker: usize, sent_at: SimTime) -> bool {
        self.clocks_late.get(&broker).is_some_and(|until| sent_at <= *until)
    }

    /// These brokers are healthy together now. How long the others may be missed is `patience`.
    pub fn health(&mut self, now: SimTime, healthy: BTreeSet<usize>, patience: Duration) {
        self.patience = patience;
        let places =
            self.places().into_iter().filter(|place| self.images.has_enough(self.partition_id(*place), &healthy));
        let places = places.collect();
        self.availability.look(now, healthy, &places);
        if let Some((place, since)) = self.availability.overdue(now, patience) {
            let healthy: Vec<usize> = self.availability.healthy().iter().map(|index| index + 1).collect();
            let row = self.partition_id(place).and_then(|id| self.images.newest()?.partition(id).cloned());
            let witness =
                format!("{place} takes nothing, though brokers {healthy:?} are healthy since {since}: {row:?}");
            self.violate(Violation { property: "Available", witness });
        }
    }

    /// The partitions that must be writable by now, whatever is broken.
    pub fn places_to_write(&self, now: SimTime) -> Vec<Place> {
        self.availability.places_to_write(now, self.patience)
    }

    /// What was sent there at a time was acknowledged.
    pub fn written(&mut self, place: Place, sent_at: SimTime) {
        self.availability.written(place, sent_at);
    }

    /// A broker's process is gone, and what its coordinators had decided last, maybe. Its logs may start again where they did before somebody
    /// asked to delete records, or before retention.
    pub fn process_ended(&mut self) {
        self.coordinators_died();
        for (place, partition) in &mut self.partitions {
            let start_at_most = if self.topics[place.topic].retention { i64::MAX } else { partition.delete_asked };
            partition.lookups.iter_mut().for_each(|lookup| lookup.start_at_most = start_at_most);
        }
    }

    /// A broker has lost power: partitions that count on the page cache may have lost anything, if nobody else has everything, all
    /// others nothing that counts.
    pub fn power_lost(&mut self, broker: usize) {
        let newest = self.images.newest().cloned();
        let lost = newest.map(|newest| self.replicas.power_lost(broker, &newest)).unwrap_or_default();
        self.begin_eras(&lost);
    }

    /// Nobody has everything of these partitions any more: what was learnt of them counts no more.
    fn begin_eras(&mut self, lost: &[PartitionId]) {
        if lost.is_empty() {
            return;
        }
        let places = self.places().into_iter();
        let is_lost = |place: &Place| self.partition_id(*place).is_some_and(|id| lost.contains(&id));
        let lost: BTreeSet<Place> = places.filter(is_lost).collect();
        let lost = self.partitions.iter_mut().filter(|(place, _)| lost.contains(place));
        lost.for_each(|(_, partition)| partition.begin_era());
    }

    /// A reader begins to read everything there is.
    pub fn audit_begins(&mut self, place: Place) {
        let partition = self.partitions.entry(place).or_default();
        partition.slots.iter_mut().for_each(|slot| slot.audited = false);
    }

    /// A reader has read everything from `log_start` to the end of a partition, which is `end`.
    pub fn judge(&mut self, place: Place, log_start: i64, end: i64) {
        let start = self.start_of(place);
        // For how long a tombstone stays, brokers know from their clocks only.
        let tombstones_may_go = self.forgets || !self.clocks_late.is_empty();
        let deleted =
            if self.forgets && self.topics[place.topic].compact { self.maybe_deleted(place) } else { BTreeSet::new() };
        let topic = &self.topics[place.topic];
        let partition = self.partitions.entry(place).or_default();
        let key = |id: RecordId| {
            let record = self.writers[id.writer].record(self.seed, id);
            let may_go = tombstones_may_go && (record.value.is_none() || deleted.contains(&record.key));
            (record.key, may_go)
        };
        let result = partition.judge_log_start(place, log_start, start).and_then(|()| match topic.compact {
            true => partition.judge_compacted(place, log_start, key),
            false => {
                partition.judge_slots(place, log_start, end).and_then(|()| partition.judge_lookups(place, log_start))
            }
        });
        // Where a log is compacted, one copy may still have what another had no more when it was read.
        let library = self.library.as_ref().filter(|_| !topic.compact);
        let result = result.and_then(|()| judge_groups((&self.groups, library), place, partition, log_start));
        self.note(result);
    }

    /// The keys of tombstones that were sent to a partition, and of which nobody has heard since: they may have been there, and gone.
    fn maybe_deleted(&self, place: Place) -> BTreeSet<Option<Bytes>> {
        let slots = self.partitions.get(&place).into_iter().flat_map(|partition| &partition.slots);
        let known: BTreeSet<RecordId> = slots.flat_map(|slot| [slot.acked, slot.read]).flatten().collect();
        let sent = self.writers.iter().enumerate().flat_map(|(number, writer)| writer.sent_to(number, place));
        let records = sent.filter(|id| !known.contains(id)).map(|id| self.writers[id.writer].record(self.seed, id));
        records.filter(|record| record.value.is_none()).map(|record| record.key).collect()
    }

    /// Whether the answer that a client is about to read was damaged where it lay: it must notice.
    pub fn set_answer_damaged(&mut self, is_damaged: bool) {
        self.is_answer_damaged = is_damaged;
    }

    /// Whether the answer that is read now was damaged.
    pub fn is_answer_damaged(&self) -> bool {
        self.is_answer_damaged
    }

    /// A message is damaged on its way.
    pub fn note_noise(&mut self, now: SimTime) {
        self.noisy_at = Some(now);
    }

    /// Whether what was sent at a time may have arrived damaged.
    pub fn may_be_damaged(&self, sent_at: SimTime) -> bool {
        self.noisy_at.is_some_and(|at| at >= sent_at)
    }

    /// Something happened between clients and brokers that is worth counting.
    pub fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// How often each thing happened that was counted.
    pub fn take_counts(&mut self) -> BTreeMap<&'static str, u64> {
        std::mem::take(&mut self.counts)
    }

    /// How many records were acknowledged.
    pub fn acked_records(&self) -> u64 {
        self.acked_records
    }

    /// Notes a violation, unless `holds`.
    pub fn require(&mut self, holds: bool, property: &'static str, witness: impl FnOnce() -> String) {
        if !holds {
            self.violate(Violation { property, witness: witness() });
        }
    }

    /// Notes what was found, if it is a violation.
    pub fn note(&mut self, result: Result<(), Violation>) {
        if let Err(violation) = result {
            self.violate(violation);
        }
    }

    /// Notes a violation; the first counts.
    pub fn violate(&mut self, violation: Violation) {
        if !self.is_blind || violation.property == LIVENESS {
            self.violation.get_or_insert(violation);
        }
    }

    /// Notes what somebody else has found.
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

fn brief(record: &Record) -> String {
    let len = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map(bytes::Bytes::len);
    let (key, value) = (len(&record.key), len(&record.value));
    format!("timestamp {}, key {key:?}, value {value:?}, {} headers", record.timestamp, record.headers.len())
}
