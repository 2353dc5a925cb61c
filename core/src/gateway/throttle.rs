//! Enforces client [quotas](crate::metadata::quota). The response is sent first, with the throttle time, and then the
//! connection is muted for that long.
//!
//! An account stores the time until which its usage is paid for. At 1 MB/s, a request of 3 MB covers the time from one
//! second ago, the allowed burst, until two seconds from now, so the throttle time is two seconds. A quota applies per
//! broker, so shards exchange their clients' usage after a short delay. Accounts outlive connections: a new connection
//! inherits what its account owes, and waits for that [first](super::deferred).
//!
//! Sources: KIP-219 (respond first), KIP-599 (metadata changes are rejected instead).
//! Deliberately absent: measuring a request's time. The core has no clock, so the cost is estimated from the size.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_security::sasl::USER_BYTES_MAX;
use highwater_wire::ApiKey;

use super::alarms::Alarms;
use super::call::Caller;
use crate::ids::{ConnectionId, ShardId};
use crate::limits::QUOTA_ACCOUNTS_MAX;
use crate::message::{Account, QuotaUse, ShardMessage};
use crate::metadata::Access;
use crate::metadata::quota::{Entity, QuotaKind, Whom};
use crate::outbox::Outbox;
use crate::time::Instant;

/// The estimated CPU time of any request, in seconds.
const REQUEST_COST: f64 = 20e-6;
/// The estimated CPU time for each byte of a request and of the records in its response, in seconds.
const BYTE_COST: f64 = 1e-9;
/// How long a shard accumulates its clients' usage before it reports it to the other shards.
const SHARE_DELAY: Duration = Duration::from_millis(20);
/// The most that one use costs, however small the quota.
const COST_MAX: Duration = Duration::from_secs(3600);

/// The accounts as one shard knows them.
pub(super) struct Throttle {
    others: Vec<ShardId>,
    /// The time until which each account's usage is paid for, plus its burst. An entry in the past has no effect.
    accounts: BTreeMap<Account, Instant>,
    /// For each connection and kind of quota: its account, and when the debt that it inherited is paid.
    inherited: BTreeMap<ConnectionId, BTreeMap<QuotaKind, (Entity, Instant)>>,
    unshared: QuotaUse,
    share_at: Option<Instant>,
    /// When the muted connections are unmuted.
    pub muted: Alarms,
}

impl Throttle {
    /// The quota accounts of shard `own`, one of `shards` data shards.
    pub(super) fn new(own: ShardId, shards: u16) -> Self {
        Self {
            others: (1..=shards).map(ShardId).filter(|shard| *shard != own).collect(),
            accounts: BTreeMap::new(),
            inherited: BTreeMap::new(),
            unshared: QuotaUse::default(),
            share_at: None,
            muted: Alarms::default(),
        }
    }

    /// How long a connection must still wait for what its accounts owed when it first used them. Later debt does not
    /// count, or a busy account would starve its new connections.
    pub(super) fn inherited_wait(
        &mut self,
        now: Instant,
        access: &Access,
        id: ConnectionId,
        caller: &Caller,
    ) -> Duration {
        let mut wait = Duration::ZERO;
        for (account, _) in kinds_of(caller).iter().filter_map(|kind| quota_of(access, caller, *kind)) {
            let known = self.inherited.entry(id).or_default();
            let (entity, kind) = &account;
            if known.get(kind).is_none_or(|(before, _)| before != entity) {
                let owed = self.accounts.get(&account).map(|until| until.since(now).saturating_sub(burst(*kind)));
                known.insert(*kind, (entity.clone(), now + owed.unwrap_or_default()));
            }

            if *kind != QuotaKind::Mutations || is_rejected_for_mutations(caller) == Some(false) {
                wait = wait.max(known[kind].1.since(now));
            }
        }
        wait
    }

    /// Whether a quota has applied to a request of this connection.
    pub(super) fn has_account(&self, id: ConnectionId) -> bool {
        self.inherited.contains_key(&id)
    }

    /// Forgets a connection that is gone.
    pub(super) fn close(&mut self, id: ConnectionId) {
        self.inherited.remove(&id);
        self.muted.clear(id);
    }

    /// Charges a request that is being answered with so many bytes of records, and returns how long its client must
    /// pause.
    pub(super) fn charge_request(
        &mut self,
        now: Instant,
        access: &Access,
        caller: &Caller,
        records_bytes: u64,
    ) -> Duration {
        let asked = caller.request_bytes as f64;
        let answered = records_bytes as f64;
        let bytes = match caller.api {
            ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => return Duration::ZERO,
            ApiKey::Produce => self.charge(now, quota_of(access, caller, QuotaKind::ProducedBytes), asked),
            ApiKey::Fetch | ApiKey::ShareFetch => {
                self.charge(now, quota_of(access, caller, QuotaKind::FetchedBytes), answered)
            }
            _ => Duration::ZERO,
        };
        let percent = 100.0 * (REQUEST_COST + BYTE_COST * (asked + answered));
        bytes.max(self.charge(now, quota_of(access, caller, QuotaKind::RequestTime), percent))
    }

    /// Charges created or deleted partitions. With none, it only checks the quota.
    pub(super) fn charge_mutations(
        &mut self,
        now: Instant,
        access: &Access,
        caller: &Caller,
        partitions: usize,
    ) -> Duration {
        self.charge(now, quota_of(access, caller, QuotaKind::Mutations), partitions as f64)
    }

