//! How the queries of a thread share its time.
//!
//! A *slice* is the time for which queries process records before the network is served again. A query is *slow* if one
//! of its steps has lately blocked the thread. While it *rests*, it only serves its connections.
//!
//! One timeout has the time of one slice for all of them. The user who has waited longest goes first, with its query
//! that has waited longest. After a query has blocked the thread, all slow queries rest, so that every transaction on
//! the thread can commit.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::time::{Instant, Now};
use highwater_streams_engine::{Input, Member, Outbox, SLICE_TIME};

use crate::Node;

/// The rest is as long as the slice before it, up to this.
const REST_MAX: Duration = Duration::from_secs(1);
/// How much longer a slow query waits for the commit of another.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(10);

impl Node {
    /// Passes a timeout to each query that is due. Those that find the time used up only serve their connections.
    pub(crate) fn run_queries(&mut self, now: Now, out: &mut Outbox) {
        let start = self.driver.elapsed();
        for id in self.turns(now.mono) {
            let used = self.driver.elapsed().saturating_sub(start);
            let owner = self.prepare_turn(&id, now.mono, used);
            self.pass(now, owner, Input::Timeout, out);

            let spent = self.driver.elapsed().saturating_sub(start + used);
            if !spent.is_zero() && used < SLICE_TIME {
                self.note_served(&id, now.mono + used + spent, spent);
            }
        }
    }

    /// The ids of the queries that are due, in their order. More queries do not give a user more time.
    fn turns(&self, now: Instant) -> Vec<String> {
        let mut users_served_at = BTreeMap::new();
        for runner in self.runners.values() {
            let latest = users_served_at.entry(&runner.user).or_insert(runner.served_at);
            *latest = runner.served_at.max(*latest);
        }

        let mut due: Vec<_> =
            self.runners.iter().filter(|(_, runner)| runner.due.is_some_and(|at| at <= now)).collect();
        due.sort_by_key(|(_, runner)| (users_served_at[&runner.user], runner.served_at));
        due.into_iter().map(|(id, _)| id.clone()).collect()
    }

    /// Starts a query's member, or makes it wait for its turn. Returns the member's owner.
    fn prepare_turn(&mut self, id: &str, now: Instant, used: Duration) -> u64 {
        let is_slow = self.runners[id].member().is_some_and(|(_, member)| member.is_slow(now));
        let must_rest = is_slow && self.must_slow_queries_rest(now);

        let runner = self.runners.get_mut(id).expect("only `follow` removes runners");
        match runner.member_mut() {
            Some(member) if must_rest || used >= SLICE_TIME => member.pause_until(now + SLICE_TIME / 2),
            Some(_) => {}
            None => {
                self.last_owner += 1;
                runner.start(self.last_owner, &self.config, &self.driver);
            }
        }
        runner.owner
    }

    fn note_served(&mut self, id: &str, end: Instant, spent: Duration) {
        self.runners.get_mut(id).expect("only `follow` removes runners").served_at = end;

        let is_slow = self.runners[id].member().is_some_and(|(_, member)| member.is_slow(end));
        if is_slow && spent > 2 * SLICE_TIME && self.members().count() > 1 {
            self.rest_until = end + spent.min(REST_MAX);
        }
    }

    fn must_slow_queries_rest(&self, now: Instant) -> bool {
        let is_committing = |member: &Member| member.is_slow(now) && member.has_open_transaction();
        now < self.rest_until || now < self.rest_until + COMMIT_WAIT_MAX && self.members().any(is_committing)
    }
}
