//! The clients of a run with share groups. The [oracle](crate::oracle::shares) describes what must hold.
//!
//! Consumers and the operator take leaders and coordinators from the newest metadata image of any broker. A consumer
//! keeps its leaders for a while, so deposed ones get requests too.

mod feeder;
mod membership;
mod operator;
mod requests;
mod session;
mod worker;

use highwater_core::metadata::{Image, OFFSETS_TOPIC, coordinator_partition};

use self::feeder::Feeder;
use self::operator::Operator;
use self::worker::Worker;
use super::Client;
use crate::options::Options;
use crate::oracle::shares::JOBS;
use crate::rng::{Concern, Stream};

/// The streams before this one belong to the options and the auditor.
const FIRST_CLIENT_STREAM: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Chaos,
    Healed,
    /// The producers have stopped.
    Quiet,
    /// The groups were drained, and the brokers have restarted.
    Audit,
}

/// The operator, the producers and the consumers of a run's share groups.
pub fn sharing(seed: u64, options: &Options) -> Vec<Box<dyn Client>> {
    let Some(shares) = &options.shares else { return Vec::new() };
    let brokers = options.brokers.len();
    let rng = |number: usize| Stream::new(seed, Concern::Shares, FIRST_CLIENT_STREAM + number as u64);

    let mut clients: Vec<Box<dyn Client>> = vec![Box::new(Operator::new(brokers, shares, Stage::Chaos, rng(0)))];
    for feeder in &shares.feeders {
        let number = clients.len();
        clients.push(Box::new(Feeder::new(number, brokers, shares, *feeder, rng(number))));
    }
    for (group, drawn) in shares.groups.iter().enumerate() {
        for worker in &drawn.workers {
            let number = clients.len();
            clients.push(Box::new(Worker::new(number, group, drawn, *worker, rng(number))));
        }
    }
    clients
}

/// The client that reads the groups' start offsets again after the last restart.
pub fn share_auditor(seed: u64, options: &Options) -> Option<Box<dyn Client>> {
    let rng = Stream::new(seed, Concern::Shares, 1);
    Some(Box::new(Operator::new(options.brokers.len(), options.shares.as_ref()?, Stage::Audit, rng)))
}

fn leader_of(image: &Image, partition: i32) -> Option<usize> {
    Some(image.partition_named((JOBS, partition))?.1.leader?.0 as usize - 1)
}

fn coordinator_of(image: &Image, group: &str) -> Option<usize> {
    Some(image.partition(coordinator_partition(image, OFFSETS_TOPIC, group)?)?.leader?.0 as usize - 1)
}
