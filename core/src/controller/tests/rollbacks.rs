//! The start on an old copy of a data directory.

use highwater_wire::{ProbeNodeResponse, Uuid};

use super::upgrades::{accept, refuse, respond, start};
use super::*;

/// Starts node 1, whose peer has seen it register with `registered`.
fn restart(disk: &MemoryDisk, seed: u8, registered: (u128, i64)) -> Driver {
    let mut driver = Driver::try_open(disk, seed, &NAMED).unwrap();
    driver.begin();
    assert!(driver.out.peers.is_empty(), "the number of the start is not durable yet");
    driver.settle();

    let connection = accept(&mut driver, &[]);
    let (directory_id, sender_start) = registered;
    let response = ProbeNodeResponse { sender_directory_id: Uuid(directory_id), sender_start, ..Default::default() };
    respond(&mut driver, connection, response.into(), 0, 1);
    driver.settle();
    driver
}

fn registered_start(driver: &Driver) -> (u128, i64) {
    let broker = driver.shard.image().unwrap().broker(BrokerId(1)).unwrap();
    (broker.directory_id, broker.start)
}

#[test]
fn an_old_copy_stops_before_it_takes_part_in_the_quorum() {
    let mut first = start(&[2]);
    refuse(&mut first);
    first.settle();
    let first_start = registered_start(&first);
    let mut copy = first.disk();

    let second = restart(&copy, 2, first_start);
    let second_start = registered_start(&second);
    assert!(second_start > first_start);
    assert!(restart(&second.disk(), 3, second_start).out.halt.is_none());

    for seed in 4..8 {
        let mut rolled_back = restart(&copy, seed, second_start);
        let Some(Halt::Refused(reason)) = rolled_back.out.halt.take() else { panic!("it goes on") };
        assert!(reason.contains("old copy"), "{reason}");
        assert!(rolled_back.shard.image().is_none());
        copy = rolled_back.disk();
    }
}