    /// Charges a new connection, and returns its delay. `None` if it is rejected, which costs nothing.
    pub(super) fn charge_connection(&mut self, now: Instant, access: &Access, peer: IpAddr) -> Option<Duration> {
        let kind = QuotaKind::Connections;
        let rate =
            [Whom::Named(peer), Whom::Default].into_iter().find_map(|whom| access.quota(Entity::Address(whom), kind));
        let quota = rate.map(|rate| ((Entity::Address(Whom::Named(peer)), kind), rate));
        (self.charge(now, quota.clone(), 0.0) < burst(kind)).then(|| self.charge(now, quota, 1.0))
    }

    /// Takes what another shard's clients have used.
    pub(super) fn handle_use(&mut self, now: Instant, used: QuotaUse) {
        for (account, cost) in used.0 {
            self.pay(now, account, cost);
        }
    }

    /// Resets all accounts, because the quotas have changed.
    pub(super) fn reset_accounts(&mut self) {
        self.accounts.clear();
        self.inherited.clear();
        self.unshared.0.clear();
    }

    /// When usage must be shared or a connection unmuted.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.share_at.into_iter().chain(self.muted.first()).min()
    }

    /// Sends the usage to the other shards, if that is due.
    pub(super) fn maybe_share(&mut self, now: Instant, out: &mut Outbox) {
        if self.share_at.take_if(|at| *at <= now).is_some() {
            let used = std::mem::take(&mut self.unshared);
            out.shards.extend(self.others.iter().map(|shard| (*shard, ShardMessage::QuotaUsed(used.clone()))));
        }
    }

    fn charge(&mut self, now: Instant, quota: Option<(Account, f64)>, amount: f64) -> Duration {
        let Some((account, rate)) = quota else { return Duration::ZERO };
        let cost = Duration::try_from_secs_f64(amount / rate).unwrap_or(COST_MAX).min(COST_MAX);
        if !cost.is_zero() && !self.others.is_empty() {
            *self.unshared.0.entry(account.clone()).or_default() += cost;
            self.share_at.get_or_insert(now + SHARE_DELAY);
        }
        self.pay(now, account, cost)
    }

    fn pay(&mut self, now: Instant, account: Account, cost: Duration) -> Duration {
        if self.accounts.len() >= QUOTA_ACCOUNTS_MAX {
            self.evict_accounts();
        }
        let burst = burst(account.1);
        let until = self.accounts.entry(account).or_insert(now);
        *until = now.max(*until) + cost;
        until.since(now).saturating_sub(burst)
    }

    /// Forgets the half of the accounts that owe least.
    fn evict_accounts(&mut self) {
        let mut paid: Vec<Instant> = self.accounts.values().copied().collect();
        let middle = *paid.select_nth_unstable(QUOTA_ACCOUNTS_MAX / 2).1;
        self.accounts.retain(|_, until| *until > middle);
    }
}

/// How many bytes of records a caller may fetch in a second, if that is limited.
pub(super) fn fetch_rate(access: &Access, caller: &Caller) -> Option<u64> {
    quota_of(access, caller, QuotaKind::FetchedBytes).map(|(_, rate)| rate as u64)
}

/// The quotas that a request counts towards.
fn kinds_of(caller: &Caller) -> &'static [QuotaKind] {
    match caller.api {
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => &[],
        ApiKey::Produce => &[QuotaKind::ProducedBytes, QuotaKind::RequestTime],
        ApiKey::Fetch | ApiKey::ShareFetch => &[QuotaKind::FetchedBytes, QuotaKind::RequestTime],
        _ if is_rejected_for_mutations(caller).is_some() => &[QuotaKind::Mutations, QuotaKind::RequestTime],
        _ => &[QuotaKind::RequestTime],
    }
}

/// Whether a request that creates or deletes partitions is rejected beyond the quota, rather than throttled (KIP-599).
/// `None` for any other request.
pub(super) fn is_rejected_for_mutations(caller: &Caller) -> Option<bool> {
    match caller.api {
        ApiKey::CreateTopics => Some(caller.version >= 6),
        ApiKey::CreatePartitions => Some(caller.version >= 3),
        ApiKey::DeleteTopics => Some(caller.version >= 5),
        _ => None,
    }
}

/// The most specific quota for a caller, and the account that it goes on: the user counts more than the client id, a
/// name more than the default. Nodes have none.
fn quota_of(access: &Access, caller: &Caller, kind: QuotaKind) -> Option<(Account, f64)> {
    let user = Whom::Named(Arc::clone(caller.principal().name().filter(|_| access.has_quotas())?));
    let client_id = caller.client_id.as_deref().unwrap_or_default();
    let client_id = Whom::Named(client_id[..client_id.floor_char_boundary(USER_BYTES_MAX)].into());
    let choices = |own: &Whom<Arc<str>>| [Some(own.clone()), Some(Whom::Default), None];
    let mut pairs = choices(&user).into_iter().flat_map(|user| choices(&client_id).map(|id| (user.clone(), id)));
    pairs.find_map(|(for_user, for_id)| {
        let account = Entity::Client {
            user: for_user.is_some().then(|| user.clone()),
            client_id: for_id.is_some().then(|| client_id.clone()),
        };
        Some(((account, kind), access.quota(Entity::Client { user: for_user, client_id: for_id }, kind)?))
    })
}

/// For how long unused quota accumulates.
fn burst(kind: QuotaKind) -> Duration {
    match kind {
        // Topics are created rarely, and then several at once.
        QuotaKind::Mutations => Duration::from_secs(11),
        QuotaKind::ProducedBytes | QuotaKind::FetchedBytes | QuotaKind::RequestTime | QuotaKind::Connections => {
            Duration::from_secs(1)
        }
    }
}
