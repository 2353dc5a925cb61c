//! Checks the brokers' own gauges for leaks once all faults are healed.
//!
//! Property:
//! * **NoConnectionLeaks**: a shard with an empty inbox holds no more connections than the network has to it.

use highwater_core::measure::Gauge;
use highwater_core::{Input, Outbox};

use crate::broker::Broker;
use crate::clock::SimTime;
use crate::network::Network;
use crate::oracle::Oracle;

pub fn judge_leaks(now: SimTime, brokers: &mut [Broker], network: &mut Network, oracle: &mut Oracle) {
    for (index, broker) in brokers.iter_mut().enumerate() {
        let now = broker.now(now);
        let Some(process) = &mut broker.process else { continue };
        let all = network.of_broker(index).into_iter();
        let accepted: Vec<_> = all.filter_map(|id| network.find(id)?.accepted).collect();
        for shard in process.shard_ids() {
            let hosted = process.shard(shard);
            let mut out = Outbox::default();
            hosted.machine.handle(now, Input::Measure, &mut out);
            let open = accepted.iter().filter(|by| **by == (broker.incarnation, shard)).count();
            let kept = out.measures[0].gauges.get(&Gauge::Connections).copied().unwrap_or(0);
            oracle.require(kept <= open || !hosted.inbox.is_empty(), "NoConnectionLeaks", || {
                format!("shard {shard} of broker {} has {open} connections, but keeps state for {kept}", index + 1)
            });
        }
    }
}
