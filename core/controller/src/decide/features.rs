//! Changes of the levels of [features](highwater_metadata::features), and of the cluster's capability level.

use highwater_metadata::Image;
use highwater_metadata::features::{CapabilityLevel, METADATA_FEATURE, SUPPORTED, level};
use highwater_metadata::record::{FeatureRecord, Record};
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

/// Gives the cluster the capability level of this version.
pub(super) fn decide_own_level(draft: &mut Draft) {
    let level = CapabilityLevel::OWN.0.into();
    draft.push(Record::Feature(FeatureRecord { name: METADATA_FEATURE.to_owned(), level }));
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
        _ => Ok(()),
    }
}
