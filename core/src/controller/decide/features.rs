//! The levels of [features](crate::metadata::features), and what brokers know of them.

use highwater_wire::update_features::{FeatureUpdateKey, UpdatableFeatureResult};
use highwater_wire::{ErrorCode, UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::draft::Draft;
use crate::controller::error::ApiError;
use crate::ids::BrokerId;
use crate::metadata::features::{SUPPORTED, TRANSACTION_VERSION, has_transactions, level};
use crate::metadata::record::{BrokerChangeRecord, FeatureRecord, Record};
use crate::metadata::{Image, TRANSACTIONS_TOPIC};

/// Decides an UpdateFeatures request: all of its changes, or none.
pub(super) fn decide_update(draft: &mut Draft, request: &UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    let mut results = Vec::new();
    for update in &request.feature_updates {
        if let Err(why) = check(draft.image(), update) {
            let message = format!("{} cannot go to level {}: {why}", update.feature, update.max_version_level);
            return refuse_update(&ApiError::new(ErrorCode::InvalidUpdateVersion, message));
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

/// Answers it with an error.
pub(super) fn refuse_update(error: &ApiError) -> UpdateFeaturesResponse {
    UpdateFeaturesResponse {
        error_code: error.code.code(),
        error_message: Some(error.message.clone()),
        ..Default::default()
    }
}

/// Whether logs may hold transactions, so that no older broker may have them.
pub(super) fn uses_transactions(image: &Image) -> bool {
    has_transactions(image) && image.topic(TRANSACTIONS_TOPIC).is_some()
}

/// A broker serves transactions, and so does the controller's own. The metadata do not say so yet if an older controller has registered
/// them. The others are named again, since the snapshots that the broker made before its upgrade have left the field out.
pub(super) fn note_upgraded(draft: &mut Draft, id: BrokerId) {
    let upgraded = [id, draft.image().broker_config().node_id];
    if upgraded.iter().filter_map(|id| draft.image().broker(*id)).all(|broker| broker.knows_transactions) {
        return;
    }
    let knowing = draft.image().brokers().filter(|broker| broker.knows_transactions || upgraded.contains(&broker.id));
    for broker_id in knowing.map(|broker| broker.id.0).collect::<Vec<_>>() {
        let change = BrokerChangeRecord { broker_id, knows_transactions: Some(true), ..Default::default() };
        draft.push(Record::BrokerChange(change));
    }
}

fn check(image: &Image, update: &FeatureUpdateKey) -> Result<(), String> {
    let feature = SUPPORTED.into_iter().find(|(name, _)| *name == update.feature).ok_or("there is no such feature")?;
    let may_go_down = match update.upgrade_type {
        1 => update.allow_downgrade,
        2 | 3 => true,
        _ => return Err("the kind of change is unknown".into()),
    };
    match update.max_version_level {
        wanted if !feature.1.contains(&wanted) => {
            Err(format!("it has the levels {} to {}", feature.1.start(), feature.1.end()))
        }
        wanted if wanted < level(image, &feature) && !may_go_down => Err("that is a downgrade".into()),
        1.. if feature.0 == TRANSACTION_VERSION && !has_transactions(image) => {
            Err("a broker runs an older version".into())
        }
        _ => Ok(()),
    }
}
