//! Runs with a fault that lasts until the final heal. The rest of the cluster must stay available.

use std::time::Duration;

use super::{Kind, Options};
use crate::clock::SimTime;
use crate::disk::Hang;
use crate::faults::{Death, Degradation, Fault, ScheduledFault, Target};
use crate::rng::{Concern, Stream};

/// Runs per mille of those with enough brokers.
const PER_MILLE: u32 = 100;

/// Runs per mille of the others in which a link becomes narrow.
const NARROW_PER_MILLE: u32 = 35;

/// The cluster sizes from which one broker fails, and two.
const ONE_OF: usize = 3;
const TWO_OF: usize = 5;

/// The times of the fault and the heal. In between, the cluster must detect the fault and recover.
const BREAKS_FROM_MS: u64 = 1500;
const BREAKS_UNTIL_MS: u64 = 3000;
const HEALED_AT: Duration = Duration::from_secs(14);

/// Failures are detected quickly in these runs.
const ELECTION_TIMEOUT_MS: u64 = 500;
const SESSION_MS_MAX: u64 = 1000;
const LAG_MS_MAX: u64 = 1000;

impl Options {
    /// Gives some runs a lasting fault and no other.
    pub(super) fn with_lasting_fault(mut self, seed: u64, wanted: Option<Kind>) -> Self {
        let rng = &mut Stream::new(seed, Concern::Cluster, 2);
        let breaks = rng.chance(PER_MILLE);
        let is_narrow = !breaks && rng.chance(NARROW_PER_MILLE);
        if self.brokers.len() < ONE_OF || !self.becomes(Kind::Lasting, wanted, breaks || is_narrow) {
            return self;
        }
        self.heal_at = SimTime(0) + HEALED_AT;
        self.has_witness = true;
        let session = rng.between(500, SESSION_MS_MAX);
        self.configure_brokers(&[
            ("controller.quorum.election.timeout.ms", ELECTION_TIMEOUT_MS),
            ("broker.session.timeout.ms", session),
            ("broker.heartbeat.interval.ms", session / 5),
            ("replica.lag.time.max.ms", rng.between(300, LAG_MS_MAX)),
        ]);
        let first = rng.index(self.brokers.len());
        let target = if rng.chance(500) { Target::LeaderOf(0, 0) } else { Target::Broker(first) };
        self.faults = vec![self.lasting(target, rng)];
        if self.brokers.len() >= TWO_OF && rng.chance(300) {
            self.faults.push(self.lasting(Target::Broker((first + 1) % self.brokers.len()), rng));
        }
        if is_narrow {
            let at = self.faults[0].at;
            let fault = Degradation::NarrowLink.draw(self.heal_at.since(at), rng);
            self.faults[0] = ScheduledFault { at, target: Target::Broker(first), fault };
        }
        self.faults.sort_by_key(|scheduled| scheduled.at);
        self
    }

    fn lasting(&self, target: Target, rng: &mut Stream) -> ScheduledFault {
        let at = SimTime(rng.between(BREAKS_FROM_MS, BREAKS_UNTIL_MS) * 1_000_000);
        let lasting = self.heal_at.since(at);
        let death = |death, is_silent| Fault::Death { death, down: lasting, again: 0, is_silent };
        let fault = match rng.below(6) {
            0 => death(Death::Kill, false),
            1 => death(Death::PowerLoss, true),
            2 => death(Death::Stop, false),
            3 => Fault::Stall(lasting),
            4 => Fault::HungDisk(*rng.pick(&[Hang::Syncs, Hang::Changes, Hang::All]), lasting),
            _ => Fault::Isolation { hears: false, is_heard: false, lasting },
        };
        ScheduledFault { at, target, fault }
    }
}
