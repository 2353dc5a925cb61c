//! Share fetches, which wait first for records and then for a leadership check.
//!
//! A deposed leader would deliver records that have been acknowledged to its successor. So records leave only when the
//! followers have confirmed that there is none. That takes a round trip and no write.

use std::time::Duration;

use highwater_wire::ErrorCode;

use super::{Host, Queue, QueueId, RequestId, SharePartitions, Timer, respond};
use crate::ids::{Offset, PartitionId};
use crate::message::{Acquired, ShareFetch, ShareMember, ShareResponse, ShareSessionId};
use crate::partition::{Caller, LeadershipCheck};
use crate::planted::{self, Bug};
use crate::time::Instant;

/// A fetch waits at least so long for records that are being loaded or read.
const PREPARATION_WAIT: Duration = Duration::from_millis(100);

/// Records whose leadership check takes longer are given back.
const CHECK_WAIT_MAX: Duration = Duration::from_secs(1);

/// A fetch in progress.
pub(super) struct Fetch {
    caller: Caller,
    request: ShareFetch,
    queues: Vec<QueueId>,
    errors: Vec<(PartitionId, ErrorCode)>,
    acquired: Vec<(QueueId, LeadershipCheck, Acquired)>,
    deadline: Instant,
}

impl SharePartitions {
    pub(super) fn begin_fetch(&mut self, host: &mut Host<'_>, caller: Caller, request: ShareFetch) {
        let mut queues = Vec::with_capacity(request.partitions.len());
        let mut errors = Vec::new();
        for &partition in &request.partitions {
            match self.open(host, &request.member.group, partition) {
                Ok(id) => queues.push(id),
                Err(error) => errors.push((partition, error)),
            }
        }

        let deadline = request.deadline.filter(|_| errors.is_empty());
        let mut fetch = Fetch { caller, request, queues, errors, acquired: Vec::new(), deadline: host.now.mono };
        let is_preparing = self.acquire(host, &mut fetch);
        if let Some(deadline) = deadline.filter(|_| fetch.acquired.is_empty()) {
            fetch.deadline = if is_preparing { deadline.max(host.now.mono + PREPARATION_WAIT) } else { deadline };
            let limits = fetch
                .queues
                .iter()
                .filter_map(|id| self.queues[id].queue.wait_max(host.now.mono, &fetch.request.member.id));
            fetch.deadline = limits.map(|wait| host.now.mono + wait).fold(fetch.deadline, Instant::min);
        }
        let number = self.next_number();
        self.park_or_finish(host, number, fetch);
    }

    /// Serves the fetches that wait for a queue, the oldest first.
    pub(super) fn serve_fetches(&mut self, host: &mut Host<'_>, id: QueueId) {
        let is_complete = |number: &RequestId| self.fetches[number].is_confirmed(host);
        for number in self.queues[&id].unconfirmed.iter().copied().filter(is_complete).collect::<Vec<_>>() {
            let fetch = self.unpark(number);
            self.finish_fetch(host, fetch);
        }

        let mut next = 0;
        while let Some(&number) = self.queues[&id].waiting.range(next..).next()
            && self.queues[&id].queue.can_deliver()
        {
            next = number + 1;
            let mut fetch = self.unpark(number);
            self.acquire(host, &mut fetch);
            self.park_or_finish(host, number, fetch);
        }
    }

    pub(super) fn expire_fetch(&mut self, host: &mut Host<'_>, number: RequestId) {
        let mut fetch = self.unpark(number);
        if !fetch.acquired.is_empty() {
            return self.finish_fetch(host, fetch);
        }
        fetch.request.bytes_min = 0;
        self.acquire(host, &mut fetch);
        self.park_or_finish(host, number, fetch);
    }

    pub(super) fn stop_waiting(&mut self, host: &mut Host<'_>, caller: Caller) {
        if let Some(&number) = self.fetches_by_caller.get(&caller) {
            let fetch = self.unpark(number);
            self.finish_fetch(host, fetch);
        }
    }

    /// Ends the fetches of a session that has ended, without records.
    pub(super) fn cancel_fetches(
        &mut self,
        host: &mut Host<'_>,
        member: &ShareMember,
        session: Option<ShareSessionId>,
    ) {
        let has_ended =
            |request: &ShareFetch| request.member == *member && session.is_none_or(|id| id == request.session);
        let ended = self.fetches.iter().filter(|(_, fetch)| has_ended(&fetch.request));
        for number in ended.map(|(number, _)| *number).collect::<Vec<_>>() {
            let mut fetch = self.unpark(number);
            for (id, _, acquired) in fetch.acquired.drain(..) {
                self.touch(id).queue.give_back(host.now.mono, &member.id, &acquired.ranges);
            }
            self.finish_fetch(host, fetch);
        }
    }

    /// Ends a fetch because one of its partitions cannot serve it.
    pub(super) fn fail_fetch(
        &mut self,
        host: &mut Host<'_>,
        number: RequestId,
        partition: PartitionId,
        error: Option<ErrorCode>,
    ) {
        let mut fetch = self.unpark(number);
        fetch.errors.extend(error.map(|error| (partition, error)));
        self.finish_fetch(host, fetch);
    }

