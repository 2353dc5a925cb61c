//! Checks that no client gets what it may not have, while users, ACLs and quotas change.
//!
//! A change reaches each broker at its own time, and an isolated broker keeps what it has. So a response is judged by a
//! *window* of committed states: from the newest that all shards of its broker had adopted when the request was sent,
//! to the newest that exists when the response arrives. No time bound is involved, and a restart does not reopen the
//! window. The rules are the oracle's own, in [`rules`].
//!
//! Properties:
//! * **AccessAgrees**: all images at one offset have the same users, ACLs and quotas, whether they were built from the
//!   log or from a snapshot.
//! * **AccessChangeApplies**: a broker acknowledges a change only once all its shards have adopted a state with it.
//! * **OnlyPermitted**: an operation succeeds only if a state in its window permits it.
//! * **PermittedIsServed**: an operation or an authentication is denied only if a state in its window denies it.
//! * **OnlyCurrentPassword**: an authentication succeeds only with the password of a state in its window.
//! * Those of [`quotas`].

mod quotas;
mod rules;

use std::collections::BTreeMap;

use highwater_core::ids::{Offset, ShardId};
use highwater_core::metadata::{Access, Image};
use highwater_security::acl::{Operation, Resource};
use highwater_security::sasl::Mechanism;

pub use self::rules::{ADMINISTRATOR, AccessChange, Password, Tenant};
use super::Oracle;
use crate::clock::SimTime;
use crate::options::Options;

/// What the oracle knows about users, ACLs and quotas.
#[derive(Debug, Default)]
pub(super) struct AccessHistory {
    /// The state in every image that a controller shard has sent to data shards; empty unless the run is secured.
    states: BTreeMap<Offset, Access>,
    /// Per broker; empty unless the run is secured.
    brokers: Vec<Adoption>,
    is_open_without_acls: bool,
    /// The changes that were requested and not acknowledged. They may take effect at any time.
    unresolved: Vec<AccessChange>,
    /// The passwords that each user may have had, the newest last.
    passwords: BTreeMap<&'static str, Vec<Password>>,
    buckets: quotas::Buckets,
}

/// How far a broker's shards have come.
#[derive(Debug)]
struct Adoption {
    /// The last incarnation that has adopted an image.
    incarnation: u64,
    /// The highest offset that each data shard has adopted, in any incarnation.
    shards: Vec<Offset>,
}

/// The beginning of a window: a request on its way to a broker.
#[derive(Clone, Copy, Debug)]
pub struct Window {
    broker: usize,
    incarnation: u64,
    from: Offset,
    opened_at: SimTime,
}

impl AccessHistory {
    pub(super) fn new(options: &Options) -> Self {
        let Some(access) = options.access else { return Self::default() };
        let adoption = |shards: u16| Adoption { incarnation: 0, shards: vec![Offset(-1); shards.into()] };
        Self {
            brokers: options.brokers.iter().map(|broker| adoption(broker.shards)).collect(),
            is_open_without_acls: access.is_open_without_acls,
            passwords: [(ADMINISTRATOR, vec![Password::FIRST])].into(),
            ..Self::default()
        }
    }

    pub(super) fn adopt(&mut self, (broker, incarnation, shard): (usize, u64, ShardId), offset: Offset) {
        let Some(adoption) = self.brokers.get_mut(broker) else { return };
        adoption.incarnation = incarnation;
        let adopted = &mut adoption.shards[usize::from(shard.0) - 1];
        *adopted = offset.max(*adopted);
    }

    fn adopted_by(&self, broker: usize) -> Offset {
        self.brokers[broker].shards.iter().copied().min().expect("a broker has a data shard")
    }

    fn states_in(&self, window: Window) -> impl Iterator<Item = &Access> {
        self.states.range(window.from..).map(|(_, state)| state)
    }

    fn describe(&self, window: Window) -> String {
        let newest = self.states.last_key_value().map_or(window.from, |(offset, _)| *offset);
        format!("at broker {}, in every image from {} to {newest}", window.broker + 1, window.from)
    }
}

