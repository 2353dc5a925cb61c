//! Finds the coordinator of a group or of a transactional id. Any broker handles these requests.

use highwater_base::ids::BrokerId;
use highwater_wire::ErrorCode;
use highwater_wire::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};

use super::error_of;

/// Why a response names no coordinator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FindError {
    /// The response has no result for the key.
    #[error("the response names no coordinator")]
    Omitted,
    /// The broker has returned an error code, perhaps with a message.
    #[error("{0}")]
    Rejected(ErrorCode, Option<String>),
}

/// Finds a group's coordinator. The first such request in a cluster creates the offsets topic.
pub fn of_group(group: &str) -> FindCoordinatorRequest {
    find(FindCoordinatorRequest::GROUPS, group)
}

/// Like [`of_group`], for brokers before Kafka 3.0. Their response has `node_id` instead of `coordinators`.
pub fn of_group_unbatched(group: &str) -> FindCoordinatorRequest {
    FindCoordinatorRequest { key: group.to_owned(), ..Default::default() }
}

/// Finds the coordinator of a key, whose type is [`FindCoordinatorRequest::GROUPS`] or `TRANSACTIONS`.
pub fn find(key_type: i8, key: &str) -> FindCoordinatorRequest {
    FindCoordinatorRequest { key_type, coordinator_keys: vec![key.to_owned()], ..Default::default() }
}

/// The coordinator in the response to [`find`] or [`of_group`].
///
/// # Errors
/// The response has an error, or no result.
pub fn found(response: FindCoordinatorResponse) -> Result<BrokerId, FindError> {
    let result = response.coordinators.into_iter().next().ok_or(FindError::Omitted)?;
    match error_of(result.error_code) {
        None => Ok(BrokerId(result.node_id)),
        Some(code) => Err(FindError::Rejected(code, result.error_message)),
    }
}
