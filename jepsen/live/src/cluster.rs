//! Brokers as local processes. All of them are killed when the run ends, on any path.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use highwater_client_machine::Address;
use rustix::process::{Pid, Signal, kill_process};

use crate::network::{Network, Side};
use crate::recorder::Recorder;

/// The id of every cluster that is started here.
const CLUSTER_ID: &str = "jepsenClusterOfOneRun1";

/// How long a broker may take to accept connections after a start, or to exit after SIGTERM.
const START_STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// The size of a broker's tmpfs, if it has one.
const DISK_BYTES: u64 = 512 << 20;

/// The file that fills a disk.
const BALLAST: &str = "ballast";

/// The broker executable.
pub struct Program {
    /// More lines for each broker's configuration.
    pub settings: &'static str,
    pub path: PathBuf,
    /// The planted bug to enable.
    pub bug: Option<&'static str>,
}

/// The broker processes of a live run.
pub struct Cluster {
    program: Program,
    folder: PathBuf,
    /// The path of libfaketime, if it is installed.
    faketime: Option<PathBuf>,
    has_own_disks: bool,
    processes: Vec<Option<Process>>,
    network: Network,
    recorder: Recorder,
}

/// A running broker.
struct Process {
    child: Child,
    /// Copies the broker's stderr to its log file.
    log_copier: JoinHandle<()>,
}

