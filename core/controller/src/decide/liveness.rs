//! Broker sessions. They are not in the log, so each new active controller rebuilds them from heartbeats.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::{BrokerId, Offset, PartitionId};
use highwater_base::planted::{self, Bug};
use highwater_base::time::{Instant, Reason};
use highwater_metadata::Image;

use super::handover::Handovers;

/// The controller's soft state about brokers.
#[derive(Clone, Debug, Default)]
pub(super) struct Liveness {
    last_contact: BTreeMap<BrokerId, LastContact>,
    /// When the next preferred leader election is due.
    balance_at: Option<Instant>,
    pub handovers: Handovers,
}

/// The last heartbeat of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LastContact {
    /// The broker epoch.
    epoch: i64,
    /// When the session expires.
    deadline: Instant,
    /// The broker's position in the metadata log.
    metadata_offset: Offset,
}

/// A change of soft state, which a failover may lose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Soft {
    /// A term begins: every broker gets a new session.
    TermBegan {
        /// When the session expires.
        deadline: Instant,
        /// When the next preferred leader election is due.
        balance_at: Option<Instant>,
        /// The registered brokers, with their epochs.
        brokers: Vec<(BrokerId, i64)>,
    },
    /// A broker has registered or sent a heartbeat.
    Heartbeat {
        /// The broker.
        broker: BrokerId,
        /// The broker epoch.
        epoch: i64,
        /// When the session expires.
        deadline: Instant,
        /// The broker's position in the metadata log.
        metadata_offset: Offset,
    },
    /// A broker is suspected to have failed. Its session ends early unless a heartbeat arrives.
    Suspected {
        /// The broker.
        broker: BrokerId,
        /// The latest time at which its session expires.
        deadline: Instant,
    },
    /// Handovers have begun with these deadlines, or have ended.
    Handovers(Vec<(PartitionId, Option<Instant>)>),
    /// A preferred leader election has run.
    Balanced {
        /// When the next one is due.
        next: Option<Instant>,
    },
}

impl Liveness {
    /// Applies a change.
    pub fn absorb(&mut self, soft: Soft) {
        match soft {
            Soft::TermBegan { deadline, balance_at, brokers } => {
                let fresh = |epoch| LastContact { epoch, deadline, metadata_offset: Offset(-1) };
                self.last_contact = brokers.into_iter().map(|(broker, epoch)| (broker, fresh(epoch))).collect();
                if planted::is(Bug::SilenceForgotten) {
                    self.last_contact.clear();
                }
                self.balance_at = balance_at;
            }
            Soft::Heartbeat { broker, epoch, deadline, metadata_offset } => {
                self.last_contact.insert(broker, LastContact { epoch, deadline, metadata_offset });
            }
            Soft::Suspected { broker, deadline } => {
                if let Some(last_contact) = self.last_contact.get_mut(&broker) {
                    last_contact.deadline = last_contact.deadline.min(deadline);
                }
            }
            Soft::Handovers(changes) => self.handovers.absorb(changes),
            Soft::Balanced { next } => self.balance_at = next,
        }
    }

    /// Whether a registered broker counts as alive.
    pub fn is_alive(&self, image: &Image, broker: BrokerId, now: Instant) -> bool {
        self.last_contact(image, broker).is_some_and(|last_contact| last_contact.deadline > now)
    }

    /// The brokers whose sessions have expired.
    pub fn expired_sessions(&self, image: &Image, now: Instant) -> Vec<BrokerId> {
        self.watched(image).filter(|(_, last_contact)| last_contact.deadline <= now).map(|(broker, _)| broker).collect()
    }

    /// Whether a preferred leader election is due.
    pub fn is_balance_due(&self, now: Instant) -> bool {
        self.balance_at.is_some_and(|at| at <= now)
    }

