//! The checks of changed replicas find what the checks of all replicas would.

use highwater_core::Disk;
use highwater_core::disk::{FileSlice, OpenMode};
use highwater_core::log::Log;

use super::*;
use crate::options::Variation;

fn simulation(seed: u64) -> Simulation {
    let variation = Variation { brokers: Some(3), ..Variation::default() };
    Simulation::new(seed, Options::draw(seed, &variation), None)
}

fn step(simulation: &mut Simulation) {
    let event = simulation.env.queue.pop().unwrap();
    simulation.dispatch(event);
}

#[test]
fn skipping_unchanged_replicas_leaves_the_oracle_in_the_same_state_after_every_event() {
    for seed in 0..4 {
        let mut incremental = simulation(seed);
        let mut full = simulation(seed);
        while full.env.phase != Phase::Over && full.env.trace.events() < 20_000 {
            full.env.oracle.widen_scopes();
            step(&mut full);
            step(&mut incremental);
            assert!(
                incremental.env.oracle.has_seen_the_same(&full.env.oracle),
                "seed {seed}, at {}",
                full.env.queue.now()
            );
        }
        assert_eq!(incremental.env.trace.hash(), full.env.trace.hash(), "seed {seed}");
    }
}

#[test]
fn a_change_to_the_compared_prefix_of_an_idle_replica_is_found() {
    let (mut simulation, shard) = (0..100).find_map(with_overwritten_batch).expect("some run commits a batch");
    let at = simulation.env.queue.now();
    let broker = &mut simulation.env.brokers[0];
    let now = broker.now(at);
    let partitions = broker.process.as_mut().unwrap().shard(shard).machine.partitions().unwrap();
    assert!(!partitions.has_changes());
    assert!(simulation.env.oracle.violation().is_none());

    simulation.env.oracle.compare_again();
    simulation.env.oracle.replicas_changed((at, now), (0, broker.incarnation, shard), partitions);
    assert_eq!(simulation.env.oracle.violation().map(|violation| violation.property), Some("LogMatching"));
}

/// Runs until the first broker leads a partition with a committed batch, and changes that behind the broker's back.
fn with_overwritten_batch(seed: u64) -> Option<(Simulation, ShardId)> {
    let mut simulation = simulation(seed);
    let shard = ShardId(1);
    while simulation.env.phase == Phase::Chaos {
        step(&mut simulation);
        let broker = &mut simulation.env.brokers[0];
        let Some(process) = &mut broker.process else { continue };
        let partitions = process.shard(shard).machine.partitions().unwrap();
        let committed = partitions.copies().find(|view| view.leads && view.high_watermark > view.log.start_offset());
        if let Some(view) = committed {
            broker.disk.undisturbed(|disk| overwrite_first_batch(view.log, &mut disk.clone()));
            return Some((simulation, shard));
        }
    }
    None
}

fn overwrite_first_batch(log: &Log, disk: &mut dyn Disk) {
    let read = log.read(disk, log.start_offset(), log.end_offset(), 1, true).unwrap();
    let FileSlice { pos, len, .. } = read.slices[0];
    let segment = disk.list(log.dir()).unwrap().into_iter().find(|entry| entry.name.ends_with(".log")).unwrap();
    let file = disk.open(&log.dir().join(&segment.name), OpenMode::Existing).unwrap();
    disk.overwrite(file, pos + len - 5, b"wrong").unwrap();
}
