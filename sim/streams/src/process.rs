//! Drives the program of one instance, from its start to its end.

use std::collections::VecDeque;
use std::time::Duration;

use highwater_core::Now;
use highwater_core::client::Effect;
use highwater_core::time::Instant;
use highwater_sim::clock::SimTime;
use highwater_sim::rng::Stream;
use highwater_sim::tenant::Host;
use highwater_streams_engine::{Flush, Input, Machine, Outbox};
use highwater_wire::ApiKey;

use crate::busy;
use crate::link::Wire;

/// More inputs at one instant mean that the member is busy without waiting for anything.
const INPUTS_MAX: usize = 100_000;

pub(crate) struct Process<P> {
    pub program: P,
    /// The incarnation of the broker whose connections it shares.
    pub incarnation: u64,
    pub wire: Wire,
    pub inputs: VecDeque<Input>,
    pub flushes: VecDeque<(SimTime, Flush)>,
    /// Until when it runs without sending or receiving.
    pub cut_until: Option<SimTime>,
    /// For how long it is suspended when it is about to send such a request.
    pub trap: Option<(ApiKey, Duration)>,
    broker: usize,
    out: Outbox,
    due: SimTime,
    /// When its closures return. Until then it sends and receives nothing.
    busy_until: Option<SimTime>,
    suspension: Option<Suspension>,
    /// How far its monotonic clock is behind the machine's.
    behind: Duration,
    is_stopping: bool,
}

/// A process does not run, and its monotonic clock stands still.
struct Suspension {
    /// By the machine's clock.
    since: Instant,
    until: SimTime,
}

impl<P: Machine> Process<P> {
    pub fn new(program: P, broker: usize, incarnation: u64, wire: Wire) -> Self {
        Self {
            program,
            incarnation,
            wire,
            inputs: [Input::Timeout].into(),
            flushes: VecDeque::new(),
            cut_until: None,
            trap: None,
            broker,
            out: Outbox::default(),
            due: SimTime(0),
            busy_until: None,
            suspension: None,
            behind: Duration::ZERO,
            is_stopping: false,
        }
    }

    pub fn stop(&mut self) {
        if !std::mem::replace(&mut self.is_stopping, true) {
            self.inputs.push_back(Input::Stop);
        }
    }

    pub fn suspend(&mut self, duration: Duration, host: &Host<'_>) {
        let now = self.busy_until.map_or(host.now(), |until| until.max(host.now()));
        let since = host.clock(self.broker).mono + now.since(host.now());
        self.suspension.get_or_insert(Suspension { since, until: now + duration });
    }

    pub fn heal(&mut self, now: SimTime) {
        self.cut_until = None;
        self.trap = None;
        if let Some(suspension) = &mut self.suspension {
            suspension.until = now;
        }
    }

    /// Does all that it can do now.
    pub fn run(&mut self, rng: &mut Stream, host: &mut Host<'_>) {
        let now = host.now();
        let mut clock = host.clock(self.broker);
        if let Some(suspension) = self.suspension.take_if(|suspension| suspension.until <= now) {
            self.behind += clock.mono.max(suspension.since).since(suspension.since);
        }
        clock.mono = Instant(clock.mono.0.saturating_sub(self.behind.as_nanos() as u64));
        self.cut_until.take_if(|until| *until <= now);
        self.busy_until.take_if(|until| *until <= now);

        for _ in 0..INPUTS_MAX {
            if self.blocked_until().is_none() {
                self.deliver(rng, host);
            }
            let Some(input) = self.next_input(now, clock) else {
                self.due = host.reaches(self.broker, self.program.poll_timeout() + self.behind);
                return;
            };

            let before = busy::spent();
            self.program.handle(clock, input, &mut self.out);
            let spent = busy::spent() - before;
            if !spent.is_zero() {
                self.busy_until = Some(host.reaches(self.broker, clock.mono + self.behind + spent));
            }
        }
        panic!("a member is busy without waiting for anything");
    }

    pub fn poll_timeout(&self) -> SimTime {
        let flush = self.flushes.front().map(|(at, _)| *at);
        self.blocked_until().unwrap_or_else(|| flush.into_iter().chain(self.cut_until).fold(self.due, SimTime::min))
    }

    fn blocked_until(&self) -> Option<SimTime> {
        self.busy_until.max(self.suspension.as_ref().map(|suspension| suspension.until))
    }

    fn next_input(&mut self, now: SimTime, clock: Now) -> Option<Input> {
        if self.blocked_until().is_some() {
            return None;
        }
        if let Some((_, flush)) = self.flushes.pop_front_if(|(at, _)| *at <= now) {
            return Some(Input::Flushed(flush.run()));
        }
        if let Some(input) = self.inputs.pop_front_if(|_| self.cut_until.is_none()) {
            return Some(input);
        }
        (self.program.outcome().is_none() && self.program.poll_timeout() <= clock.mono).then_some(Input::Timeout)
    }

    /// Carries out what the program has asked for.
    fn deliver(&mut self, rng: &mut Stream, host: &mut Host<'_>) {
        for flush in self.out.flushes.drain(..) {
            self.flushes.push_back((host.now() + Duration::from_millis(rng.skewed(1, 600)), flush));
        }
        for (_, line) in self.out.lines.drain(..) {
            host.hash(line.as_bytes());
            host.log(self.broker, || line.clone());
        }

        let sprung = self.trap.take_if(|(api, _)| self.out.effects.iter().any(|effect| is_request(effect, *api)));
        if let Some((api, duration)) = sprung {
            host.log(self.broker, || format!("is suspended for {duration:?} before {api:?}"));
            self.suspend(duration, host);
        } else if self.cut_until.is_none() {
            for effect in self.out.effects.drain(..) {
                self.wire.perform(effect, self.broker, host);
            }
        }
    }
}

fn is_request(effect: &Effect, api: ApiKey) -> bool {
    matches!(effect, Effect::Send { frame, .. } if frame[4..6] == (api as i16).to_be_bytes())
}
