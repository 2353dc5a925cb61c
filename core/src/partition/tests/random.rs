//! Random histories with delayed, lost and reordered messages, crashes, power losses and leader changes. Acknowledged
//! records are never lost, exposed records never change, and in the end all replicas are equal.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::*;

const HISTORIES: u64 = 500;
const STEPS: usize = 400;

struct Chaos {
    random: ChaCha8Rng,
    cluster: Cluster,
    produced: usize,
    /// Responses to abandoned requests, which may still arrive.
    late: Vec<Message>,
}

impl Chaos {
    fn new(seed: u64, brokers: i32) -> Self {
        let isr_min = usize::try_from(brokers - 1).unwrap().max(1);
        let random = ChaCha8Rng::seed_from_u64(seed);
        Self { random, cluster: Cluster::new(brokers, isr_min), produced: 0, late: Vec::new() }
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.random.next_u64() % bound as u64).unwrap()
    }

    fn broker(&mut self) -> i32 {
        let brokers = self.cluster.nodes.len();
        1 + i32::try_from(self.below(brokers)).unwrap()
    }

    fn step(&mut self) {
        match self.below(100) {
            0..50 => self.deliver(),
            50..54 => self.lose(),
            54..56 => self.deliver_late(),
            56..70 => self.sync(),
            70..84 => self.produce(),
            84..90 => self.wait(),
            90..93 => self.elect(),
            93..96 => self.kill(),
            _ => self.start(),
        }
    }

    /// Delivers some message: mostly the oldest.
    fn deliver(&mut self) {
        let count = self.cluster.network.len();
        if count == 0 {
            return;
        }
        let at = if self.below(3) == 0 { self.below(count) } else { 0 };
        let message = self.cluster.network.remove(at);
        self.cluster.deliver(message);
    }

    /// Drops a fetch or its response, or fails a request whose response arrives later.
    fn lose(&mut self) {
        let count = self.cluster.network.len();
        if count == 0 {
            return;
        }
        let at = self.below(count);
        let lost = match self.cluster.network[at].clone() {
            Message::Fetch { from: to, start, fetch } => {
                let (leader, number) = (fetch.leader.0, fetch.number);
                if self.below(2) == 0 {
                    self.late.push(self.cluster.network[at].clone());
                }
                Message::Fetched { to, start, leader, number, response: None }
            }
            Message::Fetched { to, start, leader, number, response: Some(_) } => {
                self.late.push(self.cluster.network[at].clone());
                Message::Fetched { to, start, leader, number, response: None }
            }
            _ => return,
        };
        self.cluster.network[at] = lost;
    }

    fn deliver_late(&mut self) {
        if self.late.is_empty() {
            return;
        }
        let at = self.below(self.late.len());
        let message = self.late.remove(at);
        self.cluster.deliver(message);
    }

    fn sync(&mut self) {
        let (id, now) = (self.broker(), self.cluster.now);
        self.cluster.node(id).end_sync(now);
        self.cluster.collect();
    }

    fn produce(&mut self) {
        // At times to a broker that is the leader no more, or not yet.
        let leader = self.cluster.controller.leader().filter(|_| self.below(8) > 0);
        let id = leader.unwrap_or_else(|| self.broker());
        self.produced += 1;
        let acks = if self.below(5) == 0 { Acks::Leader } else { Acks::All };
        self.cluster.produce_at(id, &format!("{}", self.produced), acks);
    }

    fn wait(&mut self) {
        let ms = [1, 50, 200, 700, 3000][self.below(5)];
        self.cluster.now.mono = self.cluster.now.mono + Duration::from_millis(ms);
        self.cluster.collect();
    }

    fn elect(&mut self) {
        let controller = &self.cluster.controller;
        let electable: Vec<i32> = controller.isr().into_iter().filter(|id| controller.is_alive(*id)).collect();
        if !electable.is_empty() {
            let id = electable[self.below(electable.len())];
            self.cluster.elect(id);
        }
    }

    fn kill(&mut self) {
        let everywhere = self.below(6) == 0;
        let loses_power = self.below(2) == 0;
        let victims = if everywhere { self.cluster.nodes.keys().copied().collect() } else { vec![self.broker()] };
        for id in victims {
            self.cluster.kill(id, loses_power);
            if self.below(4) > 0 {
                self.cluster.fence(id);
            }
        }
        self.cluster.collect();
    }

    fn start(&mut self) {
        let id = self.broker();
        if !self.cluster.node(id).is_running() {
            self.cluster.start(id);
            self.cluster.collect();
        }
    }

    fn heal(&mut self) {
        for id in self.cluster.nodes.keys().copied().collect::<Vec<_>>() {
            if !self.cluster.node(id).is_running() {
                self.cluster.start(id);
            }
        }
        self.cluster.publish();
        self.cluster.settle();
        self.cluster.pass(Duration::from_secs(15));
    }

    fn run(mut self) {
        for step in 0..STEPS {
            self.step();
            if step % 40 == 0 {
                self.check_leader();
            }
        }
        self.heal();
        self.cluster.check_converged();
        assert_eq!(self.cluster.isr().len(), self.cluster.nodes.len(), "every replica is in sync again");
        self.cluster.produce("the last one");
        self.cluster.settle();
        self.cluster.pass(Duration::from_secs(1));
        let last = self.cluster.acknowledged.last_key_value().map(|(_, value)| value.as_str());
        assert_eq!(last, Some("the last one"), "the partition goes on");
        self.cluster.check_converged();
    }

    /// The leader has every acknowledged record.
    fn check_leader(&mut self) {
        let Some(leader) = self.cluster.controller.leader() else { return };
        let epoch = self.cluster.controller.leader_epoch();
        let node = self.cluster.node(leader);
        if node.is_running() && node.has_replica() && node.replica().state.leader_epoch == epoch {
            self.cluster.check_acknowledged(leader);
        }
    }
}

/// Runs the history of a seed.
pub(super) fn play(seed: u64, brokers: i32) {
    Chaos::new(seed, brokers).run();
}

fn histories(brokers: i32) {
    for seed in 0..HISTORIES {
        let run = std::panic::catch_unwind(|| play(seed, brokers));
        assert!(run.is_ok(), "history {seed} of {brokers} brokers fails");
    }
}

#[test]
fn nothing_acknowledged_is_lost_in_random_histories_of_two_brokers() {
    histories(2);
}

#[test]
fn nothing_acknowledged_is_lost_in_random_histories_of_three_brokers() {
    histories(3);
}
