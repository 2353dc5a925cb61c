//! Runs with transactional clients.

mod trimmed;

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Options, Range, Variation};
use crate::clock::SimTime;
use crate::faults::{Degradation, FaultClass, ScheduledFault, Target};
use crate::rng::{Concern, Stream};

/// Runs per mille.
const PER_MILLE: u32 = 200;

/// Those clients, and their topics.
#[derive(Clone, Debug)]
pub struct TransactionOptions {
    /// The clients, by their numbers among these.
    pub clients: BTreeMap<usize, Transactor>,
    /// How many partitions each of their topics has.
    pub partitions: i32,
    /// How large its segments get.
    pub segment_bytes: u64,
    /// How long compaction keeps a marker without records, in milliseconds.
    pub markers_stay_ms: u64,
    /// How long a transaction may be open.
    pub timeout: Duration,
    /// How long a client thinks between two steps.
    pub think: Range,
    /// How often it crashes instead of taking a step, and how often it pauses for about a timeout.
    pub mishap_per_mille: u32,
    /// How often a request arrives late and on another connection, while its own breaks.
    pub late_per_mille: u32,
    /// What the configuration of the journalists' topic differs in, if there are any.
    pub journal: Option<Vec<(&'static str, String)>>,
}

/// The role of a transactional client.
#[derive(Clone, Copy, Debug)]
pub enum Transactor {
    /// It commits and aborts entries of a ledger.
    Writer {
        /// Writers with the same number fence each other.
        id: u64,
    },
    /// It copies the ledger, as a member of a group.
    Copier {
        /// Whether the group's protocol is the classic one.
        is_classic: bool,
    },
    /// It aborts while its batch is still on the way.
    Straggler,
    /// It writes records of a few bytes to a topic that is compacted and trimmed.
    Journalist {
        /// Whether it deletes all records during its transactions.
        trims: bool,
    },
}

impl Options {
    /// Adds transactional clients to some runs. Not where hours pass, nor with corruption on the network, against which
    /// only batches have checksums.
    pub(super) fn with_transactions(mut self, seed: u64, variation: &Variation) -> Self {
        self = self.with_decay(seed, variation).with_trimming(seed, variation);
        let rng = &mut Stream::new(seed, Concern::Transactions, 0);
        let per_mille = if variation.only_tiered { 2 * PER_MILLE } else { PER_MILLE };
        let is_drawn = rng.chance(per_mille) && variation.kind.is_none();
        let is_wanted = variation.transactions || self.wants_journal(seed);
        let is_noisy = self.faults.iter().any(|scheduled| scheduled.class() == FaultClass::Noise);
        if self.is_ageing || is_noisy || !(is_drawn || is_wanted) {
            return self;
        }
        let mut clients: Vec<_> = (0..rng.between(1, 2)).map(|_| Transactor::Writer { id: rng.below(4) }).collect();
        clients.extend(vec![Transactor::Copier { is_classic: rng.chance(500) }; rng.between(1, 2) as usize]);
        clients.extend(rng.chance(400).then_some(Transactor::Straggler));
        self.transactions = Some(TransactionOptions {
            clients: clients.into_iter().enumerate().collect(),
            partitions: rng.between(1, 2) as i32,
            segment_bytes: rng.skewed(1024, 8192),
            markers_stay_ms: rng.skewed(1, 5_000),
            timeout: Duration::from_millis(rng.skewed(200, 4_000)),
            think: Range::of_millis(10, rng.between(50, 200)),
            mishap_per_mille: *rng.pick(&[0, 10, 40]),
            late_per_mille: *rng.pick(&[0, 20, 100]),
            journal: None,
        });
        self.configure_brokers(&[
            ("transaction.state.log.num.partitions", rng.between(1, 2)),
            // A new copier must get its partitions before its transactional id expires.
            ("transactional.id.expiration.ms", rng.skewed(7_000, 100_000)),
        ]);
        if self.brokers.len() > 1 && rng.chance(400) {
            let fault = Degradation::Repeat.draw(self.heal_at.since(SimTime(0)), rng);
            self.faults.insert(0, ScheduledFault { at: SimTime(0), target: Target::Broker(0), fault });
        }
        self.with_journal(seed)
    }

    /// How many of them there are.
    pub(super) fn transactors(&self) -> usize {
        self.transactions.as_ref().map_or(0, |options| options.clients.len())
    }
}
