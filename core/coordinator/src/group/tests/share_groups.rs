//! The membership of share groups, and the fencing and removal of their state.

use highwater_base::ids::BrokerId;
use highwater_metadata::features::{CapabilityLevel, METADATA_FEATURE};
use highwater_metadata::record::FeatureRecord;
use highwater_wire::update_share_state::{StateRange, StateResult, StateUpdate, Status};
use highwater_wire::{ErrorCode, JoinGroupRequest, ShareGroupHeartbeatRequest, UpdateShareStateRequest, Uuid};

use super::*;

fn call(world: &mut World, call: ShareCall) -> Result<ShareReply, ErrorCode> {
    world.ask("client", GroupCall::Share(call));
    let Some((_, GroupResponse::Share(reply))) = world.answers.pop() else { panic!("no response") };
    reply
}

/// The member's partitions of `t`.
fn heartbeat(world: &mut World, member: &str, member_epoch: i32) -> Result<Vec<i32>, ErrorCode> {
    let request = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch,
        rack_id: None,
        subscribed_topic_names: Some(vec!["t".into()]),
    };
    let ShareReply::Heartbeat(response) = call(world, ShareCall::Heartbeat(request))? else { panic!("no heartbeat") };
    Ok(response
        .assignment
        .unwrap_or_default()
        .topic_partitions
        .into_iter()
        .flat_map(|topic| topic.partitions)
        .collect())
}

fn update(world: &mut World, sequence: i64, update: StateUpdate) -> StateResult {
    let request = UpdateShareStateRequest { group_id: "g".into(), sequence, partitions: vec![update] };
    let Ok(ShareReply::UpdateState(mut response)) = call(world, ShareCall::UpdateState(request)) else {
        panic!("failed")
    };
    response.partitions.remove(0)
}

/// A group with the member `a`, and the update that loads its first partition in leader epoch 3.
fn world() -> (World, StateUpdate) {
    let mut world = World::new(GroupConfig::default());
    let topic = world.create_topic("t", 2);
    assert_eq!(heartbeat(&mut world, "a", 0), Ok(vec![0, 1]));
    (world, StateUpdate { topic_id: Uuid(topic.0), leader_epoch: 3, ..Default::default() })
}

/// The partition of a worker that hung had no other member.
#[test]
fn every_member_gets_all_partitions_of_a_small_topic() {
    let (mut world, _) = world();
    for member in ["b", "c", "d", "a"] {
        assert_eq!(heartbeat(&mut world, member, 0), Ok(vec![0, 1]));
    }
}

#[test]
fn every_partition_of_a_large_topic_has_a_member_throughout_a_rebalance() {
    let mut world = World::new(GroupConfig::default());
    world.create_topic("t", 200);
    let mut assignments = BTreeMap::new();
    let mut fewest = 0;
    for member in "ihgfedcbaihgfedcbaihgfedcba".chars() {
        assignments.insert(member, heartbeat(&mut world, &member.to_string(), 0).unwrap());
        let members_of = |index| assignments.values().filter(|assigned| assigned.contains(&index)).count();
        fewest = (0..200).map(members_of).min().unwrap();
        assert!(fewest > 0);
    }
    assert_eq!(fewest, 3);
    assert!(assignments.values().all(|assigned| assigned.len() <= 67));
}

#[test]
fn a_silent_member_is_removed_after_a_failover_but_its_group_keeps_the_id() {
    let (mut world, _) = world();
    world.fail_over();
    assert_eq!(heartbeat(&mut world, "a", 9), Err(ErrorCode::FencedMemberEpoch));
    world.wait(Duration::from_secs(3600));
    assert_eq!(heartbeat(&mut world, "a", 2), Err(ErrorCode::UnknownMemberId));

    let request = JoinGroupRequest { group_id: "g".into(), session_timeout_ms: 10_000, ..Default::default() };
    let join = GroupCall::JoinGroup { version: 9, request };
    world.ask("client", join.clone());
    assert_eq!(world.answers.pop().unwrap().1, join.error_response(ErrorCode::InconsistentGroupProtocol));
}

