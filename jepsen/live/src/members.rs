//! The group workload: members of one group, half on the classic protocol and half on the consumer protocol (KIP-848).
//! Each reports the partitions that it owns, commits offsets for them, and receives its new assignment. Occasionally a
//! member leaves, or disappears without leaving.

mod classic;
mod consumer;

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use highwater_base::ids::BrokerId;
use highwater_jepsen::history::{Action, Ownership};
use highwater_jepsen::random::Random;
use highwater_wire::Uuid;

use crate::client::Client;
use crate::context::{QUEUE, RunContext};
use crate::groups::{self, Committer, Stored};

const GROUP: &str = "members";

/// The rebalance timeout. It is below the request timeout, since a join blocks until the rebalance ends.
const REBALANCE_TIMEOUT_MS: i32 = 3_000;

/// The longest pause between two heartbeats.
const PAUSE_MS_MAX: usize = 100;

/// How many of a thousand heartbeats are followed by a clean leave, and how many by a disappearance.
const LEAVES_PER_MILLE: usize = 5;
const VANISHES_PER_MILLE: usize = 1;

/// The group protocol that a member uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Classic,
    Consumer,
}

struct Member<'a> {
    context: &'a RunContext,
    client: Client,
    random: Random,
    who: String,
    protocol: Protocol,
    topic: Uuid,
    coordinator: Option<BrokerId>,
    /// Changes whenever the client joins as a new member.
    id: String,
    /// Its generation, if the protocol is the classic one.
    epoch: i32,
    owned: BTreeSet<i32>,
    last_commit: i64,
}

/// Joins and rejoins the group until the run ends. `topic` is the id of the subscribed topic.
pub fn run_member(context: &RunContext, number: u64, topic: Uuid) {
    let mut member = Member {
        context,
        client: context.client(number),
        random: Random::new(context.seed() ^ number),
        who: format!("member {number}"),
        protocol: if number.is_multiple_of(2) { Protocol::Classic } else { Protocol::Consumer },
        topic,
        coordinator: None,
        id: String::new(),
        epoch: 0,
        owned: BTreeSet::new(),
        last_commit: (number as i64) << 32,
    };
    member.reset();
    while !context.is_over() {
        thread::sleep(Duration::from_millis(member.random.below(PAUSE_MS_MAX) as u64));
        member.coordinator = member.coordinator.or_else(|| groups::find_coordinator(&mut member.client, GROUP));
        let Some(coordinator) = member.coordinator else { continue };
        match member.protocol {
            Protocol::Classic => member.heartbeat_classic(coordinator),
            Protocol::Consumer => member.heartbeat_consumer(coordinator),
        }
        member.commit(coordinator);
        match member.random.below(1000) {
            draw if draw < VANISHES_PER_MILLE => member.reset(),
            draw if draw < VANISHES_PER_MILLE + LEAVES_PER_MILLE => {
                // If the request is lost, the session timeout removes the member.
                match member.protocol {
                    Protocol::Classic => member.leave_classic(coordinator),
                    Protocol::Consumer => member.leave_consumer(coordinator),
                }
                member.reset();
            }
            _ => {}
        }
    }
}

impl Member<'_> {
    fn reset(&mut self) {
        (self.id, self.epoch) = match self.protocol {
            // The coordinator assigns the member id.
            Protocol::Classic => (String::new(), classic::NO_GENERATION),
            Protocol::Consumer => (
                Uuid((u128::from(self.random.any()) << 64) | u128::from(self.random.any())).to_string(),
                consumer::JOINS,
            ),
        };
        self.owned.clear();
    }

    /// Commits an offset for an owned partition, under the member's id and epoch.
    fn commit(&mut self, coordinator: BrokerId) {
        let owned: Vec<i32> = self.owned.iter().copied().collect();
        if owned.is_empty() {
            return;
        }
        let partition = owned[self.random.below(owned.len())];
        self.last_commit += 1;
        let committed = (partition, self.last_commit);
        let operation = self.context.invoke(&self.who, &Action::Commit(groups::offsets(GROUP, [committed])));
        let committer = Committer { group: GROUP, member: &self.id, epoch: self.epoch };
        match groups::store(&mut self.client, coordinator, committer, self.topic, committed) {
            Stored::Yes => self.context.record_ok(operation, None),
            Stored::No => self.context.record_fail(operation, None),
            Stored::Unclear => self.coordinator = None,
        }
    }

    /// The member's current ownership, as an action of the history.
    fn ownership(&self) -> Action<'static> {
        let keys = self.owned.iter().map(|partition| format!("{QUEUE}-{partition}").into()).collect();
        let (group, member) = (GROUP.into(), self.id.clone().into());
        Action::Own(Ownership { group, member, epoch: self.epoch.into(), keys })
    }
}
