//! The instance on one broker's machine, and the faults that only it suffers. It ends with its broker.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use highwater_core::Now;
use highwater_core::client::{Address, ClientConfig, Effect, PeerInput};
use highwater_core::ids::ConnectionId;
use highwater_core::time::Instant;
use highwater_sim::clock::SimTime;
use highwater_sim::rng::Stream;
use highwater_sim::tenant::Host;
use highwater_streams_engine::{Endpoint, ErrorKind, Flush, Input, Machine, Outbox, Settings, Stats};
use highwater_wire::ApiKey;

use crate::disk::Disk;
use crate::workload::{Start, Workload};

/// The simulator's faults are short, so clients give up on a connection sooner than by default.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// More inputs at one instant mean that the member is busy without waiting for anything.
const INPUTS_MAX: usize = 100_000;

pub(crate) struct Instance<W: Workload> {
    index: usize,
    keys: BTreeMap<String, String>,
    settings: Settings,
    rng: Stream,
    disk: Disk,
    /// Whether its disk has ever been full, which makes it end with an error.
    was_full: bool,
    process: Option<Process<W::Program>>,
    starts: u64,
    pub start_at: SimTime,
}

struct Process<P> {
    /// Of the broker, whose connections it shares.
    incarnation: u64,
    program: P,
    wire: Wire,
    inputs: VecDeque<Input>,
    out: Outbox,
    flushes: VecDeque<(SimTime, Flush)>,
    due: SimTime,
    /// From when and until when it does not run, and its monotonic clock stands still.
    suspended: Option<(SimTime, SimTime)>,
    /// How far that clock is behind the machine's.
    behind: Duration,
    /// Until when it runs without sending or receiving.
    cut_until: Option<SimTime>,
    /// For how long it is suspended when it is about to end a transaction.
    trap: Option<Duration>,
}

/// The connections of one client, under ids that no other client on its machine has.
pub(crate) struct Wire {
    prefix: u64,
    open: BTreeSet<ConnectionId>,
}

impl Wire {
    pub fn new(client: u64) -> Self {
        Self { prefix: client << 32, open: BTreeSet::new() }
    }

    pub fn perform(&mut self, mut effect: Effect, broker: usize, host: &mut Host<'_>) {
        let (Effect::Connect { connection, .. } | Effect::Send { connection, .. } | Effect::Close { connection }) =
            &mut effect;
        let own = std::mem::replace(connection, ConnectionId(connection.0 | self.prefix));
        match effect {
            Effect::Connect { .. } => _ = self.open.insert(own),
            Effect::Close { .. } => _ = self.open.remove(&own),
            Effect::Send { .. } => {}
        }
        host.perform(broker, effect);
    }

    /// The client's own id for one of its connections.
    pub fn own(&self, id: ConnectionId) -> Option<ConnectionId> {
        Some(ConnectionId(id.0 ^ self.prefix)).filter(|own| self.open.contains(own))
    }

    /// Returns the connections that were open.
    pub fn close_all(&mut self, broker: Option<usize>, host: &mut Host<'_>) -> BTreeSet<ConnectionId> {
        let open = std::mem::take(&mut self.open);
        for (broker, own) in broker.into_iter().flat_map(|broker| open.iter().map(move |own| (broker, own))) {
            host.perform(broker, Effect::Close { connection: ConnectionId(own.0 | self.prefix) });
        }
        open
    }
}

pub(crate) fn client_config(brokers: usize, seed: u64) -> ClientConfig {
    let bootstrap = (1..=brokers).map(|number| Address { host: format!("broker-{number}"), port: 9092 });
    let mut config =
        ClientConfig { seed, retry_backoff: Duration::from_millis(20), ..ClientConfig::new(bootstrap.collect()) };
    (config.request_timeout, config.connect_timeout, config.call_timeout) =
        (REQUEST_TIMEOUT, REQUEST_TIMEOUT, 2 * REQUEST_TIMEOUT);
    (config.producer.linger, config.producer.ack_timeout) = (Duration::ZERO, REQUEST_TIMEOUT / 2);
    // A batch must fit a segment, and internal topics have segments from 4 KiB on.
    config.producer.batch_bytes = 2048;
    config.consumer.fetch_wait_max = Duration::from_millis(300);
    config
}

