//! A broker whose fsyncs hang is replaced, and cannot apply the metadata that says so.

use highwater_wire::create_topics::CreatableReplicaAssignment;

use super::*;

/// A broker that leads `t` alone, and `shared` with an in-sync follower.
pub(super) fn world() -> World {
    with_shared_topic(new_leaders::world())
}

pub(super) fn with_shared_topic(mut world: World) -> World {
    let topic = CreatableTopic {
        name: "shared".to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![1, 2] }],
        ..Default::default()
    };
    ask!(world, CreateTopics, CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() }, 7);
    world
}

fn set_stale(world: &mut World, is_stale: bool) {
    world.handle(Input::Shard(ShardId::CONTROLLER, ShardMessage::ImageStale(is_stale)));
}

fn is_disconnected(world: &World) -> bool {
    world.flow.contains(&Flow::Close(CloseReason::DiskHung))
}

#[test]
fn a_parked_producer_is_disconnected_unless_no_other_broker_can_lead() {
    for (topic, has_moved) in [("shared", true), ("t", false)] {
        let mut world = world();
        world.send(produce(-1, topic, 0, batch(&["parked"])), 12);
        set_stale(&mut world, true);
        assert_eq!(is_disconnected(&world), has_moved, "{topic}");
        world.sync_all();
        assert_eq!(world.answers.len(), usize::from(!has_moved), "{topic}");
    }
}

#[test]
fn only_what_needs_no_current_metadata_is_served_until_the_disk_recovers() {
    let requests: [(AnyRequest, bool); 4] = [
        (MetadataRequest::default().into(), false),
        (produce(-1, "shared", 0, batch(&["a"])).into(), false),
        (produce(-1, "t", 0, batch(&["a"])).into(), true),
        (fetch(&[(0, 0)], 0).into(), true),
    ];
    for (request, is_served) in requests {
        let mut world = world();
        for is_stale in [true, false] {
            set_stale(&mut world, is_stale);
            world.connect(0, None);
            world.send(request.clone(), 12);
            assert_eq!(is_disconnected(&world), is_stale && !is_served, "{request:?}");
        }
    }
}
