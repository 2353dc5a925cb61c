//! SCRAM credentials (KIP-554).

use std::collections::BTreeMap;

use highwater_base::limits::{CREDENTIALS_MAX, SALT_BYTES_MAX};
use highwater_metadata::Access;
use highwater_metadata::record::{CredentialRecord, Record, TokenRecord};
use highwater_security::sasl::{Credential, Hash, USER_BYTES_MAX};
use highwater_wire::alter_user_scram_credentials::{
    AlterUserScramCredentialsResult, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use highwater_wire::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ErrorCode};

use super::draft::Draft;
use super::features::check_limit;
use super::topics::named_twice;
use crate::error::ApiError;

/// Decides an AlterUserScramCredentials request. The changes of each user are atomic.
pub(super) fn decide_alter(
    draft: &mut Draft,
    request: &AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let access = draft.image().access();
    let allowed = check_limit("credentials", access.credentials().len(), request.upsertions.len(), CREDENTIALS_MAX);

    let changes = request.deletions.iter().map(|deletion| delete(access, deletion));
    let changes = changes.chain(request.upsertions.iter().map(|upsertion| {
        let is_administrator = request.restores_administrator || access.administrator() == Some(&upsertion.name);
        allowed.clone().and_then(|()| upsert(upsertion, is_administrator))
    }));

    let twice = named_twice(named(request));
    let mut by_user: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (name, change) in named(request).zip(changes) {
        let again = || ApiError::new(ErrorCode::DuplicateResource, "the request changes this credential twice");
        by_user.entry(name.0).or_default().push(if twice.contains(&name) { Err(again()) } else { change });
    }

    let results = by_user.into_iter().map(|(user, changes)| {
        let records = changes.into_iter().collect::<Result<Vec<_>, _>>().map(mark_superseding);
        let pushed = records.map(|records| push_changes(draft, user, records));
        outcome(user, pushed.err().as_ref())
    });
    AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}

/// A deleted user's delegation tokens go too, or it could connect again with one.
fn push_changes(draft: &mut Draft, user: &str, records: Vec<CredentialRecord>) {
    for record in records {
        draft.push(Record::Credential(record));
    }

    let access = draft.image().access();
    if !access.has_user(user) {
        let owned = access.tokens().filter(|(_, token)| token.owner == user);
        for id in owned.map(|(id, _)| id.to_owned()).collect::<Vec<_>>() {
            draft.push(Record::Token(TokenRecord { id, token: None }));
        }
    }
}

/// Rejects every user of such a request with the same error.
pub(super) fn reject_alter(
    request: &AlterUserScramCredentialsRequest,
    error: &ApiError,
) -> AlterUserScramCredentialsResponse {
    let users: BTreeMap<&str, i8> = named(request).collect();
    let results = users.into_keys().map(|user| outcome(user, Some(error)));
    AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}

/// User and mechanism of each change: deletions first.
fn named(request: &AlterUserScramCredentialsRequest) -> impl Iterator<Item = (&str, i8)> {
    let deleted = request.deletions.iter().map(|deletion| (deletion.name.as_str(), deletion.mechanism));
    deleted.chain(request.upsertions.iter().map(|upsertion| (upsertion.name.as_str(), upsertion.mechanism)))
}

fn delete(access: &Access, deletion: &ScramCredentialDeletion) -> Result<CredentialRecord, ApiError> {
    let hash = hash_of(&deletion.name, deletion.mechanism)?;
    match access.credential(&deletion.name, hash) {
        Some(_) => Ok(CredentialRecord::removal(&deletion.name, hash)),
        None => Err(ApiError::new(ErrorCode::ResourceNotFound, "the user has no credential of this mechanism")),
    }
}

fn upsert(upsertion: &ScramCredentialUpsertion, is_administrator: bool) -> Result<CredentialRecord, ApiError> {
    let ScramCredentialUpsertion { name, mechanism, iterations, salt, salted_password } = upsertion;
    let hash = hash_of(name, *mechanism)?;
    let range = Credential::ITERATIONS;
    let Some(iterations) = u32::try_from(*iterations).ok().filter(|iterations| range.contains(iterations)) else {
        return Err(unacceptable(format!("a credential must have {} to {} iterations", range.start(), range.end())));
    };
    if salt.is_empty() || salt.len() > SALT_BYTES_MAX || salted_password.len() != hash.output_bytes() {
        let bytes = hash.output_bytes();
        return Err(unacceptable(format!(
            "the salt must have 1 to {SALT_BYTES_MAX} bytes, the salted password {bytes}"
        )));
    }
    let credential = Credential::of_salted(hash, salted_password, salt.to_vec(), iterations);
    Ok(CredentialRecord::new(name, &credential, is_administrator))
}

/// Marks a SHA-512 credential that one user's changes set alone, so that PLAIN follows it.
fn mark_superseding(mut records: Vec<CredentialRecord>) -> Vec<CredentialRecord> {
    let mut set = records.iter_mut().filter(|record| record.keys.is_some());
    if let (Some(only), None) = (set.next(), set.next()) {
        only.supersedes_sha256 = only.mechanism == i32::from(Hash::Sha512.code());
    }
    records
}

fn hash_of(user: &str, mechanism: i8) -> Result<Hash, ApiError> {
    if user.is_empty() || user.len() > USER_BYTES_MAX {
        return Err(unacceptable(format!("a user name must have 1 to {USER_BYTES_MAX} bytes")));
    }
    Hash::from_code(mechanism).ok_or_else(|| ErrorCode::UnsupportedSaslMechanism.into())
}

fn unacceptable(message: String) -> ApiError {
    ApiError::new(ErrorCode::UnacceptableCredential, message)
}

fn outcome(user: &str, error: Option<&ApiError>) -> AlterUserScramCredentialsResult {
    let (error_code, error_message) = ApiError::on_wire(error);
    AlterUserScramCredentialsResult { user: user.to_owned(), error_code, error_message }
}
