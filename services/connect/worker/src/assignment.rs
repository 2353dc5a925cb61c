//! Which worker runs which job. A job is a connector or one of its tasks.
//!
//! Invariants:
//! * No job is assigned to one worker while another still has it. A job that moves is left out for one rebalance.
//! * Once nothing moves, workers' numbers of connectors differ by at most one, and so do their numbers of tasks.
//! * A job moves only if that balance requires it.

use std::collections::{BTreeMap, BTreeSet};

use crate::job::Job;

/// Assigns `jobs` to the members, given the jobs that each has now. With `hands_over` false, a job that moves is
/// assigned at once.
pub(crate) fn assign(jobs: &BTreeSet<Job>, owned: &[BTreeSet<Job>], hands_over: bool) -> Vec<BTreeSet<Job>> {
    // Of several members that claim a job, the first keeps it.
    let mut owners = BTreeMap::new();
    for (member, owned) in owned.iter().enumerate().rev() {
        owners.extend(owned.iter().map(|job| (job, member)));
    }

    let (connectors, tasks): (Vec<_>, Vec<_>) = jobs.iter().partition(|job| job.task.is_none());
    let mut assigned = vec![BTreeSet::new(); owned.len()];
    for kind in [connectors, tasks] {
        for (member, share) in balance(&kind, &owners, owned.len()).into_iter().enumerate() {
            let is_free = |job: &&Job| !hands_over || owners.get(job).is_none_or(|owner| *owner == member);
            assigned[member].extend(share.into_iter().filter(is_free).cloned());
        }
    }
    assigned
}

fn balance<'a>(jobs: &[&'a Job], owners: &BTreeMap<&Job, usize>, members: usize) -> Vec<Vec<&'a Job>> {
    let mut shares = vec![Vec::new(); members];
    let mut free = Vec::new();
    for job in jobs {
        match owners.get(job) {
            Some(&owner) => shares[owner].push(*job),
            None => free.push(*job),
        }
    }

    // The members that have the most keep the remainder of the division.
    let mut by_load: Vec<_> = (0..members).collect();
    by_load.sort_by_key(|member| std::cmp::Reverse(shares[*member].len()));
    for (rank, member) in by_load.into_iter().enumerate() {
        let quota = jobs.len() / members + usize::from(rank < jobs.len() % members);
        let kept = shares[member].len().min(quota);
        free.extend(shares[member].drain(kept..));
    }

    // Each free job goes to the member that has the fewest.
    let mut loads: BTreeSet<_> = shares.iter().map(Vec::len).zip(0..).collect();
    for job in free {
        let Some((load, member)) = loads.pop_first() else { break };
        shares[member].push(job);
        loads.insert((load + 1, member));
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tasks(numbers: impl IntoIterator<Item = u32>) -> BTreeSet<Job> {
        numbers.into_iter().map(|number| Job::task("c", number)).collect()
    }

    #[test]
    fn a_job_that_moves_is_revoked_in_one_rebalance_and_assigned_in_the_next() {
        let first = assign(&tasks(0..4), &[tasks(0..4), tasks([])], true);
        assert_eq!(first, [tasks(0..2), tasks([])]);
        assert_eq!(assign(&tasks(0..4), &first, true), [tasks(0..2), tasks(2..4)]);
    }

    #[test]
    fn every_ownership_is_balanced_in_two_rebalances_with_the_fewest_moves() {
        for case in 0..4_usize.pow(7) {
            // Each of seven jobs belongs to one of three members or to none. The last one no longer exists.
            let owner_of = |job: u32| case / 4_usize.pow(job) % 4;
            let owned: Vec<_> = (0..3).map(|member| tasks((0..7).filter(|job| owner_of(*job) == member))).collect();
            let jobs = tasks(0..6);
            let first = assign(&jobs, &owned, true);
            let second = assign(&jobs, &first, true);
            for member in 0..3 {
                let had: BTreeSet<_> = owned[member].intersection(&jobs).collect();
                assert_eq!(first[member].intersection(&owned[member]).count(), had.len().min(2), "case {case}");
                assert!((0..3).all(|other| other == member || first[member].is_disjoint(&owned[other])), "case {case}");
                assert!(first[member].is_subset(&second[member]) && second[member].len() == 2, "case {case}");
            }
            assert_eq!(second.into_iter().flatten().collect::<BTreeSet<_>>(), jobs, "case {case}");
        }
    }
}
