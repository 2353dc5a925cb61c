//! A read-process-write client: it copies its share of the ledger, and commits the copies together with its offsets.

use std::collections::BTreeMap;

use highwater_client_machine::{
    Answer, Event, GroupOffsets, Operation, OutgoingRecord, Position, TopicPartition, TransactionStep,
};
use highwater_core::ids::{CommandId, Offset, PartitionIndex};
use highwater_core::metadata::OFFSETS_TOPIC;
use highwater_wire::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use highwater_wire::records::Record;
use highwater_wire::{OffsetFetchRequest, Uuid};

use super::membership::{GROUP, Membership};
use super::{Program, Scene, Stage, call, produce, transact};
use crate::oracle::ledger::{COPIES, LEDGER};

/// Records of one partition in one transaction.
const RECORDS_MAX: usize = 20;

#[derive(Clone, Debug)]
pub struct Copier {
    number: usize,
    membership: Membership,
    next: Next,
    /// Its partitions; empty while it does not know the committed offsets.
    reading: BTreeMap<i32, Reading>,
}

#[derive(Clone, Debug, Default)]
struct Reading {
    in_hand: Vec<Record>,
    /// The end that it has met behind them.
    end: i64,
}

#[derive(Clone, Debug)]
enum Next {
    Heartbeat,
    LookUp,
    Assign(Vec<(i32, i64)>),
    Copy,
    /// It waits for the end of its transaction.
    Ended {
        commits: bool,
    },
}

impl Copier {
    pub fn new(number: usize, is_classic: bool) -> Self {
        Self { number, membership: Membership::new(is_classic), next: Next::Heartbeat, reading: BTreeMap::new() }
    }

    fn copy(&mut self, scene: &mut Scene<'_>) -> Vec<Operation> {
        let mut operations = Vec::new();
        let mut offsets = BTreeMap::new();
        for (index, reading) in &mut self.reading {
            if reading.in_hand.is_empty() {
                let copied = scene.oracle.ledger.copied_to.entry(*index).or_default();
                *copied = reading.end.max(*copied);
            }
            for Record { offset, value, .. } in reading.in_hand.drain(..reading.in_hand.len().min(RECORDS_MAX)) {
                offsets.insert(partition(*index), Offset(offset + 1));
                let record = OutgoingRecord { topic: COPIES.into(), value, ..OutgoingRecord::default() };
                operations.push(produce(CommandId(0), record));
            }
        }
        if operations.is_empty() {
            self.next = Next::Heartbeat;
            return self.step(scene);
        }
        let commits = scene.stage > Stage::Chaos || scene.rng.chance(900);
        let Membership { member_id, generation, .. } = self.membership.clone();
        let read = GroupOffsets { group: GROUP.to_owned(), member_id, generation, offsets, topic_ids: [].into() };
        operations.push(transact(if commits { TransactionStep::Commit(Some(read)) } else { TransactionStep::Abort }));
        self.next = Next::Ended { commits };
        operations
    }

    fn look_up(&self, scene: &Scene<'_>) -> OffsetFetchRequest {
        let id = scene.oracle.newest_image().and_then(|image| Some(image.topic(LEDGER)?.id)).unwrap_or_default();
        let topic = OffsetFetchRequestTopics {
            topic_id: Uuid(id.0),
            partition_indexes: self.membership.owned.clone(),
            ..Default::default()
        };
        let group =
            OffsetFetchRequestGroup { group_id: GROUP.to_owned(), topics: Some(vec![topic]), ..Default::default() };
        OffsetFetchRequest { groups: vec![group], require_stable: true, ..Default::default() }
    }

    fn answered(&mut self, answer: Option<&Answer>, scene: &Scene<'_>) -> Next {
        if matches!(self.next, Next::LookUp) {
            return answer.and_then(offsets).map_or(Next::Heartbeat, Next::Assign);
        }
        self.membership.take(answer, scene.options.partitions);
        self.membership.owned.sort_unstable();
        if self.reading.keys().eq(&self.membership.owned) {
            return Next::Copy;
        }
        self.reading.clear();
        if self.membership.owned.is_empty() { Next::Heartbeat } else { Next::LookUp }
    }
}

impl Program for Copier {
    fn transactional_id(&self) -> Option<String> {
        Some(format!("copier-{}", self.number))
    }

    fn step(&mut self, scene: &mut Scene<'_>) -> Vec<Operation> {
        let coordinator = match scene.coordinator(OFFSETS_TOPIC, GROUP) {
            Ok(broker) => broker,
            Err(find) => return find,
        };
        match self.next.clone() {
            Next::Heartbeat => vec![call(coordinator, self.membership.request(scene))],
            Next::LookUp => vec![call(coordinator, self.look_up(scene))],
            Next::Assign(offsets) => {
                self.reading = offsets.iter().map(|(index, _)| (*index, Reading::default())).collect();
                self.next = Next::Heartbeat;
                let assign = |(index, offset)| Operation::Assign {
                    partition: partition(index),
                    from: Position::Offset(Offset(offset)),
                };
                offsets.into_iter().map(assign).chain(self.step(scene)).collect()
            }
            Next::Copy => self.copy(scene),
            Next::Ended { .. } => unreachable!("the response comes first"),
        }
    }

    fn take(&mut self, event: Event, scene: &mut Scene<'_>) -> Result<(), String> {
        match event {
            Event::Fetched { partition, records, .. } => {
                records.iter().for_each(|record| _ = scene.see(record));
                self.reading.entry(partition.index.0).and_modify(|reading| reading.in_hand.extend(records));
            }
            Event::ReachedEnd { partition, offset } => {
                _ = self.reading.entry(partition.index.0).and_modify(|reading| reading.end = offset.0)
            }
            Event::Answered { outcome, .. } => self.next = self.answered(outcome.ok().as_ref(), scene),
            Event::Transacted { outcome, .. } => {
                outcome.map_err(|error| error.to_string())?;
                match std::mem::replace(&mut self.next, Next::Heartbeat) {
                    Next::Ended { commits: true } => scene.oracle.count("copies committed"),
                    _ => self.reading.clear(),
                }
            }
            Event::ConsumeFailed { error, .. } => return Err(error.to_string()),
            _ => {}
        }
        Ok(())
    }

    fn is_over(&self, scene: &Scene<'_>) -> bool {
        let is_copied =
            |index| scene.oracle.ledger.copied_to.get(&index) >= Some(&scene.oracle.committed_end((LEDGER, index)));
        scene.stage == Stage::Quiet && (0..scene.options.partitions).all(is_copied)
    }
}

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new(LEDGER, PartitionIndex(index))
}

/// The group's committed offsets, if the response has them for every partition.
fn offsets(answer: &Answer) -> Option<Vec<(i32, i64)>> {
    let topic = answer.decode::<OffsetFetchRequest>().ok()?.groups.pop()?.topics.pop()?;
    topic
        .partitions
        .iter()
        .map(|row| (row.error_code == 0).then_some((row.partition_index, row.committed_offset.max(0))))
        .collect()
}
