//! Faults that hit transactions while they end: between the decision, the markers and the completion.

use std::time::Duration;

use super::{BROKERS_MIN, Draw, kill, power_loss, slow_disk, unheard};
use crate::faults::{Fault, ScheduledFault, Target, Trigger};
use crate::options::{FAULTS_FROM, Kind, Options};
use crate::rng::{Concern, Stream};

/// Runs per mille of those with transactions and enough brokers.
const PER_MILLE: u32 = 700;

const STEPS: [Trigger; 6] = [
    Trigger::DecidesTransaction,
    Trigger::SendsMarkers,
    Trigger::ReceivesMarkers,
    Trigger::ReceivesMarkers,
    Trigger::AppendsMarker,
    Trigger::CompletesTransaction,
];

impl Options {
    /// Adds such faults to some runs with transactions. Other kinds, and runs with corruption, keep their schedules.
    pub(in crate::options) fn with_transaction_faults(mut self, seed: u64) -> Self {
        let rng = &mut Stream::new(seed, Concern::TriggeredFaults, 2);
        let is_suited = matches!(self.kind, Kind::Plain | Kind::Ambushed) && self.brokers.len() >= BROKERS_MIN;
        let is_damaged = self.faults.iter().any(|scheduled| scheduled.class().is_unseen());
        if self.transactions.is_none() || !is_suited || is_damaged || !rng.chance(PER_MILLE) {
            return self;
        }
        let faults: [Draw; 7] = [kill, kill, power_loss, deposed, deposed, unheard, slow_disk];
        let mut at = FAULTS_FROM;
        while at < self.heal_at {
            let step = *rng.pick(&STEPS);
            // A leader that appends the markers alone, and is replaced meanwhile, must truncate them.
            let fault = if step == Trigger::ReceivesMarkers { deposed(rng) } else { rng.pick(&faults)(rng) };
            self.faults.push(ScheduledFault { at, target: Target::Next(step), fault });
            at = at + Duration::from_millis(rng.between(300, 1_200));
        }
        self.faults.sort_by_key(|scheduled| scheduled.at);
        self
    }
}

/// A network partition that often outlasts the broker's session, so that it returns with a stale role.
fn deposed(rng: &mut Stream) -> Fault {
    Fault::Apart(Duration::from_millis(rng.between(800, 3_500)))
}
