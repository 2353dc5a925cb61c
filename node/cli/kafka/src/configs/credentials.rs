//! SCRAM credentials, as `SCRAM-SHA-256=[iterations=8192,password=secret]`.

use highwater_client_machine::{Target, admin};
use highwater_program::terminal::sanitize::one_line;
use highwater_program::terminal::table::print_line;
use highwater_security::sasl::{Credential, Hash, Mechanism};
use highwater_wire::ErrorCode;
use highwater_wire::alter_user_scram_credentials::ScramCredentialUpsertion;

use super::changes::Changes;
use crate::cluster::Cluster;
use crate::error::{Result, check, failed, single, usage};
use crate::java::join;

const SALT_BYTES: usize = 32;

pub fn are_among(changes: &Changes) -> bool {
    changes.added.keys().chain(&changes.deleted).any(|key| hash_of(key).is_ok())
}

/// Prints the credentials of a user, or of all.
pub async fn describe(cluster: &mut Cluster, user: Option<&str>) -> Result<()> {
    let response = cluster.call(Target::Any, admin::users::describe(user), |_| None).await?;
    check(response.error_code, &response.error_message)?;

    for result in response.results.iter().filter(|result| result.error_code != ErrorCode::ResourceNotFound.code()) {
        check(result.error_code, &result.error_message)?;
        let credentials = result.credential_infos.iter().map(|credential| {
            let name = Hash::from_code(credential.mechanism).map_or("UNKNOWN", |hash| Mechanism::Scram(hash).name());
            format!("{name}=iterations={}", credential.iterations)
        });
        let user = one_line(&result.user);
        print_line(&format!("SCRAM credential configs for user-principal '{user}' are {}", join(credentials, ", ")))?;
    }
    Ok(())
}

pub async fn alter(cluster: &mut Cluster, user: &str, changes: &Changes) -> Result<()> {
    let deleted = changes.deleted.iter().map(|key| hash_of(key).map(Hash::code)).collect::<Result<Vec<_>>>()?;
    let mut request = admin::users::delete(user, deleted);
    for (key, value) in &changes.added {
        request.upsertions.push(upsertion(user, hash_of(key)?, value)?);
    }

    let response = cluster.call(Target::Any, request, |response| Some(response.results.first()?.error_code)).await?;
    let result = single(response.results)?;
    check(result.error_code, &result.error_message)
}

fn hash_of(key: &str) -> Result<Hash> {
    let hash = Hash::ALL.into_iter().find(|hash| Mechanism::Scram(*hash).name() == key);
    hash.ok_or_else(|| usage("SCRAM credentials cannot be changed together with other keys"))
}

fn upsertion(user: &str, hash: Hash, value: &str) -> Result<ScramCredentialUpsertion> {
    let (iterations, password) = parse_credential(value).ok_or_else(|| {
        let (min, max) = Credential::ITERATIONS.into_inner();
        usage(format!("a credential is [password=TEXT] or [iterations=N,password=TEXT], with N from {min} to {max}"))
    })?;

    let salt = highwater_os::seed::<SALT_BYTES>().map_err(failed)?;
    Ok(ScramCredentialUpsertion {
        name: user.to_owned(),
        mechanism: hash.code(),
        iterations: iterations.cast_signed(),
        salted_password: hash.salted(password.as_bytes(), &salt, iterations).into(),
        salt: salt.to_vec().into(),
    })
}

fn parse_credential(value: &str) -> Option<(u32, &str)> {
    let (options, password) = value.split_once("password=")?;
    let iterations = match options {
        "" | "iterations=-1," => *Credential::ITERATIONS.start(),
        _ => options.strip_prefix("iterations=")?.strip_suffix(',')?.parse().ok()?,
    };
    (Credential::ITERATIONS.contains(&iterations) && !password.is_empty()).then_some((iterations, password))
}