    /// The next deadline, and its reason.
    pub fn poll_timeout(&self, image: &Image) -> Option<(Instant, Reason)> {
        let session_expiry =
            self.watched(image).map(|(_, last_contact)| (last_contact.deadline, "a broker's session")).min();
        // A single broker already leads all that it can.
        let balance = self.balance_at.filter(|_| image.brokers().nth(1).is_some());
        session_expiry
            .into_iter()
            .chain(balance.map(|at| (at, "balance of leaders")))
            .chain(self.handovers.poll_timeout())
            .min()
    }

    /// Whether all active brokers other than `except` have reached `offset`.
    pub fn have_all_reached(&self, image: &Image, offset: Offset, except: BrokerId) -> bool {
        let mut others = image.brokers().map(|broker| broker.id).filter(|id| *id != except && image.is_active(*id));
        others.all(|id| self.last_contact(image, id).is_some_and(|last_contact| last_contact.metadata_offset >= offset))
    }

    /// The brokers that are fenced when their sessions expire. The controller's own broker is exempt: it runs in the
    /// same process.
    fn watched(&self, image: &Image) -> impl Iterator<Item = (BrokerId, LastContact)> {
        let config = image.broker_config();
        let own = config.is_broker.then_some(config.node_id);
        let is_watched = move |id: BrokerId, last_contact: &LastContact| {
            Some(id) != own
                && image.broker(id).is_some_and(|broker| !broker.is_fenced && broker.epoch == last_contact.epoch)
        };
        self.last_contact
            .iter()
            .map(|(id, last_contact)| (*id, *last_contact))
            .filter(move |(id, last_contact)| is_watched(*id, last_contact))
    }

    fn last_contact(&self, image: &Image, broker: BrokerId) -> Option<&LastContact> {
        // A heartbeat of an earlier incarnation says nothing about the current one.
        let epoch = image.broker(broker)?.epoch;
        self.last_contact.get(&broker).filter(|last_contact| last_contact.epoch == epoch)
    }
}

/// The soft state at the start of a term.
pub(super) fn begin_term(image: &Image, now: Instant) -> Soft {
    Soft::TermBegan {
        deadline: deadline(image, now),
        balance_at: next_balance(image, now),
        brokers: image.brokers().map(|broker| (broker.id, broker.epoch)).collect(),
    }
}

/// When a session that is renewed now expires.
pub(super) fn deadline(image: &Image, now: Instant) -> Instant {
    now + image.broker_config().broker_session_timeout
}

/// When the session of a broker that is suspected now expires: after one heartbeat interval, plus half of one for
/// transit.
pub(crate) fn suspect_deadline(image: &Image, now: Instant) -> Instant {
    now + image.broker_config().broker_heartbeat_interval * 3 / 2
}

/// When the next preferred leader election is due, if `auto.leader.rebalance.enable` is set.
pub(super) fn next_balance(image: &Image, now: Instant) -> Option<Instant> {
    let config = image.broker_config();
    let interval: Duration = config.leader_imbalance_check_interval;
    config.auto_leader_rebalance_enable.then(|| now + interval)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_metadata::config::BrokerConfig;
    use highwater_metadata::record::{BrokerRecord, Record};

    use super::*;

    /// A node restarts with `process.roles=controller` and becomes the active controller. Its former broker must be
    /// fenced, or that broker would remain the leader of partitions that no process serves.
    #[test]
    fn a_controller_that_is_no_broker_any_more_misses_the_one_that_it_was() {
        let expired_sessions = |is_broker| {
            let config = BrokerConfig { is_broker, ..BrokerConfig::default() };
            let record = BrokerRecord { broker_id: config.node_id.0, ..BrokerRecord::default() };
            let mut image = Image::new(Arc::new(config));
            image.apply(Offset(1), &Record::Broker(record));
            let mut liveness = Liveness::default();
            liveness.absorb(begin_term(&image, Instant(0)));
            liveness.expired_sessions(&image, deadline(&image, Instant(0))).len()
        };
        assert_eq!([true, false].map(expired_sessions), [0, 1]);
    }
}
