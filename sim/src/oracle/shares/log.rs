//! The committed records of the share groups' topics, read from their leaders after every turn.

use std::any::Any;
use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_core::ids::{LeaderEpoch, Offset, PartitionId};
use highwater_core::partition::{Partitions, ReplicaView, Scope};
use highwater_wire::records::{BatchHeader, ControlType, Marker, Record, records_with};

use super::{JOBS, LETTERS};
use crate::clock::SimTime;
use crate::disk::SimDisk;
use crate::oracle::Oracle;
use crate::oracle::ledger::batches;

/// One partition of [`JOBS`], with every record that it ever had.
#[derive(Debug, Default)]
pub(super) struct Log {
    pub entries: BTreeMap<i64, Entry>,
    /// The highest log start offset of any leader.
    pub start: i64,
    /// Records below this offset may have been committed and deleted in one turn.
    pub unseen_below: i64,
    pub end: i64,
    /// The epoch of the latest unclean election.
    unclean_epoch: Option<LeaderEpoch>,
    /// Below this offset, a second unclean election may have brought back records that the first one lost.
    pub revived_below: i64,
    pub is_compacted: bool,
    by_key: BTreeMap<Bytes, Vec<i64>>,
    /// The offsets of each producer's open transaction.
    open: BTreeMap<i64, Vec<i64>>,
    /// Each broker's latest term as the leader.
    terms: BTreeMap<usize, Term>,
    terms_begun: u32,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub record: Record,
    pub sent_at: SimTime,
    pub fate: Fate,
}

/// The state of a record's transaction. A record without one is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Open,
    Committed,
    Aborted,
    /// The marker may have been deleted unseen.
    Unknown,
}

/// Consecutive leader epochs within one incarnation of a broker.
#[derive(Debug)]
struct Term {
    number: u32,
    identity: (u64, LeaderEpoch),
    since: SimTime,
}

impl Oracle {
    /// An operator requests the deletion of the share groups' records before an offset.
    pub fn delete_of_jobs_asked(&mut self, partition: PartitionId, offset: i64) {
        self.replicas.delete_asked(partition, Offset(offset));
    }

    /// Reads what the leaders of a shard have committed since their last turn.
    pub(in crate::oracle) fn follow_shares(
        &mut self,
        at: SimTime,
        (broker, incarnation): (usize, u64),
        partitions: &Partitions,
        scope: Scope,
    ) {
        if self.shares.groups.is_empty() {
            return;
        }
        let disk: &SimDisk = (partitions.disk() as &dyn Any).downcast_ref().expect("brokers get simulated disks");
        for view in partitions.copies_within(scope).filter(|view| view.leads) {
            if *view.state.topic == *JOBS {
                let log = &mut self.shares.logs[view.partition.index.0 as usize];
                let epoch = Some(view.state.leader_epoch);
                if epoch < log.unclean_epoch {
                    continue;
                }
                if view.state.is_recovering && epoch > log.unclean_epoch && self.unclean.contains(&view.partition.topic)
                {
                    let revived_below = if log.has_diverged() { view.log.end_offset().0 } else { 0 };
                    *log = Log { unclean_epoch: epoch, revived_below, ..Log::default() };
                    *self.counts.entry("share: unclean leader elected").or_default() += 1;
                }

                log.note_leader(broker, (incarnation, view.state.leader_epoch), at);
                let pointer = partitions.adopted().and_then(|image| image.remote_log(view.partition));
                log.note_start(pointer.map_or(view.log.start_offset().0, |pointer| pointer.start));
                self.follow_jobs(&view, disk);
            } else if *view.state.topic == *LETTERS {
                self.follow_letters(at, &view, disk);
            }
        }
    }

