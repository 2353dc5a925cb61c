//! The levels of [features](highwater_metadata::features), and which of them each broker supports.

use highwater_base::ids::BrokerId;
use highwater_metadata::config::Configs;
use highwater_metadata::features::{
    CapabilityLevel, SUPPORTED, has_hardening, has_security, has_transactions, is_available, level,
};
use highwater_metadata::record::{BrokerChangeRecord, FeatureRecord, Record};
use highwater_metadata::{Broker, Image, TRANSACTIONS_TOPIC};
use highwater_wire::update_features::{FeatureUpdateKey, UpdatableFeatureResult};
use highwater_wire::{ErrorCode, UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::draft::Draft;
use crate::error::ApiError;

/// Decides an UpdateFeatures request atomically.
pub(super) fn decide_update(draft: &mut Draft, request: &UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    let mut results = Vec::new();
    for update in &request.feature_updates {
        if let Err(why) = check(draft.image(), update) {
            let message = format!("{} cannot be updated to level {}: {why}", update.feature, update.max_version_level);
            return reject_update(&ApiError::new(ErrorCode::InvalidUpdateVersion, message));
        }
        results.push(UpdatableFeatureResult { feature: update.feature.clone(), ..Default::default() });
    }
    for update in request.feature_updates.iter().filter(|_| !request.validate_only) {
        draft.push(Record::Feature(FeatureRecord {
            name: update.feature.clone(),
            level: update.max_version_level.into(),
        }));
    }
    UpdateFeaturesResponse { results, ..Default::default() }
}

/// Rejects an UpdateFeatures request.
pub(super) fn reject_update(error: &ApiError) -> UpdateFeaturesResponse {
    UpdateFeaturesResponse {
        error_code: error.code.code(),
        error_message: Some(error.message.clone()),
        ..Default::default()
    }
}

/// The capability level that a broker needs to register. An older broker could not read what the cluster's logs may
/// hold.
pub(super) fn needed(image: &Image) -> CapabilityLevel {
    if image.bucket().ownership.sequence > 0 {
        CapabilityLevel::BucketLeases
    } else if image.bucket() != Default::default() || image.topics().any(|topic| topic.config.tier.is_some()) {
        CapabilityLevel::TieredStorage
    } else if image.access().to_records().next().is_some() {
        CapabilityLevel::Security
    } else if has_transactions(image) && image.topic(TRANSACTIONS_TOPIC).is_some() {
        CapabilityLevel::Transactions
    } else {
        CapabilityLevel::Basics
    }
}

/// Records the capability level of broker `id`, and that of the controller's own broker. The metadata lacks these
/// levels if an older controller registered the brokers. The levels of the other brokers are written again, because
/// snapshots that the broker took before its upgrade omit the field.
pub(super) fn note_upgraded(draft: &mut Draft, id: BrokerId, knowledge: CapabilityLevel) {
    let image = draft.image();
    let known = |broker: &Broker| match broker.id {
        own if own == image.broker_config().node_id => CapabilityLevel::OWN,
        other if other == id => knowledge.max(broker.knowledge),
        _ => broker.knowledge,
    };
    if knowledge == CapabilityLevel::Basics || image.brokers().all(|broker| known(broker) == broker.knowledge) {
        return;
    }
    let knowing = image
        .brokers()
        .map(|broker| (broker.id.0, known(broker)))
        .filter(|(_, known)| *known > CapabilityLevel::Basics);
    for (broker_id, known) in knowing.collect::<Vec<_>>() {
        let change = BrokerChangeRecord { broker_id, knowledge: Some(known.code().into()), ..Default::default() };
        draft.push(Record::BrokerChange(change));
    }
}

/// Rejects users, ACLs and quotas while some broker is too old to read their records.
pub fn check_security(image: &Image) -> Result<(), ApiError> {
    let message = "users, ACLs and quotas are unavailable until every broker of the cluster is upgraded";
    has_security(image).then_some(()).ok_or_else(|| ApiError::new(ErrorCode::UnsupportedVersion, message))
}

/// Rejects schema validation while some broker is too old to enforce it.
pub(super) fn check_schema_validation(image: &Image, topic: &Configs) -> Result<(), ApiError> {
    let message = "schema validation is unavailable until every broker of the cluster is upgraded";
    let is_possible = has_hardening(image) || image.topic_defaults().resolve(topic).schema_validation.is_none();
    is_possible.then_some(()).ok_or_else(|| ApiError::new(ErrorCode::InvalidConfig, message))
}

/// Rejects additions beyond a limit of the metadata.
pub(super) fn check_limit(what: &str, count: usize, added: usize, max: usize) -> Result<(), ApiError> {
    let fits = added == 0 || count + added <= max;
    fits.then_some(())
        .ok_or_else(|| ApiError::new(ErrorCode::PolicyViolation, format!("a cluster may have at most {max} {what}")))
}

fn check(image: &Image, update: &FeatureUpdateKey) -> Result<(), String> {
    let feature = SUPPORTED.into_iter().find(|(name, _)| *name == update.feature).ok_or("the feature is unknown")?;
    let may_go_down = match update.upgrade_type {
        1 => update.allow_downgrade,
        2 | 3 => true,
        _ => return Err("the upgrade type is unknown".into()),
    };
    match update.max_version_level {
        wanted if !feature.1.contains(&wanted) => {
            Err(format!("the supported levels are {} to {}", feature.1.start(), feature.1.end()))
        }
        wanted if wanted < level(image, &feature) && !may_go_down => {
            Err("the request does not allow a downgrade".into())
        }
        1.. if !is_available(image, feature.0) => Err("a broker runs an older version".into()),
        _ => Ok(()),
    }
}