impl<W: Workload> Instance<W> {
    pub fn new(index: usize, keys: BTreeMap<String, String>, settings: Settings, rng: Stream) -> Self {
        Self {
            index,
            keys,
            settings,
            rng,
            disk: Disk::default(),
            was_full: false,
            process: None,
            starts: 0,
            start_at: SimTime::NEVER,
        }
    }

    pub fn stats(&self) -> Option<BTreeMap<String, Stats>> {
        self.process.as_ref().map(|process| W::stats(&process.program))
    }

    pub fn program(&mut self) -> Option<&mut W::Program> {
        self.process.as_mut().map(|process| &mut process.program)
    }

    pub fn inject_fault(&mut self, host: &mut Host<'_>) {
        let (short, session) = (Duration::from_millis(self.rng.skewed(50, 4_000)), self.settings.session_timeout);
        let (now, long) = (host.now(), session + Duration::from_millis(self.rng.between(300, 2_500)));
        let Some(process) = &mut self.process else { return };
        let what = match self.rng.below(16) {
            0..=1 => {
                self.kill(now + short, false, host);
                "streams: an instance is killed"
            }
            2..=3 => {
                self.kill(now + short, true, host);
                "streams: an instance loses power"
            }
            4..=6 => {
                self.stop(now + short);
                "streams: an instance is stopped"
            }
            7..=8 => {
                process.suspended.get_or_insert((now, now + *self.rng.pick(&[short, long])));
                "streams: an instance is suspended"
            }
            9..=10 => {
                process.trap = Some(long);
                "streams: an instance is suspended in a commit"
            }
            11 => {
                process.cut_until = Some(now + short);
                "streams: an instance is cut off"
            }
            12..=13 => {
                if self.rng.chance(700) {
                    self.kill(now + short / 4, false, host);
                }
                self.disk.damage(&mut self.rng);
                "streams: local state is damaged"
            }
            14 => {
                self.kill(now + short, false, host);
                self.disk.wipe();
                "streams: local state is lost"
            }
            _ => {
                self.was_full = true;
                self.disk.set_full(true);
                "streams: a disk is full"
            }
        };
        host.count(what);
        host.log(self.index, || what.to_owned());
    }

    pub fn stop(&mut self, start_at: SimTime) {
        self.start_at = start_at;
        self.process.iter_mut().for_each(|process| process.inputs.push_back(Input::Stop));
    }

    /// Ends its faults, and lets it work at full speed.
    pub fn heal(&mut self, now: SimTime) {
        self.disk.set_full(false);
        self.settings.slice = (self.settings.slice.0 * 8, Duration::from_millis(1));
        if let Some(process) = &mut self.process {
            W::set_slice(&mut process.program, self.settings.slice);
            process.suspended.iter_mut().for_each(|(_, until)| *until = now);
            (process.cut_until, process.trap) = (None, None);
        }
    }

    pub fn receive(&mut self, id: ConnectionId, input: PeerInput) {
        if let Some((own, process)) = self.process.as_mut().and_then(|it| Some((it.wire.own(id)?, it))) {
            process.inputs.push_back(Input::Connection(own, input));
        }
    }

    /// Lets it do all that it can do now.
    pub fn run(&mut self, workload: &mut W, host: &mut Host<'_>) {
        if self.process.as_ref().is_some_and(|it| host.incarnation(self.index) != Some(it.incarnation)) {
            let loses_power = self.rng.chance(500);
            self.kill(self.start_at, loses_power, host);
        }
        if self.process.is_none() && self.start_at <= host.now() {
            self.start(workload, host);
        }
        let Some(process) = &mut self.process else { return };
        process.run(self.index, &mut self.rng, host);
        if let Some(outcome) = process.program.outcome().cloned() {
            if let Err(error) = outcome {
                host.require(
                    self.was_full && error.kind() == ErrorKind::State && error.to_string().contains("state.dir"),
                    "NoFailure",
                    || error.to_string(),
                );
                host.count("streams: an instance ends for its full disk");
                self.disk.set_full(false);
            }
            self.kill(self.start_at, false, host);
        }
    }

    pub fn poll_timeout(&self) -> Option<SimTime> {
        let process = self.process.as_ref()?;
        let flush = process.flushes.front().map(|(at, _)| *at);
        process
            .suspended
            .map(|(_, until)| until)
            .or_else(|| [Some(process.due), flush, process.cut_until].into_iter().flatten().min())
    }

