//! Moves brokers to other addresses, as a scheduler of containers does.
//!
//! Only the listener for other nodes moves: clients know brokers by names that follow them. The operator updates every
//! configuration file at once, but a running broker does not read it.

use std::time::Duration;

use crate::faults::{Death, FaultClass};
use crate::simulation::Simulation;

impl Simulation {
    /// Kills a broker, which comes back on a host that is new or, with `is_reused`, one that another broker has left.
    pub(super) fn change_address(&mut self, index: usize, down: Duration, is_reused: bool) {
        let count = self.brokers.len();
        // The first node gets a list of the others, with which it would not bootstrap the cluster.
        if self.oracle.newest_image().is_none_or(|image| image.brokers().count() < count) {
            return;
        }
        let mut hosts: Vec<_> = self.brokers.iter().map(|broker| broker.host).collect();
        let fresh = hosts.iter().max().expect("a run has a broker") + 1;
        hosts[index] = (1..fresh).rev().find(|host| is_reused && !hosts.contains(host)).unwrap_or(fresh);
        self.trace.log(self.queue.now(), format_args!("broker {}", index + 1), || {
            format!("moves to the host broker-{}", hosts[index])
        });
        self.outcome.fault(FaultClass::NewAddress);
        for (index, broker) in self.brokers.iter_mut().enumerate() {
            broker.readdress(index, &self.options.brokers[index], &hosts);
        }
        if self.brokers[index].process.is_some() {
            self.brokers[index].down = down;
            self.end_process(index, Death::Kill);
        }
    }
}
