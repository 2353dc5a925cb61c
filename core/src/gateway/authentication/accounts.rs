//! A listener's accounts: the users and tokens in the metadata and the users of its JAAS entries or, between nodes, the
//! configured credentials.

use std::sync::Arc;

use highwater_security::Principal;
use highwater_security::sasl::{
    Account, Accounts, BearerRules, Hash, Identity, Nonces, Proof, SigningKeys, token_hmac, token_password,
};

use crate::config::BrokerConfig;
use crate::metadata::Image;
use crate::planted::{self, Bug};
use crate::time::WallMs;

/// The accounts that one listener can authenticate.
pub struct ListenerAccounts<'a> {
    /// The broker's configuration.
    pub config: &'a BrokerConfig,
    /// The metadata, with users and delegation tokens.
    pub image: &'a Image,
    /// The listener's index.
    pub listener: usize,
    /// The keys that sign its bearer tokens.
    pub signing_keys: Option<Arc<dyn SigningKeys>>,
    /// The time by which delegation tokens expire.
    pub now: WallMs,
}

impl ListenerAccounts<'_> {
    /// The principal of a user who proves a secret that is in the metadata.
    fn principal(&self, name: &str) -> Principal {
        match self.image.access().administrator() == Some(name) {
            true => Principal::Administrator(name.into()),
            false => Principal::user(name),
        }
    }

    /// A user of the listener's JAAS entries. Any stored credential hides it, so that a new password replaces it.
    fn configured_user(&self, name: &str) -> Option<Account> {
        let password = self.config.access.logins[&self.config.listeners[self.listener].name].users.get(name)?;
        if self.image.access().has_user(name) {
            return None;
        }
        Some(Account { identity: Identity::of(Principal::user(name)), proof: Proof::Password(password.clone()) })
    }
}

impl Accounts for ListenerAccounts<'_> {
    fn user(&self, name: &str, hash: Hash) -> Option<Account> {
        if self.config.is_internal(self.listener) {
            let login = self.config.access.node_login.as_ref().filter(|login| login.user == name)?;
            return Some(Account {
                identity: Identity::of(Principal::Node),
                proof: Proof::Password(login.secret.clone()),
            });
        }
        let Some(credential) = self.image.access().credential(name, hash) else { return self.configured_user(name) };
        Some(Account { identity: Identity::of(self.principal(name)), proof: Proof::Credential(credential.clone()) })
    }

    fn newest_hash(&self, name: &str) -> Hash {
        match self.image.access().newest_hash(name) {
            Hash::Sha512 if planted::is(Bug::PlainTakesOldPassword) => Hash::Sha256,
            newest => newest,
        }
    }

    fn token(&self, id: &str) -> Option<Account> {
        let tokens = self.config.access.tokens.as_ref().filter(|_| !self.config.is_internal(self.listener))?;
        let token = self.image.access().token(id).filter(|token| self.now.0 < token.expires_ms)?;
        // Only the administrator can pass its privilege on. See `token_requester` for who may ask in its name.
        let is_own = token.requester == token.owner;
        let principal = if is_own { self.principal(&token.owner) } else { Principal::user(&token.owner) };
        Some(Account {
            identity: Identity { principal, has_token: true, expires_ms: Some(token.expires_ms) },
            proof: Proof::Password(token_password(&token_hmac(&tokens.secret_key, id))),
        })
    }

    fn bearer(&self) -> Option<(Arc<BearerRules>, Arc<dyn SigningKeys>)> {
        let bearer = self.config.access.logins[&self.config.listeners[self.listener].name].bearer.as_ref()?;
        Some((Arc::clone(&bearer.rules), self.signing_keys.clone()?))
    }

    /// The first node's Raft id is random, the same on all brokers, and unknown to unauthenticated clients.
    fn salt(&self, name: &str, hash: Hash) -> Vec<u8> {
        let founder = self.image.founder().map_or(0, |founder| founder.0);
        let seed = format!("{}:{founder}:{}", self.image.cluster_id(), hash.code());
        Nonces::new(seed.as_bytes()).derive(name.as_bytes()).into()
    }
}
