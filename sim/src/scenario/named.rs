//! The scenarios that a cluster must survive (`--story`). Producers and consumers run throughout, and every
//! acknowledged record is read back at the end.

use std::fmt;
use std::ops::Range;

use clap::ValueEnum;

use super::{
    Fault, Scenario, Target, deaf_to_others_for_ms, full_disk_for_ms, hung_disk_for_ms, killed_for_ms,
    restarted_after_ms, unheard_for_ms, wiped_and_back_after_ms, without_power_for_ms,
};
use crate::options::Variation;
use crate::report::Outcome;
use crate::runner::run_seed;

/// A scenario, by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum NamedScenario {
    /// The leader is killed, and another takes over.
    LeaderKilled,
    /// A leader can receive but not send.
    LeaderUnheard,
    /// A leader can send but not receive.
    LeaderDeaf,
    /// Clocks jump by half an hour, in both directions.
    ClocksJump,
    /// All brokers lose power at once, with eight partitions under load, and nothing is lost.
    PowerLostEverywhere,
    /// One disk is full for a while.
    DiskFull,
    /// One disk hangs for longer than a broker session, while its process keeps running.
    DiskHung,
    /// Every broker is restarted, one after another.
    RestartedInTurn,
    /// The last replica standing leads alone until the others are back.
    LastReplicaStanding,
    /// A broker restarts with an empty disk and replicates everything again.
    DiskWiped,
    /// All brokers are killed, and the last leader's disk is wiped. Apache Kafka 4.3.1 elects the wiped leader and
    /// truncates acknowledged records on the others, with unclean election disabled.
    LastLeaderWiped,
}

const LEADER: Target = Target::LeaderOf(0, 0);

impl NamedScenario {
    /// Runs it under several seeds. All must pass, and most must inject its faults: a disk is not wiped if the other
    /// replicas could not restore it.
    pub fn holds(self, seeds: Range<u64>) {
        let variation = Variation { story: Some(self), ..Variation::default() };
        let outcomes: Vec<Outcome> = seeds.map(|seed| run_seed(seed, &variation, None)).collect();
        outcomes.iter().for_each(|outcome| outcome.assert_holds(&variation));
        for class in self.scenario().classes() {
            let injected = outcomes.iter().filter(|outcome| outcome.faults.contains_key(&class)).count();
            assert!(
                injected * 2 > outcomes.len(),
                "{class} is injected in only {injected} of {} seeds",
                outcomes.len()
            );
        }
    }

    /// Its cluster and fault schedule.
    pub fn scenario(self) -> Scenario {
        let three = Scenario::of(3);
        match self {
            Self::LeaderKilled => {
                three.at_ms(1000, LEADER, killed_for_ms(1500)).at_ms(3000, LEADER, killed_for_ms(1500))
            }
            Self::LeaderUnheard => three.at_ms(1000, LEADER, unheard_for_ms(2500)),
            Self::LeaderDeaf => three.at_ms(1000, LEADER, deaf_to_others_for_ms(2500)),
            Self::ClocksJump => clocks_jump(three),
            Self::PowerLostEverywhere => three
                .with_partitions(8)
                .at_ms(1000, Target::Everybody, without_power_for_ms(200))
                .at_ms(2500, Target::Everybody, without_power_for_ms(200)),
            Self::DiskFull => three.at_ms(1000, LEADER, full_disk_for_ms(1500)),
            Self::DiskHung => three.at_ms(1000, LEADER, hung_disk_for_ms(3500)),
            Self::RestartedInTurn => (0..3).fold(three, |story, broker| {
                story.at_ms(1000 + 2500 * broker as u64, Target::Broker(broker), restarted_after_ms(300))
            }),
            Self::LastReplicaStanding => three.at_ms(1000, Target::Broker(1), killed_for_ms(4000)).at_ms(
                1800,
                Target::Broker(2),
                killed_for_ms(3000),
            ),
            Self::DiskWiped => three.at_ms(1000, LEADER, wiped_and_back_after_ms(500)),
            Self::LastLeaderWiped => three.at_ms(1000, Target::Everybody, killed_for_ms(2000)).at_ms(
                1001,
                LEADER,
                wiped_and_back_after_ms(2500),
            ),
        }
    }
}

fn clocks_jump(three: Scenario) -> Scenario {
    // A broker whose clock is more than an hour late rejects its clients' timestamps.
    const JUMP_MS: i64 = 1_800_000;
    three
        .at_ms(800, Target::Broker(0), Fault::ClockStep(JUMP_MS))
        .at_ms(1200, Target::Broker(1), Fault::ClockStep(-JUMP_MS))
        .at_ms(1600, LEADER, Fault::ClockStep(-JUMP_MS / 2))
}

/// As on the command line.
impl fmt::Display for NamedScenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("every scenario has a name").get_name())
    }
}
