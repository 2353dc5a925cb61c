//! DescribeGroups, ListGroups and DeleteGroups.

use highwater_wire::delete_groups::DeletableGroupResult;
use highwater_wire::describe_groups::DescribedGroup;
use highwater_wire::group_records::GroupMetadataKey;
use highwater_wire::list_groups::{ListGroupsRequest, ListedGroup};
use highwater_wire::{ErrorCode, GroupRecord};

use super::classic::CONSUMER_PROTOCOL_TYPE;
use super::consumer::Consumer;
use super::draft::Draft;
use super::machine::Group;
use super::{GroupEvent, GroupId, KnownGroups, SHARE_PROTOCOL, offsets, share};

/// From this version on, a group that does not exist is an error.
const MISSING_IS_AN_ERROR: i16 = 6;

/// Describes groups.
pub(super) fn describe(known: &KnownGroups, version: i16, ids: &[String]) -> Vec<DescribedGroup> {
    ids.iter().map(|id| describe_one(known, version, id)).collect()
}

fn describe_one(known: &KnownGroups, version: i16, id: &str) -> DescribedGroup {
    if let Some(group) = known.groups.get(id).filter(|group| group.consumer.is_none() && group.share.is_none()) {
        return DescribedGroup { last_rebalance: group.describe_rebalance(), ..group.classic().describe(id) };
    }
    let mut missing =
        DescribedGroup { group_id: id.to_owned(), group_state: "Dead".to_owned(), ..DescribedGroup::default() };
    if version >= MISSING_IS_AN_ERROR {
        missing.error_code = ErrorCode::GroupIdNotFound.code();
        missing.error_message = Some(format!("classic group {id} does not exist"));
    }
    missing
}

/// The groups that pass the request's filters. An empty filter lets everything through.
pub(super) fn list(known: &KnownGroups, request: &ListGroupsRequest) -> Vec<ListedGroup> {
    let passes = |filter: &[String], value: &str| {
        filter.is_empty() || filter.iter().any(|wanted| wanted.trim().eq_ignore_ascii_case(value))
    };
    let listed = known.groups.iter().map(|(id, group)| list_one(id, group));
    let wanted = |group: &ListedGroup| {
        passes(&request.states_filter, &group.group_state) && passes(&request.types_filter, &group.group_type)
    };
    listed.filter(wanted).collect()
}

fn list_one(id: &GroupId, group: &Group) -> ListedGroup {
    if let Some(consumer) = &group.consumer {
        return ListedGroup {
            group_id: id.to_string(),
            protocol_type: CONSUMER_PROTOCOL_TYPE.to_owned(),
            group_state: consumer.state().name().to_owned(),
            group_type: "consumer".to_owned(),
        };
    }

    if let Some(share) = &group.share {
        return ListedGroup {
            group_id: id.to_string(),
            protocol_type: SHARE_PROTOCOL.to_owned(),
            group_state: share.standing().state.to_owned(),
            group_type: SHARE_PROTOCOL.to_owned(),
        };
    }

    let classic = group.classic();
    ListedGroup {
        group_id: id.to_string(),
        protocol_type: classic.protocol_type.as_deref().unwrap_or_default().to_owned(),
        group_state: classic.state.name().to_owned(),
        group_type: "classic".to_owned(),
    }
}

/// Decides a DeleteGroups request. Each group succeeds or fails independently.
pub(super) fn decide_delete(draft: &mut Draft<'_>, ids: &[String]) -> Vec<DeletableGroupResult> {
    let outcome = |id: &String| {
        let error_code = delete_one(draft, id).err().unwrap_or(ErrorCode::None).code();
        DeletableGroupResult { group_id: id.clone(), error_code, error_message: None }
    };
    ids.iter().map(outcome).collect()
}

fn delete_one(draft: &mut Draft<'_>, id: &str) -> Result<(), ErrorCode> {
    let coordinator = draft.coordinator;
    let (id, group) = coordinator.groups().get_key_value(id).ok_or(ErrorCode::GroupIdNotFound)?;
    if group.has_members() {
        return Err(ErrorCode::NonEmptyGroup);
    }
    offsets::remove_all(draft, id, group);
    remove(draft, id, group);
    Ok(())
}

/// Removes a group that has no members. Its offsets are removed separately.
pub(super) fn remove(draft: &mut Draft<'_>, id: &GroupId, group: &Group) {
    draft.event(GroupEvent::Removed { group: GroupId::clone(id) });
    if let Some(consumer) = &group.consumer {
        return Consumer::new(draft, GroupId::clone(id), consumer.clone()).remove_group();
    }
    if group.share.is_some() {
        return share::remove_group(draft, id);
    }
    let key = GroupMetadataKey { group: id.to_string() };
    draft.record(GroupRecord::GroupMetadata(key, None));
}
