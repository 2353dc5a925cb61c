//! Follows transactions through the logs, batch by batch.
//!
//! Property:
//! * **StableOutcome**: at every moment, every replica shows a `read_committed` reader each transaction below its last
//!   stable offset with the outcome that the committed log has for it, or gets later. Clients read a few of those
//!   states; this checks all of them. Compacted logs are left to the [ledger](super).
//!
//! It also reports the steps of a transaction's end as [`Trigger`]s, and counts the rare states that they aim at.

use std::any::Any;
use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_core::ids::{LeaderEpoch, Offset, PartitionId};
use highwater_core::metadata::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use highwater_core::partition::{Partitions, ReplicaView, Scope};
use highwater_core::txn::Status;
use highwater_wire::records::{BatchHeader, Batches, ControlType, Marker, records};
use highwater_wire::transaction_records::TransactionRecord;

use super::TOPICS;
use crate::disk::{SimDisk, as_written};
use crate::faults::Trigger;
use crate::oracle::{Oracle, Violation};

/// How many of the newest transactions are checked after a change. All are checked in a new role or incarnation.
const NEWEST: usize = 16;

/// The transactions as they appear in the replicas' logs.
#[derive(Debug, Default)]
pub struct Logs {
    histories: BTreeMap<PartitionId, History>,
    seen: BTreeMap<(usize, PartitionId), Seen>,
}

/// The committed part of one partition.
#[derive(Debug, Default)]
struct History {
    end: Offset,
    /// Each transaction by its first offset: its producer, and its outcome once a marker or a replica has shown that.
    transactions: BTreeMap<Offset, (i64, Option<ControlType>)>,
    /// The first offset of each producer's open transaction.
    open: BTreeMap<i64, Offset>,
    /// The markers above `end`, by offset, with the leader epochs that wrote them.
    unreplicated: BTreeMap<i64, i32>,
    /// In a coordinator's log: the leader epoch of each decision that awaits its markers, by transactional id.
    decided: BTreeMap<String, i32>,
}

/// What a replica's state is compared by, to find those that have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seen {
    /// Its incarnation, and its leader epoch if it leads.
    role: (u64, Option<LeaderEpoch>),
    high_watermark: Offset,
    log_end: Offset,
}

impl Oracle {
    /// Checks the transactions in the replicas of a shard, which may have changed.
    pub(in crate::oracle) fn follow_transactions(
        &mut self,
        (broker, incarnation): (usize, u64),
        partitions: &Partitions,
        mut scope: Scope,
    ) {
        if self.ledger.logs.histories.is_empty() {
            if !partitions.copies_within(scope).any(|view| has_transactions(&view.state.topic)) {
                return;
            }
            // From now on the replicas of the offsets topic are followed too, whether or not they change.
            scope = Scope::All;
            self.replicas.scopes.widen_all();
        }

        let disk: &SimDisk = (partitions.disk() as &dyn Any).downcast_ref().expect("brokers get simulated disks");
        for view in partitions.copies_within(scope) {
            let mut found = Found::default();
            let judged = self.ledger.logs.look((broker, incarnation), &view, disk, &mut found);
            self.note(judged.map_err(|what| Violation {
                property: "StableOutcome",
                witness: format!("broker {}, partition {}: {what}", broker + 1, view.partition),
            }));
            self.replicas.triggers.extend(found.triggers.into_iter().map(|trigger| (trigger, broker)));
            found.rare_states.into_iter().for_each(|state| self.count(state));
        }
    }
}

/// What a replica has reached since it was last seen.
#[derive(Default)]
struct Found {
    triggers: Vec<Trigger>,
    rare_states: Vec<&'static str>,
}

impl Logs {
    /// Whether both have the same record of every replica.
    #[cfg(test)]
    pub fn has_seen_the_same(&self, other: &Self) -> bool {
        self.seen == other.seen
    }

    fn look(
        &mut self,
        (broker, incarnation): (usize, u64),
        view: &ReplicaView<'_>,
        disk: &SimDisk,
        found: &mut Found,
    ) -> Result<(), String> {
        let topic = &*view.state.topic;
        let has_offsets = topic == OFFSETS_TOPIC && !self.histories.is_empty();
        if !(has_transactions(topic) || has_offsets) {
            return Ok(());
        }
        let role = (incarnation, view.leads.then_some(view.state.leader_epoch));
        let seen = Seen { role, high_watermark: view.high_watermark, log_end: view.log.end_offset() };
        let before = self.seen.insert((broker, view.partition), seen).filter(|before| before.role == role);
        if before == Some(seen) {
            return Ok(());
        }
        let history = self.histories.entry(view.partition).or_default();
        if view.leads {
            let appended = batches(view, before.unwrap_or(seen).log_end, seen.log_end, disk);
            found.triggers.extend(appended.iter().filter_map(|(header, bytes)| history.note(view, header, bytes)));
            history.commit(view, disk, &mut found.rare_states)?;
        }
        if view.log.config().compact {
            return Ok(());
        }
        history.judge(view, if before.is_some() { NEWEST } else { usize::MAX })
    }
}