    /// Acquires what is in memory. Returns whether more is being loaded or read.
    fn acquire(&mut self, host: &mut Host<'_>, fetch: &mut Fetch) -> bool {
        let has_enough = fetch.request.bytes_min <= 1 || self.available_bytes(host, fetch) >= fetch.request.bytes_min;
        let ShareFetch { member, session, budget, .. } = &mut fetch.request;
        let mut is_preparing = false;

        // Such a record needs an empty response, and holds up its partition until it gets one.
        if let Some(place) = fetch.queues.iter().position(|id| self.queues[id].queue.is_next_alone()) {
            fetch.queues.rotate_left(place);
        }

        for &id in &fetch.queues {
            let hosted = self.queues.get_mut(&id).expect("a queue ends the fetches that wait for it");
            let leader = host.replicas.expect_leader(id.0);
            let state_of = |queue: &Queue| (queue.runs.counts(), queue.journal.end(), queue.poll_timeout());
            let before = state_of(&hosted.queue);
            hosted.queue.attach(host.now.mono, &member.id, *session, budget.is_strict);
            hosted.queue.give_up_deleted(host.now.mono, leader.replica.start_offset().0, &leader.state().gaps);

            // Below `min.insync.replicas`, no leadership check succeeds.
            let may_acquire = has_enough && !leader.is_under_minimum();
            let is_contested = !hosted.waiting.is_empty();
            let acquired = if may_acquire {
                hosted.queue.acquire(host.now, &member.id, budget, is_contested)
            } else {
                Acquired::default()
            };
            let visible_end = leader.replica.visible_end(hosted.queue.config.isolation).0;
            let needs_read = !hosted.queue.is_started()
                || hosted.queue.next_read().is_some_and(|offsets| offsets.start < visible_end);
            is_preparing |= needs_read || hosted.queue.is_held_for(&member.id);

            // Only a change makes a queue dirty, or two queues could wake each other forever.
            let has_new_demand = needs_read && !std::mem::replace(&mut hosted.has_demand, true);
            if has_new_demand || state_of(&hosted.queue) != before {
                self.dirty.insert(id);
            }
            if !acquired.ranges.is_empty() {
                hosted.used_at = host.now.mono;
                fetch.acquired.push((id, host.replicas.begin_leadership_check(id.0), acquired));
            }
            if budget.is_spent() {
                break;
            }
        }
        is_preparing
    }

    /// An estimate of the bytes that a fetch could get.
    fn available_bytes(&self, host: &Host<'_>, fetch: &Fetch) -> u64 {
        let available = |id: &QueueId| {
            let queue = &self.queues[id].queue;
            let replica = &host.replicas.expect_leader(id.0).replica;
            Some(replica.log.bytes_between(Offset(queue.next_offset()?), replica.visible_end(queue.config.isolation)))
        };
        fetch.queues.iter().filter_map(available).sum()
    }

    fn park_or_finish(&mut self, host: &mut Host<'_>, number: RequestId, mut fetch: Fetch) {
        if fetch.acquired.is_empty() && fetch.deadline > host.now.mono {
            for &id in &fetch.queues {
                self.hosted(id).waiting.insert(number);
            }
        } else if fetch.is_confirmed(host) {
            return self.finish_fetch(host, fetch);
        } else {
            fetch.deadline = host.now.mono + CHECK_WAIT_MAX;
            fetch.queues = fetch.acquired.iter().map(|(id, ..)| *id).collect();
            for &id in &fetch.queues {
                self.hosted(id).unconfirmed.insert(number);
            }
        }

        self.timers.insert((fetch.deadline, Timer::Fetch(number)));
        self.fetches_by_caller.insert(fetch.caller, number);
        self.fetches.insert(number, fetch);
    }

    fn unpark(&mut self, number: RequestId) -> Fetch {
        let fetch = self.fetches.remove(&number).expect("a fetch's number is forgotten when it ends");
        self.fetches_by_caller.remove(&fetch.caller);
        self.timers.remove(&(fetch.deadline, Timer::Fetch(number)));
        for id in &fetch.queues {
            if let Some(hosted) = self.queues.get_mut(id) {
                hosted.waiting.remove(&number);
                hosted.unconfirmed.remove(&number);
            }
        }
        fetch
    }

    /// Responds with the records whose leadership check has succeeded, and gives back the others.
    fn finish_fetch(&mut self, host: &mut Host<'_>, fetch: Fetch) {
        let mut rows: Vec<_> = fetch.errors.into_iter().map(|(partition, error)| (partition, Err(error))).collect();
        for (id, check, acquired) in fetch.acquired {
            if !self.queues.contains_key(&id) {
                continue;
            }
            if still_leads(host, id, check) {
                host.replicas.count_bytes_out(id.0, acquired.bytes().unsigned_abs());
                rows.push((id.0, Ok(acquired)));
            } else {
                self.touch(id).queue.give_back(host.now.mono, &fetch.request.member.id, &acquired.ranges);
            }
        }
        respond(fetch.caller, ShareResponse::Fetch(rows), host.out);
    }
}

impl Fetch {
    fn is_confirmed(&self, host: &Host<'_>) -> bool {
        self.acquired.iter().all(|(id, check, _)| still_leads(host, *id, *check))
    }
}

fn still_leads(host: &Host<'_>, id: QueueId, check: LeadershipCheck) -> bool {
    host.replicas.expect_leader(id.0).is_confirmed(check) || planted::is(Bug::ShareDeposedDelivers)
}
