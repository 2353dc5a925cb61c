//! DescribeUserScramCredentials: lists the users with a password, without any secret.

use std::collections::BTreeMap;

use highwater_security::acl::{Operation, Resource};
use highwater_security::sasl::Hash;
use highwater_wire::describe_user_scram_credentials::{CredentialInfo, DescribeUserScramCredentialsResult};
use highwater_wire::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, ErrorCode};

use crate::controller::ApiError;
use crate::gateway::call::Context;
use crate::metadata::Access;

/// Handles DescribeUserScramCredentials.
pub(in crate::gateway) fn describe_users(
    context: &mut Context<'_>,
    request: &DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let named = || request.users.iter().flatten().map(|user| user.name.as_str());
    if let Err(code) = context.require(Operation::Describe, Resource::CLUSTER) {
        let (error_code, error_message) = ApiError::on_wire(Some(&code.into()));
        let results = named().map(|user| row(user, Err(code.into()))).collect();
        return DescribeUserScramCredentialsResponse { error_code, error_message, results, ..Default::default() };
    }

    let access = context.image.access();
    let mut times_named: BTreeMap<&str, usize> = BTreeMap::new();
    for user in named() {
        *times_named.entry(user).or_default() += 1;
    }
    if times_named.is_empty() {
        times_named.extend(access.credentials().map(|(user, _)| (user, 1)));
    }

    let results = times_named.into_iter().map(|(user, times)| match times {
        1 => row(user, credentials(access, user)),
        _ => row(user, Err(ErrorCode::DuplicateResource.into())),
    });
    DescribeUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}

fn credentials(access: &Access, user: &str) -> Result<Vec<CredentialInfo>, ApiError> {
    let known = Hash::ALL.into_iter().filter_map(|hash| access.credential(user, hash));
    let infos: Vec<_> = known
        .map(|credential| CredentialInfo {
            mechanism: credential.hash.code(),
            iterations: credential.iterations.cast_signed(),
        })
        .collect();
    if infos.is_empty() {
        Err(ApiError::new(ErrorCode::ResourceNotFound, "the user does not exist"))
    } else {
        Ok(infos)
    }
}

fn row(user: &str, credentials: Result<Vec<CredentialInfo>, ApiError>) -> DescribeUserScramCredentialsResult {
    let (error_code, error_message) = ApiError::on_wire(credentials.as_ref().err());
    DescribeUserScramCredentialsResult {
        user: user.to_owned(),
        error_code,
        error_message,
        credential_infos: credentials.unwrap_or_default(),
    }
}
