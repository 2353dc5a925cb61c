//! Checks the brokers' own gauges for leaks once all faults are healed.
//!
//! Property:
//! * **NoConnectionLeaks**: a shard with an empty inbox holds no more connections than the network has to it.

use highwater_core::measure::Gauge;
use highwater_core::{Input, Outbox};

use super::Simulation;

impl Simulation {
    pub(super) fn judge_leaks(&mut self) {
        for (index, broker) in self.brokers.iter_mut().enumerate() {
            let now = broker.now(self.queue.now());
            let Some(process) = &mut broker.process else { continue };
            let all = self.network.of_broker(index).into_iter();
            let accepted: Vec<_> = all.filter_map(|id| self.network.find(id)?.accepted).collect();
            for shard in process.shard_ids() {
                let (hosted, mut out) = (process.shard(shard), Outbox::default());
                hosted.machine.handle(now, Input::Measure, &mut out);
                let open = accepted.iter().filter(|by| **by == (broker.incarnation, shard)).count();
                let kept = out.measures[0].gauges.get(&Gauge::Connections).copied().unwrap_or(0);
                self.oracle.require(kept <= open || !hosted.inbox.is_empty(), "NoConnectionLeaks", || {
                    format!("shard {shard} of broker {} has {open} connections, but keeps state for {kept}", index + 1)
                });
            }
        }
    }
}
