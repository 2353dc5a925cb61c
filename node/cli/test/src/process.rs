//! A child process with everything that it starts.
//!
//! Commands are often wrappers, so signals go to a process group. A daemon that leaves the group is found by a mark that
//! it has inherited. The group's leader is a *guard*: a shell that kills them all when its standard input closes, as it
//! does even if this process is killed.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::io::{self, PipeReader, Read as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

const LOG_BYTES_MAX: usize = 1 << 20;
const EXCERPT_LINES: usize = 12;
const EXCERPT_LINE_CHARACTERS: usize = 300;

/// How long the command of `--signal` may take. Everything else waits for it.
const RELAY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the last output of a process that has ended is awaited.
const LAST_OUTPUT_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a killed process may take to end on a busy machine.
const END_TIMEOUT: Duration = Duration::from_secs(10);

/// Dropping it kills the processes.
pub struct Process {
    child: RefCell<Child>,
    guard: Child,
    /// A random number that the command and its descendants carry.
    mark: u64,
    reader: JoinHandle<()>,
    /// A shell command that passes `{signal}` on, as into a container.
    relay: Option<String>,
    is_killed: Cell<bool>,
    /// The output of the relay, if it has failed.
    pub relay_failure: OnceCell<String>,
}

/// The end of the standard output and error of some processes.
#[derive(Clone, Default)]
pub struct Log(Arc<Mutex<VecDeque<u8>>>);

impl Process {
    pub fn spawn(mut command: Command, log: &Log, relay: Option<String>) -> io::Result<Self> {
        let mark = u64::from_ne_bytes(highwater_os::seed()?);
        highwater_os::mark_descendants(&mut command, mark);

        let (output, writer) = io::pipe()?;
        command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
        let log = log.clone();
        let reader = thread::Builder::new().name("output".to_owned()).spawn(move || log.fill_from(output))?;

        let guard = spawn_guard(mark)?;
        let child = command.process_group(guard.id().cast_signed()).spawn()?.into();
        Ok(Self { child, guard, mark, reader, relay, is_killed: Cell::new(false), relay_failure: OnceCell::new() })
    }

    /// How the command itself has ended, if it has.
    pub fn status(&self) -> Option<ExitStatus> {
        self.child.borrow_mut().try_wait().ok().flatten()
    }

    /// Whether its children have ended too.
    pub fn is_gone(&self) -> bool {
        self.has_closed_output() && highwater_os::marked_processes(self.mark).is_empty()
    }

    pub fn is_killed(&self) -> bool {
        self.is_killed.get()
    }

    pub fn kill(&self) {
        if !self.is_killed.replace(true) {
            self.send(Signal::KILL, "KILL");
            let _ = self.child.borrow_mut().kill();
        }
    }

    /// Kills what is left, and waits until the log has all output.
    pub fn finish(&self) {
        self.kill();
        block_until(LAST_OUTPUT_TIMEOUT, || self.has_closed_output());
    }

    /// Kills what is left. Returns false if some process that no signal reaches still has the output open.
    pub fn end(&self) -> bool {
        self.kill();
        block_until(END_TIMEOUT, || self.has_closed_output());
        self.has_closed_output()
    }

    pub fn terminate(&self) {
        self.send(Signal::TERM, "TERM");
    }

    pub fn pause(&self) {
        self.send(Signal::STOP, "STOP");
        let _ = kill_process(Pid::from_child(&self.guard), Signal::CONT);
    }

    pub fn resume(&self) {
        self.send(Signal::CONT, "CONT");
    }

    fn run_relay(&self, script: &str) {
        let log = Log::default();
        let status = Self::spawn(shell(script), &log, None).ok().and_then(|relay| {
            block_until(RELAY_TIMEOUT, || relay.has_closed_output());
            relay.status()
        });

        // It also fails for a container that has ended.
        if !status.is_some_and(|status| status.success()) && self.status().is_none() {
            let _ = self.relay_failure.set(log.excerpt());
        }
    }

    fn has_closed_output(&self) -> bool {
        self.status().is_some() && self.reader.is_finished()
    }

    /// The guard is not reaped before the drop, so no other group can have its id.
    fn send(&self, signal: Signal, name: &str) {
        if let Some(relay) = &self.relay {
            self.run_relay(&relay.replace("{signal}", name));
            if signal != Signal::KILL {
                return;
            }
        }

        let group = Pid::from_child(&self.guard);
        let _ = kill_process_group(group, signal);
        for pid in highwater_os::marked_processes(self.mark) {
            if rustix::process::getpgid(Some(pid)).is_ok_and(|own| own != group) {
                let _ = kill_process(pid, signal);
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        let _ = self.child.get_mut().wait();
        let _ = self.guard.wait();
    }
}

impl Log {
    pub fn append(&self, more: &[u8]) {
        let mut bytes = self.lock();
        bytes.extend(more);
        let excess = bytes.len().saturating_sub(LOG_BYTES_MAX);
        bytes.drain(..excess);
    }

    pub fn bytes(&self) -> Vec<u8> {
        self.lock().make_contiguous().to_vec()
    }

    /// The last lines, each on a new line and indented, for the end of a message.
    pub fn excerpt(&self) -> String {
        let bytes = self.bytes();
        let text = String::from_utf8_lossy(&bytes);
        let last: Vec<_> = text.lines().rev().filter(|line| !line.trim().is_empty()).take(EXCERPT_LINES).collect();
        last.iter().rev().map(|line| format!("\n  | {line:.EXCERPT_LINE_CHARACTERS$}")).collect()
    }

    fn fill_from(&self, mut output: PipeReader) {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(read @ 1..) = output.read(&mut buffer) {
            self.append(&buffer[..read]);
        }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub fn shell(script: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", script]);
    command
}

fn spawn_guard(mark: u64) -> io::Result<Child> {
    let kill_daemons = highwater_os::kill_marked_script(mark);
    let mut guard = shell(&format!("trap '' HUP INT TERM; read -r line; {kill_daemons}; kill -s KILL 0"));
    guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0).spawn()
}

fn block_until(timeout: Duration, is_done: impl Fn() -> bool) {
    let began = Instant::now();
    while !is_done() && began.elapsed() < timeout {
        thread::sleep(Duration::from_millis(2));
    }
}
