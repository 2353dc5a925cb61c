//! Writes entries and a balance, then commits or aborts.

use bytes::Bytes;
use highwater_client_machine::{Event, Operation, OutgoingRecord, Produced, TransactionError, TransactionStep};
use highwater_core::ids::{CommandId, PartitionIndex};

use super::{Program, Scene, Stage, produce, transact};
use crate::oracle::ledger::{BALANCES, Entry, Fate, LEDGER};

/// How many keys the balances have. The id of a balance's record is its key.
const KEYS: u64 = 8;

#[derive(Clone, Debug)]
pub struct Writer {
    id: u64,
    /// The transaction that is open, and whether it is to be committed.
    open: Option<(usize, bool)>,
}

impl Writer {
    pub fn new(id: u64) -> Self {
        Self { id, open: None }
    }
}

impl Program for Writer {
    fn transactional_id(&self) -> Option<String> {
        Some(format!("writer-{}", self.id))
    }

    fn step(&mut self, scene: &mut Scene<'_>) -> Vec<Operation> {
        match self.open {
            Some((transaction, true)) => {
                scene.learn(transaction, Fate::Undecided);
                vec![transact(TransactionStep::Commit(None))]
            }
            Some((_, false)) => vec![transact(TransactionStep::Abort)],
            None => {
                let entries = scene.rng.between(1, 4) as usize;
                let transaction = scene.oracle.ledger.begin(entries);
                self.open = Some((transaction, scene.rng.chance(700)));
                records(transaction, entries, scene)
            }
        }
    }

    fn take(&mut self, event: Event, scene: &mut Scene<'_>) -> Result<(), String> {
        match (event, self.open) {
            (Event::Transacted { outcome: Err(TransactionError::Failed(why)), .. }, _) => return Err(why),
            (Event::Transacted { outcome, .. }, Some((transaction, commits))) => {
                let (fate, what) = match commits && outcome.is_ok() {
                    true => (Fate::Committed, "transaction committed"),
                    false => (Fate::Aborted, "transaction aborted"),
                };
                scene.learn(transaction, fate);
                scene.oracle.count(what);
                self.open = None;
            }
            (
                Event::RecordProduced {
                    id: CommandId(key @ ..KEYS),
                    outcome: Ok(Produced { offset: Some(offset), .. }),
                },
                Some((transaction, _)),
            ) => scene.oracle.ledger.note_balance(transaction, key as u8, offset.0),
            _ => {}
        }
        Ok(())
    }

    fn is_over(&self, scene: &Scene<'_>) -> bool {
        scene.stage > Stage::Chaos && self.open.is_none()
    }
}

fn records(transaction: usize, entries: usize, scene: &mut Scene<'_>) -> Vec<Operation> {
    let record = |topic: &str, index| OutgoingRecord {
        topic: topic.into(),
        value: Some(Entry { transaction, index }.to_value()),
        ..OutgoingRecord::default()
    };
    let key = scene.rng.below(KEYS);
    let balance = OutgoingRecord { key: Some(Bytes::from(vec![key as u8])), ..record(BALANCES, 0) };
    let entries = (0..entries).map(|index| {
        let partition = Some(PartitionIndex(scene.rng.below(scene.options.partitions as u64) as i32));
        produce(CommandId(KEYS), OutgoingRecord { partition, ..record(LEDGER, index) })
    });
    entries.chain([produce(CommandId(key), balance)]).collect()
}
