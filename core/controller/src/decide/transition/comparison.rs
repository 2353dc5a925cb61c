//! Elections among replicas that may have lost their last write.
//!
//! After a power loss, damage to the last write of a log cannot be told from a torn write, and recovery discards both.
//! Such a replica is *unverified*: complete, unless its disk has failed. If it led, the other replicas would truncate
//! to match it. So while only unverified members of the ELR are running, the partition has no leader, and the replicas
//! report their logs.
//!
//! * Each member has a prefix of a complete log, so one that reaches as far as an intact member is complete. A member
//!   may lead once `min.insync.replicas` members, and at least two, have reported logs that end no later than its own.
//! * After a blackout, the first broker to register leaves an ISR that still counts the others, so it is not in the
//!   ELR. Its replica stays marked as unverified. This *witness* stands in for a member that is down, so that any two
//!   brokers suffice. A leader commits nothing while there is a witness, and ends the mark with a proposal. A second
//!   power loss ends it too.
//! * The only member of the ELR is compared with the other running replicas.
//! * A replica outside the ELR may have diverged, so it leads only if its log continues that of the best member in the
//!   same leader epoch.
//!
//! Sources: KIP-966 (unclean recovery); Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST
//! 2018.

use highwater_base::ids::BrokerId;
use highwater_metadata::{Partition, ReportedLog};

use super::{Election, Transition};

/// The fewest members whose logs are compared, so that one damaged disk loses nothing.
const COMPARED_MIN: usize = 2;

impl Transition<'_> {
    /// The running replicas that are known to be complete, given this ELR. Empty while reports are missing.
    pub(super) fn verified(&self, elr: &[BrokerId]) -> Vec<BrokerId> {
        let running = self.candidates(elr);
        let intact: Vec<_> = running.iter().copied().filter(|member| !self.after.unverified.contains(member)).collect();
        if !intact.is_empty() {
            return intact;
        }

        if self.election == Election::Unclean {
            return longest(&self.after, running);
        }

        match elr {
            [only] => self.continuations_of(*only),
            _ => self.long_enough(elr, running),
        }
    }

    /// The replicas that remain unverified, once the ISR and the ELR are decided.
    pub(super) fn still_unverified(&self) -> Vec<BrokerId> {
        let Self { before, after, .. } = self;
        let is_outside = |replica: &BrokerId| after.replicas.contains(replica) && !after.isr.contains(replica);
        let is_witness =
            |replica: &BrokerId| is_outside(replica) && !before.elr.contains(replica) && self.lost != Some(*replica);
        after.unverified.iter().copied().filter(|replica| after.elr.contains(replica) || is_witness(replica)).collect()
    }

    /// The longest of the `running` members or of their continuations, if enough others have been compared with them.
    fn long_enough(&self, elr: &[BrokerId], running: Vec<BrokerId>) -> Vec<BrokerId> {
        let after = &self.after;
        let available = if self.topic.config.unclean_leader_election_enable { running.len() } else { elr.len() };
        let needed = after.isr_min.max(COMPARED_MIN).min(available);

        let have_reported = running.iter().all(|member| after.reported_log(*member).is_some());
        let is_compared = |broker| elr.contains(&broker) || have_reported && after.unverified.contains(&broker);
        let logs: Vec<ReportedLog> =
            after.reported_logs.iter().copied().filter(|log| is_compared(log.broker)).collect();

        let members = longest(after, running);
        let Some(best) = members.first().and_then(|member| after.reported_log(*member)) else { return Vec::new() };
        let longer = logs.iter().filter(|log| continues(log, best)).map(|log| log.broker);
        let longer = self.candidates(&longer.collect::<Vec<_>>());
        let leaders = if longer.is_empty() { members } else { longest(after, longer) };

        let end = leaders.first().and_then(|leader| after.reported_log(*leader)).map(|log| log.end);
        let compared = logs.iter().filter(|log| Some(log.end) <= end).count();
        if compared >= needed { leaders } else { Vec::new() }
    }

    /// The ELR's only member, or the running replicas with the longest logs that continue its own.
    fn continuations_of(&self, member: BrokerId) -> Vec<BrokerId> {
        let running = self.candidates(&self.after.replicas);
        if running == [member] {
            return running;
        }

        let logs: Option<Vec<_>> = running.iter().map(|replica| self.after.reported_log(*replica)).collect();
        let Some((logs, own)) = logs.zip(self.after.reported_log(member)) else { return Vec::new() };
        let continuing = logs.into_iter().filter(|log| log.broker == member || continues(log, own));
        longest(&self.after, continuing.map(|log| log.broker).collect())
    }
}

/// Those of `replicas` with the highest reported end offset; all if none has reported.
fn longest(partition: &Partition, mut replicas: Vec<BrokerId>) -> Vec<BrokerId> {
    let end = |replica: &BrokerId| partition.reported_log(*replica).map(|log| log.end);
    let highest = replicas.iter().filter_map(end).max();
    replicas.retain(|replica| end(replica) == highest);
    replicas
}

/// Whether `log` has more records than `other`, all of its records, and none that it has deleted. Logs that end in the
/// same leader epoch are prefixes of that leader's log.
fn continues(log: &ReportedLog, other: &ReportedLog) -> bool {
    log.last_epoch.is_some() && log.last_epoch == other.last_epoch && log.end > other.end && log.start >= other.start
}
