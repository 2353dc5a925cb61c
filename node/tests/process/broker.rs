//! `highwater serve` as a process of its own, on a free port.

use std::cell::{Cell, OnceCell};
use std::io::{BufRead as _, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::ops::Range;
use std::path::Path;
use std::process::{Child, ChildStderr, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use serde_json::Value;

/// How long a broker may take to serve or to end. Generous, since test machines are slow.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Ports that neither the kernel nor `highwater cluster` gives to another test while their broker is down.
const PORTS: Range<u16> = 2000..8000;

/// A running broker; killed when dropped.
#[derive(Debug)]
pub struct Broker {
    child: Child,
    log: Receiver<Value>,
    address: SocketAddr,
    http: OnceCell<String>,
    metrics: Cell<Option<SocketAddr>>,
}

/// How a command ended that was not expected to serve.
#[derive(Debug)]
pub struct Ended {
    /// Its exit code.
    pub code: Option<i32>,
    /// What it said on standard error.
    pub stderr: String,
}

impl Broker {
    /// Starts a broker over `data` and waits until it serves.
    pub fn start(data: &Path) -> Self {
        Self::start_with(data, &[])
    }

    /// The same with more flags.
    pub fn start_with(data: &Path, flags: &[&str]) -> Self {
        Self::start_as(serve(data, flags))
    }

    /// Starts a broker that has its directory and its addresses from elsewhere.
    pub fn start_from(flags: &[&str]) -> Self {
        let mut command = highwater();
        command.arg("serve").args(flags);
        Self::start_as(command)
    }

    /// Starts a broker that may have so many descriptors.
    pub fn start_with_descriptors(data: &Path, max: u32) -> Self {
        let command = serve(data, &[]);
        let mut limited = Command::new("sh");
        limited.args(["-c", "ulimit -n \"$0\" && exec \"$@\"", &max.to_string()]);
        limited.arg(command.get_program()).args(command.get_args()).stdin(Stdio::null());
        for (name, _) in command.get_envs() {
            limited.env_remove(name);
        }
        Self::start_as(limited)
    }

    /// Starts a broker without waiting until it serves. It has no address.
    pub fn launch(mut command: Command) -> Self {
        let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
        let log = follow(child.stderr.take().unwrap());
        Self {
            child,
            log,
            address: SocketAddr::from(([0, 0, 0, 0], 0)),
            metrics: Cell::default(),
            http: OnceCell::new(),
        }
    }

    fn start_as(command: Command) -> Self {
        Self::launch(command).await_serving()
    }

    /// Waits until a launched broker serves, which gives it its address.
    pub fn await_serving(mut self) -> Self {
        let serving = self.wait_for_log("serving on");
        let listening = serving["listening"].as_str().unwrap();
        self.address = listening.split(',').next().unwrap().parse().unwrap();
        self
    }

    /// Where it listens: its first address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Where it serves its metrics.
    pub fn metrics(&self) -> SocketAddr {
        self.metrics.get().expect("its log has named the address")
    }

    /// Where it serves the schema registry.
    pub fn registry_url(&self) -> String {
        self.http.get().expect("its log has named the address").clone()
    }

    /// Its process.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Waits for a line of its log whose message begins with `message`.
    pub fn wait_for_log(&self, message: &str) -> Value {
        let mut seen = Vec::new();
        loop {
            let Ok(line) = self.log.recv_timeout(TIMEOUT) else {
                panic!("the broker did not say {message:?}, but:\n{}", seen.join("\n"))
            };
            self.metrics.update(|known| known.or_else(|| line["metrics"].as_str()?.parse().ok()));
            line["http"].as_str().inspect(|url| _ = self.http.set((*url).to_owned()));
            if line["msg"].as_str().is_some_and(|msg| msg.starts_with(message)) {
                return line;
            }
            seen.push(line.to_string());
        }
    }

    /// `kill -9`.
    pub fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Asks it to stop and waits until it has.
    pub fn terminate(mut self) -> ExitStatus {
        self.signal(rustix::process::Signal::TERM);
        self.wait()
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: rustix::process::Signal) {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, signal).unwrap();
    }

    /// Waits until it ends by itself.
    pub fn wait(&mut self) -> ExitStatus {
        // Its log ends when it does.
        while self.log.recv_timeout(TIMEOUT).is_ok() {}
        self.child.wait().unwrap()
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs a broker that is expected to refuse, to its end.
pub fn refused(data: &Path, flags: &[&str]) -> Ended {
    run(serve(data, flags))
}

/// Runs a command to its end, which is near: a broker that serves although it should refuse is killed.
pub fn run(mut command: Command) -> Ended {
    let output = await_output(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap());
    Ended { code: output.status.code(), stderr: String::from_utf8(output.stderr).unwrap() }
}

/// Waits until a process has ended, and kills one that hangs.
pub fn await_output(child: Child) -> Output {
    let pid = rustix::process::Pid::from_child(&child);
    let (ended, end) = mpsc::channel::<()>();
    thread::spawn(move || {
        if end.recv_timeout(TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
        }
    });
    let output = child.wait_with_output().unwrap();
    drop(ended);
    output
}

/// `highwater serve` with flags, its environment free of configuration.
pub fn serve(data: &Path, flags: &[&str]) -> Command {
    let mut command = highwater();
    command.arg("serve").arg("--data").arg(data).args(["--set", "log.format=json"]);
    if !flags.contains(&"--listen") {
        command.args(["--listen", "127.0.0.1:0"]);
    }
    if !flags.iter().any(|flag| flag.starts_with("http.listeners=")) {
        command.args(["--set", "http.listeners=127.0.0.1:0"]);
    }
    command.args(flags);
    command
}

/// A port that was free a moment ago, for a listener whose address others must know before it is there.
pub fn free_port() -> u16 {
    static TRIED: AtomicUsize = AtomicUsize::new(0);
    let next = |_| (std::process::id() as usize + TRIED.fetch_add(1, Ordering::Relaxed)) % PORTS.len();
    let mut ports = PORTS.map(next).map(|index| PORTS.start + index as u16);
    ports.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).expect("a port is free")
}

/// The binary, without arguments.
pub fn highwater() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_highwater"));
    let is_configuration = |name: &str| name.starts_with("HIGHWATER_") || name.starts_with("KAFKA_");
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_configuration(&name.to_string_lossy())) {
        command.env_remove(name);
    }
    command.stdin(Stdio::null());
    command
}

/// Passes the log on, line by line, until the process has closed it.
fn follow(stderr: ChildStderr) -> Receiver<Value> {
    let (lines, log) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(stderr).lines().map_while(Result::ok) {
            // What is no JSON was not logged but said before there was a log, or in a panic.
            let line = serde_json::from_str(&line).unwrap_or_else(|_| serde_json::json!({ "msg": line }));
            if lines.send(line).is_err() {
                return;
            }
        }
    });
    log
}
