//! Tiered storage: which topics may use it, and the commits of pointers.
//!
//! A pointer changes only at the request of the current leader, and a manifest only replaces its predecessor. What a
//! deposed leader has uploaded is therefore never referenced.

use highwater_base::ids::{BrokerId, LeaderEpoch};
use highwater_base::planted::{self, Bug};
use highwater_metadata::config::{Configs, REMOTE_ENABLE, REMOTE_URL, deletes_on_disable};
use highwater_metadata::record::Record;
use highwater_metadata::remote::{
    Bucket, BucketChange, EPOCHS_MAX, LogChange, LogId, RemoteChanges, RemoteLog, RetiredLog,
};
use highwater_metadata::{Image, is_internal};
use highwater_wire::{AlterRemoteStorageRequest, AlterRemoteStorageResponse, ErrorCode};

use super::draft::Draft;
use crate::error::ApiError;

/// Checks that the topic `name` may turn tiering on or off, if its new overrides do that.
pub(super) fn check_configs(image: &Image, name: &str, after: &Configs) -> Result<(), ApiError> {
    let was_tiered = image.topic(name).is_some_and(|topic| topic.config.tier.is_some());
    let is_tiered = image.topic_defaults().resolve(after).tier.is_some();
    let message = match (was_tiered, is_tiered) {
        (true, false) if !deletes_on_disable(after) => format!(
            "turning {REMOTE_ENABLE} off deletes the records that are only in the bucket; confirm that with \
             remote.log.delete.on.disable=true, or only stop uploads with remote.log.copy.disable=true"
        ),
        (false, true) if image.remote_config().url.is_none() => {
            let node = image.broker_config().node_id;
            format!("{REMOTE_ENABLE} needs {REMOTE_URL} on every node: node {node}, the controller, has none")
        }
        (false, true) if is_internal(name) => format!("{name} is an internal topic, and cannot be tiered"),
        _ => return Ok(()),
    };
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}

/// Applies those changes of a request that are still current.
pub(super) fn decide(draft: &mut Draft, request: &AlterRemoteStorageRequest) -> AlterRemoteStorageResponse {
    let broker = BrokerId(request.broker_id);
    if draft.image().broker(broker).is_none_or(|registered| registered.epoch != request.broker_epoch) {
        return response(ErrorCode::StaleBrokerEpoch);
    }
    let Some(changes) = RemoteChanges::from_bytes(&request.changes) else {
        return response(ErrorCode::InvalidRequest);
    };

    let bucket = draft.image().bucket();
    if let Some(generation) =
        changes.generation.filter(|generation| bucket.generation == 0 && *generation > bucket.given_up)
    {
        draft.push(Record::Bucket(Bucket { generation, ..bucket }));
    }
    for change in changes.logs {
        if let Some(log) = changed_log(draft, broker, change) {
            draft.push(Record::RemoteLog(log));
        }
    }
    for id in changes.purged {
        if draft.image().is_retired(id) {
            draft.push(Record::RetiredLog(RetiredLog { id, since: None }));
        }
    }
    if let Some(bucket) = changes.points.and_then(|change| changed_bucket(draft, broker, change)) {
        draft.push(Record::Bucket(bucket));
    }
    let ownership = changes.ownership.filter(|_| draft.image().point_coordinator() == Some(broker));
    if let Some(bucket) = ownership.and_then(|change| change.applied_to(draft.image().bucket())) {
        draft.push(Record::Bucket(bucket));
    }
    response(ErrorCode::None)
}

pub(super) fn response(error: ErrorCode) -> AlterRemoteStorageResponse {
    AlterRemoteStorageResponse { error_code: error.code() }
}

/// The pointer after a change, unless that is stale or has no effect.
fn changed_log(draft: &Draft, broker: BrokerId, change: LogChange) -> Option<RemoteLog> {
    let image = draft.image();
    let id = change.id.partition();
    let topic = image.topic_by_id(id.topic).filter(|topic| topic.config.tier.is_some())?;
    let partition = topic.partition(id.index)?;
    let leads = partition.leader == Some(broker) && partition.leader_epoch == LeaderEpoch(change.leader_epoch);
    if !leads && !planted::is(Bug::TierDeposedCommits) {
        return None;
    }

    let Some(before) = image.remote_log(id) else {
        let log = RemoteLog { id: LogId::new(id, draft.offset().0), start: change.start.max(0), ..Default::default() };
        return (change.id.series == 0 && !image.is_retired(log.id)).then_some(log);
    };
    let manifest = change.manifest.filter(|next| {
        next.version == before.manifest.version + 1
            && next.total.end >= before.manifest.total.end
            && next.epochs.len() <= EPOCHS_MAX
    });
    let start = match &manifest {
        Some(next) if next.total.base < before.start && planted::is(Bug::TierDeletionUndone) => next.total.base,
        Some(_) | None => change.start.max(before.start),
    };

    let log = RemoteLog { id: before.id, start, manifest: manifest.unwrap_or_else(|| before.manifest.clone()) };
    (change.id == before.id && log != **before).then_some(log)
}

/// The state of restore points after a change, unless that is stale.
fn changed_bucket(draft: &Draft, broker: BrokerId, change: BucketChange) -> Option<Bucket> {
    let image = draft.image();
    let before = image.bucket();
    let mut after = Bucket { ownership: before.ownership, ..change.bucket };

    // This record changes no pointer. Unless it is included, an idle cluster would advance the offset forever.
    if after.retained_since != before.retained_since && after.retained_since == Some(image.offset().0) {
        after.retained_since = Some(draft.offset().0);
    }
    let is_current = change.token == before.token && after.generation == before.generation;
    (is_current && image.point_coordinator() == Some(broker)).then_some(after)
}