impl History {
    /// Notes a batch that a leader has just appended.
    fn note(&mut self, view: &ReplicaView<'_>, header: &BatchHeader, bytes: &Bytes) -> Option<Trigger> {
        if header.is_control() {
            self.unreplicated.insert(header.base_offset, header.partition_leader_epoch);
            return Some(Trigger::AppendsMarker);
        }
        steps(view, bytes).into_iter().find_map(|(_, status)| match status {
            Status::Prepared(_) => Some(Trigger::DecidesTransaction),
            Status::Complete(_) => Some(Trigger::CompletesTransaction),
            Status::Empty | Status::Ongoing => None,
        })
    }

    /// Reads a leader's log up to its high watermark.
    fn commit(
        &mut self,
        view: &ReplicaView<'_>,
        disk: &SimDisk,
        reached: &mut Vec<&'static str>,
    ) -> Result<(), String> {
        if self.end < view.log.start_offset() {
            // Their markers may be among the deleted batches.
            self.open.clear();
        }
        for (header, bytes) in batches(view, self.end, view.high_watermark, disk) {
            let epoch = header.partition_leader_epoch;
            let passed = self.unreplicated.extract_if(..header.next_offset(), |_, _| true);
            reached.extend(passed.filter(|(_, written_in)| *written_in != epoch).map(|_| "marker truncated"));
            for (id, status) in steps(view, &bytes) {
                if matches!(status, Status::Prepared(_)) {
                    self.decided.insert(id, epoch);
                } else if self.decided.remove(&id).is_some_and(|decided_in| decided_in != epoch) {
                    reached.push("transaction completed by another coordinator");
                }
            }
            if header.is_transactional() && !view.log.config().compact {
                self.commit_batch(&header, &bytes)?;
            }
        }
        self.end = self.end.max(view.high_watermark);
        Ok(())
    }

    fn commit_batch(&mut self, header: &BatchHeader, bytes: &Bytes) -> Result<(), String> {
        let producer = header.producer_id;
        let Some(Marker { control, .. }) = Marker::of(header, bytes) else {
            let first = *self.open.entry(producer).or_insert(Offset(header.base_offset));
            self.transactions.entry(first).or_insert((producer, None));
            return Ok(());
        };
        match self.open.remove(&producer).and_then(|first| Some((first, self.transactions.get_mut(&first)?))) {
            Some((first, (_, outcome))) => agree(first, outcome, control, "its marker says"),
            None => Ok(()),
        }
    }

    /// Checks what a replica shows of the `newest` transactions below its last stable offset.
    fn judge(&mut self, view: &ReplicaView<'_>, newest: usize) -> Result<(), String> {
        let (start, stable) = (view.log.start_offset(), view.log.last_stable_offset(view.high_watermark));
        for (&first, (producer, outcome)) in self.transactions.range_mut(start..stable.max(start)).rev().take(newest) {
            let is_aborted = view.log.aborted_between(first, first.advanced(1)).any(|it| it.producer_id == *producer);
            agree(first, outcome, ControlType::of(!is_aborted), "this replica shows")?;
        }
        Ok(())
    }
}

/// Whether a topic exists only for transactions.
fn has_transactions(topic: &str) -> bool {
    TOPICS.contains(&topic) || topic == TRANSACTIONS_TOPIC
}

fn agree(first: Offset, known: &mut Option<ControlType>, shown: ControlType, source: &str) -> Result<(), String> {
    match *known.get_or_insert(shown) {
        known if known == shown => Ok(()),
        known => Err(format!("the transaction at {first} was seen to end in {known:?}, but {source} {shown:?}")),
    }
}

/// A replica's batches between two offsets. `LogMatching` reports those that cannot be read.
pub fn batches(view: &ReplicaView<'_>, from: Offset, end: Offset, disk: &SimDisk) -> Vec<(BatchHeader, Bytes)> {
    let from = from.max(view.log.start_offset());
    let read = (from < end).then(|| disk.undisturbed(|disk| view.log.read(disk, from, end, u64::MAX, true)));
    let slices = read.and_then(Result::ok).map(|read| read.slices).unwrap_or_default();
    let parts: Vec<_> = slices.iter().map_while(|slice| as_written(slice).read().ok()).collect();
    Batches(parts.concat().into()).map_while(Result::ok).collect()
}

/// The transactional ids in a batch of a coordinator's log, with their new status.
fn steps(view: &ReplicaView<'_>, batch: &Bytes) -> Vec<(String, Status)> {
    if *view.state.topic != *TRANSACTIONS_TOPIC {
        return Vec::new();
    }
    let step = |key: Bytes, value: Option<Bytes>| {
        let TransactionRecord(key, value) = TransactionRecord::decode(&key, value.as_ref()).ok()??;
        Some((key.transactional_id, *Status::ALL.get(usize::try_from(value?.transaction_status).ok()?)?))
    };
    let records = records(batch, u64::MAX).into_iter().flatten().map_while(Result::ok);
    records.filter_map(|record| step(record.key?, record.value)).collect()
}
