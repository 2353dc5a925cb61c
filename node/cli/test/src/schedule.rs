//! Which faults each round injects, and the text of the file `schedule`.
//!
//! A schedule names events of the protocol, not times. It repeats the faults, but not the application's thread timing.

use std::fmt;

use clap::ValueEnum;
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};

/// More would take a share group's records to their delivery limit.
const STEPS_MAX: usize = 3;

const HEAD: &str =
    "# A round per line. `after` counts the portions of input before a fault, and `variant` picks its details.\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Fault {
    /// Delay an instance's output, let a commit through, and kill the instance.
    HoldOutputKill,
    /// Kill an instance just before its commit arrives.
    KillBeforeCommit,
    /// Kill an instance just after its commit.
    KillAfterCommit,
    /// Store a batch, and close the connection instead of responding.
    LoseResponse,
    /// Reject a batch with an error that clients do not retry.
    FailProduce,
    /// Pause an instance after a fetch, until another has taken over its records.
    Zombie,
    /// Reject a batch with a retriable error.
    RejectProduce,
    /// Commit offsets or a transaction, and close the connection instead of responding.
    LoseCommitResponse,
    /// Remove an instance from its group after a fetch.
    Rebalance,
    /// Send SIGTERM to an instance after a fetch.
    Terminate,
    /// Give every partition and coordinator a new leader.
    MoveLeaders,
    /// Kill a broker, and start it again.
    CrashBroker,
}

/// So many of the first faults find the most bugs, so their rounds come first.
const PRODUCTIVE_FAULTS: usize = 6;

/// One injection of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    pub fault: Fault,
    /// The portions of input that the application gets first.
    pub after: u8,
    /// The milliseconds between a fetch and a signal, or the choice of a broker or a topic.
    pub variant: u8,
}

/// The rounds of a seed: one for each of `chosen`, or else one for every fault and one with a mix.
pub fn draw(seed: u64, chosen: &[Fault]) -> Vec<Vec<Step>> {
    let mut rng = ChaCha12Rng::seed_from_u64(seed);
    let mut faults = if chosen.is_empty() { Fault::value_variants() } else { chosen }.to_vec();
    faults.sort_by_cached_key(|fault| (*fault as usize >= PRODUCTIVE_FAULTS, rng.next_u32()));

    // Whether these two do harm depends on what the application's threads are doing.
    let repeats = |fault| if matches!(fault, Fault::KillAfterCommit | Fault::Zombie) { 2 } else { 1 };
    let mut rounds: Vec<_> = faults.iter().map(|fault| vec![*fault; repeats(*fault)]).collect();
    if chosen.is_empty() {
        faults.sort_by_cached_key(|_| rng.next_u32());
        rounds.push(faults[..STEPS_MAX].to_vec());
    }

    let mut step = |fault| Step { fault, after: 1 + (rng.next_u32() % 2) as u8, variant: (rng.next_u32() % 30) as u8 };
    rounds.into_iter().map(|faults| faults.into_iter().map(&mut step).collect()).collect()
}

/// Repeats each round of a single fault with consecutive variants, one for each of the topics that the fault can hit.
pub fn for_each_topic(rounds: &[Vec<Step>], topics_of: impl Fn(Fault) -> usize) -> Vec<Vec<Step>> {
    let mut all = Vec::new();
    for steps in rounds {
        let is_mixed = steps.iter().any(|step| step.fault != steps[0].fault);
        for shift in (0..=u8::MAX).take(if is_mixed { 1 } else { topics_of(steps[0].fault).max(1) }) {
            all.push(steps.iter().map(|step| Step { variant: step.variant.wrapping_add(shift), ..*step }).collect());
        }
    }
    all
}

/// The name of a round, such as `zombie+rebalance`.
pub fn name_of(steps: &[Step]) -> String {
    let mut names: Vec<_> = steps.iter().map(|step| step.fault.to_string()).collect();
    names.dedup();
    names.join("+")
}

pub fn to_text(rounds: &[Vec<Step>]) -> String {
    let step = |Step { fault, after, variant }: &Step| format!("{fault} after={after} variant={variant}");
    let lines = rounds.iter().map(|steps| steps.iter().map(step).collect::<Vec<_>>().join(", ") + "\n");
    HEAD.to_owned() + &lines.collect::<String>()
}

pub fn parse(text: &str) -> Result<Vec<Vec<Step>>, String> {
    let mut rounds = Vec::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let steps: Option<Vec<_>> = line.split(',').map(parse_step).collect();
        let invalid = || format!("line {number} is not up to {STEPS_MAX} faults like `zombie after=1 variant=0`");
        rounds.push(steps.filter(|steps| steps.len() <= STEPS_MAX).ok_or_else(invalid)?);
    }
    if rounds.is_empty() { Err("it has no faults".to_owned()) } else { Ok(rounds) }
}

fn parse_step(text: &str) -> Option<Step> {
    let [fault, after, variant] = text.split_whitespace().collect::<Vec<_>>()[..] else { return None };
    Some(Step {
        fault: Fault::from_str(fault, false).ok()?,
        after: after.strip_prefix("after=")?.parse().ok()?,
        variant: variant.strip_prefix("variant=")?.parse().ok()?,
    })
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no fault is hidden").get_name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_fixes_a_schedule_with_every_fault_which_survives_its_text() {
        let rounds = draw(7, &[]);
        assert!(rounds == draw(7, &[]) && rounds != draw(8, &[]));
        for fault in Fault::value_variants() {
            assert!(rounds.iter().any(|steps| name_of(steps) == fault.to_string()), "{fault}");
        }

        assert_eq!(parse(&to_text(&rounds).replace('\n', "\r\n")), Ok(rounds));
        assert!(parse("#\nzombie after=x variant=0").unwrap_err().starts_with("line 2"));
    }
}
