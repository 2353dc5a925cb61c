//! The users, ACLs and quotas of a metadata image.

use std::sync::Arc;

use highwater_base::planted::{self, Bug};
use highwater_security::Flaw;
use highwater_security::acl::{Acl, AclSet, Permission};
use highwater_security::sasl::{Credential, Hash};
use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};

use super::Flawed;
use crate::quota::{Entity, QuotaKind, Whom};
use crate::record::{AclRecord, CredentialRecord, QuotaRecord, Record, Token, TokenRecord};

const KNOWN: &str = "decoding rejects codes that this version does not know";

/// Credentials, ACLs, delegation tokens and quotas.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Access {
    credentials: Map<(Arc<str>, Hash), Credential>,
    /// The users whose SHA-512 credential is newer than their SHA-256 one.
    newer_in_sha512: Set<Arc<str>>,
    administrator: Option<Arc<str>>,
    acls: AclSet,
    tokens: Map<Arc<str>, Token>,
    quotas: Map<(Entity, QuotaKind), f64>,
    flaws: Map<Flawed, Flaw>,
}

impl Access {
    /// A user's credential for one mechanism.
    pub fn credential(&self, user: &str, hash: Hash) -> Option<&Credential> {
        self.credentials.get(&(user.into(), hash))
    }

    /// The mechanism of the credential that a user has set last; SHA-256 if both were set together.
    pub fn newest_hash(&self, user: &str) -> Hash {
        if self.newer_in_sha512.contains(user) { Hash::Sha512 } else { Hash::Sha256 }
    }

    /// All credentials, by user.
    pub fn credentials(&self) -> impl ExactSizeIterator<Item = (&str, &Credential)> {
        self.credentials.iter().map(|((user, _), credential)| (&**user, credential))
    }

    /// The administrator that was created with the cluster, as long as it has a password.
    pub fn administrator(&self) -> Option<&str> {
        self.administrator.as_deref()
    }

    /// The ACLs.
    pub fn acls(&self) -> &AclSet {
        &self.acls
    }

    /// A delegation token, even one that has expired.
    pub fn token(&self, id: &str) -> Option<&Token> {
        self.tokens.get(id)
    }

    /// All such tokens, with their ids.
    pub fn tokens(&self) -> impl ExactSizeIterator<Item = (&str, &Token)> {
        self.tokens.iter().map(|(id, token)| (&**id, token))
    }

    /// A quota that was set for exactly this entity.
    pub fn quota(&self, entity: Entity, kind: QuotaKind) -> Option<f64> {
        self.quotas.get(&(entity, kind)).copied()
    }

    /// Whether any quota is set.
    pub fn has_quotas(&self) -> bool {
        !self.quotas.is_empty()
    }

    /// Whether a user has any credential.
    pub fn has_user(&self, user: &str) -> bool {
        Hash::ALL.into_iter().any(|hash| self.credential(user, hash).is_some())
    }

    /// Whether it is certain, without a comparison, that both have the same users.
    pub fn shares_users_with(&self, other: &Self) -> bool {
        self.credentials.ptr_eq(&other.credentials)
    }

    /// Whether both have the same quotas.
    pub fn has_quotas_of(&self, other: &Self) -> bool {
        self.quotas.ptr_eq(&other.quotas) || self.quotas == other.quotas
    }

    /// All quotas, by entity.
    pub fn quotas(&self) -> impl ExactSizeIterator<Item = (&Entity, QuotaKind, f64)> {
        self.quotas.iter().map(|((entity, kind), rate)| (entity, *kind, *rate))
    }

    /// The ACLs, users and quotas that do not match what their authors meant.
    pub fn flaws(&self) -> impl ExactSizeIterator<Item = (&Flawed, &Flaw)> {
        self.flaws.iter()
    }

