//! Members of one group, half of them on the classic protocol and half on the new one (KIP-848). Each says what it owns, commits offsets
//! for that, and is told what it owns from then on. Now and then one leaves, or vanishes without a word.

mod classic;
mod consumer;

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use highwater_core::ids::BrokerId;
use highwater_jepsen::history::{Action, Ownership};
use highwater_jepsen::random::Random;
use highwater_wire::Uuid;

use crate::client::Client;
use crate::context::{QUEUE, World};
use crate::groups::{self, Asker, Stored};

const GROUP: &str = "members";

/// How long a member may take to give partitions up: it waits no longer for an answer than a client does.
const REBALANCE_TIMEOUT_MS: i32 = 3_000;

/// How long a member rests between two heartbeats, at most.
const RESTS_MS_MAX: usize = 100;

/// Of a thousand heartbeats, after how many a member leaves, and after how many it vanishes.
const LEAVES_PER_MILLE: usize = 5;
const VANISHES_PER_MILLE: usize = 1;

/// How a member talks to its coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Classic,
    Consumer,
}

struct Member<'a> {
    world: &'a World,
    client: Client,
    random: Random,
    who: String,
    protocol: Protocol,
    topic: Uuid,
    coordinator: Option<BrokerId>,
    /// Another one each time that it joins anew.
    id: String,
    /// Its generation, if the protocol is the classic one.
    epoch: i32,
    owned: BTreeSet<i32>,
    last_commit: i64,
}

/// Is a member again and again until it is over. `topic` is the id of the topic whose partitions are shared.
pub fn be_one(world: &World, number: u64, topic: Uuid) {
    let mut member = Member {
        world,
        client: world.client(number),
        random: Random::new(world.seed() ^ number),
        who: format!("member {number}"),
        protocol: if number.is_multiple_of(2) { Protocol::Classic } else { Protocol::Consumer },
        topic,
        coordinator: None,
        id: String::new(),
        epoch: 0,
        owned: BTreeSet::new(),
        last_commit: (number as i64) << 32,
    };
    member.begin_anew();
    while !world.is_over() {
        thread::sleep(Duration::from_millis(member.random.below(RESTS_MS_MAX) as u64));
        member.coordinator = member.coordinator.or_else(|| groups::find_coordinator(&mut member.client, GROUP));
        let Some(coordinator) = member.coordinator else { continue };
        match member.protocol {
            Protocol::Classic => member.beat_classic(coordinator),
            Protocol::Consumer => member.beat_consumer(coordinator),
        }
        member.commit(coordinator);
        match member.random.below(1000) {
            draw if draw < VANISHES_PER_MILLE => member.begin_anew(),
            draw if draw < VANISHES_PER_MILLE + LEAVES_PER_MILLE => {
                // If nobody hears it, the coordinator misses it after a while.
                match member.protocol {
                    Protocol::Classic => member.leave_classic(coordinator),
                    Protocol::Consumer => member.leave_consumer(coordinator),
                }
                member.begin_anew();
            }
            _ => {}
        }
    }
}

impl Member<'_> {
    fn begin_anew(&mut self) {
        (self.id, self.epoch) = match self.protocol {
            // The coordinator gives it one.
            Protocol::Classic => (String::new(), classic::NO_GENERATION),
            Protocol::Consumer => (
                Uuid((u128::from(self.random.any()) << 64) | u128::from(self.random.any())).to_string(),
                consumer::JOINS,
            ),
        };
        self.owned.clear();
    }

    /// Commits an offset for something that it owns, as only a member may.
    fn commit(&mut self, coordinator: BrokerId) {
        let owned: Vec<i32> = self.owned.iter().copied().collect();
        if owned.is_empty() {
            return;
        }
        let partition = owned[self.random.below(owned.len())];
        self.last_commit += 1;
        let committed = (partition, self.last_commit);
        let asked = self.world.asks(&self.who, &Action::Commit(groups::offsets(GROUP, [committed])));
        let asker = Asker { group: GROUP, member: &self.id, epoch: self.epoch };
        match groups::store(&mut self.client, coordinator, asker, self.topic, committed) {
            Stored::Yes => self.world.is_done(asked, None),
            Stored::No => self.world.is_refused(asked, None),
            Stored::Unclear => self.coordinator = None,
        }
    }

    /// What it tells, or is told, that it owns.
    fn ownership(&self) -> Action<'static> {
        let keys = self.owned.iter().map(|partition| format!("{QUEUE}-{partition}").into()).collect();
        let (group, member) = (GROUP.into(), self.id.clone().into());
        Action::Own(Ownership { group, member, epoch: self.epoch.into(), keys })
    }
}
