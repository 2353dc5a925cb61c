//! The leader's decision who runs which task.
//!
//! The *target* spreads the tasks evenly and moves as few as it can. A task with state goes there only once the copy there is
//! warm (KIP-441). Until then it stays, or runs where its best copy is. A task that moves has no owner for one rebalance.
//!
//! A *copy* is a member's local state of a task. It is *warm* if it is a standby within `acceptable.recovery.lag`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::protocol::{Assignment, Subscription, VERSION};
use crate::layout::TaskId;
use crate::{Bug, Settings};

/// The most copies that one member warms up at a time.
const WARM_UPS_MAX: usize = 2;

struct Leader<'a> {
    members: &'a [Subscription],
    /// By member: how far each of its copies has got.
    positions: Vec<BTreeMap<TaskId, i64>>,
    /// The members that have the leader's topology.
    eligible: Vec<usize>,
    /// The members that claim each task.
    owners: BTreeMap<TaskId, Vec<usize>>,
}

/// How good a member's copy of a task is. The greater is the better.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct CopyQuality {
    is_warm: bool,
    position: i64,
}

/// An even distribution of the tasks, while it is built.
struct Distribution {
    targets: BTreeMap<TaskId, usize>,
    /// By member: its tasks.
    loads: Vec<Vec<TaskId>>,
    /// How many tasks every member gets.
    quota: usize,
    /// How many more members may get one task above the quota.
    extras: usize,
}

/// Returns the share of each member. `tasks` says for each task whether it has state.
pub(super) fn assign(
    tasks: &BTreeMap<TaskId, bool>,
    topology: u32,
    members: &[Subscription],
    settings: &Settings,
) -> Vec<Assignment> {
    let mut shares = vec![Assignment { version: VERSION, ..Assignment::default() }; members.len()];
    let leader = Leader::new(topology, members);

    // The tasks of another topology may have any of the partitions. Their members give them up, and join again.
    let runs_other_topology = |member: &Subscription| member.topology != topology && !member.owned.is_empty();
    if leader.eligible.is_empty() || members.iter().any(runs_other_topology) {
        return shares;
    }

    for (task, target) in leader.targets(tasks) {
        let has_state = tasks[&task];
        let runner = leader.runner(task, has_state, target, settings);
        if let Some(member) = runner {
            shares[member].active.insert(task);
        }
        if has_state {
            leader.add_standbys(task, runner, target, settings.standbys, &mut shares);
        }
    }

    let owners: Vec<_> =
        members.iter().zip(&shares).map(|(member, share)| (member.endpoint.clone(), share.active.clone())).collect();
    for member in leader.eligible {
        shares[member].owners.clone_from(&owners);
    }
    shares
}

impl<'a> Leader<'a> {
    fn new(topology: u32, members: &'a [Subscription]) -> Self {
        let eligible: Vec<_> = (0..members.len()).filter(|member| members[*member].topology == topology).collect();
        let positions = members.iter().map(|member| member.positions.iter().copied().collect()).collect();

        let mut owners = BTreeMap::<_, Vec<_>>::new();
        for member in &eligible {
            for task in &members[*member].owned {
                owners.entry(*task).or_default().push(*member);
            }
        }
        Self { members, positions, eligible, owners }
    }

    /// The member that each task is to end up on.
    fn targets(&self, tasks: &BTreeMap<TaskId, bool>) -> BTreeMap<TaskId, usize> {
        let mut distribution = Distribution {
            targets: BTreeMap::new(),
            loads: vec![Vec::new(); self.members.len()],
            quota: tasks.len() / self.eligible.len(),
            extras: tasks.len() % self.eligible.len(),
        };

        let mut homeless = Vec::new();
        for task in self.keeping_order(tasks) {
            match self.owners.get(&task).map(|owners| owners[0]) {
                Some(owner) if distribution.has_capacity(owner) => distribution.place(task, owner),
                Some(_) | None => homeless.push(task),
            }
        }

        // The tasks with the best copies choose first.
        for task in homeless.into_iter().rev() {
            let candidates = self.eligible.iter().copied().filter(|member| distribution.has_capacity(*member));
            let best =
                candidates.min_by_key(|member| (Reverse(self.copy(*member, task)), distribution.load(*member, task)));
            distribution.place(task, best.expect("the quotas add up to the tasks"));
        }
        distribution.targets
    }

    /// A member that has too many tasks keeps those that nobody else has a copy of, and some of each sub-topology.
    fn keeping_order(&self, tasks: &BTreeMap<TaskId, bool>) -> Vec<TaskId> {
        let mut order: Vec<_> = tasks.keys().copied().collect();
        order.sort_by_cached_key(|task| {
            let others = self.eligible.iter().filter(|member| !self.members[**member].owned.contains(task));
            let best = others.map(|member| self.copy(*member, *task)).max().unwrap_or_default();
            (best.is_warm, best.position > 0, task.partition, task.part)
        });
        order
    }

