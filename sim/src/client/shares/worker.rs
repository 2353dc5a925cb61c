//! A share consumer, which crashes, stalls and leaves until the heal. After that it accepts every record at once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::Uuid;

use super::leader_of;
use super::membership::Membership;
use super::session::Session;
use crate::client::{Action, Client, ClientEvent, Context};
use crate::clock::SimTime;
use crate::options::{Habit, ShareGroupOptions, WorkerOptions};
use crate::oracle::shares::JOBS;
use crate::rng::Stream;

/// Each start of a consumer takes the next of its member numbers.
const MEMBERS_PER_WORKER: u32 = 1_000;

/// How often a step refreshes the leaders although no request has failed.
const REFRESH_PER_MILLE: u32 = 150;

/// A simulated share consumer.
#[derive(Debug)]
pub struct Worker {
    profile: Profile,
    membership: Membership,
    /// By broker.
    sessions: BTreeMap<usize, Session>,
    steps_at: SimTime,
    /// When it stops waiting for the responses to its clean close.
    closes_by: Option<SimTime>,
}

/// What the parts of a consumer share.
#[derive(Debug)]
pub struct Profile {
    pub name: String,
    pub group: usize,
    pub group_name: String,
    pub member: u32,
    pub topic_id: Uuid,
    pub lock: Duration,
    pub options: WorkerOptions,
    pub rng: Stream,
    /// The cached leader of each partition.
    pub leaders: BTreeMap<i32, usize>,
    pub is_healed: bool,
}

impl Worker {
    pub fn new(number: usize, group: usize, drawn: &ShareGroupOptions, options: WorkerOptions, rng: Stream) -> Self {
        let profile = Profile {
            name: format!("worker {number}"),
            group,
            group_name: drawn.name.clone(),
            member: number as u32 * MEMBERS_PER_WORKER,
            topic_id: Uuid::default(),
            lock: drawn.lock,
            options,
            rng,
            leaders: BTreeMap::new(),
            is_healed: false,
        };
        let membership = Membership::new(profile.name.clone());
        Self { profile, membership, sessions: BTreeMap::new(), steps_at: SimTime(0), closes_by: None }
    }

    fn step(&mut self, context: &mut Context<'_>) {
        self.steps_at = context.now + self.profile.options.think.pick(&mut self.profile.rng);
        if self.maybe_restart(context) {
            return;
        }

        let profile = &mut self.profile;
        let Some(image) = context.oracle.newest_image() else { return };
        if !self.sessions.is_empty() && profile.has_mishap() {
            return self.suffer_mishap(context);
        }

        let Some(topic) = image.topic(JOBS) else { return };
        profile.topic_id = Uuid(topic.id.0);
        self.membership.maybe_heartbeat(profile, &image, context);
        if profile.rng.chance(REFRESH_PER_MILLE) {
            profile.doubt_leaders();
        }

        let mut wanted = BTreeMap::<usize, BTreeSet<i32>>::new();
        for &partition in &self.membership.assigned {
            let cached = profile.leaders.get(&partition).copied();
            let Some(leader) = cached.or_else(|| leader_of(&image, partition)) else { continue };
            profile.leaders.insert(partition, leader);
            wanted.entry(leader).or_default().insert(partition);
            self.sessions.entry(leader).or_insert_with(|| Session::new(&profile.name, leader));
        }
        for (broker, session) in &mut self.sessions {
            session.step(profile, &wanted.remove(broker).unwrap_or_default(), context);
        }
    }

    /// Closes cleanly by habit or for a reset. Returns whether the consumer is closing or stopped.
    fn maybe_restart(&mut self, context: &mut Context<'_>) -> bool {
        let must_stop = context.oracle.shares.stopped_group == Some(self.profile.group);
        if let Some(deadline) = self.closes_by {
            if deadline <= context.now || self.sessions.values().all(Session::is_idle) {
                self.end(None, context);
                context.oracle.shares.stopped_workers.extend(must_stop.then(|| self.profile.name.clone()));
            }
            return true;
        }
        if must_stop && context.oracle.shares.stopped_workers.contains(&self.profile.name) {
            return true;
        }

        let has_prefetched =
            self.profile.options.habit == Habit::Restarting && self.sessions.values().any(Session::has_records);
        if must_stop || has_prefetched && self.profile.rng.chance(500) {
            self.close(context);
            self.closes_by = Some(context.now + self.profile.patience());
        }
        self.closes_by.is_some()
    }

    fn close(&mut self, context: &mut Context<'_>) {
        for session in self.sessions.values_mut() {
            session.close(&mut self.profile, context);
        }
        self.membership.leave(&self.profile, context);
    }

    fn suffer_mishap(&mut self, context: &mut Context<'_>) {
        let pause = Duration::from_millis(self.profile.rng.skewed(20, 3_000));
        let what = match self.profile.rng.below(4) {
            0 => {
                self.end(None, context);
                "share: consumer crashed"
            }
            1 => {
                self.end(Some(pause), context);
                "share: consumer crashed silently"
            }
            2 => {
                self.close(context);
                self.end(Some(pause), context);
                "share: consumer left"
            }
            _ => {
                self.steps_at = context.now + pause;
                "share: consumer stalled"
            }
        };
        context.trace.log(context.now, &self.profile.name, || what.to_owned());
        context.oracle.count(what);
    }

    /// Ends the process. With `linger`, its connections stay open for so long.
    fn end(&mut self, linger: Option<Duration>, context: &mut Context<'_>) {
        for mut session in std::mem::take(&mut self.sessions).into_values() {
            session.hang_up(linger, context);
        }
        self.membership.link.hang_up(linger, context);
        self.membership = Membership::new(self.profile.name.clone());
        self.profile.member += 1;
        self.closes_by = None;
        self.profile.leaders.clear();
    }
}

impl Profile {
    pub fn member_id(&self) -> String {
        format!("member-{}", self.member)
    }

    /// The request timeout. One that is too short for a slow run counts as a fault.
    pub fn patience(&self) -> Duration {
        Duration::from_millis(if self.is_healed { 5_000 } else { 1_500 })
    }

    pub fn doubt_leaders(&mut self) {
        if self.is_healed || !self.options.keeps_leaders {
            self.leaders.clear();
        }
    }

    pub fn has_mishap(&mut self) -> bool {
        !self.is_healed && self.rng.chance(self.options.mishap_per_mille)
    }
}

impl Client for Worker {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        match event {
            ClientEvent::Woken if context.oracle.shares.is_drained => self.end(None, context),
            ClientEvent::Woken => {
                if self.steps_at <= context.now {
                    self.step(context);
                }
                context.actions.push(Action::Wake(self.steps_at));
            }
            ClientEvent::Healed => {
                // The oracle relies on a member with foreign acknowledgements never having a lock.
                if self.profile.options.habit == Habit::Foreign {
                    self.end(None, context);
                }
                self.profile.is_healed = true;
                self.profile.options.habit = Habit::Prompt;
                self.profile.options.failure_per_mille = 0;
                self.profile.options.bytes_min = 1;
            }
            ClientEvent::Quiet => {}
            ClientEvent::Connected(_) | ClientEvent::Frame(..) | ClientEvent::Closed(_) => {
                self.membership.handle(&event, context);
                for session in self.sessions.values_mut() {
                    session.handle(&event, &mut self.profile, context);
                }
            }
        }
    }

    /// The operator waits for the groups.
    fn is_done(&self) -> bool {
        true
    }

    fn describe(&self) -> String {
        format!("{} is assigned {:?}", self.profile.name, self.membership.assigned)
    }
}