impl Cluster {
    /// Starts as many brokers as `recorder` has lanes for. Logs and data go to `folder`.
    ///
    /// # Errors
    /// A broker fails to start, or its files cannot be created.
    pub fn start(program: Program, folder: PathBuf, network: Network, recorder: Recorder) -> io::Result<Self> {
        let brokers = recorder.brokers();
        let (has_own_disks, faketime) = (matches!(network, Network::Namespaces { .. }), find_faketime());
        let processes = (0..brokers).map(|_| None).collect();
        let mut cluster = Self { program, folder, faketime, has_own_disks, processes, network, recorder };
        for broker in 0..brokers {
            fs::create_dir_all(cluster.disk(broker))?;
            if cluster.has_own_disks {
                let size = format!("size={DISK_BYTES}");
                run(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "jepsen"]).arg(cluster.disk(broker)))?;
            }
            fs::write(cluster.file(broker, "clock"), "+0")?;
            // The first node bootstraps the cluster, and the others join it.
            fs::write(cluster.file(broker, "toml"), cluster.configuration(broker, broker == 0))?;
            cluster.launch(broker)?;
        }
        Ok(cluster)
    }

    fn configuration(&self, broker: usize, bootstraps: bool) -> String {
        let [outside, inside] = [Side::Outside, Side::Inside].map(|side| self.network.address(broker, side));
        let others = (0..self.len()).filter(|other| !bootstraps && *other != broker);
        let others: Vec<_> = others.map(|other| self.network.address(other, Side::Inside).to_string()).collect();
        let joins = match others.is_empty() {
            true => String::new(),
            false => format!("controller.quorum.bootstrap.servers = \"{}\"\n", others.join(",")),
        };
        let data = self.data(broker);
        format!(
            "node.id = {}\ncluster.id = \"{CLUSTER_ID}\"\nlog.dirs = {data:?}\n\
             listeners = \"PLAINTEXT://{outside},INTERNAL://{inside}\"\n{joins}\
             unsafe.allow.unauthenticated.nodes = true\n\
             log.format = \"json\"\nlog.level = \"debug\"\n{}",
            broker + 1,
            self.program.settings
        )
    }

    /// How many brokers there are.
    pub fn len(&self) -> usize {
        self.processes.len()
    }

    /// Where clients reach the brokers.
    pub fn bootstrap(&self) -> Vec<Address> {
        (0..self.len()).map(|broker| self.network.address(broker, Side::Outside)).collect()
    }

    /// The recorder of the brokers' timeline events.
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// The links between the brokers.
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Starts a broker, and waits until it accepts clients.
    ///
    /// # Errors
    /// The broker exits or times out during startup.
    pub fn launch(&mut self, broker: usize) -> io::Result<()> {
        let log = OpenOptions::new().create(true).append(true).open(self.file(broker, "log"))?;
        let mut command = self.network.command(broker, &self.program.path);
        command.arg("serve").arg("--config").arg(self.file(broker, "toml"));
        if let Some(library) = &self.faketime {
            command.env("LD_PRELOAD", library).env("FAKETIME_TIMESTAMP_FILE", self.file(broker, "clock"));
            command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("FAKETIME_CACHE_DURATION", "1");
        }
        if let Some(bug) = &self.program.bug {
            command.env("PLANTED_BUG", bug);
        }
        // A separate process group shields the broker from Ctrl-C, so that the faults can be healed first.
        command.process_group(0).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(Stdio::piped());
        let mut child = command.spawn()?;
        self.recorder.started(broker);
        let (errors, recorder) = (child.stderr.take().expect("it is piped"), self.recorder.clone());
        let log_copier = thread::spawn(move || copy_lines(errors, &log, |line| recorder.wrote(broker, line)));
        self.processes[broker] = Some(Process { child, log_copier });
        let (address, begin) = (self.network.address(broker, Side::Outside), Instant::now());
        while TcpStream::connect((address.host.as_str(), address.port)).is_err() {
            if let Some(status) = self.ended(broker)? {
                return Err(io::Error::other(format!("broker {} exited during startup: {status}", broker + 1)));
            }
            if begin.elapsed() > START_STOP_TIMEOUT {
                return Err(io::Error::other(format!("broker {} does not accept connections", broker + 1)));
            }
            thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// Returns the exit status of a broker that has exited.
    ///
    /// # Errors
    /// Querying the child process fails.
    pub fn ended(&mut self, broker: usize) -> io::Result<Option<ExitStatus>> {
        self.processes[broker].as_mut().map_or(Ok(None), |process| process.child.try_wait())
    }

    /// Sends a signal to a running broker.
    ///
    /// # Errors
    /// The process no longer exists.
    pub fn signal(&self, broker: usize, signal: Signal) -> io::Result<()> {
        let process = self.processes[broker].as_ref().expect("only brokers that run get signals");
        let pid = Pid::from_child(&process.child);
        Ok(kill_process(pid, signal)?)
    }

    /// Kills a broker with SIGKILL.
    ///
    /// # Errors
    /// The process no longer exists.
    pub fn kill(&mut self, broker: usize) -> io::Result<()> {
        self.signal(broker, Signal::KILL)?;
        self.reap(broker, "is killed")
    }

    /// Waits for a broker that is exiting or has exited, and records the reason.
    ///
    /// # Errors
    /// Waiting for the child process fails.
    pub fn reap(&mut self, broker: usize, why: &str) -> io::Result<()> {
        let mut process = self.processes[broker].take().expect("only running brokers are reaped");
        process.child.wait()?;
        process.log_copier.join().expect("copying lines does not panic");
        self.recorder.ended(broker, why);
        Ok(())
    }

    /// Kills a broker and deletes its data, as if its machine were replaced by an empty one.
    ///
    /// # Errors
    /// The process no longer exists, or its data cannot be deleted.
    pub fn replace(&mut self, broker: usize) -> io::Result<()> {
        self.signal(broker, Signal::KILL)?;
        self.reap(broker, "is lost with its disk")?;
        fs::remove_dir_all(self.data(broker))?;
        // Even the node that bootstrapped the cluster must join it now.
        fs::write(self.file(broker, "toml"), self.configuration(broker, false))
    }

    /// Sends SIGTERM to a broker and waits for it to exit.
    ///
    /// # Errors
    /// The broker times out, or exits with an error.
    pub fn stop(&mut self, broker: usize) -> io::Result<()> {
        self.signal(broker, Signal::TERM)?;
        let begin = Instant::now();
        loop {
            match self.ended(broker)? {
                Some(status) if status.success() => return self.reap(broker, "has stopped on request"),
                Some(status) => return Err(io::Error::other(format!("the broker exited with {status} after SIGTERM"))),
                None if begin.elapsed() > START_STOP_TIMEOUT => {
                    return Err(io::Error::other("the broker did not exit after SIGTERM"));
                }
                None => thread::sleep(Duration::from_millis(20)),
            }
        }
    }

    /// Whether libfaketime is available to skew clocks.
    pub fn can_skew_clocks(&self) -> bool {
        self.faketime.is_some()
    }

    /// Offsets a broker's wall clock by `off_by` seconds.
    ///
    /// # Errors
    /// Its file cannot be written.
    pub fn set_clock(&self, broker: usize, off_by: i64) -> io::Result<()> {
        fs::write(self.file(broker, "clock"), format!("{off_by:+}"))
    }

    /// Fills a broker's disk.
    ///
    /// # Errors
    /// Any I/O error other than a full disk.
    pub fn fill_disk(&self, broker: usize) -> io::Result<()> {
        let mut ballast = File::create(self.disk(broker).join(BALLAST))?;
        match io::copy(&mut File::open("/dev/zero")?, &mut ballast) {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
            other => other.map(drop),
        }
    }

    /// Frees the space that [`Self::fill_disk`] took.
    ///
    /// # Errors
    /// The disk was not filled.
    pub fn empty_disk(&self, broker: usize) -> io::Result<()> {
        fs::remove_file(self.disk(broker).join(BALLAST))
    }

    /// Runs a `highwater` command against the cluster.
    ///
    /// # Errors
    /// The command's stderr, if it fails.
    pub fn administer(&self, words: &[&str]) -> io::Result<()> {
        let bootstrap: Vec<String> = self.bootstrap().iter().map(Address::to_string).collect();
        run(Command::new(&self.program.path).args(words).args(["--bootstrap", &bootstrap.join(",")]))
    }

    fn disk(&self, broker: usize) -> PathBuf {
        self.folder.join(format!("broker-{}", broker + 1))
    }

    fn data(&self, broker: usize) -> PathBuf {
        self.disk(broker).join("data")
    }

    fn file(&self, broker: usize, kind: &str) -> PathBuf {
        self.folder.join(format!("broker-{}.{kind}", broker + 1))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for broker in 0..self.len() {
            if let Some(mut process) = self.processes[broker].take() {
                let _ = process.child.kill();
                let _ = process.child.wait();
            }
            if self.has_own_disks {
                let _ = run(Command::new("umount").arg(self.disk(broker)));
            }
        }
    }
}

/// Copies lines to a file, and passes each to `on_line`.
fn copy_lines(from: impl io::Read, mut to: &File, on_line: impl Fn(&str)) {
    for line in BufReader::new(from).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        // Keep reading on a full disk: the broker would block on a full pipe.
        let _ = writeln!(to, "{line}");
        on_line(&line);
    }
}

fn run(command: &mut Command) -> io::Result<()> {
    let output = command.stdin(Stdio::null()).output()?;
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
    }
}

/// Where Debian's package `faketime` puts its library.
fn find_faketime() -> Option<PathBuf> {
    let folders = fs::read_dir("/usr/lib").ok()?;
    let library = |folder: fs::DirEntry| folder.path().join("faketime/libfaketimeMT.so.1");
    folders.flatten().map(library).find(|library| Path::exists(library))
}