impl Oracle {
    /// A broker's controller shard sends an image to a data shard.
    pub fn image_announced(&mut self, broker: usize, image: &Image) {
        if self.access.brokers.is_empty() {
            return;
        }
        let known = self.access.states.entry(image.offset()).or_insert_with(|| image.access().clone());
        let agrees = known == image.access();
        self.require(agrees, "AccessAgrees", || {
            format!("broker {} has other users, ACLs or quotas at {} than an earlier image", broker + 1, image.offset())
        });
    }

    /// A client sends a request to a broker.
    pub fn open_window(&self, now: SimTime, broker: usize) -> Window {
        let (incarnation, from) = (self.access.brokers[broker].incarnation, self.access.adopted_by(broker));
        Window { broker, incarnation, from, opened_at: now }
    }

    /// The passwords that were requested for a user, the newest last.
    pub fn passwords_of(&self, user: &str) -> &[Password] {
        self.access.passwords.get(user).map_or(&[], Vec::as_slice)
    }

    /// A change is sent to a broker. Its window begins with the newest state, since the controller knows that.
    pub fn access_change_asked(&mut self, now: SimTime, broker: usize, change: &AccessChange) -> Window {
        if let AccessChange::SetPassword { user, password, .. } = change {
            self.access.passwords.entry(user).or_default().push(*password);
        }
        self.access.unresolved.push(change.clone());
        let window = self.open_window(now, broker);
        Window { from: self.access.states.last_key_value().map_or(window.from, |(offset, _)| *offset), ..window }
    }

    /// The change that was sent last is acknowledged.
    pub fn access_change_acked(&mut self, window: Window) {
        self.count("users, ACLs or quotas changed");
        let change = self.access.unresolved.pop().expect("it was asked");
        // An earlier change may have overwritten it within one image.
        if self.access.unresolved.iter().any(|earlier| earlier.conflicts_with(&change)) {
            return;
        }
        let adopted = self.access.adopted_by(window.broker);
        let mut states = self.access.states.range(window.from.min(adopted)..=adopted);
        let applies = states.any(|(_, state)| change.is_in(state));
        self.require(applies, "AccessChangeApplies", || {
            format!("broker {} acknowledged {change:?}, but no image up to {adopted} has it", window.broker + 1)
        });
    }

    /// An authentication has succeeded or failed.
    pub fn authenticated(&mut self, window: Window, user: &str, login: (Mechanism, Password), succeeded: bool) {
        self.count(if succeeded { "authentication succeeded" } else { "authentication failed" });
        let holds = self.access.states_in(window).any(|state| rules::accepts(state, user, login) == succeeded);
        let (property, verb) =
            if succeeded { ("OnlyCurrentPassword", "wrong") } else { ("PermittedIsServed", "right") };
        let place = (!holds).then(|| self.access.describe(window));
        self.require(holds, property, || format!("{login:?} of {user} is {verb} {}", place.unwrap_or_default()));
    }

    /// An operation was carried out or denied.
    pub fn authorized(
        &mut self,
        window: Window,
        who: Tenant,
        (operation, resource): (Operation, Resource<'_>),
        was_granted: bool,
    ) {
        let is_open = self.access.is_open_without_acls;
        let agrees = |state| rules::permits(state, is_open, who, operation, resource) == was_granted;
        let holds = self.access.states_in(window).any(agrees);
        let is_current = self.access.states.values().next_back().is_some_and(agrees);
        self.count(match (is_current, was_granted) {
            (false, _) => "access decided by outdated ACLs",
            (true, true) => "access granted",
            (true, false) => "access denied",
        });
        let (property, verb) = if was_granted { ("OnlyPermitted", "may not") } else { ("PermittedIsServed", "may") };
        let place = (!holds).then(|| self.access.describe(window));
        self.require(holds, property, || {
            format!("{who:?} {verb} {operation} {} {:?} {}", resource.kind, resource.name, place.unwrap_or_default())
        });
    }
}
