//! Reads and changes SCRAM credentials. Any broker handles these requests.

use highwater_security::Secret;
use highwater_security::sasl::{Credential, Hash};
use highwater_wire::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use highwater_wire::describe_user_scram_credentials::{DescribeUserScramCredentialsRequest, UserName};

/// Lists the mechanisms of one user, or with `None` of all.
pub fn describe(name: Option<&str>) -> DescribeUserScramCredentialsRequest {
    DescribeUserScramCredentialsRequest { users: name.map(|name| vec![UserName { name: name.to_owned() }]) }
}

/// Creates a user, or replaces the password, for every SCRAM mechanism. Hashing takes some milliseconds.
///
/// `draw_salt` must return new random bytes on each call.
pub fn set_password(
    name: &str,
    password: &Secret,
    mut draw_salt: impl FnMut() -> Vec<u8>,
) -> AlterUserScramCredentialsRequest {
    let iterations = *Credential::ITERATIONS.start();
    let upsertions = Hash::ALL.map(|hash| {
        let salt = draw_salt();
        ScramCredentialUpsertion {
            name: name.to_owned(),
            mechanism: hash.code(),
            iterations: iterations.cast_signed(),
            salted_password: hash.salted(password.expose().as_bytes(), &salt, iterations).into(),
            salt: salt.into(),
        }
    });
    AlterUserScramCredentialsRequest { upsertions: upsertions.into(), ..Default::default() }
}

/// Like [`set_password`], and makes the user the first administrator again. Only a node may send it.
pub fn restore_administrator(
    name: &str,
    password: &Secret,
    draw_salt: impl FnMut() -> Vec<u8>,
) -> AlterUserScramCredentialsRequest {
    AlterUserScramCredentialsRequest { restores_administrator: true, ..set_password(name, password, draw_salt) }
}

/// Deletes a user's credentials for the mechanisms with these codes.
pub fn delete(name: &str, mechanisms: impl IntoIterator<Item = i8>) -> AlterUserScramCredentialsRequest {
    let deletions =
        mechanisms.into_iter().map(|mechanism| ScramCredentialDeletion { name: name.to_owned(), mechanism });
    AlterUserScramCredentialsRequest { deletions: deletions.collect(), ..Default::default() }
}
