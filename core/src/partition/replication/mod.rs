//! Replication between brokers: the followers' fetch loops, the leaders' ISR changes, and the throttles of both.

mod fetchers;
mod follow;
mod isolation;
mod isr_changes;
mod log_report;
mod throttle;

use std::collections::BTreeSet;

pub(super) use fetchers::Position;
pub use fetchers::{FetchLane, FetchNumber, ReplicaFetch};
use fetchers::{Identity, ReplicaFetchers};
pub(super) use follow::{FetchApplier, FollowUp};
use isolation::IsolationCheck;
use isr_changes::IsrChanges;
pub use throttle::ThrottledSides;
pub(super) use throttle::Throttles;

use super::durability::Wal;
use super::replicas::Replicas;
use super::requests::{Requests, Watches};
use super::{PartitionsConfig, earliest};
use crate::ids::{BrokerId, PartitionId};
use crate::metadata::Image;
use crate::outbox::Outbox;
use crate::time::{Instant, Now, Reason};

/// A shard's part in replication: fetch loops for its followers, ISR changes for its leaders, and throttles.
pub(super) struct Replication {
    broker: BrokerId,
    fetchers: ReplicaFetchers,
    isr_changes: IsrChanges,
    isolation: IsolationCheck,
    throttles: Throttles,
}

impl Replication {
    pub(super) fn new(config: &PartitionsConfig) -> Self {
        Self {
            broker: config.broker,
            fetchers: ReplicaFetchers::new(config.fetcher),
            isr_changes: IsrChanges::new(config.broker, config.replica_lag_max),
            isolation: IsolationCheck::new(config),
            throttles: Throttles::new(config.broker, config.shards),
        }
    }

    pub(super) fn fetchers_mut(&mut self) -> &mut ReplicaFetchers {
        &mut self.fetchers
    }

    pub(super) fn isr_changes_mut(&mut self) -> &mut IsrChanges {
        &mut self.isr_changes
    }

    pub(super) fn isolation_mut(&mut self) -> &mut IsolationCheck {
        &mut self.isolation
    }

    pub(super) fn maybe_check_isolation(
        &mut self,
        now: Instant,
        replicas: &mut Replicas,
        requests: &mut Requests,
        out: &mut Outbox,
    ) {
        self.isolation.maybe_check(now, &self.fetchers, replicas, requests, out);
    }

    pub(super) fn throttles_mut(&mut self) -> &mut Throttles {
        &mut self.throttles
    }

    /// Applies the throttle rates of a new image.
    pub(super) fn adopt_rates(
        &mut self,
        image: &Image,
        changed: &BTreeSet<PartitionId>,
        replicas: &Replicas,
        watches: &mut Watches,
    ) {
        self.throttles.adopt(image, changed, replicas, watches, &mut self.fetchers);
    }

    /// Followers fetch only while the shard `is_ready`.
    pub(super) fn poll_timeout(&self, is_ready: bool) -> Option<(Instant, Reason)> {
        let fetch = self.fetchers.poll_timeout().filter(|_| is_ready);
        let throttle = self.throttles.poll_timeout().map(|due| (due, "replication throttle"));
        let lag_check = self.isr_changes.lag_check_due().map(|due| (due, "ISR check"));
        let isolation = self.isolation.poll_timeout().map(|due| (due, "fetches without a lease"));
        earliest(&[fetch, throttle, lag_check, isolation, self.isr_changes.poll_timeout()])
    }

    /// Checks for lagging followers, reopens the leader throttle and sends ISR changes, as far as each is due.
    pub(super) fn handle_timeout(
        &mut self,
        now: Instant,
        image: Option<&Image>,
        replicas: &mut Replicas,
        watches: &mut Watches,
        out: &mut Outbox,
    ) {
        self.isr_changes.maybe_check_lag(now, image, replicas);
        self.throttles.handle_timeout(now, replicas, watches);
        self.isr_changes.submit_due(now, image, replicas, out);
    }

    /// The fetch requests that can be sent now. There are none until this broker is registered.
    pub(super) fn poll_fetches(&mut self, now: Now, image: &Image, replicas: &Replicas) -> Vec<ReplicaFetch> {
        let Some(registered) = image.broker(self.broker) else { return Vec::new() };
        let me = Identity { broker: self.broker, broker_epoch: registered.epoch, wall: now.wall };
        #[cfg(planted)]
        let me = Identity { wall: super::planted::maybe_real(me.wall), ..me };
        let position = |id| replicas.followers.get(&id).and_then(|follower| follower.position(self.broker));
        self.fetchers.poll(now.mono, me, position)
    }

    /// Borrows the logs in order to apply a fetch response to them.
    pub(super) fn applier<'a>(
        &'a mut self,
        replicas: &'a mut Replicas,
        wal: &'a mut Wal,
        watches: &'a mut Watches,
    ) -> FetchApplier<'a> {
        FetchApplier {
            broker: self.broker,
            fetchers: &mut self.fetchers,
            throttles: &mut self.throttles,
            replicas,
            wal,
            watches,
        }
    }

    pub(super) fn check(&self) {
        self.fetchers.check();
    }
}