    /// The records that rebuild this state from an empty one.
    pub fn to_records(&self) -> impl Iterator<Item = Record> {
        let credentials = self.credentials().map(|(user, credential)| {
            Record::Credential(CredentialRecord {
                supersedes_sha256: credential.hash == Hash::Sha512 && self.newer_in_sha512.contains(user),
                ..CredentialRecord::new(user, credential, self.administrator() == Some(user))
            })
        });
        let is_omitted = |acl: &Acl| acl.permission == Permission::Deny && planted::is(Bug::SnapshotWithoutDenyAcls);
        let acls =
            self.acls.iter().filter(move |acl| !is_omitted(acl)).map(|acl| Record::Acl(AclRecord::new(acl, true)));
        let tokens = self
            .tokens()
            .map(|(id, token)| Record::Token(TokenRecord { id: id.to_owned(), token: Some(token.clone()) }));
        let quotas =
            self.quotas().map(|(entity, kind, rate)| Record::Quota(QuotaRecord::new(entity, kind, Some(rate))));
        credentials.chain(acls).chain(tokens).chain(quotas)
    }

    pub(super) fn apply_credential(&mut self, record: &CredentialRecord) {
        let (hash, credential) = record.read().expect(KNOWN);
        let user = Arc::<str>::from(record.user.as_str());
        match (hash, &credential) {
            (Hash::Sha512, Some(_)) if record.supersedes_sha256 => self.newer_in_sha512.insert_mut(Arc::clone(&user)),
            (Hash::Sha256, Some(_)) | (Hash::Sha512, None) => drop(self.newer_in_sha512.remove_mut(&user)),
            (Hash::Sha512, Some(_)) | (Hash::Sha256, None) => {}
        }
        put(&mut self.credentials, (Arc::clone(&user), hash), credential);
        let flaw = Flaw::of_user(&user).filter(|_| self.has_user(&user));
        put(&mut self.flaws, Flawed::User(Arc::clone(&user)), flaw);

        if record.is_administrator {
            self.administrator = Some(user);
        } else if Hash::ALL.iter().all(|hash| self.credential(&user, *hash).is_none()) {
            self.administrator.take_if(|administrator| *administrator == user);
        }
    }

    pub(super) fn apply_acl(&mut self, record: &AclRecord) {
        if record.holds || !planted::is(Bug::DeletedAclKept) {
            let acl = record.read().expect(KNOWN);
            self.acls.set(&acl, record.holds);
            let flaw = Flaw::of_acl(&acl).filter(|_| record.holds);
            put(&mut self.flaws, Flawed::Acl(acl), flaw);
        }
    }

    pub(super) fn apply_token(&mut self, record: &TokenRecord) {
        put(&mut self.tokens, record.id.as_str().into(), record.token.clone());
    }

    pub(super) fn apply_quota(&mut self, record: &QuotaRecord) {
        let (entity, kind) = record.read().expect(KNOWN);
        if let Entity::Client { user: Some(Whom::Named(user)), client_id } = entity.clone() {
            let flaw = Flaw::of_user(&user).filter(|_| record.rate.is_some());
            put(&mut self.flaws, Flawed::Quota { user, client_id, kind }, flaw);
        }
        put(&mut self.quotas, (entity, kind), record.rate);
    }
}

fn put<K: Ord, V>(map: &mut Map<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert_mut(key, value),
        None => drop(map.remove_mut(&key)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_keeps_which_credential_is_the_newer() {
        let (mut access, mut restored) = (Access::default(), Access::default());
        for hash in Hash::ALL {
            let record = CredentialRecord::new("bob", &Credential::of_salted(hash, b"p", b"s".to_vec(), 4096), false);
            access.apply_credential(&CredentialRecord { supersedes_sha256: hash == Hash::Sha512, ..record });
        }
        for record in access.to_records() {
            let Record::Credential(record) = record else { panic!("{record:?}") };
            restored.apply_credential(&record);
        }
        assert_eq!((restored.newest_hash("bob"), &restored), (Hash::Sha512, &access));
    }
}
