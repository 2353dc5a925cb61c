//! The seam for services that run inside brokers' processes. `sim/services` implements it, so that this crate depends
//! on no service.

use std::sync::Arc;
use std::time::Duration;

use highwater_client_machine::Effect;
use highwater_core::Now;
use highwater_core::ids::ConnectionId;
use highwater_core::metadata::Image;
use highwater_core::outbox::PeerInput;
use highwater_core::time::Instant;

use crate::broker::Broker;
use crate::case::Case;
use crate::clock::SimTime;
use crate::options::{FaultClass, Kind, Stress, Variation};
use crate::oracle::Oracle;
use crate::trace::Trace;

/// A service on every broker, with its callers and its checks.
pub trait Tenant {
    /// Handles an event.
    fn handle(&mut self, event: TenantEvent, host: &mut Host<'_>);

    /// Whether it connects to the broker on its own machine as a node, from inside the process. Otherwise it is an
    /// ordinary client there too.
    fn is_in_process(&self) -> bool {
        true
    }

    /// After how many runs of a shard its invariants are checked, which takes most of the time of a long simulation.
    fn runs_per_check(&self) -> u32 {
        1
    }

    /// The settings that it needs on every broker.
    fn broker_configs(&self) -> &'static [(&'static str, &'static str)] {
        &[]
    }

    /// When [`TenantEvent::Woken`] is due next.
    fn poll_timeout(&self) -> Option<SimTime>;

    /// What it waits for after the heal; `None` once it has finished its checks and closed its connections.
    fn waits_for(&self) -> Option<String>;
}

/// An input of a tenant. Brokers are named by their index.
#[derive(Debug)]
pub enum TenantEvent {
    /// A broker has adopted an image.
    Image(usize, Arc<Image>),
    /// Something happened on a connection that a broker's service has asked for.
    Connection(usize, ConnectionId, PeerInput),
    /// Its timer has fired.
    Woken,
    /// All faults are healed.
    Healed,
}

/// A tenant's view of the simulation.
pub struct Host<'a> {
    pub(crate) now: SimTime,
    pub(crate) brokers: &'a [Broker],
    pub(crate) oracle: &'a mut Oracle,
    pub(crate) trace: &'a mut Trace,
    pub(crate) effects: Vec<(usize, Effect)>,
}

impl Host<'_> {
    /// The true time.
    pub fn now(&self) -> SimTime {
        self.now
    }

    /// The number of brokers.
    pub fn brokers(&self) -> usize {
        self.brokers.len()
    }

    /// Identifies the process that runs on a broker's machine, if one does. A service ends with its process.
    pub fn incarnation(&self, broker: usize) -> Option<u64> {
        self.brokers[broker].process.as_ref().map(|_| self.brokers[broker].incarnation)
    }

    /// What a broker's clocks show.
    pub fn clock(&self, broker: usize) -> Now {
        self.brokers[broker].clock.now(self.now)
    }

    /// When a broker's monotonic clock reaches an instant.
    pub fn reaches(&self, broker: usize, instant: Instant) -> SimTime {
        self.brokers[broker].clock.reaches(instant)
    }

    /// Performs an operation on a connection from a broker's machine.
    pub fn perform(&mut self, broker: usize, effect: Effect) {
        self.effects.push((broker, effect));
    }

    /// Fails the run unless a property holds.
    pub fn require(&mut self, holds: bool, property: &'static str, witness: impl FnOnce() -> String) {
        self.oracle.require(holds, property, witness);
    }

    /// Counts a rare state that the run has reached.
    pub fn count(&mut self, what: &'static str) {
        self.oracle.count(what);
    }

    /// Adds a line to the event log, or a note to the service's lane of the timeline.
    pub fn log(&mut self, broker: usize, what: impl Fn() -> String) {
        self.trace.log(self.now, format_args!("service {}", broker + 1), &what);
        self.trace.record(|recorder| recorder.note_of_service(self.now, broker, what()));
    }

    /// Adds bytes to the trace hash.
    pub fn hash(&mut self, bytes: &[u8]) {
        self.trace.bytes(bytes);
    }
}

/// Three brokers for a tenant that is a client with transactions. The seed's faults are spread over `chaos`.
pub fn cluster_for_clients(seed: u64, chaos: Duration) -> Case {
    let variation = Variation { brokers: Some(3), kind: Some(Kind::Plain), transactions: true, ..Variation::default() };
    let mut cluster = cluster_of(seed, variation);
    // The brokers' operators make a run much longer, so only one in four has them.
    cluster.left_out.extend((!seed.is_multiple_of(4)).then_some(0));
    let stretch = chaos.as_nanos() as u64 / cluster.heal_at.0;
    cluster.schedule.iter_mut().for_each(|scheduled| scheduled.at.0 *= stretch);
    Case { heal_at: SimTime(0) + chaos, ..cluster }
}

/// A seed's cluster, without what a tenant has no use for.
pub fn cluster_of(seed: u64, variation: Variation) -> Case {
    // Only batches have checksums, so a response that is corrupted in transit may name any offset.
    let variation = Variation { without: vec![FaultClass::Noise], ..variation };
    let unstressed = Case::of_seed(seed, &Variation { stress: Some(Stress::None), ..variation.clone() });
    let mut cluster = Case { is_secured: false, has_share_groups: false, variation, ..unstressed };
    // The first client creates topics, and stands for the operators. Producers and consumers would only cost time.
    cluster.left_out = cluster.clients().into_iter().skip(1).collect();
    // A few seeds draw a fault that is due after the heal, which a case file cannot express.
    cluster.schedule.retain(|scheduled| scheduled.at < cluster.heal_at);
    cluster
}
