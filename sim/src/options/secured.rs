//! Runs with users, ACLs and quotas.
//!
//! The brokers get an authorizer, a SASL listener and a TLS listener. The other clients stay on the plaintext listener,
//! as super users.

use highwater_core::config::AUTHORIZER;

use super::encrypted::MASTER_KEY;
use super::{Options, Range, Variation};
use crate::rng::{Concern, Stream};

/// The options of a run with users, ACLs and quotas.
#[derive(Clone, Copy, Debug)]
pub struct AccessOptions {
    /// `allow.everyone.if.no.acl.found`.
    pub is_open_without_acls: bool,
    /// The time between two changes of users, ACLs or quotas.
    pub officer_think: Range,
    /// How many of a thousand changes concern quotas. Each one ends all throttling.
    pub quota_per_mille: u32,
    /// The time between two requests of a tenant.
    pub tenant_think: Range,
    /// How often a tenant reconnects after a request.
    pub reconnect_per_mille: u32,
}

/// Runs per mille.
const PER_MILLE: u32 = 150;

impl Options {
    /// Secures some runs. Scenarios and steady runs are not secured by chance.
    pub(super) fn maybe_with_access(self, seed: u64, variation: &Variation) -> Self {
        let is_drawn = variation.story.is_none() && variation.steady.is_none() && !variation.only_share_groups;
        let is_drawn = is_drawn && !variation.only_tiered && Stream::new(seed, Concern::Access, 0).chance(PER_MILLE);
        self.with_access(seed, is_drawn)
    }

    /// Secures the run or not. Never one with corruption, which makes responses meaningless, nor one that lasts for
    /// hours.
    pub(crate) fn with_access(self, seed: u64, is_wanted: bool) -> Self {
        let is_damaged = self.faults.iter().any(|scheduled| scheduled.class().is_unseen());
        if !is_wanted || is_damaged || self.is_ageing {
            return Self { access: None, ..self };
        }
        let rng = &mut Stream::new(seed, Concern::Access, 1);
        let access = AccessOptions {
            is_open_without_acls: rng.chance(300),
            officer_think: Range::of_millis(10, rng.skewed(50, 400)),
            quota_per_mille: *rng.pick(&[0, 50, 300]),
            tenant_think: Range::of_millis(5, rng.skewed(20, 200)),
            reconnect_per_mille: *rng.pick(&[50, 300, 900]),
        };
        Self { access: Some(access), ..self }
    }

    /// Gives the brokers of a secured run their listeners and their authorizer.
    pub(crate) fn with_secured_brokers(mut self) -> Self {
        let Some(access) = self.access else { return self };
        for (broker, number) in self.brokers.iter_mut().zip(1..) {
            if broker.configs.iter().all(|(key, _)| *key != "listeners") {
                broker.configs.push(("listeners", format!("PLAINTEXT://broker-{number}:9092")));
            }
            for (_, listeners) in broker.configs.iter_mut().filter(|(key, _)| key.ends_with("listeners")) {
                listeners.push_str(&format!(",SASL_PLAINTEXT://broker-{number}:9094,SSL://broker-{number}:9095"));
            }
            // Restore points have the credentials, and need a key for them.
            if self.tiers.is_some() && !self.is_encrypted {
                broker.configs.push(("encryption.master.keys", MASTER_KEY.to_owned()));
            }
            broker.configs.extend([
                ("authorizer.class.name", AUTHORIZER.to_owned()),
                ("super.users", "User:ANONYMOUS".to_owned()),
                ("allow.everyone.if.no.acl.found", access.is_open_without_acls.to_string()),
                ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".to_owned()),
            ]);
        }
        self
    }
}
