//! The instance on one broker's machine, and the faults that only it suffers. It ends with its broker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client_machine::PeerInput;
use highwater_core::ids::ConnectionId;
use highwater_sim::clock::SimTime;
use highwater_sim::rng::Stream;
use highwater_sim::tenant::Host;
use highwater_streams_engine::{Endpoint, Error, ErrorKind, Machine, Settings, Stats};
use highwater_wire::ApiKey;

use crate::busy::SimDriver;
use crate::disk::Disk;
use crate::link::client_config;
use crate::process::Process;
use crate::workload::{Start, Workload};

/// The pause before an instance that has ended with a named error is started again.
const RESTART_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct Instance<W: Workload> {
    index: usize,
    keys: BTreeMap<String, String>,
    settings: Settings,
    rng: Stream,
    disk: Disk,
    /// Whether its disk has ever been full, which makes it end with an error.
    was_full: bool,
    process: Option<Process<W::Program>>,
    /// The highest number of a client of its earlier processes.
    last_client: u64,
    pub start_at: SimTime,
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
            last_client: 0,
            start_at: SimTime(0),
        }
    }

    pub fn stats(&self) -> Option<BTreeMap<String, Stats>> {
        self.process.as_ref().map(|process| W::stats(&process.program))
    }

    pub fn program(&mut self) -> Option<&mut W::Program> {
        self.process.as_mut().map(|process| &mut process.program)
    }

    pub fn is_stopped(&self) -> bool {
        self.process.is_none()
    }

    pub fn delete_state(&mut self) {
        assert!(self.is_stopped(), "a process has its files open");
        self.disk.wipe();
    }

    pub fn inject_fault(&mut self, host: &mut Host<'_>) {
        let now = host.now();
        let short = Duration::from_millis(self.rng.skewed(50, 4_000));
        let long = self.settings.session_timeout + Duration::from_millis(self.rng.between(300, 2_500));
        let Some(process) = &mut self.process else { return };
        let what = match self.rng.below(18) {
            0..=1 => {
                self.kill(now + short, false, host);
                "streams: an instance is killed"
            }
            2..=3 => {
                self.kill(now + short, true, host);
                "streams: an instance loses power"
            }
            4..=6 => {
                process.stop();
                self.start_at = now + short;
                "streams: an instance is stopped"
            }
            7..=8 => {
                process.suspend(*self.rng.pick(&[short, long]), host);
                "streams: an instance is suspended"
            }
            9..=10 => {
                process.trap = Some((ApiKey::EndTxn, long));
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
            15..=16 => {
                // No offsets are pending yet, so its successor starts at once, and only the generation fences it.
                process.trap = Some((ApiKey::TxnOffsetCommit, long));
                "streams: an instance is suspended before it commits offsets"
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

    /// Kills it while all is quiet. It is back before or after its session has expired, with a key damaged in its state.
    pub fn inject_lone_fault(&mut self, key: Option<&[u8]>, host: &mut Host<'_>) {
        let pause = Duration::from_millis(self.rng.skewed(50, 2_500));
        self.kill(host.now() + pause, false, host);
        if let Some(key) = key.filter(|key| !key.is_empty()) {
            self.disk.damage_bytes(key, &mut self.rng);
        }

        let what = "streams: an idle instance is killed";
        host.count(what);
        host.log(self.index, || what.to_owned());
    }

    /// Ends its faults, and lets it work at full speed.
    pub fn heal(&mut self, now: SimTime) {
        self.disk.set_full(false);
        self.start_at = now;
        self.settings.slice = (self.settings.slice.0 * 8, Duration::from_millis(1));
        if let Some(process) = &mut self.process {
            W::set_slice(&mut process.program, self.settings.slice);
            process.heal(now);
        }
    }

    /// Suspends it in its next commit, for as long as another instance needs to take its tasks.
    pub fn set_last_trap(&mut self, host: &mut Host<'_>) {
        let api = *self.rng.pick(&[ApiKey::TxnOffsetCommit, ApiKey::EndTxn]);
        let duration = self.settings.session_timeout + Duration::from_millis(self.rng.between(600, 1_500));
        if let Some(process) = &mut self.process {
            process.trap = Some((api, duration));
            host.count("streams: an instance is suspended in its first commit after the heal");
        }
    }

    pub fn receive(&mut self, id: ConnectionId, input: PeerInput) {
        if let Some(process) = &mut self.process {
            process.receive(id, input);
        }
    }

    /// Lets it do all that it can do now. Returns the applications that have failed, other than for a full disk.
    pub fn run(&mut self, is_wanted: bool, workload: &mut W, host: &mut Host<'_>) -> Vec<(String, Error)> {
        if self.process.as_ref().is_some_and(|process| host.incarnation(self.index) != Some(process.incarnation)) {
            let loses_power = self.rng.chance(500);
            self.kill(self.start_at, loses_power, host);
        }
        if is_wanted && self.process.is_none() && self.start_at <= host.now() {
            self.start(workload, host);
        }

        let Some(process) = &mut self.process else { return Vec::new() };
        if !is_wanted {
            process.stop();
        }
        process.run(&mut self.rng, host);

        let mut errors = W::take_errors(&mut process.program, &self.settings);
        if errors.extract_if(.., |(_, error)| self.was_full && is_about_disk(error)).count() > 0 {
            host.count("streams: an instance ends for its full disk");
            self.disk.set_full(false);
        }
        if process.program.outcome().is_some() {
            let start_at = if errors.is_empty() { self.start_at } else { host.now() + RESTART_PAUSE };
            self.kill(start_at, false, host);
        }
        errors
    }

    pub fn poll_timeout(&self) -> Option<SimTime> {
        self.process.as_ref().map(Process::poll_timeout)
    }

    /// A flush that is under way gets some of its writes out.
    fn kill(&mut self, start_at: SimTime, loses_power: bool, host: &mut Host<'_>) {
        self.start_at = start_at;
        let Some(mut process) = self.process.take() else { return };
        if let Some((_, flush)) = process.flushes.pop_front() {
            self.disk.die_after(self.rng.skewed(1, 30) - 1);
            flush.run();
            host.count("streams: a flush is interrupted");
        }
        self.disk.end_process();
        if loses_power {
            self.disk.lose_power(&mut self.rng);
        }
        for stats in W::stats(&process.program).values() {
            for _ in 0..stats.rebuilds {
                host.count("streams: local state is rebuilt");
            }
            for _ in 0..stats.partial_compactions {
                host.count("streams: a compaction spans flushes");
            }
            for _ in 0..stats.aborts {
                host.count("streams: a transaction is given up");
            }
        }

        process.close_connections(host);
        self.last_client = process.last_client;
    }

    fn start(&mut self, workload: &mut W, host: &mut Host<'_>) {
        let Some(incarnation) = host.incarnation(self.index) else { return };
        let mut client = client_config(self.rng.bits());
        client.consumer.partition_bytes_max = self.rng.skewed(100, 20_000) as i32;
        let mut program = workload.start(Start {
            index: self.index,
            keys: &self.keys,
            settings: &self.settings,
            client,
            disk: self.disk.clone(),
            endpoint: Endpoint { instance: self.rng.bits(), ..Endpoint::default() },
        });

        program.attach(Arc::new(SimDriver::new(self.rng.bits())));
        self.process = Some(Process::new(program, self.index, incarnation, self.last_client + 1));
        host.log(self.index, || "an instance starts".to_owned());
    }
}

/// Whether an error tells its reader to look at the state folder.
fn is_about_disk(error: &Error) -> bool {
    error.kind() == ErrorKind::State && error.remedy().is_none() && error.problem().contains("state.dir")
}