    /// Who runs a task in this generation.
    fn runner(&self, task: TaskId, has_state: bool, target: usize, settings: &Settings) -> Option<usize> {
        let is_ready = !has_state || self.members[target].warm.contains(&task);
        match self.owners.get(&task).map(Vec::as_slice) {
            Some([owner]) if *owner == target || !is_ready => Some(*owner),
            Some(_) => settings.has(Bug::TwoOwners).then_some(target),
            None if is_ready => Some(target),
            None => {
                let best =
                    self.eligible.iter().copied().max_by_key(|member| self.copy(*member, task)).unwrap_or(target);
                let gap = self.copy(best, task).position.saturating_sub(self.copy(target, task).position);
                Some(if gap.max(0).cast_unsigned() <= settings.acceptable_lag { target } else { best })
            }
        }
    }

    fn add_standbys(
        &self,
        task: TaskId,
        runner: Option<usize>,
        target: usize,
        wanted: usize,
        shares: &mut [Assignment],
    ) {
        if runner.is_none() {
            shares[target].standbys.insert(task);
        } else if runner != Some(target) && shares[target].warm_ups.len() < WARM_UPS_MAX {
            shares[target].standbys.insert(task);
            shares[target].warm_ups.insert(task);
        }

        // A copy in the same process would be lost together with the task.
        let mut holders = vec![runner.unwrap_or(target)];
        for _ in 0..wanted {
            let is_apart = |member: &usize| {
                holders.iter().all(|holder| self.members[*holder].process != self.members[*member].process)
            };
            let rank = |member: &usize| (Reverse(self.copy(*member, task)), shares[*member].standbys.len());
            let Some(member) = self.eligible.iter().copied().filter(is_apart).min_by_key(rank) else { return };
            shares[member].standbys.insert(task);
            holders.push(member);
        }
    }

    fn copy(&self, member: usize, task: TaskId) -> CopyQuality {
        CopyQuality {
            is_warm: self.members[member].warm.contains(&task),
            position: self.positions[member].get(&task).copied().unwrap_or(0),
        }
    }
}

impl Distribution {
    fn has_capacity(&self, member: usize) -> bool {
        self.loads[member].len() < self.quota + usize::from(self.extras > 0)
    }

    /// How many tasks a member has of the sub-topology of `task`, and how many in all.
    fn load(&self, member: usize, task: TaskId) -> (usize, usize) {
        let tasks = &self.loads[member];
        (tasks.iter().filter(|other| other.part == task.part).count(), tasks.len())
    }

    fn place(&mut self, task: TaskId, member: usize) {
        if self.loads[member].len() == self.quota {
            self.extras -= 1;
        }
        self.loads[member].push(task);
        assert!(self.targets.insert(task, member).is_none(), "a task has one target");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member is its owned tasks, its warm copies and its cold copies, as digits between slashes. A share is its active
    /// tasks and its standbys.
    fn check(standbys: usize, members: &[&str], expected: &[&str]) {
        let task = |digit: char| TaskId { part: 0, partition: digit.to_digit(10).unwrap().cast_signed() };
        let member = |(number, text): (usize, &&str)| {
            let lists: Vec<Vec<_>> = text.split('/').map(|list| list.chars().map(task).collect()).collect();
            let positions =
                lists.iter().zip([90_000, 90_000, 50_000]).flat_map(|(list, at)| list.iter().map(move |it| (*it, at)));
            let (owned, warm) = (lists[0].iter().copied().collect(), lists[1].iter().copied().collect());
            Subscription {
                process: number.to_string(),
                owned,
                warm,
                positions: positions.collect(),
                ..Subscription::default()
            }
        };
        let settings =
            Settings { standbys, ..Settings::parse(&[("application.id".into(), "a".into())].into()).unwrap() };
        let members: Vec<_> = members.iter().enumerate().map(member).collect();
        let shares = assign(&"0123".chars().map(|it| (task(it), true)).collect(), 0, &members, &settings);
        let digits = |tasks: &std::collections::BTreeSet<TaskId>| {
            tasks.iter().map(|it| it.partition.to_string()).collect::<String>()
        };
        assert_eq!(
            shares.iter().map(|it| format!("{}/{}", digits(&it.active), digits(&it.standbys))).collect::<Vec<_>>(),
            expected
        );
    }

    #[test]
    fn a_task_moves_to_a_new_member_only_when_its_copy_is_warm() {
        check(0, &["0123//", "//"], &["0123/", "/23"]);
        check(0, &["0123//", "/3/2"], &["012/", "/23"]);
        check(0, &["012//3", "/3/2"], &["012/", "3/2"]);
    }

    #[test]
    fn the_task_of_a_dead_member_runs_where_its_best_copy_is() {
        check(0, &["01/23/", "//"], &["0123/", "/23"]);
        check(0, &["0//", "1//3"], &["02/", "13/"]);
    }

    #[test]
    fn standbys_are_in_other_processes_and_two_claims_revoke_a_task() {
        check(1, &["01//", "23//"], &["01/23", "23/01"]);
        check(3, &["0123//"], &["0123/"]);
        check(0, &["01//", "123//"], &["0/1", "23/"]);
    }
}
