//! Lists, describes and deletes groups. Each request goes to the coordinator of its groups.

use highwater_wire::leave_group::{LeaveGroupRequest, MemberIdentity};
use highwater_wire::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, HeartbeatRequest, ListGroupsRequest,
};

use super::strings;

/// Lists the groups that one broker coordinates. See [`check_coverage`](super::coordinators::check_coverage).
pub fn list() -> ListGroupsRequest {
    ListGroupsRequest { wants_coverage: true, ..Default::default() }
}

/// Describes groups of the consumer protocol (KIP-848). A classic group gets `GROUP_ID_NOT_FOUND`.
pub fn describe(groups: impl IntoIterator<Item = impl AsRef<str>>) -> ConsumerGroupDescribeRequest {
    ConsumerGroupDescribeRequest { group_ids: strings(groups), ..Default::default() }
}

/// Describes groups of the classic protocol.
pub fn describe_classic(groups: impl IntoIterator<Item = impl AsRef<str>>) -> DescribeGroupsRequest {
    DescribeGroupsRequest { groups: strings(groups), ..Default::default() }
}

/// Deletes a group that has no members, with its offsets.
pub fn delete(group: &str) -> DeleteGroupsRequest {
    DeleteGroupsRequest { groups_names: vec![group.to_owned()] }
}

/// Renews the session of a member of a classic group.
pub fn heartbeat(group: &str, member_id: &str, generation: i32) -> HeartbeatRequest {
    HeartbeatRequest {
        group_id: group.to_owned(),
        generation_id: generation,
        member_id: member_id.to_owned(),
        group_instance_id: None,
    }
}

/// Removes a member from a classic group.
pub fn leave(group: &str, member_id: &str) -> LeaveGroupRequest {
    let members = vec![MemberIdentity { member_id: member_id.to_owned(), ..Default::default() }];
    LeaveGroupRequest { group_id: group.to_owned(), members, ..Default::default() }
}
