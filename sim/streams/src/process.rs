//! Drives the program of one instance, from its start to its end.

use std::collections::VecDeque;
use std::time::Duration;

use highwater_client_machine::{Effect, PeerInput};
use highwater_core::Now;
use highwater_core::ids::ConnectionId;
use highwater_core::time::Instant;
use highwater_sim::clock::SimTime;
use highwater_sim::rng::Stream;
use highwater_sim::tenant::Host;
use highwater_streams_engine::{Flush, Input, Machine, Outbox};
use highwater_wire::ApiKey;

use crate::busy;
use crate::link::Wire;
use crate::watchdog::Watchdog;

/// More inputs at one instant mean that the member is busy without waiting for anything.
const INPUTS_MAX: usize = 100_000;

pub(crate) struct Process<P> {
    pub program: P,
    /// The incarnation of the broker whose connections it shares.
    pub incarnation: u64,
    pub flushes: VecDeque<(SimTime, Flush)>,
    /// Until when it runs without sending or receiving.
    pub cut_until: Option<SimTime>,
    /// For how long it is suspended when it is about to send such a request.
    pub trap: Option<(ApiKey, Duration)>,
    /// The highest number of a client of its instance.
    pub last_client: u64,
    broker: usize,
    wire: Wire,
    inputs: VecDeque<Input>,
    watchdog: Option<Watchdog>,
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
    pub fn new(program: P, broker: usize, incarnation: u64, client: u64) -> Self {
        Self {
            program,
            incarnation,
            last_client: client,
            wire: Wire::new(client),
            watchdog: None,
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

    pub fn receive(&mut self, id: ConnectionId, input: PeerInput) {
        if let Some(own) = self.wire.own(id) {
            self.inputs.push_back(Input::Connection(own, input));
        } else if let Some(watchdog) = &mut self.watchdog
            && let Some(own) = watchdog.wire.own(id)
        {
            watchdog.inputs.push_back(Input::Connection(own, input));
        }
    }

    pub fn close_connections(&mut self, host: &mut Host<'_>) {
        let broker = (host.incarnation(self.broker) == Some(self.incarnation)).then_some(self.broker);
        self.wire.close_all(broker, host);
        if let Some(watchdog) = &mut self.watchdog {
            watchdog.wire.close_all(broker, host);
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
        if let Some(mut watchdog) = self.watchdog.take_if(|_| self.busy_until.is_none()) {
            watchdog.wire.close_all(Some(self.broker), host);
        }

        for count in 0.. {
            assert!(count < INPUTS_MAX, "a member is busy without waiting for anything");
            if self.blocked_until().is_none() {
                self.deliver(rng, host);
            }
            let Some(input) = self.next_input(now, clock) else { break };
            self.handle(clock, input, host);
        }

        self.due = self.blocked_until().unwrap_or_else(|| self.next_due(host));
        if let Some(watchdog) = self.watchdog.as_mut().filter(|_| self.cut_until.is_none()) {
            watchdog.run(clock, self.broker, host);
            let due = watchdog.poll_timeout().min(clock.mono + self.due.since(now));
            self.due = self.due.min(host.reaches(self.broker, due + self.behind));
        }
    }

    pub fn poll_timeout(&self) -> SimTime {
        self.due
    }

    fn next_due(&self, host: &Host<'_>) -> SimTime {
        let timeout = host.reaches(self.broker, self.program.poll_timeout() + self.behind);
        let flush = self.flushes.front().map(|(at, _)| *at);
        flush.into_iter().chain(self.cut_until).fold(timeout, SimTime::min)
    }

    /// Passes an input to the program, and blocks the process for the time that its closures take.
    fn handle(&mut self, clock: Now, input: Input, host: &mut Host<'_>) {
        let memberships = if matches!(input, Input::Timeout) { self.program.memberships() } else { Vec::new() };
        let before = busy::spent();
        self.program.handle(clock, input, &mut self.out);
        self.program.check();

        let returns_at = clock.mono + (busy::spent() - before);
        if returns_at > clock.mono {
            self.busy_until = Some(host.reaches(self.broker, returns_at + self.behind));
            self.watchdog = Watchdog::new(memberships, clock.mono, returns_at, self.last_client + 1);
        }
        if self.watchdog.is_some() {
            self.last_client += 1;
            host.count("streams: a closure outlasts a heartbeat interval");
            host.log(self.broker, || format!("is blocked for {:?}", returns_at.since(clock.mono)));
        }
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
