//! The data keys of encrypted topics: creation, rewrapping and retirement.
//!
//! Invariants:
//! * A key is wrapped only by a master key that every registered broker has. A broker too old to read these records has
//!   none.
//! * A topic is encrypted from its creation or never, so no segment mixes encrypted and plain batches.
//! * A decision that removes a wrapped key from the metadata records that, and every node then erases the key from its
//!   files.

use highwater_base::ids::{KeyVersion, TopicId};
use highwater_base::limits::DATA_KEYS_MAX;
use highwater_metadata::config::{Configs, ENCRYPTION, KEY_VERSION};
use highwater_metadata::record::Record;
use highwater_metadata::{DataKeyRecord, Image, KeysRetiredRecord, Topic};
use highwater_security::encryption::{DataKey, MasterKey, Seed};
use highwater_wire::ErrorCode;

use super::draft::Draft;
use super::features::check_limit;
use crate::error::ApiError;

/// The first data key of a new topic with this configuration, if it is encrypted.
pub(super) fn first_key(
    image: &Image,
    topic: TopicId,
    configs: &Configs,
    seed: &Seed,
) -> Result<Option<Record>, ApiError> {
    let version = image.topic_defaults().resolve(configs).key_version;
    version.map(|version| new_key(image, topic, version, seed)).transpose()
}

/// The new data key, if any, that a topic needs when its configuration changes to `after`.
pub(super) fn next_key(image: &Image, topic: &Topic, after: &Configs, seed: &Seed) -> Result<Option<Record>, ApiError> {
    let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidConfig, message));
    match (topic.keys.as_ref().map(|keys| keys.newest()), image.topic_defaults().resolve(after).key_version) {
        (newest, wanted) if newest == wanted => Ok(None),
        (Some(newest), Some(wanted)) if wanted > newest => new_key(image, topic.id, wanted, seed).map(Some),
        (Some(newest), Some(_)) => refuse(format!("{KEY_VERSION} is {newest} and cannot be decreased")),
        _ => {
            refuse(format!("{ENCRYPTION} cannot be changed after a topic is created; copy the records to a new topic"))
        }
    }
}

fn new_key(image: &Image, topic: TopicId, version: KeyVersion, seed: &Seed) -> Result<Record, ApiError> {
    check_limit("data keys", image.data_key_count(), 1, DATA_KEYS_MAX)?;
    let key = DataKey::new(seed, &DataKeyRecord::name(topic, version));
    Ok(Record::DataKey(DataKeyRecord::wrap(shared_master_key(image)?, topic, version, &key)))
}

/// The first of the controller's master keys that all brokers have.
fn shared_master_key(image: &Image) -> Result<&MasterKey, ApiError> {
    let lacking = |key: &MasterKey| image.brokers().find(|broker| !broker.master_keys.contains(&key.id()));
    let own = &image.broker_config().encryption.master_keys;
    own.iter().find(|key| lacking(key).is_none()).ok_or_else(|| {
        let message = match own.iter().next().and_then(|key| Some((lacking(key)?.id, key.id()))) {
            Some((broker, key)) => format!("broker {broker} was started without the master key {key}"),
            None => format!("node {}, the controller, was started without one", image.broker_config().node_id),
        };
        let message = format!("encryption needs a master key (encryption.master.keys) on every node: {message}");
        ApiError::new(ErrorCode::InvalidConfig, message)
    })
}

/// Rewraps all data keys once every broker prefers the same master key as the controller. A node with an outdated key
/// list therefore cannot undo a rotation.
pub(super) fn advance(draft: &mut Draft) {
    let records = rewrapped(draft.image());
    if !records.is_empty() {
        for record in records {
            draft.push(Record::DataKey(record));
        }
        retire(draft);
    }
}

fn rewrapped(image: &Image) -> Vec<DataKeyRecord> {
    let mut own = image.broker_config().encryption.master_keys.iter();
    let (Some(preferred), Some(_)) = (own.next(), own.next()) else { return Vec::new() };
    let is_agreed = image.brokers().all(|broker| broker.master_keys.first() == Some(&preferred.id()));
    if !is_agreed || image.is_wrapped_by(preferred.id()) {
        return Vec::new();
    }
    let all = image.topics().filter_map(|topic| topic.keys.as_ref()).flat_map(|keys| keys.iter());
    let wrap = |(old, key): (&DataKeyRecord, Option<_>)| {
        Some(DataKeyRecord::wrap(preferred, old.topic_id.into(), KeyVersion(old.version), key?))
    };
    all.filter(|(record, _)| record.master_key_id != preferred.id().0).filter_map(wrap).collect()
}

/// Records that this decision removes wrapped keys from the metadata.
pub(super) fn retire(draft: &mut Draft) {
    if draft.image().keys_retired_at() != Some(draft.offset()) {
        draft.push(Record::KeysRetired(KeysRetiredRecord { offset: draft.offset().0 }));
    }
}
