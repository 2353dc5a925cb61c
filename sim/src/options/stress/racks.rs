//! Runs of a cluster as it is operated: in three racks, with drains and reassignments, and producers with `acks=1`.

use std::time::Duration;

use crate::clock::SimTime;
use crate::faults::{Death, Degradation, Fault, ScheduledFault, Target};
use crate::options::{Duty, Options, Range, Stress, Variation};
use crate::rng::Stream;
use crate::topology::{LinkSet, Node, Nodes};

const RACKS: usize = 3;

/// The cluster has formed by then.
const FIRST_FAULT: SimTime = SimTime(2_500_000_000);

/// Long enough for a voter to be replaced and a lease to expire, and for the voters to return afterwards.
const OUTAGE: Duration = Duration::from_secs(5);

/// A broker is in sync again before the next one stops.
const STOP_INTERVAL: Duration = Duration::from_secs(3);

impl Options {
    /// Whether leaders change only as planned.
    pub fn has_only_handovers(&self) -> bool {
        let is_planned =
            |scheduled: &ScheduledFault| matches!(scheduled.fault, Fault::Death { death: Death::Stop, .. });
        self.stress == Stress::Handovers && self.faults.iter().all(is_planned)
    }

    /// Schedules the outage of one rack, and after its return that of another.
    pub(super) fn add_rack_outages(&mut self, variation: &Variation, rng: &mut Stream) {
        self.operate_until(FIRST_FAULT + OUTAGE * 3, rng);
        self.has_witness = true;
        self.configure_brokers(&[
            ("controller.quorum.election.timeout.ms", 300),
            ("controller.quorum.voter.silence.max.ms", rng.between(1000, 3000)),
            ("broker.session.timeout.ms", 600),
            ("broker.heartbeat.interval.ms", 150),
            ("replica.lag.time.max.ms", 600),
        ]);

        let first = rng.index(RACKS);
        self.add_outage(FIRST_FAULT, first, rng);
        if rng.chance(300) {
            let fault = Degradation::NarrowLink.draw(OUTAGE, rng);
            self.faults.push(ScheduledFault { at: FIRST_FAULT + OUTAGE, target: Target::Broker(first), fault });
        }
        self.add_outage(FIRST_FAULT + OUTAGE * 2, (first + 1) % RACKS, rng);
        self.faults.retain(|scheduled| variation.allows(scheduled.class()));
    }

    /// Schedules controlled shutdowns, after which the preferred leaders soon return.
    pub(super) fn add_handovers(&mut self, variation: &Variation, rng: &mut Stream) {
        self.operate_until(FIRST_FAULT + STOP_INTERVAL * 2, rng);
        self.configure_brokers(&[
            ("leader.imbalance.check.interval.seconds", 1),
            ("broker.session.timeout.ms", 3000),
            ("broker.heartbeat.interval.ms", 200),
            ("replica.lag.time.max.ms", 5000),
        ]);

        for at in [FIRST_FAULT, FIRST_FAULT + STOP_INTERVAL] {
            let down = Duration::from_millis(rng.skewed(1, 200));
            let fault = Fault::Death { death: Death::Stop, down, again: 0, is_silent: false };
            self.faults.push(ScheduledFault { at, target: Target::LeaderOf(0, 0), fault });
        }
        self.faults.retain(|scheduled| variation.allows(scheduled.class()));
    }

    fn operate_until(&mut self, heal_at: SimTime, rng: &mut Stream) {
        self.heal_at = heal_at;
        self.faults.clear();
        self.duties = rng.chance(600).then_some(Duty::Reassignments).into_iter().collect();

        self.configure_brokers(&[("controller.quorum.voter.count", 3)]);
        for (index, broker) in self.brokers.iter_mut().enumerate() {
            broker.configs.retain(|(key, _)| *key != "broker.rack");
            broker.configs.push(("broker.rack", format!("rack-{}", index % RACKS)));
        }
        for topic in &mut self.topics {
            topic.replicate(3, 2);
            topic.page_cache = false;
            topic.configs.retain(|(key, _)| !["flush", "unclean.leader.election.enable"].contains(key));
        }

        let first = &mut self.producers[0];
        first.idempotent = false;
        first.acks = 1;
        first.batches = 400;
        first.records_max = 1;
        for producer in &mut self.producers {
            let think = Duration::from_nanos(heal_at.0) / producer.batches;
            producer.think = Range { from: think, to: think * 2 };
        }
    }

    fn add_outage(&mut self, at: SimTime, rack: usize, rng: &mut Stream) {
        let members = (rack..self.brokers.len()).step_by(RACKS);
        if rng.chance(500) {
            let death = *rng.pick(&[Death::Kill, Death::PowerLoss]);
            let fault = Fault::Death { death, down: OUTAGE, again: 0, is_silent: death == Death::PowerLoss };
            self.faults.extend(members.map(|index| ScheduledFault { at, target: Target::Broker(index), fault }));
            return;
        }

        // Clients still reach the rack.
        let to = Nodes::of(members.map(Node::Broker));
        let links = LinkSet { from: Nodes::all(self.brokers.len(), 0).without(to), to, both_ways: rng.chance(700) };
        self.faults.push(ScheduledFault {
            at,
            target: Target::Broker(0),
            fault: Fault::PartialPartition(links, OUTAGE),
        });
    }
}
