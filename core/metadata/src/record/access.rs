//! The records for users, ACLs and quotas.
//!
//! A record with a code that this version does not know is rejected as [newer](crate::replicated::RecordError::Newer):
//! a broker that skipped a deny ACL would allow too much.

use highwater_security::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use highwater_security::sasl::{Credential, Hash};

use crate::quota::{Entity, QuotaKind};

/// Sets or deletes a user's credential for one mechanism.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CredentialRecord {
    /// The user name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// Kafka's code of the mechanism.
    #[prost(int32, tag = "2")]
    pub mechanism: i32,
    /// The keys derived from the password; absent if the credential is deleted.
    #[prost(message, optional, tag = "3")]
    pub keys: Option<CredentialKeys>,
    /// Whether this user was created with the cluster. Such a user is a super user as long as it has a password.
    #[prost(bool, tag = "4")]
    pub is_administrator: bool,
    /// Whether this SHA-512 credential was set without the SHA-256 one, whose password is then out of date. Older
    /// versions ignore the field.
    #[prost(bool, tag = "5")]
    pub supersedes_sha256: bool,
}

/// The stored form of a [`Credential`].
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct CredentialKeys {
    #[prost(bytes = "vec", tag = "1")]
    salt: Vec<u8>,
    #[prost(uint32, tag = "2")]
    iterations: u32,
    #[prost(bytes = "vec", tag = "3")]
    stored_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    server_key: Vec<u8>,
}

impl CredentialRecord {
    /// The record that gives a user a credential.
    pub fn new(user: &str, credential: &Credential, is_administrator: bool) -> Self {
        let Credential { hash, salt, iterations, stored_key, server_key } = credential.clone();
        let keys = Some(CredentialKeys { salt, iterations, stored_key, server_key });
        Self { user: user.to_owned(), mechanism: hash.code().into(), keys, is_administrator, supersedes_sha256: false }
    }

    /// The record that deletes a credential.
    pub fn removal(user: &str, hash: Hash) -> Self {
        Self { user: user.to_owned(), mechanism: hash.code().into(), ..Self::default() }
    }

    /// The mechanism and the credential; `None` if this version cannot interpret the record.
    pub fn read(&self) -> Option<(Hash, Option<Credential>)> {
        let hash = coded(self.mechanism, Hash::from_code)?;
        let credential = self.keys.clone().map(|CredentialKeys { salt, iterations, stored_key, server_key }| {
            Credential { hash, salt, iterations, stored_key, server_key }
        });
        credential.as_ref().is_none_or(|credential| credential.iterations > 0).then_some((hash, credential))
    }
}

impl std::fmt::Debug for CredentialKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(highwater_security::HIDDEN)
    }
}

/// Creates or deletes an ACL. The numbers are Kafka's codes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AclRecord {
    #[prost(int32, tag = "1")]
    resource_type: i32,
    #[prost(int32, tag = "2")]
    pattern_type: i32,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(string, tag = "4")]
    principal: String,
    #[prost(string, tag = "5")]
    host: String,
    #[prost(int32, tag = "6")]
    operation: i32,
    #[prost(int32, tag = "7")]
    permission: i32,
    /// True to create the ACL, false to delete it.
    #[prost(bool, tag = "8")]
    pub holds: bool,
}

impl AclRecord {
    /// The record that creates or deletes an ACL.
    pub fn new(acl: &Acl, holds: bool) -> Self {
        Self {
            resource_type: acl.resource_type.code().into(),
            pattern_type: acl.pattern_type.code().into(),
            name: acl.name.to_string(),
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation.code().into(),
            permission: acl.permission.code().into(),
            holds,
        }
    }

    /// The ACL; `None` if this version cannot interpret the record.
    pub fn read(&self) -> Option<Acl> {
        Some(Acl {
            resource_type: coded(self.resource_type, ResourceType::from_code)?,
            pattern_type: coded(self.pattern_type, PatternType::from_code)?,
            name: self.name.as_str().into(),
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            operation: coded(self.operation, Operation::from_code)?,
            permission: coded(self.permission, Permission::from_code)?,
        })
    }
}

/// Creates, updates or deletes a delegation token.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TokenRecord {
    /// Its id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Absent if the token is deleted.
    #[prost(message, optional, tag = "2")]
    pub token: Option<Token>,
}

/// A delegation token without its secret, which is derived from its id.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Token {
    /// The user that it authenticates as.
    #[prost(string, tag = "1")]
    pub owner: String,
    /// The user who requested it.
    #[prost(string, tag = "2")]
    pub requester: String,
    /// Other users who may renew and expire it.
    #[prost(string, repeated, tag = "3")]
    pub renewers: Vec<String>,
    /// When it was issued, in milliseconds since 1970.
    #[prost(int64, tag = "4")]
    pub issued_ms: i64,
    /// When it expires unless it is renewed.
    #[prost(int64, tag = "5")]
    pub expires_ms: i64,
    /// When it expires at the latest.
    #[prost(int64, tag = "6")]
    pub expires_ms_max: i64,
}

impl Token {
    /// Whether a user may describe, renew and expire it.
    pub fn is_manageable_by(&self, user: &str) -> bool {
        self.managers().any(|known| known == user)
    }

    /// The users who may do so.
    pub fn managers(&self) -> impl Iterator<Item = &String> {
        [&self.owner, &self.requester].into_iter().chain(&self.renewers)
    }
}

/// Sets or deletes a quota.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QuotaRecord {
    #[prost(message, repeated, tag = "1")]
    entity: Vec<EntityPart>,
    #[prost(string, tag = "2")]
    kind: String,
    /// The rate per second; absent if the quota is deleted.
    #[prost(double, optional, tag = "3")]
    pub rate: Option<f64>,
}

/// One of [`Entity::parts`].
#[derive(Clone, PartialEq, prost::Message)]
struct EntityPart {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(string, optional, tag = "2")]
    name: Option<String>,
}

impl QuotaRecord {
    /// The record that sets or deletes a quota.
    pub fn new(entity: &Entity, kind: QuotaKind, rate: Option<f64>) -> Self {
        let parts = entity.parts().map(|(kind, name)| EntityPart { kind: kind.to_owned(), name });
        Self { entity: parts.collect(), kind: kind.name().to_owned(), rate }
    }

    /// The quota's entity and kind; `None` if this version cannot interpret the record.
    pub fn read(&self) -> Option<(Entity, QuotaKind)> {
        let entity = Entity::from_parts(self.entity.iter().map(|part| (part.kind.as_str(), part.name.as_deref())));
        Some((entity.ok()?, QuotaKind::named(&self.kind)?))
    }
}

fn coded<T>(code: i32, from_code: fn(i8) -> Option<T>) -> Option<T> {
    from_code(i8::try_from(code).ok()?)
}
