//! ApiVersions: the APIs that are served and advertised.
//!
//! Clients enable features by what is advertised, so only working APIs are advertised.
//!
//! Source: KIP-511, KIP-584 (features), KIP-1242 (the expected broker).

use std::ops::RangeInclusive;

use highwater_wire::api::Asker;
use highwater_wire::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, RELAY_CLIENT_ID, SupportedFeatureKey,
};
use highwater_wire::{ApiKey, ErrorCode};

use super::call::Context;
use crate::event::Event;
use crate::metadata::features;

/// The `client_software_name` of Highwater's own client.
const OWN_SOFTWARE: &str = "highwater";

/// The versions of an API that clients are served; `None` where only brokers are.
pub fn served(api: ApiKey) -> Option<RangeInclusive<i16>> {
    served_to(Asker::Clients, api)
}

/// The versions of an API that are served to this caller. Brokers get all of them.
pub(super) fn served_to(asker: Asker, api: ApiKey) -> Option<RangeInclusive<i16>> {
    let may_ask = asker == Asker::Brokers || api.asker() == Asker::Clients;
    may_ask.then(|| api.versions())
}

/// The advertised versions. Highwater's own APIs are advertised only to its own client. Produce is advertised from 0,
/// as in Kafka: otherwise librdkafka up to 2.11 disables compression, although it never sends those versions.
pub fn advertised(api: ApiKey) -> Option<RangeInclusive<i16>> {
    let served = served(api)?;
    let first = if api == ApiKey::Produce { 0 } else { *served.start() };
    Some(first..=*served.end())
}

/// The response to a request in a version that is served.
pub(super) fn respond(request: &ApiVersionsRequest, context: &mut Context<'_>) -> ApiVersionsResponse {
    if context.caller.client_id.as_deref() == Some(RELAY_CLIENT_ID) {
        context.out.events.push(Event::RelayRequested);
    }
    if let Err(error) = validate(request, context) {
        return ApiVersionsResponse { error_code: error.code(), ..Default::default() };
    }
    let is_own = request.client_software_name == OWN_SOFTWARE;
    // Decided by the listener, because a node sends this before it authenticates.
    let row = |api: ApiKey| match context.config.is_internal(context.caller.listener) {
        true => internal_row(api),
        false => row(api).filter(|_| is_own || !api.is_private()),
    };
    ApiVersionsResponse {
        api_keys: ApiKey::ALL.iter().copied().filter_map(row).collect(),
        supported_features: supported_features(context.version),
        finalized_features: finalized_features(context),
        finalized_features_epoch: context.image.offset().0,
        ..Default::default()
    }
}

fn validate(request: &ApiVersionsRequest, context: &Context<'_>) -> Result<(), ErrorCode> {
    let names_software =
        is_software_name(&request.client_software_name) && is_software_name(&request.client_software_version);
    match (request.cluster_id.as_deref(), request.node_id) {
        _ if context.version >= 3 && !names_software => Err(ErrorCode::InvalidRequest),
        (None, -1) => Ok(()),
        (None, _) | (Some(_), -1) => Err(ErrorCode::InvalidRequest),
        (Some(cluster), node) if cluster == context.image.cluster_id() && node == context.config.node_id.0 => Ok(()),
        (Some(_), _) => Err(ErrorCode::RebootstrapRequired),
    }
}

/// The response, in version 0, to a request in a version that does not exist: exactly the row that the client needs to
/// ask again.
pub(super) fn unsupported_version() -> ApiVersionsResponse {
    ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: row(ApiKey::ApiVersions).into_iter().collect(),
        ..Default::default()
    }
}

fn supported_features(version: i16) -> Vec<SupportedFeatureKey> {
    // Before version 4, clients fail on a range that begins with 0.
    let told = features::SUPPORTED.into_iter().filter(|(_, levels)| version >= 4 || *levels.start() > 0);
    told.map(|(name, levels)| SupportedFeatureKey {
        name: name.to_owned(),
        min_version: *levels.start(),
        max_version: *levels.end(),
    })
    .collect()
}

fn finalized_features(context: &Context<'_>) -> Vec<FinalizedFeatureKey> {
    let levels = features::SUPPORTED.map(|feature| (feature.0, features::level(context.image, &feature)));
    levels
        .into_iter()
        .filter(|(_, level)| *level > 0)
        .map(|(name, level)| FinalizedFeatureKey {
            name: name.to_owned(),
            max_version_level: level,
            min_version_level: level,
        })
        .collect()
}

fn row(api: ApiKey) -> Option<ApiVersion> {
    let versions = advertised(api)?;
    Some(ApiVersion { api_key: api as i16, min_version: *versions.start(), max_version: *versions.end() })
}

fn internal_row(api: ApiKey) -> Option<ApiVersion> {
    let versions = served_to(Asker::Brokers, api)?;
    Some(ApiVersion { api_key: api as i16, min_version: *versions.start(), max_version: *versions.end() })
}

/// Whether a client's software name is valid: letters, digits, dots and dashes, with a letter or digit at both ends
/// (KIP-511).
fn is_software_name(name: &str) -> bool {
    let bytes = name.as_bytes();
    let is_end = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    is_end(bytes.first())
        && is_end(bytes.last())
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_names_are_letters_digits_dots_and_dashes() {
        for name in ["librdkafka", "2.15.0", "a", "apache-kafka-java", "v1.21"] {
            assert!(is_software_name(name), "{name}");
        }
        for name in ["", "-", "a-", ".a", "a b", "a_b", "é"] {
            assert!(!is_software_name(name), "{name}");
        }
    }

    #[test]
    fn an_unsupported_version_is_answered_with_one_row() {
        let response = unsupported_version();
        assert_eq!(response.api_keys, [ApiVersion { api_key: 18, min_version: 0, max_version: 5 }]);
    }
}
