//! The first batches of an idempotent producer.

use super::*;

fn send(world: &mut World, sequence: i32) -> ErrorCode {
    let mut builder = BatchBuilder::new(Compression::None).producer(7, 0, sequence);
    builder.push(&Record { timestamp: 1_000_000, ..Record::default() });
    world.try_append(-1, "t", builder.build())
}

/// The second batch used to be appended. librdkafka then reported the first as delivered, which the log never got.
#[test]
fn a_second_batch_does_not_overtake_a_rejected_first_one() {
    for is_used in [false, true] {
        let mut world = World::new();
        if is_used {
            world.append(0, &["of another producer"]);
        }

        world.set_space_level(SpaceLevel::Full);
        assert_eq!(send(&mut world, 0), ErrorCode::KafkaStorageError);
        world.set_space_level(SpaceLevel::Ample);

        assert_eq!([1, 1].map(|sequence| send(&mut world, sequence)), [ErrorCode::NotEnoughReplicas; 2]);
        assert_eq!([0, 1].map(|sequence| send(&mut world, sequence)), [ErrorCode::None; 2]);
    }
}

#[test]
fn a_producer_whose_state_is_gone_goes_on_after_a_retry() {
    let mut world = World::new();
    world.append(0, &["of another producer"]);

    assert_eq!([40, 41].map(|sequence| send(&mut world, sequence)), [ErrorCode::NotEnoughReplicas; 2]);
    assert_eq!([40, 41].map(|sequence| send(&mut world, sequence)), [ErrorCode::None; 2]);
}