    /// A flush that is under way gets some of its writes out.
    fn kill(&mut self, start_at: SimTime, loses_power: bool, host: &mut Host<'_>) {
        self.start_at = start_at;
        let Some(mut process) = self.process.take() else { return };
        if let Some((_, flush)) = process.flushes.pop_front() {
            self.disk.die_after(self.rng.below(30));
            flush.run();
            host.count("streams: a flush is interrupted");
        }
        self.disk.end_process();
        if loses_power {
            self.disk.lose_power(&mut self.rng);
        }
        for stats in W::stats(&process.program).values() {
            (0..stats.rebuilds).for_each(|_| host.count("streams: local state is rebuilt"));
            (0..stats.aborts).for_each(|_| host.count("streams: a transaction is given up"));
        }
        process.wire.close_all(Some(self.index).filter(|it| host.incarnation(*it) == Some(process.incarnation)), host);
    }

    fn start(&mut self, workload: &mut W, host: &mut Host<'_>) {
        let Some(incarnation) = host.incarnation(self.index) else { return };
        self.starts += 1;
        let mut config = client_config(host.brokers(), self.rng.bits());
        config.consumer.partition_bytes_max = self.rng.skewed(100, 20_000) as i32;
        let (disk, endpoint) = (self.disk.clone(), Endpoint { instance: self.rng.bits(), ..Endpoint::default() });
        self.process = Some(Process {
            incarnation,
            program: workload.start(Start {
                index: self.index,
                keys: &self.keys,
                settings: &self.settings,
                client: config,
                disk,
                endpoint,
            }),
            wire: Wire::new(self.starts),
            inputs: [Input::Timeout].into(),
            out: Outbox::default(),
            flushes: VecDeque::new(),
            due: SimTime(0),
            suspended: None,
            behind: Duration::ZERO,
            cut_until: None,
            trap: None,
        });
        host.log(self.index, || "an instance starts".to_owned());
    }
}

impl<P: Machine> Process<P> {
    fn run(&mut self, index: usize, rng: &mut Stream, host: &mut Host<'_>) {
        let now = host.now();
        if let Some((since, _)) = self.suspended.take_if(|(_, until)| *until <= now) {
            // Clocks drift, and this one must not go back.
            self.behind += now.since(since) * 9 / 10;
        }
        self.cut_until.take_if(|until| *until <= now);
        if self.suspended.is_some() {
            return;
        }
        let clock = host.clock(index);
        let clock = Now { mono: Instant(clock.mono.0.saturating_sub(self.behind.as_nanos() as u64)), ..clock };
        for count in 0.. {
            assert!(count < INPUTS_MAX, "a member is busy without waiting for anything");
            let is_cut = self.cut_until.is_some();
            let input = match (self.inputs.pop_front_if(|_| !is_cut), self.flushes.pop_front_if(|(at, _)| *at <= now)) {
                (input, Some((_, flush))) => {
                    input.into_iter().for_each(|input| self.inputs.push_front(input));
                    Input::Flushed(flush.run())
                }
                (Some(input), None) => input,
                (None, None) if self.program.outcome().is_none() && self.program.poll_timeout() <= clock.mono => {
                    Input::Timeout
                }
                (None, None) => break,
            };
            self.program.handle(clock, input, &mut self.out);
        }
        self.due = host.reaches(index, self.program.poll_timeout() + self.behind);
        self.flushes
            .extend(self.out.flushes.drain(..).map(|flush| (now + Duration::from_millis(rng.skewed(1, 600)), flush)));
        for (_, line) in self.out.lines.drain(..) {
            host.hash(line.as_bytes());
            host.log(index, || line.clone());
        }
        let is_end = |it: &Effect| matches!(it, Effect::Send { frame, .. } if frame[4..6] == (ApiKey::EndTxn as i16).to_be_bytes());
        if let Some(duration) = self.trap.take_if(|_| self.out.effects.iter().any(is_end)) {
            self.suspended = Some((now, now + duration));
        } else if self.cut_until.is_none() {
            self.out.effects.drain(..).for_each(|effect| self.wire.perform(effect, index, host));
        }
    }
}
