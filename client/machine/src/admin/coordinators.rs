//! Finds the coordinator of a group or of a transactional id. Any broker handles these requests.

use std::collections::BTreeSet;

use highwater_base::ids::BrokerId;
use highwater_wire::ErrorCode;
use highwater_wire::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use highwater_wire::list_groups::Coverage;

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

/// The brokers' lists of groups or transactions lack those of some coordinators. A later attempt may succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the list would be incomplete, since {missing} of {total} coordinator partitions are not available")]
pub struct IncompleteList {
    missing: usize,
    total: usize,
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

/// Checks that the responses of all brokers to ListGroups, or to ListTransactions, together cover every coordinator.
///
/// While one broker hangs, its coordinators move to those that were already asked. It then resumes and responds without
/// them. Apache Kafka reports no coverage, so its lists pass.
///
/// # Errors
/// No response covers some partition: it has moved meanwhile, or has no leader.
pub fn check_coverage<'a>(responses: impl IntoIterator<Item = &'a Option<Coverage>>) -> Result<(), IncompleteList> {
    let mut total = 0;
    let mut covered = BTreeSet::<i32>::new();
    for coverage in responses {
        let Some(coverage) = coverage else { return Ok(()) };
        total = usize::try_from(coverage.partition_count).unwrap_or(0).max(total);
        covered.extend(&coverage.partitions);
    }

    match total.saturating_sub(covered.len()) {
        0 => Ok(()),
        missing => Err(IncompleteList { missing, total }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_complete_if_some_broker_covers_each_partition() {
        let of =
            |partition_count, partitions: &[i32]| Some(Coverage { partition_count, partitions: partitions.into() });
        let lacks = |missing| Err(IncompleteList { missing, total: 3 });

        assert_eq!(check_coverage(&[of(3, &[0, 2]), of(3, &[1])]), Ok(()));
        assert_eq!(check_coverage(&[of(3, &[0, 2]), of(3, &[])]), lacks(1));
        assert_eq!(check_coverage(&[of(3, &[0, 2]), of(3, &[2])]), lacks(1), "a repeated partition replaces none");
        assert_eq!(check_coverage(&[of(3, &[0]), of(0, &[])]), lacks(2), "one broker has not seen the topic yet");
        assert_eq!(check_coverage(&[of(0, &[]), of(0, &[])]), Ok(()), "there is no topic yet");
        assert_eq!(check_coverage(&[of(3, &[0]), None]), Ok(()), "a broker that reports nothing may cover the others");
    }
}
