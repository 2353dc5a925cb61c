//! Draws the fault schedule of a run.

use std::time::Duration;

use super::{FaultClass, ScheduledFault, Target};
use crate::clock::SimTime;
use crate::rng::{Concern, Stream};
use crate::topology::Nodes;

/// The random streams of one period.
const STREAMS_PER_ROUND: u64 = 8;

/// The distance between the streams of one class in two periods. It is part of every seed's meaning.
const CLASS_STREAMS_PER_ROUND: u64 = 30;

/// Periods per mille with packet loss.
const LOSSY_PER_MILLE: u32 = 150;

/// Draws the schedule for these brokers and clients over `[from, to)`, sorted by time. Each period draws its own fault
/// classes, in addition to the `wanted` ones.
pub fn draw_schedule(
    seed: u64,
    wanted: &[FaultClass],
    (brokers, clients): (usize, usize),
    (from, to): (SimTime, SimTime),
    lasting: Duration,
) -> Vec<ScheduledFault> {
    let mut schedule = Vec::new();
    let (mut begin, mut round) = (from, 0);
    while begin < to {
        let end = begin + lasting;
        // A remainder shorter than a period extends this one.
        let end = if end + lasting > to { to } else { end };
        schedule.extend(draw_round(seed, round, (brokers, clients), begin, end));
        let nodes = Nodes::all(brokers, clients);
        let apart = FaultClass::ALL.into_iter().filter(|class| wanted.contains(class));
        schedule.extend(apart.flat_map(|class| draw_apart((seed, round), class, nodes, (begin, end))));
        (begin, round) = (end, round + 1);
    }
    schedule.sort_by_key(|scheduled| scheduled.at);
    schedule
}

fn draw_round(
    seed: u64,
    round: u64,
    (brokers, clients): (usize, usize),
    from: SimTime,
    to: SimTime,
) -> Vec<ScheduledFault> {
    // The second stream belongs to the simulation itself.
    let stream = |index| Stream::new(seed, Concern::Faults, round * STREAMS_PER_ROUND + index);
    let nodes = Nodes::all(brokers, clients);
    let (rng, targets) = (&mut stream(0), &mut stream(2));
    let classes = draw_classes(&FaultClass::OF_BROKERS, rng);
    let count = rng.between(2, 9);
    let mut draw = |rng: &mut Stream, classes: &[FaultClass]| {
        let at = SimTime(rng.between(from.0, to.0 - 1));
        ScheduledFault { at, target: Target::Broker(targets.index(brokers)), fault: rng.pick(classes).draw(nodes, rng) }
    };
    let mut schedule: Vec<ScheduledFault> = (0..count).map(|_| draw(rng, &classes)).collect();
    let rng = &mut stream(4);
    if brokers > 1 && rng.chance(500) {
        let class = *rng.pick(&FaultClass::OF_CLUSTERS);
        let drawn = draw(rng, &[class]);
        schedule.push(if class == FaultClass::Blackout {
            ScheduledFault { target: Target::Everybody, ..drawn }
        } else {
            drawn
        });
    }
    let rng = &mut stream(3);
    if rng.chance(400) {
        let classes = draw_classes(&FaultClass::OF_LINKS, rng);
        let count = rng.between(1, 4);
        schedule.extend((0..count).map(|_| draw(rng, &classes)));
    }
    let rng = &mut stream(5);
    schedule.iter_mut().for_each(|scheduled| scheduled.fault.maybe_silence(rng));
    schedule.extend(draw_lasting(seed, round, nodes, (from, to)));
    let rng = &mut stream(6);
    if rng.chance(LOSSY_PER_MILLE) {
        schedule.push(draw(rng, &[FaultClass::LostPackets]));
    }
    schedule
}

/// The faults of one class in one period, from their own stream.
pub fn draw_apart(
    (seed, round): (u64, u64),
    class: FaultClass,
    nodes: Nodes,
    (from, to): (SimTime, SimTime),
) -> Vec<ScheduledFault> {
    let rng = &mut Stream::new(seed, Concern::Damage, round * CLASS_STREAMS_PER_ROUND + class as u64);
    let count = rng.between(1, 4);
    let draw = |_| {
        let at = SimTime(rng.between(from.0, to.0 - 1));
        let broker = Target::Broker(rng.index(nodes.brokers()));
        let target = if class == FaultClass::Blackout { Target::Everybody } else { broker };
        ScheduledFault { at, target, fault: class.draw(nodes, rng) }
    };
    (0..count).map(draw).collect()
}

/// Draws the long or permanent machine faults that some periods have.
fn draw_lasting(seed: u64, round: u64, nodes: Nodes, (from, to): (SimTime, SimTime)) -> Vec<ScheduledFault> {
    let rng = &mut Stream::new(seed, Concern::Machines, round * STREAMS_PER_ROUND);
    if !rng.chance(250) {
        return Vec::new();
    }
    let classes = draw_classes(&FaultClass::OF_MACHINES, rng);
    let brokers = nodes.brokers();
    let draw = |rng: &mut Stream| {
        let at = SimTime(rng.between(from.0, to.0 - 1));
        ScheduledFault { at, target: Target::Broker(rng.index(brokers)), fault: rng.pick(&classes).draw(nodes, rng) }
    };
    (0..rng.between(1, 2)).map(|_| draw(rng)).collect()
}

/// Draws which classes are on: one at least.
fn draw_classes(of: &[FaultClass], rng: &mut Stream) -> Vec<FaultClass> {
    let on_per_mille = *rng.pick(&[150, 350, 700]);
    let mut classes: Vec<FaultClass> = of.iter().copied().filter(|_| rng.chance(on_per_mille)).collect();
    if classes.is_empty() {
        classes.push(*rng.pick(of));
    }
    classes
}