    fn follow_jobs(&mut self, view: &ReplicaView<'_>, disk: &SimDisk) {
        let index = view.partition.index.0 as usize;
        for (header, bytes) in batches(view, Offset(self.shares.logs[index].end), view.high_watermark, disk) {
            self.shares.logs[index].end = header.next_offset();
            if let Some(Marker { control, .. }) = Marker::of(&header, &bytes) {
                let fate = if control == ControlType::of(true) { Fate::Committed } else { Fate::Aborted };
                self.shares.logs[index].end_transaction(header.producer_id, fate);
                continue;
            }

            for record in self.records_of(&bytes) {
                let number = record.value.as_ref().and_then(|value| value.first_chunk().copied());
                let produced = number.and_then(|number| self.shares.produced.get(u32::from_be_bytes(number) as usize));
                match produced.filter(|(sent, _)| record == Record { offset: record.offset, ..sent.clone() }) {
                    Some((_, sent_at)) => self.shares.logs[index].push(&header, record, *sent_at),
                    None => self.require(false, "NoPhantom", || format!("nobody sent {record:?} to {JOBS}")),
                }
            }
        }
    }

    fn follow_letters(&mut self, at: SimTime, view: &ReplicaView<'_>, disk: &SimDisk) {
        let index = view.partition.index.0;
        let from = self.shares.letter_ends.get(&index).copied().unwrap_or(0);
        for (header, bytes) in batches(view, Offset(from), view.high_watermark, disk) {
            self.shares.letter_ends.insert(index, header.next_offset());
            for letter in self.records_of(&bytes) {
                let judged = self.shares.judge_letter(letter, at);
                self.note(judged);
                self.count("share: dead letter written");
            }
        }
    }

    /// The records of a batch, as far as they can be decoded.
    pub fn records_of(&mut self, batch: &Bytes) -> Vec<Record> {
        records_with(&mut self.codecs, batch, u64::MAX).into_iter().flatten().map_while(Result::ok).collect()
    }
}

impl Log {
    pub fn new(is_compacted: bool) -> Self {
        Self { is_compacted, ..Self::default() }
    }

    /// Whether it has had an unclean election.
    pub fn has_diverged(&self) -> bool {
        self.unclean_epoch.is_some()
    }

    /// The number of a broker's latest term, unless that began after a time.
    pub fn term_since(&self, broker: usize, time: SimTime) -> Option<u32> {
        self.terms.get(&broker).filter(|term| term.since <= time).map(|term| term.number)
    }

    /// The offsets of all records with the key of this one; none for a null key.
    pub fn offsets_with_key_of(&self, offset: i64) -> &[i64] {
        let key = self.entries.get(&offset).and_then(|entry| entry.record.key.as_ref());
        key.map_or(&[], |key| &self.by_key[key])
    }

    /// Whether some leader may lack a record.
    pub fn may_be_removed(&self, offset: i64) -> bool {
        let supersedes = |other: &i64| *other > offset && self.entries[other].fate == Fate::Committed;
        let is_obsolete =
            || self.entries[&offset].fate == Fate::Aborted || self.offsets_with_key_of(offset).iter().any(supersedes);
        offset < self.start || self.is_compacted && is_obsolete()
    }

    fn note_leader(&mut self, broker: usize, identity: (u64, LeaderEpoch), at: SimTime) {
        let (incarnation, epoch) = identity;
        let continued = [identity, (incarnation, LeaderEpoch(epoch.0 - 1))];
        if let Some(term) = self.terms.get_mut(&broker).filter(|term| continued.contains(&term.identity)) {
            term.identity = identity;
            return;
        }
        self.terms_begun += 1;
        self.terms.insert(broker, Term { number: self.terms_begun, identity, since: at });
    }

    fn note_start(&mut self, start: i64) {
        self.start = self.start.max(start);
        if self.end < start {
            self.end = start;
            self.unseen_below = start;
            while let Some((&producer, _)) = self.open.first_key_value() {
                self.end_transaction(producer, Fate::Unknown);
            }
        }
    }

    fn push(&mut self, header: &BatchHeader, record: Record, sent_at: SimTime) {
        let fate = if header.is_transactional() { Fate::Open } else { Fate::Committed };
        if fate == Fate::Open {
            self.open.entry(header.producer_id).or_default().push(record.offset);
        }
        if let Some(key) = &record.key {
            self.by_key.entry(key.clone()).or_default().push(record.offset);
        }
        self.entries.insert(record.offset, Entry { record, sent_at, fate });
    }

    fn end_transaction(&mut self, producer: i64, fate: Fate) {
        for offset in self.open.remove(&producer).unwrap_or_default() {
            self.entries.get_mut(&offset).expect("entries are never removed").fate = fate;
        }
    }
}