#[test]
fn delayed_writes_and_earlier_leaders_are_fenced() {
    let (mut world, load) = world();
    let state_id = update(&mut world, 1, load.clone()).state_id;
    let write = |changes: &[StateRange]| StateUpdate { state_id, changes: changes.to_vec(), ..load.clone() };
    let first = write(&[StateRange::new(5..5, Status::Restart)]);
    assert_eq!(update(&mut world, 2, first.clone()).error_code, 0);
    assert_eq!(update(&mut world, 3, write(&[StateRange::new(7..9, Status::Finished)])).error_code, 0);
    assert_eq!(update(&mut world, 2, first.clone()).error_code, ErrorCode::FencedStateEpoch.code());

    let loaded = update(&mut world, 1, StateUpdate { leader_epoch: 4, ..load });
    assert_eq!((loaded.end_offset, loaded.unfinished), (9, vec![StateRange::new(5..7, Status::Available)]));
    assert_eq!(update(&mut world, 4, first).error_code, ErrorCode::FencedLeaderEpoch.code());
}

#[test]
fn a_member_joins_only_when_the_leaders_have_stored_all_start_offsets() {
    let mut world = World::new(GroupConfig::default());
    let level = CapabilityLevel::OWN.0.into();
    world.change_image(&[Record::Feature(FeatureRecord { name: METADATA_FEATURE.into(), level })]);
    let topic_id = Uuid(world.create_topic("t", 2).0);
    let request = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "a".into(),
        subscribed_topic_names: Some(vec!["t".into(), "t".into()]),
        ..Default::default()
    };

    for partition_index in 0..2 {
        let reply = call(&mut world, ShareCall::Heartbeat(request.clone()));
        let Ok(ShareReply::Unstarted(_, starts)) = reply else { panic!("{reply:?}") };
        let [(BrokerId(1), start)] = &starts[..] else { panic!("{starts:?}") };
        assert!(start.partitions.iter().map(|row| row.partition_index).eq(partition_index..2), "{start:?}");

        let load = StateUpdate { topic_id, partition_index, ..Default::default() };
        let state_id = update(&mut world, 1, load.clone()).state_id;
        let changes = vec![StateRange::new(5..5, Status::Restart)];
        update(&mut world, 2, StateUpdate { state_id, changes, ..load });
    }
    assert_eq!(heartbeat(&mut world, "a", 0), Ok(vec![0, 1]));
}

#[test]
fn a_partition_that_was_added_later_is_read_from_its_beginning() {
    let (mut world, load) = world();
    assert_eq!(update(&mut world, 1, StateUpdate { partition_index: 1, ..load.clone() }).end_offset, -1);
    assert_eq!(update(&mut world, 1, StateUpdate { partition_index: 2, ..load }).end_offset, 0);
}

#[test]
fn compaction_leaves_nothing_of_a_deleted_group() {
    for deletes_topic_first in [false, true] {
        let (mut world, load) = world();
        let state_id = update(&mut world, 1, load.clone()).state_id;
        let finished = (0..200).map(|pair| StateRange::new(2 * pair..2 * pair + 1, Status::Finished));
        let changes = [StateRange::new(0..0, Status::Restart)].into_iter().chain(finished).collect();
        update(&mut world, 2, StateUpdate { state_id, changes, ..load });

        if deletes_topic_first {
            world.delete_topic("t");
        }
        world.wait(Duration::from_secs(60));
        assert_eq!(world.coordinator.known().share_pages.is_empty(), deletes_topic_first);
        world.ask("admin", GroupCall::DeleteGroups(vec!["g".into()]));

        let compacted: BTreeMap<_, _> = world.log.iter().map(LogRecord::to_key_value).collect();
        assert_eq!(compacted.values().flatten().count(), 0);
    }
}

/// The records between a topic's creation and the next heartbeat were skipped silently.
#[test]
fn a_topic_that_is_created_again_under_a_member_is_read_from_its_beginning() {
    let (mut world, load) = world();
    world.delete_topic("t");
    let topic = world.create_topic("t", 1);
    assert_eq!(heartbeat(&mut world, "a", 2), Ok(vec![0]));
    assert_eq!(update(&mut world, 1, StateUpdate { topic_id: Uuid(topic.0), ..load }).end_offset, 0);
}

/// A queue was purged while its workers were stopped, and they skipped the jobs that came before their start.
#[test]
fn a_topic_that_is_created_again_without_members_is_read_from_its_beginning() {
    for pause_s in [0, 3600] {
        let (mut world, load) = world();
        heartbeat(&mut world, "a", -1).unwrap();
        world.delete_topic("t");
        world.wait(Duration::from_secs(pause_s));
        world.fail_over();

        let topic = world.create_topic("t", 1);
        assert_eq!(heartbeat(&mut world, "b", 0), Ok(vec![0]));
        assert_eq!(update(&mut world, 1, StateUpdate { topic_id: Uuid(topic.0), ..load }).end_offset, 0);
    }
}
