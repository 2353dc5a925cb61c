//! Checks byte rate quotas, for tenants that have one request in flight at a time.
//!
//! Properties:
//! * **WithinQuota**: a broker serves a user only once its earlier usage is paid for at the quota's rate, on whichever
//!   connection. The allowance is a burst of one second, plus one request for each shard, since shards exchange their
//!   usage with a delay. The count restarts with the broker, and with every change of a quota.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_core::metadata::quota::QuotaKind;

use super::{Window, rules};
use crate::clock::SimTime;
use crate::options::DRIFT_PPM_MAX;
use crate::oracle::Oracle;

/// For how long an unused quota adds up.
const BURST: Duration = Duration::from_secs(1);

/// The most that a broker charges for one request.
const COST_MAX: Duration = Duration::from_secs(3600);

/// By broker, user and kind.
pub(super) type Buckets = BTreeMap<(usize, &'static str, QuotaKind), Bucket>;

/// A lower bound on what one user owes one broker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bucket {
    /// The window of the first request that counts.
    since: Window,
    paid_at: SimTime,
    cost_max: Duration,
}

impl Oracle {
    /// A user has produced or fetched at least so many bytes.
    pub fn quota_used(&mut self, now: SimTime, window: Window, (user, kind): (&'static str, QuotaKind), bytes: usize) {
        let (history, key) = (&mut self.access, (window.broker, user, kind));
        let before = history.buckets.remove(&key);
        let Some(newest) = history.states.values().next_back() else { return };
        let Some(rate) = rules::quota(newest, user, kind) else { return };
        let is_steady = |since: Window| {
            since.incarnation == history.brokers[window.broker].incarnation
                && history.states_in(since).all(|state| state.has_quotas_of(newest))
        };
        if !is_steady(window) {
            return;
        }
        let fresh = Bucket { since: window, paid_at: window.opened_at, cost_max: Duration::ZERO };
        let Bucket { since, paid_at, cost_max } = before.filter(|bucket| is_steady(bucket.since)).unwrap_or(fresh);
        let shards = history.brokers[window.broker].shards.len() as u32;
        let (owed, allowed) = (paid_at.since(now), BURST + cost_max * shards);
        // The broker's clock may run fast.
        let cost =
            Duration::from_secs_f64(bytes as f64 / rate).min(COST_MAX).mul_f64(1.0 - f64::from(DRIFT_PPM_MAX) / 1e6);
        let bucket = Bucket { since, paid_at: paid_at.max(window.opened_at) + cost, cost_max: cost_max.max(cost) };
        history.buckets.insert(key, bucket);
        if bucket.paid_at > now + BURST {
            self.count("quota exceeded");
        }
        self.require(owed <= allowed, "WithinQuota", || {
            format!("broker {} served {user}, who is {owed:?} ahead of {} = {rate}", window.broker + 1, kind.name())
        });
    }
}
