//! Fetches the signing keys of bearer tokens (JWKS): periodically, and when a token may be signed by a new key.
//!
//! Invariants:
//! * If the issuer is down, brokers still start, and tokens signed by the last known keys still authenticate.
//! * Anyone can present a token, so tokens cause at most one fetch per `DEMAND_INTERVAL`, and delay other
//!   authentications by at most `DEMAND_WAIT_MAX` in that time.

mod jwt;

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use highwater_core::Input;
use highwater_core::config::{BearerConfig, BrokerConfig};
use highwater_http_client as http;
use highwater_security::Secret;
use highwater_security::sasl::{BearerRules, SigningKeys, TokenError};
use slog::{Logger, info, warn};

use self::jwt::KeySet;
use crate::shard::{InboxSender, Message};

/// How soon the keys are asked for again after a failure.
const RETRY: Duration = Duration::from_secs(5);
/// The minimum interval between two fetches that tokens cause.
const DEMAND_INTERVAL: Duration = Duration::from_secs(10);
/// How long tokens wait for such a fetch. Most clients do not retry a failed authentication.
const DEMAND_WAIT_MAX: Duration = Duration::from_secs(2);

/// The signing keys of all listeners that accept bearer tokens.
#[derive(Clone, Debug)]
pub struct Issuers(BTreeMap<String, Arc<Issuer>>);

/// The signing keys of one listener, shared by its fetching thread and the threads that check tokens.
#[derive(Debug, Default)]
struct Issuer {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// `None` until a set with a usable key was read.
    keys: Option<Arc<KeySet>>,
    /// When the fetch that tokens have demanded is due, until it has ended.
    demand: Option<Instant>,
    /// The earliest time of the next such fetch.
    next_demand: Option<Instant>,
}

impl Issuers {
    /// Starts a thread for each listener that accepts bearer tokens. They end with the process.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn follow(config: &BrokerConfig, shards: &[InboxSender], log: &Logger) -> io::Result<Self> {
        let mut issuers = BTreeMap::new();
        for (listener, login) in &config.access.logins {
            let Some(bearer) = login.bearer.clone() else { continue };
            let (issuer, log) = (Arc::new(Issuer::default()), log.new(slog::o!("listener" => listener.clone())));
            for shard in shards {
                let keys = Arc::clone(&issuer) as _;
                shard.send(Message::Input(Input::SigningKeys { listener: listener.clone(), keys }));
            }
            issuers.insert(listener.clone(), Arc::clone(&issuer));
            thread::Builder::new().name("signing-keys".to_owned()).spawn(move || issuer.run(&bearer, &log))?;
        }
        Ok(Self(issuers))
    }

    /// Whether every listener has read a signing key since the start.
    pub fn have_keys(&self) -> bool {
        self.0.values().all(|issuer| issuer.lock().keys.is_some())
    }

    /// The keys of the listener with this name, if it accepts bearer tokens.
    pub fn of_listener(&self, name: &str) -> Option<Arc<dyn SigningKeys>> {
        self.0.get(name).map(|issuer| Arc::clone(issuer) as _)
    }
}

impl Issuer {
    fn run(&self, bearer: &BearerConfig, log: &Logger) -> ! {
        let mut reported = String::new();
        loop {
            let begun = Instant::now();
            let keys = fetch(bearer);
            self.finish_fetch(begun, keys.as_ref().ok());
            let state = format!("{keys:?}");
            match &keys {
                _ if state == reported => {}
                Ok(keys) if keys.is_empty() => warn!(log, "{}", NO_USABLE_KEY),
                Ok(keys) => info!(log, "loaded the signing keys for bearer tokens"; "keys" => ?keys),
                Err(error) => warn!(log, "cannot read sasl.oauthbearer.jwks.endpoint.url"; "reason" => %error),
            }
            reported = state;
            let is_usable = keys.is_ok_and(|keys| !keys.is_empty());
            self.wait_for_demand(if is_usable { bearer.keys_refresh } else { bearer.keys_refresh.min(RETRY) });
        }
    }

    /// An empty set replaces known keys too: the issuer has withdrawn them.
    fn finish_fetch(&self, begun: Instant, keys: Option<&Arc<KeySet>>) {
        let mut state = self.lock();
        if let Some(keys) = keys.filter(|keys| !keys.is_empty() || state.keys.is_some()) {
            state.keys = Some(Arc::clone(keys));
        }
        state.demand.take_if(|due| *due <= begun);
        self.changed.notify_all();
    }

    /// Waits until a demanded fetch is due, but no longer than `interval`.
    fn wait_for_demand(&self, interval: Duration) {
        let (begun, mut state) = (Instant::now(), self.lock());
        loop {
            let until_demand = state.demand.map_or(Duration::MAX, |due| due.saturating_duration_since(Instant::now()));
            let left = interval.saturating_sub(begun.elapsed()).min(until_demand);
            if left.is_zero() {
                return;
            }
            state = self.changed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Demands a fetch, and waits for it unless the rate limit postpones it. Returns the keys after that.
    fn demand_fetch(&self) -> Option<Arc<KeySet>> {
        let (now, mut state) = (Instant::now(), self.lock());
        let due = state.demand(now);
        self.changed.notify_all();
        let wait = if due <= now { DEMAND_WAIT_MAX.saturating_sub(now - due) } else { Duration::ZERO };
        let waited = self.changed.wait_timeout_while(state, wait, |state| state.demand == Some(due));
        waited.unwrap_or_else(PoisonError::into_inner).0.keys.clone()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SigningKeys for Issuer {
    /// Blocks, which a slow check may. A wrong signature counts too, since an issuer may reuse a `kid` or have none.
    fn check(&self, token: &Secret, rules: &BearerRules, now_ms: i64) -> Result<(String, i64), TokenError> {
        let check = |keys: Option<Arc<KeySet>>| keys.ok_or(TokenError::NoKeys)?.check(token, rules, now_ms);
        let known = self.lock().keys.clone();
        match check(known) {
            Err(TokenError::NoKeys | TokenError::UnknownKey | TokenError::Signature) => check(self.demand_fetch()),
            outcome => outcome,
        }
    }
}

impl State {
    /// Records a demand for a fetch, and returns when that is due.
    fn demand(&mut self, now: Instant) -> Instant {
        let due = *self.demand.get_or_insert(self.next_demand.map_or(now, |earliest| earliest.max(now)));
        self.next_demand = Some(due + DEMAND_INTERVAL);
        due
    }
}

const NO_USABLE_KEY: &str = "sasl.oauthbearer.jwks.endpoint.url has no RSA, P-256, P-384 or Ed25519 signing key";

fn fetch(bearer: &BearerConfig) -> Result<Arc<KeySet>, Box<dyn Error>> {
    Ok(Arc::new(KeySet::parse(&http::get(&bearer.keys_url, &bearer.keys_tls)?)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_cause_one_fetch_per_interval() {
        let (start, issuer) = (Instant::now(), Issuer::default());
        let at = |seconds| start + Duration::from_secs(seconds);
        let demand = |seconds| issuer.lock().demand(at(seconds));
        assert_eq!([demand(0), demand(1)], [at(0); 2]);
        issuer.finish_fetch(at(0), None);
        assert_eq!([demand(2), demand(9)], [at(10); 2]);
        issuer.finish_fetch(at(9), None);
        assert_eq!(demand(11), at(10), "a fetch that began earlier may have missed the key");
        issuer.finish_fetch(at(11), None);
        assert_eq!(demand(60), at(60));
    }
}
